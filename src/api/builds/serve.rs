//! The agent side of a build: sends events to the client, and the client's answers to the builder.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use data_encoding::BASE64;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{BuildLine, CONTEXT_CHANNEL};
use crate::ApiError;
use muster_docker::{
    Answer, BoxStream, BuildEvent, BuildImage, BuildInput, BuildInputRequest, generate, stream_of,
};

/// Maximum time to wait for the client to read the end of the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of buffered parts of an answer.
const ANSWER_QUEUE_CAPACITY: usize = 2;

type Channels = Mutex<BTreeMap<u32, mpsc::Sender<Answer>>>;

/// Returns the build context as a stream, and the channel for the client's answer. There is no channel if the builder
/// downloads the context itself.
pub fn context(build: &BuildImage) -> (BoxStream<Bytes>, Option<mpsc::Sender<Answer>>) {
    if build.kit.remote.is_some() {
        return (Box::pin(stream::empty()), None);
    }
    let (output, context) = mpsc::channel(ANSWER_QUEUE_CAPACITY);
    let context = stream::unfold(context, |mut context| async {
        match context.recv().await {
            Some(Answer::Piece(piece)) => Some((piece, context)),
            Some(Answer::End) => None,
            // The client has disconnected, which also cancels the build. An early end would look like a complete
            // context.
            Some(Answer::Failed(_)) | None => std::future::pending().await,
        }
    });
    (Box::pin(context), Some(output))
}

/// Returns the lines for the client. They end with the build.
pub fn lines(
    events: BoxStream<Result<BuildEvent, ApiError>>,
    answers: BoxStream<(u32, Answer)>,
    context: Option<mpsc::Sender<Answer>>,
) -> BoxStream<BuildLine> {
    generate(|lines| relay(events, answers, context, lines))
}

async fn relay(
    events: BoxStream<Result<BuildEvent, ApiError>>,
    mut answers: BoxStream<(u32, Answer)>,
    context: Option<mpsc::Sender<Answer>>,
    lines: mpsc::Sender<BuildLine>,
) {
    let channels = Channels::default();
    let send = async {
        if let Some(context) = context {
            lock(&channels).insert(CONTEXT_CHANNEL, context);
            let request =
                BuildLine::Ask { channel: CONTEXT_CHANNEL, wanted: BuildInput::BuildContext };
            let _ = lines.send(request).await;
        }
        let last = send_events(events, &channels, &lines).await;
        // Fails only if the client has disconnected.
        let _ = lines.send(last).await;
    };
    // Receive answers while sending events, because the builder may wait for an answer before its next event.
    let is_over = tokio::select! {
        // Opens the channel of the context before any answer is read.
        biased;
        () = send => true,
        () = forward_answers(&mut answers, &channels) => false,
    };
    if is_over {
        // Closing the connection before the client has read the last line could discard it.
        let _ = timeout(LINGER_TIMEOUT, answers.for_each(async |_| {})).await;
    }
}

/// Sends events and input to the client. Returns the last line.
async fn send_events(
    mut events: BoxStream<Result<BuildEvent, ApiError>>,
    channels: &Channels,
    lines: &mpsc::Sender<BuildLine>,
) -> BuildLine {
    let mut inputs = stream::SelectAll::new();
    let mut channel = CONTEXT_CHANNEL;
    loop {
        // Both branches are cancel-safe: dropping `next` loses no item.
        let line = tokio::select! {
            event = events.next() => match event {
                Some(Ok(BuildEvent::Output(words))) => BuildLine::Output(words),
                Some(Ok(BuildEvent::Progress(message))) => {
                    BuildLine::Progress(BASE64.encode(&message))
                }
                Some(Ok(BuildEvent::Ask(BuildInputRequest { wanted, input, output }))) => {
                    channel += 1;
                    lock(channels).insert(channel, output);
                    let input = stream_of(input).map(move |bytes| (channel, bytes));
                    inputs.push(input.boxed());
                    BuildLine::Ask { channel, wanted }
                }
                Some(Err(error)) => return BuildLine::Failed(error),
                None => return BuildLine::Done,
            },
            Some((channel, bytes)) = inputs.next() => {
                BuildLine::Input { channel, bytes: BASE64.encode(&bytes) }
            }
        };
        // If the client disconnects, this future is dropped.
        let _ = lines.send(line).await;
    }
}

/// Forwards the client's answers until it disconnects.
async fn forward_answers(answers: &mut BoxStream<(u32, Answer)>, channels: &Channels) {
    while let Some((channel, answer)) = answers.next().await {
        let is_last = !matches!(answer, Answer::Piece(_));
        let output = match is_last {
            true => lock(channels).remove(&channel),
            false => lock(channels).get(&channel).cloned(),
        };
        if let Some(output) = output {
            // Fails if the builder does not need the rest.
            let _ = output.send(answer).await;
        }
    }
}

fn lock(channels: &Channels) -> std::sync::MutexGuard<'_, BTreeMap<u32, mpsc::Sender<Answer>>> {
    channels.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn context_sent_before_the_request_is_delivered() {
        // Without `biased`, each round has an even chance of dropping it.
        for _ in 0..32 {
            let (context, output) = context(&BuildImage::default());
            let answers = [Answer::Piece(Bytes::from("tar")), Answer::End];
            let answers = stream::iter(answers).map(|answer| (CONTEXT_CHANNEL, answer));

            let lines = lines(stream::pending().boxed(), answers.boxed(), output);

            let request =
                BuildLine::Ask { channel: CONTEXT_CHANNEL, wanted: BuildInput::BuildContext };
            assert_eq!(lines.collect::<Vec<_>>().await, [request]);
            assert_eq!(context.collect::<Vec<_>>().await, [Bytes::from("tar")]);
        }
    }
}
