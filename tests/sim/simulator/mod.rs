//! The simulated hosts, disks and network, the faults, and the invariants that every run checks.

pub(crate) mod apps;
pub(crate) mod disk;
pub(crate) mod executor;
pub(crate) mod fault_counts;
pub(crate) mod faults;
pub(crate) mod invariants;
pub(crate) mod network;
pub(crate) mod run;
pub(crate) mod scenario;
pub(crate) mod stall;
pub(crate) mod witness;
pub(crate) mod world;
