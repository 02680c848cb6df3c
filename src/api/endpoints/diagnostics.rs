//! Checks of hosts and of the network between them.

pub(crate) mod checks;
pub(crate) mod paths;
