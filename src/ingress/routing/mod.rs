//! Selects the site for a request.

pub(crate) mod ambiguity;
pub(crate) mod lookup;
pub(crate) mod matcher;
pub(crate) mod path;
pub(crate) mod pattern;
mod proxies;
pub(crate) mod table;
pub(crate) mod target;
