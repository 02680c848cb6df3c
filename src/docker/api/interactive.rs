//! Interactive programs: commands in running containers, and the main process of a container with an attached user.
//! Does not inspect the data.

use std::sync::Arc;
use std::time::Duration;

use bollard::Docker;
use bollard::exec::{CreateExecOptions, ResizeExecOptions, StartExecOptions};
use bollard::query_parameters::{KillContainerOptions, ResizeContainerTTYOptions};
use bytes::Bytes;
use rustix::process::Signal;
use serde_json::json;
use tokio::io::{ReadHalf, split};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::containers::inspect;
use super::error::not_found_as_none;
use super::exec::{await_start, create, inspect_exec, is_in_container, options, signal};
use super::hijack::{Hijacked, OutputDecoder, PendingAttach, PendingAttaches, hijack};
use super::read_ahead;
use super::session::{Daemon, QUERY_TIMEOUT, START_TIMEOUT};
use crate::stream::generate;
use crate::{Console, ConsoleTarget, EngineError, ExecOutput, Program};
use muster_model::{Hook, TerminalSize};
use muster_runtime::telemetry::chain;

/// Polling interval for a program that has closed its outputs but has not exited: the first and the longest pause.
const POLL_BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Timeout for the exit code of a container after its connection was closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Docker detaches from a terminal when these keys are typed, and this cannot be disabled. Nobody types this sequence
/// by accident.
const DETACH_KEYS: &str =
    "ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^";

type Sender = mpsc::Sender<Result<ExecOutput, EngineError>>;

/// Runs an interactive command in a running container. Returns once it has started.
pub(super) async fn open(
    daemon: &Arc<Daemon>,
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
    let exec_id = create(daemon, &action, id, options).await?;
    // Before API 1.42, the initial size cannot be passed.
    let size = program.terminal.map(|size| [size.rows, size.columns]);
    let body = json!({ "Detach": false, "Tty": terminal, "ConsoleSize": size });
    let path = format!("/exec/{exec_id}/start");
    let connection = hijack(daemon, &action, &path, body.to_string().into()).await?;
    // Docker responds before it starts the command, and fails it if the container is paused in between.
    let started = await_start(daemon, &action, &exec_id).await;
    let pid = started.and_then(|info| i32::try_from(info.pid?).ok());
    let target = ConsoleTarget::Command { container: id.to_owned(), exec: exec_id.clone() };
    let console = console(daemon, target, terminal, connection, move |daemon| async move {
        wait_for_exec(&daemon, &action, &exec_id).await
    });
    let container = id.to_owned();
    let is_running = move || pid.is_some_and(|pid| is_in_container(pid, &container));
    Ok(Console { output: read_ahead::after_exit(console.output, is_running), ..console })
}

/// Runs a command in a running container without waiting for it.
pub(super) async fn launch(daemon: &Daemon, id: &str, hook: &Hook) -> Result<(), EngineError> {
    let action = action(id, hook);
    let options = CreateExecOptions { attach_stdout: None, attach_stderr: None, ..options(hook) };
    let exec_id = create(daemon, &action, id, options).await?;
    let options = Some(StartExecOptions { detach: true, ..StartExecOptions::default() });
    let start = |docker: Docker| async move { docker.start_exec(&exec_id, options).await };
    daemon.call(&action, START_TIMEOUT, start).await.map(|_| ())
}

/// Attaches to a container that has not started yet.
pub(super) async fn attach_before_start(
    daemon: &Daemon,
    id: &str,
) -> Result<Hijacked, EngineError> {
    let keys = DETACH_KEYS.replace('^', "%5E").replace(',', "%2C");
    let path =
        format!("/containers/{id}/attach?stream=1&stdin=1&stdout=1&stderr=1&detachKeys={keys}");
    hijack(daemon, &format!("attach to container `{id}`"), &path, Bytes::new()).await
}

/// Returns the streams of a container after [`attach_before_start`].
pub(super) fn attach(
    daemon: &Arc<Daemon>,
    attaches: &PendingAttaches,
    id: &str,
) -> Option<Console> {
    attaches.sweep();
    let PendingAttach { connection, terminal, .. } = attaches.take(id)?;
    let (target, id) = (ConsoleTarget::Container(id.to_owned()), id.to_owned());
    Some(console(daemon, target, terminal, connection, move |daemon| async move {
        wait_for_container(&daemon, &id).await
    }))
}

/// Returns a console that forwards the output of `connection`, followed by the result of `exit_code`.
fn console<F: Future<Output = Result<i64, EngineError>> + Send + 'static>(
    daemon: &Arc<Daemon>,
    of: ConsoleTarget,
    terminal: bool,
    connection: Hijacked,
    exit_code: impl FnOnce(Arc<Daemon>) -> F,
) -> Console {
    let (reader, writer) = split(connection);
    let (daemon, exit_code) = (Arc::clone(daemon), exit_code(Arc::clone(daemon)));
    let output = generate(move |sender: Sender| async move {
        if forward_output(&daemon, OutputDecoder::new(reader, terminal), &sender).await {
            let exit = exit_code.await.map(ExecOutput::Ended);
            drop(sender.send(exit).await);
        }
    });
    Console { of, terminal, input: Box::pin(writer), output }
}

/// Forwards output. Returns false if the connection broke or the reader is gone.
async fn forward_output(
    daemon: &Daemon,
    mut output: OutputDecoder<ReadHalf<Hijacked>>,
    sender: &Sender,
) -> bool {
    loop {
        let item = match output.next().await {
            Ok(None) => return true,
            Ok(Some(chunk)) => Ok(chunk),
            Err(error) => {
                let (socket, detail) = (daemon.socket().to_owned(), chain(&error));
                Err(EngineError::Unreachable { socket, detail })
            }
        };
        let is_last = item.is_err();
        if sender.send(item).await.is_err() || is_last {
            return false;
        }
    }
}

async fn wait_for_exec(daemon: &Daemon, action: &str, exec: &str) -> Result<i64, EngineError> {
    let mut pause = POLL_BACKOFF.0;
    loop {
        let info = inspect_exec(daemon, action, exec).await?;
        if info.running != Some(true) {
            return Ok(info.exit_code.unwrap_or_default());
        }
        sleep(pause).await;
        pause = (pause * 2).min(POLL_BACKOFF.1);
    }
}

async fn wait_for_container(daemon: &Daemon, id: &str) -> Result<i64, EngineError> {
    let refused = |detail: &str| EngineError::Refused {
        action: format!("read the exit code of container `{id}`"),
        status: 404,
        detail: detail.to_owned(),
    };
    let (mut pause, mut waited) = (POLL_BACKOFF.0, Duration::ZERO);
    loop {
        let state = inspect(daemon, id).await?.and_then(|state| state.state);
        let state = state.ok_or_else(|| refused("the container was removed"))?;
        if state.running != Some(true) {
            return Ok(state.exit_code.unwrap_or_default());
        }
        if waited > EXIT_TIMEOUT {
            return Err(refused("the connection was closed"));
        }
        sleep(pause).await;
        waited += pause;
        pause = (pause * 2).min(POLL_BACKOFF.1);
    }
}

pub(super) async fn resize(
    daemon: &Daemon,
    target: &ConsoleTarget,
    size: TerminalSize,
) -> Result<(), EngineError> {
    let action = "resize a terminal";
    let TerminalSize { columns, rows } = size;
    match target {
        ConsoleTarget::Command { container: _, exec } => {
            let size = ResizeExecOptions { height: rows, width: columns };
            let resize = |docker: Docker| async move { docker.resize_exec(exec, size).await };
            daemon.call(action, QUERY_TIMEOUT, resize).await
        }
        ConsoleTarget::Container(id) => {
            let size = ResizeContainerTTYOptions { h: rows.into(), w: columns.into() };
            let resize =
                |docker: Docker| async move { docker.resize_container_tty(id, size).await };
            daemon.call(action, QUERY_TIMEOUT, resize).await
        }
    }
}

/// Docker does nothing when the connection of an exec terminal closes, and has no API to signal the command, so its
/// process is signalled directly.
pub(super) async fn hang_up(daemon: &Daemon, target: &ConsoleTarget) -> Result<(), EngineError> {
    let action = "hang up a terminal";
    match target {
        ConsoleTarget::Command { container, exec } => {
            let Some(info) = not_found_as_none(inspect_exec(daemon, action, exec).await)? else {
                return Ok(());
            };
            signal(&info, container, &[Signal::HUP, Signal::CONT]);
            Ok(())
        }
        ConsoleTarget::Container(id) => {
            let options = KillContainerOptions { signal: "SIGHUP".to_owned() };
            let info = daemon.call(action, QUERY_TIMEOUT, |docker| async move {
                docker.kill_container(id, Some(options)).await
            });
            match info.await {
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
