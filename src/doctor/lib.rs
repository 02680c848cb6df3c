//! Checks whether a machine can be a muster host, and reports each problem with a remedy. Needs no agent: cluster
//! data is passed in as API types. Only [`fix`] and `open_ports` change something.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "only agents use some parts"))]

mod cluster;
mod deprecated;
#[cfg(target_os = "linux")]
mod docker_chains;
mod firewall;
#[cfg(target_os = "linux")]
mod kernel;
#[cfg(target_os = "linux")]
mod machine;
mod network;
mod peers;
mod relays;
mod subject;

pub use self::cluster::{
    check_client, check_withheld, judge_backups, judge_certificates, judge_versions,
};
pub use self::firewall::{Firewall, Port};
#[cfg(target_os = "linux")]
pub use self::machine::{check_ports, examine, fix, open_ports};
pub use self::network::{judge_network, judge_resolver};
pub use self::peers::{judge, judge_ingress, judge_stores};
pub use self::relays::judge_routes;
pub use self::subject::{AgentState, Subject};
pub use crate::deprecated::doctor::*;
pub use muster_api::{Finding, Verdict};

#[cfg(test)]
mod tests;
