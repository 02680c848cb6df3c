//! Scenarios for membership and shared state.

pub(crate) mod fleet;
pub(crate) mod healing;
pub(crate) mod large_state;
mod overload;
pub(crate) mod partitions;
pub(crate) mod poison;
pub(crate) mod rebalance;
pub(crate) mod subnets;
pub(crate) mod tombstones;
pub(crate) mod write_failures;
