//! Accepts the revisions of apps, with their jobs, configs and secrets. [`muster_views`] describes them.

pub(crate) mod jobs;
pub(crate) mod stored;
pub(crate) mod submit;

pub use crate::deprecated::apps::*;
