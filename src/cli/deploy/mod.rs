//! Shared by the commands that change apps: loads a Compose file, submits a revision, and waits for the result.

pub(crate) mod autostart;
mod closed_ports;
mod data_mounts;
mod dependencies;
pub(crate) mod desired;
pub(crate) mod drain;
pub(crate) mod encrypted;
pub(crate) mod exits;
pub(crate) mod failure_logs;
pub(crate) mod failures;
pub(crate) mod folder_owner;
pub(crate) mod folder_switch;
pub(crate) mod folders;
pub(crate) mod follow;
pub(crate) mod foreground;
pub(crate) mod lifecycle;
pub(crate) mod load;
pub(crate) mod local_paths;
pub(crate) mod one_off;
pub(crate) mod rehearsal;
pub(crate) mod rotate;
pub(crate) mod single_host;
pub(crate) mod snapshot;
pub(crate) mod start_tracker;
pub(crate) mod stored;
pub(crate) mod submit;
pub(crate) mod volume_users;
