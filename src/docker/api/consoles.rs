//! Interactive programs: commands in running containers, and the main process of a container with an attached user.
//! Does not inspect the data.

use std::sync::Arc;
use std::time::Duration;

use bollard::exec::{CreateExecOptions, ResizeExecOptions, StartExecOptions};
use bollard::query_parameters::{KillContainerOptions, ResizeContainerTTYOptions};
use bytes::Bytes;
use rustix::process::Signal;
use serde_json::json;
use tokio::io::{ReadHalf, split};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::containers::inspect;
use super::error::absent_is_none;
use super::exec::{await_start, create, inspect_exec, options, signal};
use super::hijack::{Held, Hijacked, Output, Waiting, hijack};
use super::session::{ASK_LIMIT, Link, START_LIMIT};
use crate::stream::generate;
use crate::{BoxStream, Console, ConsoleOf, EngineError, Program, Said};
use muster_core::model::{Hook, TerminalSize};
use muster_runtime::telemetry::chain;

/// Polling interval for a program that has closed its outputs but has not exited: the first and the longest pause.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Timeout for the exit code of a container after its connection was closed.
const ENDING: Duration = Duration::from_secs(3);
/// Docker detaches from a terminal when these keys are typed, and this cannot be disabled. Nobody types this sequence
/// by accident.
const DETACH_KEYS: &str =
    "ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^";

type Sender = mpsc::Sender<Result<Said, EngineError>>;

/// Runs an interactive command in a running container. Returns once it has started.
pub(super) async fn open(
    link: &Arc<Link>,
    id: &str,
    program: &Program,
) -> Result<Console, EngineError> {
    let action = action(id, &program.hook);
    let terminal = program.terminal.is_some();
    let options = CreateExecOptions {
        attach_stdin: Some(true),
        tty: Some(terminal),
        detach_keys: terminal.then(|| DETACH_KEYS.to_owned()),
        ..options(&program.hook)
    };
    let made = create(link, &action, id, options).await?;
    // Before API 1.42, the initial size cannot be passed.
    let size = program.terminal.map(|size| [size.rows, size.columns]);
    let body = json!({ "Detach": false, "Tty": terminal, "ConsoleSize": size });
    let path = format!("/exec/{made}/start");
    let way = hijack(link, &action, &path, body.to_string().into()).await?;
    // Docker responds before it starts the command, and fails it if the container is paused in between.
    await_start(link, &action, &made).await;
    let of = ConsoleOf::Command { container: id.to_owned(), exec: made.clone() };
    let link = Arc::clone(link);
    Ok(console(of, terminal, way, move |from, sender| async move {
        if tell(&link, Output::new(from, terminal), &sender).await {
            let ended = command_ended(&link, &action, &made).await.map(Said::Ended);
            drop(sender.send(ended).await);
        }
    }))
}

/// Runs a command in a running container without waiting for it.
pub(super) async fn launch(link: &Link, id: &str, hook: &Hook) -> Result<(), EngineError> {
    let action = action(id, hook);
    let options = CreateExecOptions { attach_stdout: None, attach_stderr: None, ..options(hook) };
    let made = create(link, &action, id, options).await?;
    let start = StartExecOptions { detach: true, ..StartExecOptions::default() };
    link.call(
        &action,
        START_LIMIT,
        |docker| async move { docker.start_exec(&made, Some(start)).await },
    )
    .await
    .map(|_| ())
}

/// Attaches to a container that has not started yet.
pub(super) async fn sit_down(link: &Link, id: &str) -> Result<Hijacked, EngineError> {
    let keys = DETACH_KEYS.replace('^', "%5E").replace(',', "%2C");
    let path =
        format!("/containers/{id}/attach?stream=1&stdin=1&stdout=1&stderr=1&detachKeys={keys}");
    hijack(link, &format!("attach to container `{id}`"), &path, Bytes::new()).await
}

/// Returns the streams of a container after `sit_down`.
pub(super) fn attach(link: &Arc<Link>, held: &Held, id: &str) -> Option<Console> {
    held.sweep();
    let Waiting { way, terminal, .. } = held.take(id)?;
    let (link, of) = (Arc::clone(link), id.to_owned());
    Some(console(
        ConsoleOf::Container(id.to_owned()),
        terminal,
        way,
        move |from, sender| async move {
            if tell(&link, Output::new(from, terminal), &sender).await {
                let ended = container_ended(&link, &of).await.map(Said::Ended);
                drop(sender.send(ended).await);
            }
        },
    ))
}

fn console<F>(
    of: ConsoleOf,
    terminal: bool,
    way: Hijacked,
    body: impl FnOnce(ReadHalf<Hijacked>, Sender) -> F,
) -> Console
where
    F: Future<Output = ()> + Send + 'static,
{
    let (from, to) = split(way);
    let output: BoxStream<Result<Said, EngineError>> = generate(|sender| body(from, sender));
    Console { of, terminal, input: Box::pin(to), output }
}

/// Forwards output. Returns false if the exit code was already sent.
async fn tell(link: &Link, mut output: Output<ReadHalf<Hijacked>>, sender: &Sender) -> bool {
    loop {
        let item = match output.next().await {
            Ok(None) => return true,
            Ok(Some(said)) => Ok(said),
            Err(error) => {
                let (socket, detail) = (link.socket().to_owned(), chain(&error));
                Err(EngineError::Unreachable { socket, detail })
            }
        };
        let is_last = item.is_err();
        if sender.send(item).await.is_err() || is_last {
            return false;
        }
    }
}

async fn command_ended(link: &Link, action: &str, exec: &str) -> Result<i64, EngineError> {
    let mut pause = PAUSES.0;
    loop {
        let told = inspect_exec(link, action, exec).await?;
        if told.running != Some(true) {
            return Ok(told.exit_code.unwrap_or_default());
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSES.1);
    }
}

async fn container_ended(link: &Link, id: &str) -> Result<i64, EngineError> {
    let refused = |detail: &str| EngineError::Refused {
        action: format!("read the exit code of container `{id}`"),
        status: 404,
        detail: detail.to_owned(),
    };
    let (mut pause, mut waited) = (PAUSES.0, Duration::ZERO);
    loop {
        let told = inspect(link, id).await?.and_then(|told| told.state);
        let told = told.ok_or_else(|| refused("the container was removed"))?;
        if told.running != Some(true) {
            return Ok(told.exit_code.unwrap_or_default());
        }
        if waited > ENDING {
            return Err(refused("the connection was closed"));
        }
        sleep(pause).await;
        waited += pause;
        pause = (pause * 2).min(PAUSES.1);
    }
}

pub(super) async fn resize(
    link: &Link,
    of: &ConsoleOf,
    size: TerminalSize,
) -> Result<(), EngineError> {
    let action = "resize a terminal";
    let TerminalSize { columns, rows } = size;
    match of {
        ConsoleOf::Command { container: _, exec } => {
            let size = ResizeExecOptions { height: rows, width: columns };
            link.call(
                action,
                ASK_LIMIT,
                |docker| async move { docker.resize_exec(exec, size).await },
            )
            .await
        }
        ConsoleOf::Container(id) => {
            let size = ResizeContainerTTYOptions { h: rows.into(), w: columns.into() };
            link.call(action, ASK_LIMIT, |docker| async move {
                docker.resize_container_tty(id, size).await
            })
            .await
        }
    }
}

/// Docker does nothing when the connection of an exec terminal closes, and has no API to signal the command, so its
/// process is signalled directly.
pub(super) async fn hang_up(link: &Link, of: &ConsoleOf) -> Result<(), EngineError> {
    let action = "hang up a terminal";
    match of {
        ConsoleOf::Command { container, exec } => {
            let Some(told) = absent_is_none(inspect_exec(link, action, exec).await)? else {
                return Ok(());
            };
            signal(&told, container, &[Signal::HUP, Signal::CONT]);
            Ok(())
        }
        ConsoleOf::Container(id) => {
            let options = KillContainerOptions { signal: "SIGHUP".to_owned() };
            let told = link.call(action, ASK_LIMIT, |docker| async move {
                docker.kill_container(id, Some(options)).await
            });
            match told.await {
                // The process has exited.
                Err(EngineError::Refused { status: 404 | 409, .. }) => Ok(()),
                answer => answer,
            }
        }
    }
}

fn action(id: &str, hook: &Hook) -> String {
    let program = hook.command.first().map(String::as_str).unwrap_or_default();
    // Shown to users.
    let short: String = id.chars().take(12).collect();
    format!("run `{program}` in container `{short}`")
}
