//! Commands that reach into containers.

pub(crate) mod consoles;
mod copies;
mod develop;
