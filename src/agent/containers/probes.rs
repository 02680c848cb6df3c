//! Runs health checks of replicas. Each has a timeout and reads a limited amount of data.
//! [`muster_logic::host::health`] evaluates the results.
//!
//! Probes run in parallel without a limit. With a limit, replicas that hang could delay the checks of other replicas.
//! The number stays small, because each check has at most one request in flight.

mod http;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use self::http::GetRequest;
use super::executor::tail;
use crate::event_loop::core_handle::CoreHandle;
use crate::monitoring::logs::mask_output;
use muster_docker::dynamic::Engine;
use muster_docker::{EngineError, Exec};
use muster_logic::core::Event;
use muster_logic::host::health::{Probe, ProbeResult};
use muster_model::{Hook, ProbeAction};
use muster_runtime::supervisor::Supervisor;

/// Runs a health check and reports the result to the core.
pub(crate) fn start(
    engine: Arc<dyn Engine>,
    probe: Probe,
    core: CoreHandle,
    supervisor: &Supervisor,
) {
    supervisor.spawn_until_stop("probe", async move {
        let (id, container) = (probe.id, probe.container.clone());
        let answer = match check(&*engine, probe).await {
            ProbeResult::Bad(why) => ProbeResult::Bad(mask_output(&core, &container, why).await),
            answer @ (ProbeResult::Good | ProbeResult::Unknown) => answer,
        };
        core.event(Event::Answered(id, answer)).await;
    });
}

async fn check(engine: &dyn Engine, probe: Probe) -> ProbeResult {
    let Probe { id: _, container, address, ask, timeout: limit } = probe;
    let result = match (ask, address.map(IpAddr::V4)) {
        (ProbeAction::Exec { command }, _) => {
            return run_command(engine, &container, command, limit).await;
        }
        (ProbeAction::Tcp { .. } | ProbeAction::Http { .. }, None) => {
            Err("the container has no address".to_owned())
        }
        (ProbeAction::Tcp { port }, Some(address)) => {
            let connection = TcpStream::connect(SocketAddr::new(address, port));
            match timeout(limit, connection).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(format!("port {port}: {}", error_message(&error))),
                Err(_) => Err(format!("port {port}: {}", timeout_message(limit))),
            }
        }
        (ProbeAction::Http { port, path, tls, status, headers }, Some(address)) => {
            let to = SocketAddr::new(address, port);
            let get = GetRequest { to, path, headers };
            let request = http::status(&get, tls);
            let code =
                timeout(limit, request).await.unwrap_or_else(|_| Err(timeout_message(limit)));
            // Viewers read this message, and the query may have a token.
            let path = get.path.split('?').next().unwrap_or_default();
            let describe = |why: String| format!("GET {path} on port {port}: {why}");
            match code {
                Ok(code) if (status.0..=status.1).contains(&code) => Ok(()),
                Ok(code) => Err(describe(format!("status {code}"))),
                Err(why) => Err(describe(why)),
            }
        }
    };
    result.map_or_else(ProbeResult::Bad, |()| ProbeResult::Good)
}

async fn run_command(
    engine: &dyn Engine,
    container: &str,
    command: Vec<String>,
    limit: Duration,
) -> ProbeResult {
    let program = command.first().cloned().unwrap_or_default();
    let exec = Exec { hook: Hook { command, ..Hook::default() }, limit };
    match engine.exec(container, &exec).await {
        Ok(end) if end.code == 0 => ProbeResult::Good,
        Ok(end) => {
            let last = tail(&end.output);
            ProbeResult::Bad(format!("`{program}` exited with code {}{last}", end.code))
        }
        Err(EngineError::TimedOut { limit: passed, .. }) if passed == limit => {
            ProbeResult::Bad(format!("`{program}`: {}", timeout_message(limit)))
        }
        // The container is stopping, and its state will say so.
        Err(EngineError::Refused { status: 404 | 409, .. }) => ProbeResult::Unknown,
        Err(error @ EngineError::Refused { .. }) => ProbeResult::Bad(error.sentence()),
        Err(
            EngineError::TimedOut { .. }
            | EngineError::Unreachable { .. }
            | EngineError::NoImage { .. }
            | EngineError::Denied { .. }
            | EngineError::Version { .. },
        ) => ProbeResult::Unknown,
    }
}

fn timeout_message(limit: Duration) -> String {
    format!("no response within {} s", limit.as_secs_f64())
}

/// Returns the system's error message without its error code.
fn error_message(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        std::io::ErrorKind::ConnectionReset => "connection reset".to_owned(),
        std::io::ErrorKind::UnexpectedEof => {
            "the connection was closed without a response".to_owned()
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests;
