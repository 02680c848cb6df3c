//! What the cluster tests share: labs, clusters, clients and a sample app.

mod cluster;
mod lab;
mod page;
mod process;
pub(crate) mod prometheus;
#[path = "../../support/skip.rs"]
mod skip;
mod slot;
mod visitors;
mod wait;

pub(crate) use cluster::{Cluster, MUSTER, example};
pub(crate) use lab::Lab;
pub(crate) use page::{HOSTS, PAGE, PORT, assert_no_duplicates, start_times};
pub(crate) use process::{CommandOutput, fetch, released, repository_file};
pub(crate) use skip::skip;
pub(crate) use slot::Slot;
pub(crate) use visitors::LoadGenerator;
pub(crate) use wait::{LONG_TIMEOUT, SHORT_TIMEOUT, holds_for, wait_for};
