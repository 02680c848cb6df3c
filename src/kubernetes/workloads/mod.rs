//! Workloads with their pods, containers and autoscalers.

pub(crate) mod autoscale;
pub(crate) mod container;
pub(crate) mod cron;
pub(crate) mod cron_job;
pub(crate) mod env;
pub(crate) mod escape;
pub(crate) mod init_containers;
pub(crate) mod placement;
pub(crate) mod pod;
pub(crate) mod probes;
pub(crate) mod replicas;
pub(crate) mod resources;
pub(crate) mod security;
pub(crate) mod settings;
pub(crate) mod task;
pub(crate) mod update;
pub(crate) mod vertical;
pub(crate) mod waits;
pub(crate) mod workload;
