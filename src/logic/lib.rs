//! All decisions, without side effects: takes the time and events, and returns effects. Uses no clock, randomness, I/O
//! or locks, so the simulator runs the same code as a real host.
//!
//! Start with [`crate::core`], which combines everything for one host. ARCHITECTURE.md lists the features in each
//! folder.

pub mod catalog;
pub mod core;
mod deprecated;
pub mod ingress;
mod legacy;
pub mod network;
pub mod placement;

pub mod revisions;
pub mod state;
pub mod view;

pub mod autoscale;
pub mod plan;

pub mod alerts;
pub mod volumes;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use muster_gossip::membership;
pub use muster_gossip::message::*;
pub use muster_model::{Rng, addresses, cron};
pub use muster_reconcile as host;

pub use crate::deprecated::logic::*;
