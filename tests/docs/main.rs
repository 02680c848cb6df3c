//! The documentation: links lead somewhere, commands and Compose files in examples are valid, and reference pages
//! match the program. Runs no command.

mod commands;
mod examples;
mod markdown;
mod reference;
mod security;
