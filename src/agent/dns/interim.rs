//! The interim resolver: a process that answers DNS queries from a zone snapshot while the agent restarts.
//!
//! It shares its sockets with the old and new agents, so no query is lost. Every function may block.

use std::io::{self, ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use muster_dns::{Config, Server, Sockets};
use serde::{Deserialize, Serialize};

use super::zone::{allowed, zone};
use muster_model::NameTable;
use muster_runtime::detached;
use muster_runtime::messages::{receive, send};

const CONTROL_SOCKET: &str = "resolver.sock";
/// An id that distributions reserve but do not assign.
const UID: u32 = 65_531;
/// How long it waits for the next agent, equal to the start timeout of the systemd unit.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(120);

/// Sent by the next agent, which may be any later version.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Command {
    /// Return the UDP and the TCP socket, and exit when this connection closes.
    #[serde(rename = "hand_over")]
    PassSockets,
}

/// Startup state for the interim resolver. Sender and receiver are the same binary, so the format is not versioned.
#[derive(Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub(super) pool: Ipv4Net,
    pub(super) address: Ipv4Addr,
    pub(super) upstreams: Vec<SocketAddr>,
    pub(super) names: NameTable,
}

/// The next agent's connection to the interim resolver, which exits when this is dropped.
pub(crate) struct InterimResolver {
    _control: UnixStream,
    sockets: Sockets,
}

impl InterimResolver {
    /// Returns a guard that keeps the interim resolver running while this agent opens the state.
    pub(crate) fn announce(data_dir: &Path) -> Option<UnixStream> {
        UnixStream::connect(data_dir.join(CONTROL_SOCKET)).ok()
    }

    /// Returns `None` if none is running.
    pub(crate) fn connect(data_dir: &Path) -> Option<Self> {
        let control = Self::announce(data_dir)?;
        let ((), files) = detached::request(&control, &Command::PassSockets, &[]).ok()?;
        let [udp, tcp] = <[OwnedFd; 2]>::try_from(files).ok()?;
        Some(Self { _control: control, sockets: Sockets { udp: udp.into(), tcp: tcp.into() } })
    }

    /// Closes the control connection, which stops the process. The kernel buffers new queries meanwhile.
    pub(super) fn stop(self) -> Sockets {
        self.sockets
    }
}

/// Spawns the interim resolver and waits until it is ready.
pub(super) fn start(data_dir: &Path, snapshot: &Snapshot, sockets: &Sockets) -> io::Result<()> {
    let watch = detached::watch_state(data_dir)?;
    let control = detached::spawn("interim-resolver", &data_dir.join(CONTROL_SOCKET))?;
    let files = [sockets.udp.as_fd(), sockets.tcp.as_fd(), watch.as_fd()];
    detached::request::<()>(&control, snapshot, &files).map(drop)
}

/// Entry point of `muster interim-resolver`.
///
/// # Errors
///
/// If it was not started by an agent.
pub fn run_interim_resolver() -> io::Result<()> {
    let (listener, agent) = detached::init(c"muster-resolver", UID, ORPHAN_TIMEOUT)?;
    let (Snapshot { pool, address, upstreams, names }, files) = receive(&agent)?;
    let [udp, tcp, watch] = <[OwnedFd; 3]>::try_from(files).map_err(|_| ErrorKind::InvalidInput)?;
    let config = Config { upstreams, ..Config::new(Vec::new(), vec![allowed(pool)]) };
    let zone = zone(&names, pool, address);
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let server =
            Server::from_sockets(config, zone, Sockets { udp: udp.into(), tcp: tcp.into() })?;
        let sockets = server.clone_sockets()?;
        send(&agent, &(), &[])?;
        let wait = move || await_successor(&listener, &watch, &sockets);
        let mut result = Ok(Ok(()));
        server.run(async { result = tokio::task::spawn_blocking(wait).await }).await;
        result?
    })
}

/// Returns when the next agent has taken over, or none arrives in time. An agent that opens the state without
/// connecting first is an older version, which is about to bind the port.
fn await_successor(listener: &UnixListener, watch: &OwnedFd, sockets: &Sockets) -> io::Result<()> {
    let deadline = Instant::now() + ORPHAN_TIMEOUT;
    while let [true, _] = detached::readable([listener.as_fd(), watch.as_fd()], Some(deadline))? {
        let (mut agent, _) = listener.accept()?;
        if let Ok((Command::PassSockets, _)) = receive(&agent) {
            send(&agent, &(), &[sockets.udp.as_fd(), sockets.tcp.as_fd()])?;
            return agent.read_to_end(&mut Vec::new()).map(drop);
        }
        detached::clear_events(watch.as_fd());
    }
    Ok(())
}
