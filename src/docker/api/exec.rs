//! Runs commands in containers. Docker has no API to kill a command, so one that times out is killed by its process id,
//! after checking that the process belongs to the container.

use std::time::Duration;

use bollard::Docker;
use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::ExecInspectResponse;
use futures_util::StreamExt;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep, timeout_at};

use super::session::{Daemon, QUERY_TIMEOUT};
use crate::{EngineError, Exec, ExecEnd, OUTPUT_MAX};
use muster_model::Hook;

/// Polling interval for a command that is starting, or has closed its outputs but has not exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn run(daemon: &Daemon, id: &str, exec: &Exec) -> Result<ExecEnd, EngineError> {
    let program = exec.hook.command.first().map(String::as_str).unwrap_or_default();
    let action = format!("run `{program}` in container `{id}`");
    let exec_id = create(daemon, &action, id, options(&exec.hook)).await?;
    let deadline = Instant::now() + exec.limit;
    let output = match timeout_at(deadline, read(daemon, &action, &exec_id)).await {
        Ok(output) => output?,
        Err(_) => return Err(kill_timed_out(daemon, &action, (id, &exec_id), exec.limit).await),
    };
    // The command may close its outputs before it exits.
    loop {
        let info = inspect_exec(daemon, &action, &exec_id).await?;
        if info.running != Some(true) {
            let code = info.exit_code.unwrap_or_default();
            return Ok(ExecEnd { code, output: String::from_utf8_lossy(&output).into_owned() });
        }
        if Instant::now() >= deadline {
            return Err(kill_timed_out(daemon, &action, (id, &exec_id), exec.limit).await);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Creates a command without starting it. Returns its id.
pub(super) async fn create(
    daemon: &Daemon,
    action: &str,
    id: &str,
    options: CreateExecOptions<String>,
) -> Result<String, EngineError> {
    let create = |docker: Docker| async move { docker.create_exec(id, options).await };
    let created = daemon.call(action, QUERY_TIMEOUT, create).await?;
    Ok(created.id)
}

pub(super) fn options(hook: &Hook) -> CreateExecOptions<String> {
    let environment = hook.environment.iter().map(|(name, value)| format!("{name}={value}"));
    CreateExecOptions {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(hook.command.clone()),
        env: Some(environment.collect()),
        privileged: Some(hook.privileged),
        user: hook.user.clone(),
        working_dir: hook.working_dir.clone(),
        ..CreateExecOptions::default()
    }
}

/// Starts the command and reads its output. Only keeps the end of it.
async fn read(daemon: &Daemon, action: &str, exec: &str) -> Result<Vec<u8>, EngineError> {
    let session = daemon.session().await?;
    let started = session.docker.start_exec(exec, None).await;
    let mut kept = Vec::new();
    let started = started.map_err(|error| daemon.map_error(action, error))?;
    if let StartExecResults::Attached { mut output, input: _input } = started {
        while let Some(chunk) = output.next().await {
            let chunk = chunk.map_err(|error| daemon.map_error(action, error))?;
            kept.extend_from_slice(&chunk.into_bytes());
            if kept.len() > 2 * OUTPUT_MAX {
                kept.drain(..kept.len() - OUTPUT_MAX);
            }
        }
    }
    kept.drain(..kept.len().saturating_sub(OUTPUT_MAX));
    Ok(kept)
}

pub(super) async fn inspect_exec(
    daemon: &Daemon,
    action: &str,
    exec: &str,
) -> Result<ExecInspectResponse, EngineError> {
    let inspect = |docker: Docker| async move { docker.inspect_exec(exec).await };
    daemon.call(action, QUERY_TIMEOUT, inspect).await
}

/// Waits until a command has a process or an exit code. Returns `None` if the engine does not report either in time.
pub(super) async fn await_start(
    daemon: &Daemon,
    action: &str,
    exec: &str,
) -> Option<ExecInspectResponse> {
    let deadline = Instant::now() + QUERY_TIMEOUT;
    while Instant::now() < deadline {
        let info = inspect_exec(daemon, action, exec).await.ok()?;
        if info.exit_code.is_some() || info.pid.is_some_and(|pid| pid != 0) {
            return Some(info);
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}

/// Kills a command that has timed out.
async fn kill_timed_out(
    daemon: &Daemon,
    action: &str,
    (id, exec): (&str, &str),
    limit: Duration,
) -> EngineError {
    // A busy engine may still be starting it. Until then, it has no process to kill.
    if let Some(info) = await_start(daemon, action, exec).await {
        signal(&info, id, &[Signal::KILL]);
    }
    EngineError::TimedOut { action: action.to_owned(), limit }
}

/// Sends signals to the process of a command in a container.
pub(super) fn signal(info: &ExecInspectResponse, container: &str, signals: &[Signal]) {
    let pid = info.pid.filter(|_| info.running == Some(true));
    if let Some(pid) = pid.and_then(|pid| i32::try_from(pid).ok())
        && is_in_container(pid, container)
        && let Some(pid) = Pid::from_raw(pid)
    {
        for signal in signals {
            if let Err(error) = kill_process(pid, *signal) {
                tracing::debug!(container, %error, "cannot send a signal to a command");
            }
        }
    }
}

/// Returns true if a process of this host belongs to the container. The daemon may use another PID namespace.
pub(super) fn is_in_container(pid: i32, container: &str) -> bool {
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup"));
    container.len() >= 12 && groups.is_ok_and(|groups| groups.contains(container))
}
