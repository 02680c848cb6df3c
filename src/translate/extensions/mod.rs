//! The `x-` keys that muster adds to the Compose format, with one module for each.
//!
//! Each module declares its key as a `FORMAT`, which both parses and describes it. `make docs` writes the reference
//! tables and the JSON Schema of the keys that `schema.rs` lists.

pub(crate) mod affinity;
pub mod autoscale;
pub mod backup;
pub mod docker_api;
pub mod egress;
pub(crate) mod gang;
pub(crate) mod health;
pub mod ingress;
pub mod preferred_host;
pub mod reload;
pub(crate) mod rollout;
pub(crate) mod sops;
pub mod standby;
pub mod update;
pub mod workload;

mod format;
mod scalars;
pub(crate) mod schema;
pub(crate) mod typos;
