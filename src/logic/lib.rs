//! All decisions, without side effects: takes the time and events, and returns effects. Uses no clock, randomness, I/O
//! or locks, so the simulator runs the same code as a real host.
//!
//! Reading order:
//!
//! - [`core`] combines everything for one host.
//! - Knowledge of other hosts: [`membership`] and [`state`]; [`state::parts`] finds differences; `transfers` and [`state::chunks`]
//!   fetch them in small messages; [`state::unwritten`] withholds what is not on disk; [`state::quarantine`] ignores data that makes
//!   the core panic; [`state::backup`] saves and restores the state.
//! - Decisions of an app's coordinator ([`membership::coordinator`]): [`plan`], with [`plan::targets`], [`placement::schedule`] and [`cron`];
//!   [`autoscale`]; [`placement::quota`] for the limits of projects; [`placement::drain`] for hosts that are emptied; [`autoscale::hosts`] for
//!   adding and removing hosts.
//! - Decisions for this host: [`host`] (with [`host::health`], [`host::backoff`] and [`host::disk_pressure`]); [`host::image_cleanup`] for old images;
//!   [`host::spare_images`] for those that no other host has; [`host::adoption`] for projects of Docker Compose.
//! - Results for packets and DNS: [`network::endpoints`] and [`network::names`]. [`ingress::certificates`] is about those of web addresses.
//! - [`volumes::backups`] decides which volumes are backed up and restored, and when. [`volumes::standby`] decides which hosts keep
//!   copies of volumes, and which copy takes over. [`volumes`] decides about moves and deletion.
//! - [`volumes::shares`] keeps data on file servers to one writer.
//! - [`alerts`] decides when people are told about problems.
//! - Measurements: [`autoscale::usage`] computes rates, [`autoscale::recommender`] recommended reservations, [`host::load`] the load of a host.

pub mod core;
mod deprecated;
pub mod ingress;
mod message;
pub mod network;
pub mod placement;

pub mod membership;
pub mod state;
pub mod view;

pub mod autoscale;
pub mod plan;

pub mod host;

pub mod alerts;
pub mod volumes;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use message::*;
pub use muster_model::{Rng, addresses, cron};

pub use crate::deprecated::logic::*;
