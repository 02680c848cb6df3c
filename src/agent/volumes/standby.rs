//! Standby copies of volumes (`x-standby`). [`muster_logic::volumes::standby`] decides where they are and when one
//! takes over.
//!
//! `task` schedules the work on this host's copies, `update` transfers their files, `quiesce` pauses services while
//! another host copies their volumes, and `promotion` lets users continue from a copy. `sync` streams the log of
//! PostgreSQL. [`muster_data_steps`] has the order of the changes to the disk.

mod promotion;
pub(crate) mod quiesce;
pub(crate) mod sync;
pub(crate) mod task;
mod update;

pub(crate) use self::promotion::{advice, failovers_from};
pub(crate) use muster_storage::copies::name_of;
