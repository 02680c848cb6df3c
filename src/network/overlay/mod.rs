//! Overlay network: reads container packets from a TUN device, sends them to other hosts through tunnels
//! ([`muster_swarm::Tunnel`]), and the reverse. Only used in clusters with
//! [`Overlay::Quic`](muster_model::Overlay); in others, the kernel routes packets directly.
//!
//! Sends packets to the host whose subnet contains the destination, and only accepts packets that a host sends from its
//! own subnet to ours. Preserves the address of clients outside the cluster that reach a container through another
//! host. Does not set up routes ([`crate`] does) and knows nothing about apps. The only user of tun-rs.
//!
//! Reading order: [`tunnel_manager`] maintains the tunnels; [`datapath`] moves packets; [`peers`] is the state shared
//! by both. [`table`] routes packets to hosts, [`clients`] routes replies to outside clients, and [`gro`] coalesces
//! TCP segments. All three are pure.
//!
//! The device outlives the agent, so that routes stay and connections only pause while the agent restarts.

mod clients;
mod datapath;
pub mod fuzzing;
mod gro;
mod peers;
mod table;
mod tunnel_manager;

use std::io;
use std::sync::Arc;

use ipnet::Ipv4Net;
use tokio::sync::{mpsc, watch};

use muster_model::{HostId, NetworkIntent};
use muster_runtime::supervisor::Supervisor;
use muster_swarm::{Transport, Tunnel};

use self::tunnel_manager::TunnelManager;
use peers::Peers;
pub use peers::{Counts, PeerState};

/// The TUN device.
pub const DEVICE: &str = "muster1";
/// Device file for creating TUN devices.
const TUN_PATH: &str = "/dev/net/tun";

/// State of the tunnels. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Tunnels {
    peers: Arc<Peers>,
}

impl Tunnels {
    /// Returns the state of every other host.
    pub fn states(&self) -> Vec<PeerState> {
        self.peers.states()
    }
}

/// Starts to forward packets according to the latest intent. Tunnels opened by other members arrive through `opened`.
pub fn start(
    (me, pool): (HostId, Ipv4Net),
    transport: Transport,
    intents: watch::Receiver<Option<NetworkIntent>>,
    opened: mpsc::Receiver<Tunnel>,
    supervisor: &Supervisor,
) -> Tunnels {
    let peers = Arc::new(Peers::default());
    // Tasks spawned here run on that thread.
    let thread = transport.packet_thread().clone();
    let _on = thread.enter();
    let manager = TunnelManager::new(me, pool, transport, Arc::clone(&peers), supervisor.clone());
    supervisor.spawn_essential("tunnels", manager.run(intents, opened));
    Tunnels { peers }
}

/// Checks whether this host supports TUN devices. Changes nothing.
///
/// # Errors
///
/// The error if it does not.
pub fn preflight() -> io::Result<()> {
    std::fs::OpenOptions::new().read(true).write(true).open(TUN_PATH).map(drop)
}
