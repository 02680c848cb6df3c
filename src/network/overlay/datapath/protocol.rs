//! Commands of the agent. A new agent sends `Hello`, `HandOver` and `Stop` to the datapath of any other version.

use std::net::SocketAddr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

pub use super::link::Counts;
pub(crate) use super::link::PeerConfig;
pub(crate) use super::routes::{Config, Snapshot};
use muster_swarm::TunnelKeys;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Command {
    /// Return the description and the files of `Start`.
    Hello,
    /// Forward packets. Comes with the agent's socket, a watch on its lock file, the sockets, and as many queues.
    Start { listen: SocketAddr, snapshot: Snapshot },
    /// Exchange frames over the socket that comes with it.
    Attach,
    /// Replace the other hosts.
    Configure(Config),
    /// Add a session to the host with this subnet.
    AddSession(Ipv4Net, TunnelKeys),
    /// Return the counters.
    Report,
    /// Stop forwarding, return the sessions, and exit.
    HandOver,
    /// Close all files, and exit.
    Stop,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    Done,
    /// The host is unknown, or the id of the session is taken.
    Refused,
    Hello {
        program: String,
        listen: SocketAddr,
    },
    Report(Vec<(Ipv4Net, Counts)>),
    Snapshot(Snapshot),
}
