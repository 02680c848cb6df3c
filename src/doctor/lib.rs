//! Checks whether a machine can be a muster host, and reports each problem with a remedy. Needs no agent: cluster
//! data is passed in as API types. Only [`fix`] and `open_ports` change something.

mod cluster;
mod deprecated;
mod docker_chains;
mod firewall;
mod kernel;
mod machine;
mod network;
mod peers;
mod relays;

pub use self::cluster::{
    check_client, check_withheld, judge_backups, judge_certificates, judge_versions,
};
pub use self::firewall::{Firewall, Port};
pub use self::machine::{AgentState, Subject, check_ports, examine, fix, open_ports, space_of};
pub use self::network::{judge_network, judge_resolver};
pub use self::peers::{judge, judge_ingress, judge_stores};
pub use self::relays::judge_routes;
pub use crate::deprecated::doctor::*;
pub use muster_api::{Finding, Verdict};

#[cfg(test)]
mod tests;
