//! The client side of a build: converts the agent's lines into events, and sends the answers.

use std::collections::BTreeMap;

use bytes::Bytes;
use data_encoding::BASE64;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;

use super::{BuildLine, encode_answer};
use crate::ApiError;
use muster_docker::{Answer, BoxStream, BuildEvent, BuildInputRequest, generate, stream_of};

/// Number of buffered messages in each direction.
const QUEUE_CAPACITY: usize = 2;

/// Returns the events of a build. Answers to its requests are sent to the agent through `frames`.
pub fn events(
    lines: BoxStream<Result<BuildLine, ApiError>>,
    frames: mpsc::Sender<Bytes>,
) -> BoxStream<Result<BuildEvent, ApiError>> {
    generate(|events| async move {
        let (asked, requests) = mpsc::channel(QUEUE_CAPACITY);
        tokio::select! {
            () = read_lines(lines, &events, asked) => {}
            () = send_answers(requests, frames) => {}
        }
    })
}

/// Converts the agent's lines into events.
async fn read_lines(
    mut lines: BoxStream<Result<BuildLine, ApiError>>,
    events: &mpsc::Sender<Result<BuildEvent, ApiError>>,
    request_tx: mpsc::Sender<(u32, mpsc::Receiver<Answer>)>,
) {
    let mut inputs = BTreeMap::new();
    while let Some(line) = lines.next().await {
        let event = match line {
            Ok(BuildLine::Output(words)) => Ok(BuildEvent::Output(words)),
            Ok(BuildLine::Progress(message)) => {
                // An invalid message is treated as an empty one.
                let message = BASE64.decode(message.as_bytes()).unwrap_or_default();
                Ok(BuildEvent::Progress(message.into()))
            }
            Ok(BuildLine::Ask { channel, wanted }) => {
                let (input_sender, input) = mpsc::channel(QUEUE_CAPACITY);
                let (output, answers) = mpsc::channel(QUEUE_CAPACITY);
                inputs.insert(channel, input_sender);
                // The receiver is polled in the same `select!`, so this cannot block forever.
                let _ = request_tx.send((channel, answers)).await;
                Ok(BuildEvent::Ask(BuildInputRequest { wanted, input, output }))
            }
            Ok(BuildLine::Input { channel, bytes }) => {
                let bytes = BASE64.decode(bytes.as_bytes()).unwrap_or_default();
                if let Some(input) = inputs.get(&channel) {
                    // If the receiver was dropped, the answer is already complete.
                    let _ = input.send(Bytes::from(bytes)).await;
                }
                continue;
            }
            Ok(BuildLine::Done) => return,
            Ok(BuildLine::Failed(error)) | Err(error) => Err(error),
        };
        let is_last = event.is_err();
        if events.send(event).await.is_err() || is_last {
            return;
        }
    }
    let text = "the agent ended the build without a result";
    let _ = events.send(Err(ApiError::cluster(text))).await;
}

/// Sends answers to the agent.
async fn send_answers(
    mut requests: mpsc::Receiver<(u32, mpsc::Receiver<Answer>)>,
    frames: mpsc::Sender<Bytes>,
) {
    let mut answers = stream::SelectAll::new();
    loop {
        tokio::select! {
            Some((channel, answer)) = requests.recv() => {
                // Added after the last piece, so that an answer without an `End` counts as failed.
                let end = stream::once(async { Answer::Failed("the client failed".to_owned()) });
                let pieces = stream_of(answer).chain(end);
                answers.push(pieces.map(move |piece| (channel, piece)).boxed());
            }
            Some((channel, piece)) = answers.next() => {
                // If the agent disconnects, its lines end as well.
                let _ = frames.send(encode_answer(channel, &piece)).await;
            }
            else => return std::future::pending().await,
        }
    }
}
