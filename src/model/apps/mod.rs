//! Apps: their revisions, the plans for them, and the status of their replicas.

pub(crate) mod adoption;
pub(crate) mod autoscale;
pub(crate) mod command;
pub(crate) mod deployment;
pub(crate) mod difference;
pub(crate) mod gang;
pub(crate) mod hold;
pub(crate) mod job;
pub(crate) mod move_backoff;
pub(crate) mod plan;
pub(crate) mod pod;
pub(crate) mod preferred_host;
pub(crate) mod replica_templates;
pub(crate) mod revision;
pub(crate) mod rollout;
pub(crate) mod sealed;
pub(crate) mod source;
pub(crate) mod start_order;
pub(crate) mod status;
pub(crate) mod stored;
pub(crate) mod templates;
pub(crate) mod vertical;
pub(crate) mod waiting;
