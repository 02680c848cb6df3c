//! Follows a run until it ends: prints its output, or connects the terminal to it.

use std::time::{Duration, Instant};

use futures_util::StreamExt;

use super::interactive::{LocalIo, input_channel, interact};
use crate::Context;
use crate::deploy::follow::{RESPONSE_TIMEOUT, STALL_TIMEOUT, is_transient};
use crate::errors::{CliError, CliResult, Outcome};
use muster_api::client::{Client, ClientError};
use muster_api::{
    ApiError, AttachRequest, ForgetRun, JobView, LogLine, LogsQuery, ReplicaView, RunName, RunView,
};
use muster_docker::BoxStream;
use muster_model::{AppName, ReplicaId, RunState};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Polling interval while a user waits for a prompt.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(100);

enum Event {
    Line(LogLine),
    Error(ApiError),
    /// No output for a while, or the end of it.
    Poll,
}

/// Returns the query for the output of a run.
pub(crate) fn logs_query(app: &AppName, run: &RunName, follow: bool) -> LogsQuery {
    LogsQuery {
        services: vec![run.name.clone()],
        follow,
        index: Some(run.run),
        ..LogsQuery::new(app.clone())
    }
}

fn find_run(jobs: Vec<JobView>, run: &RunName) -> Result<RunView, CliError> {
    let job = jobs.into_iter().find(|job| job.name == run.name);
    let mut runs = job.into_iter().flat_map(|job| job.runs);
    runs.find(|known| known.run == run.run).ok_or_else(|| {
        CliError::user(format!("run {} of `{}` was removed", run.run, run.name))
            .hint("list jobs with `muster job ls`")
    })
}

/// Prints the output of a run until it ends.
///
/// # Errors
///
/// If it is removed, or the cluster does not respond.
pub(crate) async fn attach(
    context: &Context,
    client: &Client,
    app: &AppName,
    run: &RunName,
) -> Result<RunView, CliError> {
    let mut printed = 0;
    let mut waited_for = String::new();
    let mut lines: Option<BoxStream<Result<LogLine, ApiError>>> = None;
    loop {
        match next_event(&mut lines).await {
            Event::Line(line) => {
                print(context, &line)?;
                printed += 1;
                continue;
            }
            Event::Error(error) => {
                context.printer.detail(&error.to_string());
                lines = None;
            }
            Event::Poll => {}
        }
        let now = fetch_with_retry(client, app, run).await?;
        if now.state.is_over() {
            drop(lines);
            print_remaining(context, client, app, run, printed).await?;
            return Ok(now);
        }
        report_waiting(context, &now, &mut waited_for);
        // A run that restarts on another host repeats its output.
        if lines.is_none() && now.began.is_some() {
            lines = Some(client.logs(&logs_query(app, run, true)).await?);
            printed = 0;
        }
    }
}

/// Waits until a run has started or ended. With `may_queue`, also returns if the run has to wait for its turn or for a
/// host.
///
/// # Errors
///
/// If the run's data is missing, the run is removed, or the cluster does not respond.
pub(crate) async fn await_start(
    context: &Context,
    client: &Client,
    (app, run): (&AppName, &RunName),
    may_queue: bool,
) -> Result<RunView, CliError> {
    let id = ReplicaId { app: app.clone(), service: run.name.clone(), index: run.run };
    let (mut waited_for, mut checked) = (String::new(), Instant::now());
    loop {
        let now = fetch_with_retry(client, app, run).await?;
        if now.began.is_some() || now.state.is_over() {
            return Ok(now);
        }
        report_waiting(context, &now, &mut waited_for);
        let mut is_queued = now.state == RunState::Queued;
        if checked.elapsed() >= STALL_TIMEOUT {
            checked = Instant::now();
            let replica = client.app(app).await?.replicas.into_iter().find(|it| it.replica == id);
            if let Some(ReplicaView { missing_data: Some(_), reason, .. }) = replica {
                // Otherwise, the run would start unexpectedly once the data is back.
                client
                    .forget_run(&ForgetRun { app: id.app, name: id.service, run: run.run })
                    .await?;
                let message =
                    format!("run {} was cancelled: {}", run.run, reason.unwrap_or_default());
                return Err(CliError::cluster(message));
            }
            is_queued |= now.host.is_empty();
        }
        if may_queue && is_queued {
            return Ok(now);
        }
        tokio::time::sleep(FAST_POLL_INTERVAL).await;
    }
}

/// Connects the terminal to a run that has started, until it ends. If attaching is no longer possible, prints the run's
/// output.
///
/// # Errors
///
/// If the connection is lost, the run is removed, or the cluster does not respond.
pub(crate) async fn attach_terminal(
    context: &Context,
    client: &Client,
    (app, run): (&AppName, &RunName),
    local_io: LocalIo,
) -> Result<RunView, CliError> {
    let (input_tx, input) = input_channel();
    let request = AttachRequest { app: app.clone(), name: run.name.clone(), run: run.run };
    let output = match client.attach(&request, input).await {
        Ok(output) => output,
        Err(error) if error.is_not_found() => {
            context.printer.warn(&format!("{error}; its input is not forwarded"));
            return attach(context, client, app, run).await;
        }
        Err(error) => return Err(error.into()),
    };
    let result = interact(local_io, input_tx, output).await;
    result.map_err(|error| {
        let (name, run) = (&run.name, run.run);
        error.hint(format!("show its output with `muster job logs {name} {run}`"))
    })?;
    loop {
        let now = fetch_with_retry(client, app, run).await?;
        if now.state.is_over() {
            return Ok(now);
        }
        tokio::time::sleep(FAST_POLL_INTERVAL).await;
    }
}

/// Returns the current state of a run. Retries for up to [`RESPONSE_TIMEOUT`] while the agent does not respond.
async fn fetch_with_retry(
    client: &Client,
    app: &AppName,
    run: &RunName,
) -> Result<RunView, CliError> {
    let start = Instant::now();
    loop {
        match client.jobs(app).await {
            Err(error) if is_transient(&error) && start.elapsed() < RESPONSE_TIMEOUT => {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            jobs => return find_run(jobs?, run),
        }
    }
}

async fn next_event(lines: &mut Option<BoxStream<Result<LogLine, ApiError>>>) -> Event {
    let Some(stream) = lines else {
        tokio::time::sleep(POLL_INTERVAL).await;
        return Event::Poll;
    };
    // Both branches are cancel-safe: `next` consumes nothing when it is dropped.
    let line = tokio::select! {
        line = stream.next() => line,
        () = tokio::time::sleep(POLL_INTERVAL) => return Event::Poll,
    };
    match line {
        Some(Ok(line)) => Event::Line(line),
        Some(Err(error)) => Event::Error(error),
        None => {
            *lines = None;
            Event::Poll
        }
    }
}

/// Prints the output between the last received line and the end.
async fn print_remaining(
    context: &Context,
    client: &Client,
    app: &AppName,
    run: &RunName,
    printed: usize,
) -> Result<(), CliError> {
    let all = client.logs(&logs_query(app, run, false)).await?;
    let mut left = all.skip(printed);
    while let Some(line) = left.next().await {
        print(context, &line.map_err(ClientError::Refused)?)?;
    }
    Ok(())
}

fn print(context: &Context, line: &LogLine) -> Result<(), CliError> {
    context.print_output(line)
}

fn report_waiting(context: &Context, run: &RunView, last_message: &mut String) {
    let message = match (&run.reason, run.state) {
        (Some(reason), _) if run.began.is_none() => reason.clone(),
        (None, RunState::Queued) => "waiting for another run".to_owned(),
        (_, _) => return,
    };
    if *last_message != message {
        context.printer.say(&format!("run {}: {message}", run.run));
        *last_message = message;
    }
}

/// Returns the result of a command whose run has ended, with the exit code of its program.
pub(crate) fn outcome(run: &RunView) -> CliResult {
    match (run.state, run.exit_code) {
        (RunState::Succeeded, _) => Ok(Outcome::Done),
        // Codes above 255 become 1, so that an error is never reported as 0.
        (_, Some(code)) => Ok(Outcome::Exited(u8::try_from(code).unwrap_or(1).max(1))),
        (_, None) => {
            let why = run.reason.as_deref().unwrap_or("unknown reason");
            Err(CliError::user(format!("run {} failed: {why}", run.run)))
        }
    }
}
