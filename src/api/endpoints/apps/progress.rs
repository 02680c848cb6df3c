//! The state of an app as a stream, for commands that wait for a rollout.

use std::time::Duration;

use axum::extract::Path;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::redact_summary;
use crate::client::{Client, ClientError, LOCAL_TIMEOUT, escape, get_request, pieces};
use crate::handler::revocation::while_allowed;
use crate::handler::{RequestContext, bodies};
use crate::wire::{decode_responses, lines};
use crate::{ApiError, AppDetail, FollowItem};
use muster_docker::BoxStream;
use muster_model::{AppName, ProjectRole};

/// Minimum interval between reads, to coalesce bursts of changes.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(25);
/// Fallback polling interval: a monitor period can expire without a notification.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// An unchanged state is repeated after this time, so that clients can tell a quiet agent from a hung one.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

type Updates = BoxStream<Result<AppDetail, ApiError>>;

endpoints! {
    impl Backend {
        /// Returns a receiver that is notified when the state of any app may have changed.
        fn state_changes() -> tokio::sync::watch::Receiver<()>, unsupported: "stream progress" {}
    }
    routes {
        /// Follows an app: sends its state whenever that changes, and about every second.
        GET "/v1/apps/{app}/progress", LookApp, handler: progress, response: Stream(AppDetail);
    }
}

async fn progress(cx: RequestContext, Path(app): Path<String>) -> Result<Response, ApiError> {
    let (app, backend, me) = (AppName::new(app), cx.backend.clone(), cx.permissions.clone());
    let changes = backend.state_changes().await?;
    // Return 404 for an unknown app before the stream starts.
    backend.app(&app).await?;
    let needed = [(app.clone(), ProjectRole::Viewer)].into();
    let read = move || {
        let (backend, app) = (backend.clone(), app.clone());
        async move { backend.app(&app).await }
    };
    let items = updates(read, changes).map(move |detail| {
        let mut detail = detail?;
        redact_summary(&me, &mut detail.summary);
        Ok(FollowItem::Line(detail))
    });
    Ok(bodies::stream(while_allowed(&cx, needed, Box::pin(items)), cx.stop.clone()))
}

/// Returns the result of `read` now, whenever it changes, and as a heartbeat.
fn updates<T, F>(
    read: impl Fn() -> F + Send + 'static,
    changes: watch::Receiver<()>,
) -> BoxStream<T>
where
    T: Clone + PartialEq + Send + 'static,
    F: Future<Output = T> + Send,
{
    let state = (read, changes, None, Instant::now());
    Box::pin(stream::unfold(state, |(read, mut changes, last, mut earliest)| async move {
        let heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            if last.is_some() {
                let _ = timeout(POLL_INTERVAL, changes.changed()).await;
                sleep_until(earliest).await;
            }
            changes.mark_unchanged();
            let start = Instant::now();
            let state = read().await;
            // Large apps take longer to read, and must not keep the event loop busy.
            earliest =
                Instant::now() + (start.elapsed() * 10).clamp(READ_INTERVAL_MIN, POLL_INTERVAL);
            if last.as_ref() != Some(&state) || Instant::now() >= heartbeat {
                return Some((state.clone(), (read, changes, Some(state), earliest)));
            }
        }
    }))
}

/// Follows the state of an app. Polls while it has no stream: the app may not exist yet, and the agent may be
/// restarting or too old to stream.
pub struct AppProgress {
    client: Client,
    app: AppName,
    updates: Option<Updates>,
    next_poll: Instant,
    poll_interval: Duration,
}

impl AppProgress {
    /// Does not connect yet.
    pub fn new(client: &Client, app: &AppName) -> Self {
        let (client, app) = (client.clone(), app.clone());
        Self {
            client,
            app,
            updates: None,
            next_poll: Instant::now(),
            poll_interval: READ_INTERVAL_MIN,
        }
    }

    /// Returns the state when it changes, and about every second. Cancel-safe.
    ///
    /// # Errors
    ///
    /// Those of [`Client::app`]. The next call tries again.
    pub async fn next(&mut self) -> Result<AppDetail, ClientError> {
        if self.updates.is_none() {
            sleep_until(self.next_poll).await;
            self.next_poll = Instant::now() + self.poll_interval;
            self.poll_interval = (self.poll_interval * 9 / 8).min(POLL_INTERVAL);
            let request = get_request(&format!("/v1/apps/{}/progress", escape(&self.app)));
            match self.client.send(request, Some(LOCAL_TIMEOUT)).await {
                Ok(response) => self.updates = Some(lines(decode_responses(pieces(response)))),
                Err(ClientError::Refused(_) | ClientError::Broken { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(updates) = &mut self.updates {
            let next = timeout(LOCAL_TIMEOUT, updates.next()).await;
            if let Ok(Some(Ok(detail))) = next {
                return Ok(detail);
            }
            self.updates = None;
            next.map_err(|_| self.client.timed_out(LOCAL_TIMEOUT))?;
        }
        self.client.app(&self.app).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_are_sent_before_the_heartbeat() {
        let ((state, current), (notify, changes)) = (watch::channel(1), watch::channel(()));
        let mut updates = updates(move || std::future::ready(*current.borrow()), changes);
        for (value, is_notified, delay) in [
            (1, false, Duration::ZERO),
            (2, true, READ_INTERVAL_MIN),
            (3, false, POLL_INTERVAL),
            (3, false, HEARTBEAT_INTERVAL),
        ] {
            let start = Instant::now();
            state.send_replace(value);
            notify.send_if_modified(|()| is_notified);
            assert_eq!((updates.next().await, start.elapsed()), (Some(value), delay));
        }
    }
}
