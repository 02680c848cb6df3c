//! Overlay network: reads container packets from a TUN device, sends them to other hosts through tunnels
//! ([`muster_swarm::Tunnel`]), and the reverse. Only used in clusters with
//! [`Overlay::Quic`](muster_model::Overlay); in others, the kernel routes packets directly.
//!
//! Sends packets to the host whose subnet contains the destination, and only accepts packets that a host sends from its
//! own subnet to ours. Preserves the address of clients outside the cluster that reach a container through another
//! host. Does not set up routes ([`crate`] does) and knows nothing about apps. The only user of tun-rs.
//!
//! Reading order: [`tunnel_manager`] maintains the tunnels to the [`peers`], and passes their keys to the [`datapath`],
//! which moves the packets. [`process`] starts that with its [`queues`], and [`frames`] handles what it cannot.
//! [`table`] routes packets to hosts, and is pure.

mod datapath;
mod frames;
pub mod fuzzing;
mod peers;
mod process;
mod queues;
mod table;
mod tunnel_manager;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use tokio::sync::{mpsc, oneshot, watch};

use muster_model::{HostId, NetworkIntent};
use muster_runtime::supervisor::Supervisor;
use muster_swarm::{Transport, Tunnel};

use self::tunnel_manager::{Inputs, TunnelManager};
pub use datapath::protocol::Counts;
pub use datapath::server::run_datapath;
pub use peers::PeerState;
use peers::Peers;
pub use process::Datapath;
pub use queues::DEVICE;

/// Maximum wait for the counters of the datapath.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// Device file for creating TUN devices.
const TUN_PATH: &str = "/dev/net/tun";

/// State of the tunnels. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Tunnels {
    peers: Arc<Peers>,
    refresh: mpsc::Sender<oneshot::Sender<()>>,
}

impl Tunnels {
    /// Updates the counters in [`Self::states`], which may otherwise be a few seconds old.
    pub async fn refresh(&self) {
        let (request, done) = oneshot::channel();
        let refreshed = async { (self.refresh.send(request).await, done.await) };
        _ = tokio::time::timeout(REFRESH_TIMEOUT, refreshed).await;
    }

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
    Datapath::default().run((me, pool), transport, intents, opened, supervisor)
}

impl Datapath {
    /// Like [`start`], but with this datapath.
    pub fn run(
        self,
        me: (HostId, Ipv4Net),
        transport: Transport,
        intents: watch::Receiver<Option<NetworkIntent>>,
        opened: mpsc::Receiver<Tunnel>,
        supervisor: &Supervisor,
    ) -> Tunnels {
        let (peers, (refresh, refreshes)) = (Arc::new(Peers::default()), mpsc::channel(1));
        let manager =
            TunnelManager::new(me, transport, self, Arc::clone(&peers), supervisor.clone());
        supervisor.spawn_essential("tunnels", manager.run(Inputs { intents, opened, refreshes }));
        Tunnels { peers, refresh }
    }
}

/// Checks whether this host supports TUN devices. Changes nothing.
///
/// # Errors
///
/// The error if it does not.
pub fn preflight() -> io::Result<()> {
    std::fs::OpenOptions::new().read(true).write(true).open(TUN_PATH).map(drop)
}
