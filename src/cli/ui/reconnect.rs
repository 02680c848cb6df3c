//! Cluster-wide streams for commands with `--follow`: reconnects when the agent is back and reports missing hosts.

use std::fmt::Display;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::{Instant, sleep};

use super::printer::Printer;
use crate::deploy::follow::{POLL_INTERVAL, is_transient};
use crate::errors::CliError;
use muster_api::client::ClientError;
use muster_api::wire::{STOPPING, is_disconnect};
use muster_api::{ApiError, HostNote, SilentHost};
use muster_docker::BoxStream;

/// Maximum time to wait for an agent to restart.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the next item. A followed stream ends only when its agent stops, even if the agent reports no error.
pub(crate) async fn next<T>(
    stream: &mut BoxStream<Result<T, ApiError>>,
    follow: bool,
) -> Option<Result<T, ApiError>> {
    let item = stream.next().await;
    item.or_else(|| follow.then(|| Err(ApiError::cluster(STOPPING))))
}

/// Reopens a followed stream that failed, if its agent may be back soon.
///
/// # Errors
///
/// The error of the stream, if it cannot be reopened.
pub(crate) async fn resume<T>(
    printer: &Printer,
    follow: bool,
    error: ApiError,
    open: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, CliError> {
    let is_passing = follow && is_disconnect(&error);
    let error = CliError::from(error).hint("the output is incomplete; run the command again");
    if is_passing { reopen(printer, error, open).await } else { Err(error) }
}

/// Reopens a stream once its agent answers again. Otherwise returns `why`, the error that ended the stream.
///
/// # Errors
///
/// When the agent is down for longer than [`RECONNECT_TIMEOUT`] or rejects the request.
pub(crate) async fn reopen<T>(
    printer: &Printer,
    why: CliError,
    mut open: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, CliError> {
    let message = why.complaints.first().map(|message| message.message.clone()).unwrap_or_default();
    printer
        .warn(&format!("{message}; waiting up to {} s for the agent", RECONNECT_TIMEOUT.as_secs()));
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL).await;
        match open().await {
            Ok(stream) => {
                printer.say("the agent is back");
                return Ok(stream);
            }
            Err(error) if !is_retryable(&error) => return Err(error.into()),
            Err(_) if Instant::now() >= deadline => return Err(why),
            Err(_) => {}
        }
    }
}

/// Returns true if the agent may answer again soon.
pub(crate) fn is_retryable(error: &ClientError) -> bool {
    match error {
        ClientError::Refused(error) => is_disconnect(error),
        ClientError::NoAgent { .. }
        | ClientError::Denied { .. }
        | ClientError::TimedOut { .. }
        | ClientError::Broken { .. }
        | ClientError::Away { .. } => is_transient(error),
    }
}

/// Reports that a host is missing or back.
pub(crate) fn report_host(printer: &Printer, HostNote { host, missing }: &HostNote) {
    match missing {
        Some(why) => warn_missing_output(printer, host, why),
        None => printer.say(&format!("`{host}` is back")),
    }
}

/// Warns about hosts that did not respond.
pub(crate) fn warn_unresponsive(printer: &Printer, silent: &[SilentHost]) {
    silent.iter().for_each(|host| warn_missing_output(printer, &host.host, &host.reason));
}

/// Warns that the output of a host is missing.
fn warn_missing_output(printer: &Printer, host: &str, why: impl Display) {
    printer.warn(&format!("no response from `{host}`: {why}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ui::printer::Level;

    /// Reopens a stream whose agent is unreachable for `away` attempts and then answers with `then`.
    async fn check(away: usize, then: Result<(), ApiError>, expected: Result<(), &str>) {
        let mut tries = 0;
        let printer = Printer::new(Level::Quiet);
        let opened = reopen(&printer, CliError::cluster("it stops"), async || {
            tries += 1;
            if tries <= away {
                return Err(ClientError::NoAgent { socket: "muster.sock".into() });
            }
            then.clone().map_err(ClientError::Refused)
        });
        let opened = opened.await.map_err(|error| error.complaints[0].message.clone());
        assert_eq!(opened, expected.map_err(str::to_owned));
    }

    #[tokio::test]
    async fn end_of_a_followed_stream_is_a_disconnect() {
        let empty =
            || -> BoxStream<Result<(), ApiError>> { Box::pin(futures_util::stream::empty()) };
        assert_eq!(next(&mut empty(), false).await, None);
        assert!(
            matches!(next(&mut empty(), true).await, Some(Err(error)) if is_disconnect(&error))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn reopen_waits_for_an_agent_restart_until_the_timeout() {
        check(0, Ok(()), Ok(())).await;
        check(20, Ok(()), Ok(())).await;
        check(usize::MAX, Ok(()), Err("it stops")).await;
        check(3, Err(ApiError::user("no app `shop`")), Err("no app `shop`")).await;
        check(0, Err(ApiError::cluster("the agent is stopping")), Err("it stops")).await;
    }
}
