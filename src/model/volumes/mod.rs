//! Volumes and bind mounts, with their standby copies and backups.

pub(crate) mod backup_rules;
pub(crate) mod backups;
pub(crate) mod browse;
pub(crate) mod data;
pub(crate) mod folder_volumes;
pub(crate) mod local_data;
pub(crate) mod local_volume;
pub(crate) mod managed;
pub(crate) mod moves;
pub(crate) mod snapshots;
pub(crate) mod standby;
pub(crate) mod standby_rules;
pub(crate) mod sync;
pub(crate) mod votes;
