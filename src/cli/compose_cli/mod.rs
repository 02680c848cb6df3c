//! Compatibility with the command line of Docker Compose.

pub(crate) mod drop_in;
pub(crate) mod switches;
pub mod unsupported;
