//! Connections to remote clusters, and the contexts that store their credentials.

pub(crate) mod contexts;
pub(crate) mod remote;
