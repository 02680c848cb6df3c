//! Scenarios for apps and their replicas.

pub(crate) mod dependencies;
pub(crate) mod gangs;
pub(crate) mod hooks;
pub(crate) mod jobs;
pub(crate) mod pods;
pub(crate) mod probes;
pub(crate) mod reload;
pub(crate) mod requests;
pub(crate) mod rollouts;
pub(crate) mod scaling;
pub(crate) mod stateful;
pub(crate) mod stored;
pub(crate) mod vertical_scaling;
