//! Checks a machine as a host of muster, and says what is wrong with the remedy. Needs no agent: what only agents know
//! comes in as types of the API. Only [`fix`] changes something.

mod cluster;
mod firewall;
mod kernel;
mod machine;
mod network;
mod peers;

pub use self::cluster::{judge_backups, judge_certificates, judge_versions};
pub use self::machine::{Standing, Subject, examine, fix, space_of};
pub use self::network::{judge_network, judge_resolver};
pub use self::peers::{judge, judge_ingress, judge_stores};
pub use crate::api::{Finding, Verdict};

#[cfg(test)]
mod tests;
