//! Follows a run until it ends: prints its output, or connects the terminal to it.

use std::time::{Duration, Instant};

use futures_util::StreamExt;

use super::Context;
use super::converse::{Front, converse, typed};
use super::errors::{CliError, Outcome};
use super::follow::{PATIENCE, is_passing};
use crate::api::client::{Client, ClientError};
use crate::api::{ApiError, AttachRequest, LogLine, LogsQuery, RunName, RunView};
use crate::docker::BoxStream;
use crate::model::{AppName, RunState};

/// Polling interval.
const LOOK: Duration = Duration::from_millis(300);
/// Polling interval while a user waits for a prompt.
const GLANCE: Duration = Duration::from_millis(100);

enum Next {
    Line(LogLine),
    Broken(ApiError),
    /// No output for a while, or the end of it.
    Look,
}

/// Returns the query for the output of a run.
pub(super) fn lines_of(app: &AppName, run: &RunName, follow: bool) -> LogsQuery {
    LogsQuery {
        services: vec![run.name.clone()],
        follow,
        index: Some(run.run),
        ..LogsQuery::new(app.clone())
    }
}

/// Returns the current state of a run.
///
/// # Errors
///
/// If it was removed, or the cluster does not respond.
pub(super) async fn look(
    client: &Client,
    app: &AppName,
    run: &RunName,
) -> Result<RunView, CliError> {
    let jobs = client.jobs(app).await?;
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
pub(super) async fn attach(
    context: &Context,
    client: &Client,
    app: &AppName,
    run: &RunName,
) -> Result<RunView, CliError> {
    let mut printed = 0;
    let mut waited_for = String::new();
    let mut lines: Option<BoxStream<Result<LogLine, ApiError>>> = None;
    loop {
        match next(&mut lines).await {
            Next::Line(line) => {
                print(context, &line)?;
                printed += 1;
                continue;
            }
            Next::Broken(error) => {
                context.printer.detail(&error.to_string());
                lines = None;
            }
            Next::Look => {}
        }
        let now = see(client, app, run).await?;
        if now.state.is_over() {
            drop(lines);
            rest(context, client, app, run, printed).await?;
            return Ok(now);
        }
        say_waiting(context, &now, &mut waited_for);
        // A run that restarts on another host repeats its output.
        if lines.is_none() && now.began.is_some() {
            lines = Some(client.logs(&lines_of(app, run, true)).await?);
            printed = 0;
        }
    }
}

/// Connects the terminal to a run until it ends. If that is no longer possible, prints its output.
///
/// # Errors
///
/// If the connection is lost, the run is removed, or the cluster does not respond.
pub(super) async fn attend(
    context: &Context,
    client: &Client,
    (app, run): (&AppName, &RunName),
    front: Front,
) -> Result<RunView, CliError> {
    let mut waited_for = String::new();
    loop {
        let now = see(client, app, run).await?;
        if now.began.is_some() || now.state.is_over() {
            break;
        }
        say_waiting(context, &now, &mut waited_for);
        tokio::time::sleep(GLANCE).await;
    }
    let (typed, input) = typed();
    let request = AttachRequest { app: app.clone(), name: run.name.clone(), run: run.run };
    let said = match client.attach(&request, input).await {
        Ok(said) => said,
        Err(error) if error.is_not_found() => {
            context.printer.warn(&format!("{error}; its input is not forwarded"));
            return attach(context, client, app, run).await;
        }
        Err(error) => return Err(error.into()),
    };
    let ended = converse(front, typed, said).await;
    ended.map_err(|error| {
        let (name, run) = (&run.name, run.run);
        error.hint(format!("show its output with `muster job logs {name} {run}`"))
    })?;
    loop {
        let now = see(client, app, run).await?;
        if now.state.is_over() {
            return Ok(now);
        }
        tokio::time::sleep(GLANCE).await;
    }
}

/// Returns the current state of a run. Retries for up to [`PATIENCE`] while the agent does not respond.
async fn see(client: &Client, app: &AppName, run: &RunName) -> Result<RunView, CliError> {
    let begun = Instant::now();
    loop {
        match client.jobs(app).await {
            Err(error) if is_passing(&error) && begun.elapsed() < PATIENCE => {
                tokio::time::sleep(LOOK).await;
            }
            Err(error) => return Err(error.into()),
            Ok(_) => return look(client, app, run).await,
        }
    }
}

async fn next(lines: &mut Option<BoxStream<Result<LogLine, ApiError>>>) -> Next {
    let Some(stream) = lines else {
        tokio::time::sleep(LOOK).await;
        return Next::Look;
    };
    // Both are cancel-safe: `next` consumes nothing when it is dropped.
    let line = tokio::select! {
        line = stream.next() => line,
        () = tokio::time::sleep(LOOK) => return Next::Look,
    };
    match line {
        Some(Ok(line)) => Next::Line(line),
        Some(Err(error)) => Next::Broken(error),
        None => {
            *lines = None;
            Next::Look
        }
    }
}

/// Prints the output between the last received line and the end.
async fn rest(
    context: &Context,
    client: &Client,
    app: &AppName,
    run: &RunName,
    printed: usize,
) -> Result<(), CliError> {
    let all = client.logs(&lines_of(app, run, false)).await?;
    let mut left = all.skip(printed);
    while let Some(line) = left.next().await {
        print(context, &line.map_err(ClientError::Refused)?)?;
    }
    Ok(())
}

fn print(context: &Context, line: &LogLine) -> Result<(), CliError> {
    context.printer.raw(&format!("{}\n", line.line))
}

fn say_waiting(context: &Context, run: &RunView, said: &mut String) {
    let words = match (&run.reason, run.state) {
        (Some(reason), _) if run.began.is_none() => reason.clone(),
        (None, RunState::Queued) => "waiting for another run".to_owned(),
        (_, _) => return,
    };
    if *said != words {
        context.printer.say(&format!("run {}: {words}", run.run));
        *said = words;
    }
}

/// Returns the result of a command whose run has ended, with the exit code of its program.
pub(super) fn outcome(run: &RunView) -> Result<Outcome, CliError> {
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
