//! All decisions, without side effects: takes the time and events, and returns effects. Uses no clock, randomness, I/O
//! or locks, so the simulator runs the same code as a real host.
//!
//! Reading order:
//!
//! - [`core`] combines everything for one host.
//! - Knowledge of other hosts: [`membership`] and [`state`]; [`parts`] finds differences; `transfers` and [`chunks`]
//!   fetch them in small messages; [`unwritten`] withholds what is not on disk; [`quarantine`] ignores data that makes
//!   the core panic; [`backup`] saves and restores the state.
//! - Decisions of an app's coordinator ([`coordinator`]): [`plan`], with [`targets`], [`schedule`] and [`cron`];
//!   [`autoscale`]; [`quota`] for the limits of projects; [`drain`] for hosts that are emptied; [`host_autoscaler`] for
//!   adding and removing hosts.
//! - Decisions for this host: [`host`] (with [`health`], [`restart`] and [`room`]); [`cleanup`] for old images;
//!   [`spare_images`] for those that no other host has; [`adoption`] for projects of Docker Compose.
//! - Results for packets and DNS: [`endpoints`] and [`names`]. [`certificates`] is about those of web addresses.
//! - [`volume_backup`] decides which volumes are backed up and restored, and when. [`standby`] decides which hosts keep
//!   copies of volumes, and which copy takes over. [`volumes`] decides about moves and deletion.
//! - [`shares`] keeps data on file servers to one writer.
//! - [`alerts`] decides when people are told about problems.
//! - Measurements: [`usage`] computes rates, [`recommender`] recommended reservations, [`busy`] the load of a host.

pub mod core;
mod deprecated;
mod message;

pub mod chunks;
pub mod parts;
mod transfers;

pub mod location;
pub mod membership;
pub mod quarantine;
pub mod state;
mod successors;
mod suspect;
pub mod unwritten;
pub mod view;
mod zones;

pub mod autoscale;
pub mod backup;
pub mod coordinator;
pub mod drain;
mod groups;
pub mod host_autoscaler;
pub mod locate;
pub mod plan;
pub mod quota;
pub mod schedule;
pub mod targets;

pub mod adoption;
pub mod health;
pub mod host;
pub mod operation;
pub mod restart;
pub mod room;

pub mod endpoints;
pub mod names;
pub mod proxies;
pub mod sites;

pub mod alerts;
pub mod busy;
pub mod certificates;
pub mod cleanup;
pub mod recommender;
pub mod shares;
pub mod shutdown;
pub mod spare_images;
pub mod standby;
pub mod usage;
pub mod vertical;
pub mod volume_backup;
pub mod volumes;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use message::*;
pub use muster_model::{Rng, addresses, cron};

pub use crate::deprecated::logic::*;
