//! The checks that an agent runs for `muster doctor`.

pub(crate) mod checks;
pub(crate) mod dns_check;
pub(crate) mod paths;
pub(crate) mod peers;
