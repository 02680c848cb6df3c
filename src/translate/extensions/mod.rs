//! The `x-` keys that muster adds to the Compose format, with one module for each.

pub mod autoscale;
pub mod backup;
pub(crate) mod gang;
pub(crate) mod health;
pub mod ingress;
pub mod reload;
pub mod standby;
