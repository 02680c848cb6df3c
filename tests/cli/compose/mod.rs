//! Compatibility with Docker Compose.

mod adopt;
mod commands;
pub(crate) mod config;
mod drop_in;
mod foreground;
