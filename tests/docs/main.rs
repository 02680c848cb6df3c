//! The documentation: links lead somewhere, commands and Compose files in examples are valid, and reference pages
//! match the program. Runs no command.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod commands;
mod examples;
mod markdown;
mod reference;
mod security;
