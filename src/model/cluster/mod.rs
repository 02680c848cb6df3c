//! The records that hosts share, and cluster-wide settings.

pub(crate) mod backup;
pub(crate) mod body;
pub(crate) mod fleet;
pub(crate) mod host;
pub(crate) mod operator;
pub(crate) mod project;
pub(crate) mod record;
pub(crate) mod store_write;
pub(crate) mod version;
