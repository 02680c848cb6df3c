//! `muster forward`.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, SelectAll, unfold};
use serde::Serialize;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult};
use muster_api::client::{Client, ClientError};
use muster_api::tunnel::{Session, bytes_over, relay_stream};
use muster_api::{ApiError, ErrorKind, ForwardRequest, Frame};
use muster_docker::{BoxStream, stream_of};
use muster_model::{AppName, ServiceName};
use muster_runtime::supervisor::Supervisor;

/// Maximum time that a new connection waits for a ready replica, for example during an update.
const REPLICA_READY_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay between attempts to find one.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Capacity of the channel to the agent, in frames.
const FRAME_QUEUE_CAPACITY: usize = 4;

/// Forward local ports to a service
///
/// Works for services without published ports, and from any machine with access to the cluster. The
/// ports are open on 127.0.0.1 until this command ends. Connections go to a ready replica. When it is
/// replaced, new connections go to another one.
#[derive(Debug, clap::Args)]
pub(crate) struct ForwardArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Number of the replica, which does not have to be ready
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Service to connect to
    #[arg(value_name = "SERVICE")]
    service: String,
    /// TCP port of the service; `LOCAL:PORT` opens another local port, and `:PORT` any free one
    #[arg(value_name = "PORT", required = true, value_parser = parse_ports)]
    ports: Vec<PortMapping>,
}

/// A local port, and the port of the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PortMapping {
    /// 0 for any free one.
    local: u16,
    remote: u16,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct ForwardOutput {
    address: SocketAddr,
    port: u16,
}

fn parse_ports(text: &str) -> Result<PortMapping, String> {
    let invalid = || format!("invalid port `{text}`: use a number such as `5432`, or `8080:80`");
    let port = |text: &str| text.parse::<u16>().map_err(|_| invalid());
    let ports = match text.split_once(':') {
        None => PortMapping { local: port(text)?, remote: port(text)? },
        Some(("", remote)) => PortMapping { local: 0, remote: port(remote)? },
        Some((local, remote)) => PortMapping { local: port(local)?, remote: port(remote)? },
    };
    if ports.remote == 0 { Err(invalid()) } else { Ok(ports) }
}

pub(crate) async fn run(args: ForwardArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let service = ServiceName::new(&args.service);
    let destination = Destination { client: context.client(), app, service, index: args.index };
    let mut listeners = Vec::new();
    for ports in &args.ports {
        listeners.push((listen(&args.service, *ports).await?, ports.remote));
    }
    // Report a missing service now, and not when somebody connects.
    let session = destination.open().await?;
    let mut opened = Vec::new();
    for (listener, port) in &listeners {
        opened.push(ForwardOutput { address: listener.local_addr()?, port: *port });
    }
    for ForwardOutput { address, port } in &opened {
        let message = format!("forwarding {address} to port {port} of `{}`", destination.service);
        context.printer.say(&message);
    }
    context.print_if_json(&opened)?;
    let connections = Connections {
        context,
        destination,
        session: Some((0, session)),
        n_sessions: 0,
        is_opening: false,
        waiting: VecDeque::new(),
        not_before: Instant::now(),
        jobs: FuturesUnordered::new(),
        tasks: Supervisor::new(),
    };
    connections.run(listeners).await
}

async fn listen(
    service: &str,
    PortMapping { local, remote }: PortMapping,
) -> Result<TcpListener, CliError> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await.map_err(|error| {
        let other = format!("use another one: `muster forward {service} :{remote}`");
        match error.kind() {
            io::ErrorKind::AddrInUse => {
                CliError::user(format!("port {local} on this machine is in use")).hint(other)
            }
            io::ErrorKind::PermissionDenied => {
                CliError::user(format!("permission denied for port {local} on this machine"))
                    .hint(other)
            }
            // `ErrorKind` is non-exhaustive.
            _ => CliError::user(format!("cannot open port {local}: {error}")),
        }
    })
}

/// The destination of all connections.
#[derive(Debug, Clone)]
struct Destination {
    client: Client,
    app: AppName,
    service: ServiceName,
    index: Option<u32>,
}

impl Destination {
    /// Opens a session to a ready replica.
    async fn open(&self) -> Result<Session, ClientError> {
        let (input_tx, input) = mpsc::channel(FRAME_QUEUE_CAPACITY);
        let Destination { client, app, service, index } = self;
        let (app, service, index) = (app.clone(), service.clone(), *index);
        let request = ForwardRequest { app, service, index };
        let output = client.forward(&request, stream_of(input)).await?;
        let bytes = bytes_over(output, input_tx, Frame::Input);
        let (session, run) = Session::start(bytes).await.map_err(ClientError::Refused)?;
        // It ends when all connections are closed and there are no new ones.
        Supervisor::new().spawn("forward-session", run);
        Ok(session)
    }
}

/// An accepted connection.
struct PendingConnection {
    tcp: TcpStream,
    port: u16,
    since: Instant,
    /// Whether a replica has refused it. This is retried, because the replica may just have stopped.
    is_refused: bool,
}

enum JobResult {
    Opened(Result<Session, ClientError>),
    /// The session with this number has ended, so the connection needs another one.
    SessionClosed(u64, PendingConnection, ApiError),
    /// The connection was established, or has failed and is not retried.
    Done,
}

/// Passes new connections to a session. Established ones run independently.
struct Connections<'c> {
    context: &'c Context,
    destination: Destination,
    /// The session for new connections, with its number.
    session: Option<(u64, Session)>,
    n_sessions: u64,
    is_opening: bool,
    waiting: VecDeque<PendingConnection>,
    /// Time of the next attempt to find a replica.
    not_before: Instant,
    jobs: FuturesUnordered<LocalBoxFuture<'c, JobResult>>,
    tasks: Supervisor,
}

impl Connections<'_> {
    async fn run(mut self, listeners: Vec<(TcpListener, u16)>) -> CliResult {
        let mut accepted: SelectAll<BoxStream<io::Result<PendingConnection>>> =
            listeners.into_iter().map(|(listener, port)| incoming(listener, port)).collect();
        loop {
            self.start_jobs();
            let must_wait = self.session.is_none() && !self.waiting.is_empty() && !self.is_opening;
            tokio::select! {
                // All branches are cancel-safe.
                Some(connection) = accepted.next() => match connection {
                    Ok(connection) => self.waiting.push_back(connection),
                    // Too many open files, or the client has already disconnected.
                    Err(error) => {
                        let message = format!("cannot accept a connection: {error}");
                        self.context.printer.warn(&message);
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                },
                Some(done) = self.jobs.next() => self.finish_job(done),
                () = sleep_until(self.not_before), if must_wait => {}
            }
        }
    }

    fn start_jobs(&mut self) {
        if let Some((number, session)) = &self.session {
            for mut accepted in self.waiting.drain(..) {
                let (number, session) = (*number, session.clone());
                let (tasks, printer) = (self.tasks.clone(), &self.context.printer);
                self.jobs.push(Box::pin(async move {
                    match session.connect(accepted.port).await {
                        Ok((from, to)) => {
                            tasks.spawn("forward", relay_stream(accepted.tcp, from, to));
                            JobResult::Done
                        }
                        // The program refused the connection.
                        Err(error) if error.kind == ErrorKind::User && accepted.is_refused => {
                            reset(&accepted);
                            printer.error(&error.into());
                            JobResult::Done
                        }
                        Err(error) => {
                            accepted.is_refused |= error.kind == ErrorKind::User;
                            JobResult::SessionClosed(number, accepted, error)
                        }
                    }
                }));
            }
        } else if !self.waiting.is_empty() && !self.is_opening && self.not_before <= Instant::now()
        {
            self.is_opening = true;
            let to = self.destination.clone();
            self.jobs.push(Box::pin(async move { JobResult::Opened(to.open().await) }));
        }
    }

    fn finish_job(&mut self, done: JobResult) {
        match done {
            JobResult::Done => {}
            JobResult::SessionClosed(number, accepted, error) => {
                if self.session.as_ref().is_some_and(|(current, _)| *current == number) {
                    self.session = None;
                    self.not_before = Instant::now() + RETRY_DELAY;
                }
                if accepted.since.elapsed() > REPLICA_READY_TIMEOUT {
                    reset(&accepted);
                    return self.context.printer.error(&error.into());
                }
                self.waiting.push_back(accepted);
            }
            JobResult::Opened(Ok(session)) => {
                self.is_opening = false;
                self.n_sessions += 1;
                self.session = Some((self.n_sessions, session));
                // If this replica is gone as well, do not ask again immediately.
                self.not_before = Instant::now() + RETRY_DELAY;
            }
            JobResult::Opened(Err(error)) => {
                self.is_opening = false;
                self.not_before = Instant::now() + RETRY_DELAY;
                let is_lasting = error.is_not_found();
                let is_late = |connection: &PendingConnection| {
                    is_lasting || connection.since.elapsed() > REPLICA_READY_TIMEOUT
                };
                let n_waiting = self.waiting.len();
                self.waiting.iter().filter(|connection| is_late(connection)).for_each(reset);
                self.waiting.retain(|connection| !is_late(connection));
                if self.waiting.len() < n_waiting {
                    self.context.printer.error(&error.into());
                }
            }
        }
    }
}

/// Resets the connection, so that the client sees an error instead of a normal end.
fn reset(accepted: &PendingConnection) {
    // The client may have disconnected.
    let _ = accepted.tcp.set_zero_linger();
}

/// Returns the connections to a port.
fn incoming(listener: TcpListener, port: u16) -> BoxStream<io::Result<PendingConnection>> {
    Box::pin(unfold(listener, move |listener| async move {
        let accepted = listener.accept().await.map(|(tcp, _)| {
            // Send small packets immediately, for interactive protocols.
            let _ = tcp.set_nodelay(true);
            PendingConnection { tcp, port, since: Instant::now(), is_refused: false }
        });
        Some((accepted, listener))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_parsed() {
        let found = |text| parse_ports(text).map(|ports| (ports.local, ports.remote));
        assert_eq!(found("5432"), Ok((5432, 5432)));
        assert_eq!(found("8080:80"), Ok((8080, 80)));
        assert_eq!((found(":80"), found("0:80")), (Ok((0, 80)), Ok((0, 80))));
        for wrong in ["", ":", "0", "80:", "http", "80/udp", "65536", "1:2:3", "-1"] {
            assert!(parse_ports(wrong).is_err(), "{wrong}");
        }
    }
}
