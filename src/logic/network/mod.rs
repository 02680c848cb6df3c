//! The desired network configuration and DNS names of a host.

pub(crate) mod common;
pub mod egress;
pub mod endpoints;
pub mod floating;
pub mod names;
