//! Endless streams: container logs and change events.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::query_parameters::{EventsOptions, LogsOptions};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::containers::managed_filter;
use super::containers::stop_tracker::StopRequests;
use super::session::{CREATE_TIMEOUT, Daemon, QUERY_TIMEOUT, Session};
use crate::stream::generate;
use crate::{BoxStream, EngineError, LogChunk, LogOptions, leading_time};

/// Initial backoff before reconnecting to the event stream; doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Maximum backoff, within which a restarted daemon is noticed.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Time after which the daemon has registered the subscription. Earlier changes are found by the listing that the first
/// hint triggers; later ones cause events.
const SUBSCRIBE_DELAY: Duration = Duration::from_millis(200);
/// Size of the parts into which Docker splits long lines.
const PARTIAL_LINE_SIZE: usize = 16 * 1024;

/// Reads a container's log. With a terminal, the two outputs cannot be distinguished, and bollard returns whole lines.
pub(super) fn logs(
    daemon: Arc<Daemon>,
    id: String,
    options: LogOptions,
) -> BoxStream<Result<LogChunk, EngineError>> {
    generate(|sender| async move {
        let action = format!("read the log of container `{id}`");
        let session = match daemon.session().await {
            Ok(session) => session,
            Err(error) => return drop(sender.send(Err(error)).await),
        };
        let mut stream = pin!(session.docker.logs(&id, Some(log_options(options))));
        loop {
            // A followed container may be silent for days, so there is no timeout.
            let next = if options.follow {
                stream.next().await
            } else {
                match timeout(CREATE_TIMEOUT, stream.next()).await {
                    Ok(next) => next,
                    Err(_) => {
                        let error = EngineError::TimedOut { action, limit: CREATE_TIMEOUT };
                        return drop(sender.send(Err(error)).await);
                    }
                }
            };
            let item = match next {
                None => return,
                Some(Ok(output)) => Ok(chunk(output, options.timestamps)),
                Some(Err(error)) => Err(daemon.map_error(&action, error)),
            };
            let is_last = item.is_err();
            if sender.send(item).await.is_err() || is_last {
                return;
            }
        }
    })
}

fn log_options(options: LogOptions) -> LogsOptions {
    let LogOptions { follow, tail, timestamps, since } = options;
    LogsOptions {
        follow,
        stdout: true,
        stderr: true,
        since: since.map_or(0, |seconds| i32::try_from(seconds).unwrap_or(i32::MAX)),
        until: 0,
        timestamps,
        tail: tail.map_or_else(|| "all".to_owned(), |lines| lines.to_string()),
    }
}

/// Removes the timestamps from Docker's output.
pub(super) fn chunk(output: LogOutput, is_timed: bool) -> LogChunk {
    let stderr = matches!(output, LogOutput::StdErr { .. });
    let (mut time, mut bytes) = (String::new(), output.into_bytes());
    if is_timed && let Some((_, length)) = leading_time(&bytes) {
        time = String::from_utf8_lossy(&bytes.split_to(length)[..length - 1]).into_owned();
        bytes = join_partial_lines(bytes);
    }
    LogChunk { stderr, time, bytes }
}

/// Docker stores long lines in parts, each with a timestamp. With a TTY, it sends all parts at once.
fn join_partial_lines(mut bytes: Bytes) -> Bytes {
    let mut line = BytesMut::new();
    while bytes.len() > PARTIAL_LINE_SIZE
        && let Some((_, length)) = leading_time(&bytes[PARTIAL_LINE_SIZE..])
    {
        line.extend_from_slice(&bytes.split_to(PARTIAL_LINE_SIZE));
        bytes.advance(length);
    }
    if line.is_empty() {
        return bytes;
    }
    line.extend_from_slice(&bytes);
    line.freeze()
}

/// Sends hints forever: one at each start and end of a connection, and one per event or group of events. Keeps `stops`
/// up to date.
pub(super) fn changes(daemon: Arc<Daemon>, stops: Arc<StopRequests>) -> BoxStream<()> {
    generate(|sender| async move {
        let mut pause = BACKOFF_MIN;
        loop {
            if follow_events(&daemon, &stops, &sender).await {
                pause = BACKOFF_MIN;
                stops.clear();
                // The daemon is stopping, and possibly its containers too.
                hint(&sender);
            }
            // It may return with another version.
            daemon.reset();
            sleep(pause).await;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
    })
}

/// See [`crate::Engine::await_object_change`].
pub(super) async fn await_object_change(daemon: &Daemon) -> Result<bool, EngineError> {
    let types = ["image", "volume", "network", "daemon"].map(str::to_owned).into();
    let options = EventsOptions {
        filters: Some([("type".to_owned(), types)].into()),
        ..EventsOptions::default()
    };
    let session = daemon.session().await?;
    let event = pin!(session.docker.events(Some(options))).next().await.transpose();
    Ok(event.map_err(|error| daemon.map_error("follow events", error))?.is_some())
}

/// Forwards events until the connection ends. Returns whether it was established.
async fn follow_events(daemon: &Daemon, stops: &StopRequests, sender: &mpsc::Sender<()>) -> bool {
    let Ok(session) = daemon.session().await else { return false };
    let mut filters: HashMap<_, _> = managed_filter();
    filters.insert("type".to_owned(), vec!["container".to_owned()]);
    // Earlier events would include those of a daemon that stops all containers when it starts after a crash.
    let options = EventsOptions { filters: Some(filters), ..EventsOptions::default() };
    let mut events = pin!(session.docker.events(Some(options)));
    let first = timeout(SUBSCRIBE_DELAY, events.next()).await;
    let mut next = match first {
        Ok(Some(Ok(event))) => Some(Ok(event)),
        Ok(Some(Err(_)) | None) => return false,
        Err(_) => {
            hint(sender);
            events.next().await
        }
    };
    let mut exits = FuturesUnordered::new();
    loop {
        let Some(Ok(event)) = next else { return true };
        stops.record(&event);
        let action = event.action.as_deref().unwrap_or_default();
        if is_change(action) {
            hint(sender);
        }
        if action == "die" {
            let id = event.actor.and_then(|actor| actor.id).unwrap_or_default();
            exits.push(wait_for_exit(&session, id));
        }
        next = loop {
            // Both branches are cancel-safe.
            tokio::select! {
                next = events.next() => break next,
                Some(()) = exits.next() => hint(sender),
            }
        };
    }
}

/// Waits until listings show that a container has exited. The daemon sends the event first, removes the container's
/// network, and only then updates its state. It holds the container's lock in the meantime, which blocks this request
/// but not a listing.
async fn wait_for_exit(session: &Session, id: String) {
    let inspection = session.docker.inspect_container(&id, None);
    if let Ok(Err(error)) = timeout(QUERY_TIMEOUT, inspection).await {
        tracing::trace!(%error, id, "an exited container is removed automatically");
    }
}

/// Docker sends three events for each health check, of which only the result is a change.
pub(super) fn is_change(action: &str) -> bool {
    let passing =
        ["exec_", "attach", "detach", "top", "resize", "copy", "archive-path", "extract-to-dir"];
    !passing.iter().any(|word| action.starts_with(word))
}

/// One pending hint is enough, as it triggers a complete listing.
fn hint(sender: &mpsc::Sender<()>) {
    if let Err(mpsc::error::TrySendError::Closed(())) = sender.try_send(()) {
        tracing::trace!("nobody is waiting for changes");
    }
}
