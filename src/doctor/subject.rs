//! The settings that the checks of a machine assume.

use std::net::SocketAddr;
use std::path::PathBuf;

use ipnet::Ipv4Net;

use muster_model::Overlay;

/// What to check.
#[derive(Debug, Clone)]
pub struct Subject {
    /// Folder of the agent's state.
    pub data_dir: PathBuf,
    /// Docker's address.
    pub docker: String,
    /// UDP address for other agents.
    pub listen: SocketAddr,
    /// The cluster's addresses.
    pub pool: Ipv4Net,
    /// How packets between containers on different hosts are transported.
    pub overlay: Overlay,
    /// State of the agent on this machine.
    pub agent: AgentState,
}

/// State of the agent on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentState {
    /// No agent is running.
    None,
    /// The agent is running but belongs to no cluster. After its host was removed from one, it still has the port.
    Alone,
    /// The agent is a member of a cluster.
    Member,
}
