//! Commands that reach into containers.

mod cp;
mod develop;
pub(crate) mod interactive;
