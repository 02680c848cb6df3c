//! The replicated state from [`muster_gossip`], with the parts that need the planner or the core.

pub mod backup;
pub mod quarantine;

pub use muster_gossip::state::*;
