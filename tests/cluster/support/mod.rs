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
pub(crate) use page::{HOSTS, PAGE, PORT, each_replica_runs_once, started};
pub(crate) use process::{Ended, fetch, released, repository_file};
pub(crate) use skip::skip;
pub(crate) use slot::Slot;
pub(crate) use visitors::Visitors;
pub(crate) use wait::{LATER, SOON, holds_for, wait_for};
