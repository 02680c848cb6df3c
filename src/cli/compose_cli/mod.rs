//! Compatibility with the command line of Docker Compose.

pub(crate) mod bool_flags;
pub(crate) mod drop_in;
pub mod unsupported;
