//! What the cluster tests share: labs, clusters, clients and a sample app.

mod cluster;
mod events;
mod lab;
mod load_generator;
mod process;
pub(crate) mod prometheus;
mod sample_app;
#[path = "../../support/skip.rs"]
mod skip;
mod slot;
mod wait;

pub(crate) use self::load_generator::LoadGenerator;
pub(crate) use self::sample_app::{HOSTS, PAGE, PORT, assert_no_duplicates, start_times};
pub(crate) use cluster::{Cluster, MUSTER, example};
pub(crate) use events::{assert_paused_together, now};
pub(crate) use lab::Lab;
pub(crate) use process::{CommandOutput, fetch, released, repository_file};
pub(crate) use skip::skip;
pub(crate) use slot::Slot;
pub(crate) use wait::{LONG_TIMEOUT, SHORT_TIMEOUT, holds_for, wait_for};
