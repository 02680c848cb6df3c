//! Standby copies of volumes (`x-standby`). [`muster_logic::volumes::standby`] decides where they are and when one
//! takes over.
//!
//! `task` schedules the work on this host's copies, `update` brings one up to date, `preserve` sets it aside if that
//! would empty it, `quiesce` pauses services while another host copies their volumes, and `promotion` lets users
//! continue from a copy. `sync` streams the log of PostgreSQL. [`muster_data_steps`] turns one into the actual volumes.

mod preserve;
mod promotion;
pub(crate) mod quiesce;
pub(crate) mod sync;
pub(crate) mod task;
mod update;

pub(crate) use self::promotion::{advice, failovers_from};
pub(crate) use muster_storage::copies::name_of;
