//! The process of the ingress: executes the commands of an agent.

use std::fs::File;
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use muster_model::Sites;
pub use muster_runtime::messages::program;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

use crate::control::{ControlCommand, ControlResponse, receive, send};
use crate::listen::{Accepted, accept};
use crate::report::Report;
use crate::routing::table::Table;
use crate::worker::Shared;

/// Interval between checks whether the last connection has ended, after another process took over.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Serves until another process takes over and the last connection has ended. The agent passes the socket for its
/// commands as standard input.
///
/// # Errors
///
/// The reason why the ingress cannot start.
pub fn run() -> Result<(), String> {
    let to_message = |error: io::Error| error.to_string();
    let listener =
        UnixListener::from(io::stdin().as_fd().try_clone_to_owned().map_err(to_message)?);
    raise_file_limit();
    let ingress = Arc::new(Ingress::start()?);
    for agent in listener.incoming() {
        let (agent, ingress) = (agent.map_err(to_message)?, Arc::clone(&ingress));
        thread::Builder::new()
            .name("orders".to_owned())
            .spawn(move || ingress.serve_control(&agent))
            .map_err(to_message)?;
    }
    Ok(())
}

/// Each connection needs a file descriptor, and one more for the replica.
fn raise_file_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // With the former limit, the ingress only serves fewer connections.
    _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// A running ingress.
pub(crate) struct Ingress {
    shared: Arc<Shared>,
    workers: Vec<mpsc::UnboundedSender<Accepted>>,
    /// Accepts connections.
    runtime: Runtime,
    listeners: Mutex<Vec<TcpListener>>,
    program: String,
}

impl Ingress {
    /// Starts the workers.
    pub(crate) fn start() -> Result<Self, String> {
        let shared = Arc::new(Shared::new().map_err(|error| error.to_string())?);
        let n = thread::available_parallelism().map_or(1, usize::from);
        let mut workers = Vec::new();
        for _ in 0..n {
            let (connections, accepted) = mpsc::unbounded_channel();
            workers.push(connections);
            let shared = Arc::clone(&shared);
            let work = move || {
                if let Err(reason) = crate::thread::run(shared, accepted) {
                    tracing::error!(reason, "cannot serve connections");
                }
            };
            let worker = thread::Builder::new().name("worker".to_owned()).spawn(work);
            worker.map_err(|error| error.to_string())?;
        }
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let program = program().map_err(|error| error.to_string())?;
        Ok(Self { shared, workers, runtime, listeners: Mutex::default(), program })
    }

    /// Executes the commands of an agent until it disconnects.
    fn serve_control(&self, agent: &UnixStream) {
        let mut woken = self.shared.wakeups.subscribe();
        while let Ok((command, files)) = receive::<ControlCommand>(agent) {
            let (response, files) = match command {
                ControlCommand::Await => {
                    // The sender lives as long as the process.
                    _ = self.runtime.block_on(woken.changed());
                    (ControlResponse::Done, Vec::new())
                }
                command => self.execute(command, files),
            };
            let files: Vec<_> = files.iter().map(AsFd::as_fd).collect();
            if let Err(error) = send(agent, &response, &files) {
                tracing::debug!(%error, "an agent disconnected before receiving a response");
                return;
            }
        }
    }

    /// Executes a command. Returns the response with the sockets that come with it.
    pub(crate) fn execute(
        &self,
        command: ControlCommand,
        mut files: Vec<OwnedFd>,
    ) -> (ControlResponse, Vec<OwnedFd>) {
        let shared = &self.shared;
        let problems = match command {
            ControlCommand::Listen => self.listen(files),
            ControlCommand::HandOver => return (ControlResponse::Done, self.pass_sockets()),
            ControlCommand::Serve(sites) => self.serve(sites),
            ControlCommand::Hosts(hosts) => {
                shared.hosts.send_replace(hosts.into());
                Vec::new()
            }
            ControlCommand::Certify(certificates) => shared.certificates.set(&certificates),
            ControlCommand::Answer(challenges) => {
                shared.set_challenges(&challenges);
                shared.certificates.set_challenges(&challenges)
            }
            ControlCommand::Log => {
                let file = files.pop().map(File::from);
                *shared.log.write().unwrap_or_else(PoisonError::into_inner) = file;
                Vec::new()
            }
            ControlCommand::Report => {
                let connections = shared.counters.connections.n_open();
                let listeners = self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
                let report = Report {
                    program: self.program.clone(),
                    is_listening: !listeners.is_empty(),
                    connections,
                    sites: shared.counters.report(),
                };
                return (ControlResponse::Report(report), Vec::new());
            }
            ControlCommand::Await => Vec::new(),
        };
        let response = if problems.is_empty() {
            ControlResponse::Done
        } else {
            ControlResponse::Partly(problems)
        };
        (response, Vec::new())
    }

    fn serve(&self, sites: Sites) -> Vec<String> {
        let (table, problems) = Table::new(sites, &self.shared.counters);
        self.shared.table.send_replace(Arc::new(table));
        problems
    }

    /// Accepts connections on the sockets for HTTP and HTTPS.
    fn listen(&self, files: Vec<OwnedFd>) -> Vec<String> {
        let mut problems = Vec::new();
        let listeners: Vec<TcpListener> = files.into_iter().map(TcpListener::from).collect();
        for (listener, is_secure) in listeners.iter().zip([false, true]) {
            let own = listener.set_nonblocking(true).and_then(|()| listener.try_clone());
            match own {
                Ok(own) => {
                    let closing = self.shared.closing.subscribe();
                    let accepting = accept(own, is_secure, self.workers.clone(), closing);
                    self.runtime.spawn(async move {
                        if let Err(error) = accepting.await {
                            tracing::error!(%error, "cannot accept connections");
                        }
                    });
                }
                Err(error) => problems.push(format!("cannot accept connections: {error}")),
            }
        }
        *self.listeners.lock().unwrap_or_else(PoisonError::into_inner) = listeners;
        problems
    }

    /// Stops accepting connections, and returns the sockets for another process. This one ends with its last
    /// connection.
    fn pass_sockets(&self) -> Vec<OwnedFd> {
        self.shared.closing.send_replace(true);
        let shared = Arc::clone(&self.shared);
        self.runtime.spawn(async move {
            while shared.counters.connections.n_open() > 0 {
                tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
            }
            std::process::exit(0);
        });
        let listeners = &mut *self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(listeners).into_iter().map(OwnedFd::from).collect()
    }
}
