//! Scenarios for membership and shared state.

pub(crate) mod balance;
pub(crate) mod fleet;
pub(crate) mod healing;
pub(crate) mod large;
pub(crate) mod months;
pub(crate) mod partitions;
pub(crate) mod poison;
pub(crate) mod subnets;
pub(crate) mod unwritten;
