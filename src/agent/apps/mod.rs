//! Previews, accepts and describes the revisions of apps, with their jobs, configs and secrets.

pub mod history;
pub(crate) mod jobs;
pub(crate) mod networks;
pub mod preview;
pub(crate) mod stored;
pub(crate) mod submit;
pub mod views;
