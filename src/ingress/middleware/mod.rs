//! Checks and changes requests and responses on their way.

pub(crate) mod client;
pub(crate) mod compress;
pub(crate) mod filter;
pub(crate) mod headers;
pub(crate) mod password;
pub(crate) mod rate_limit;
pub(crate) mod rewrite;
