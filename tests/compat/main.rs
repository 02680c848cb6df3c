//! Compatibility with each release: commands, options, exit codes, JSON fields, API requests, `x-` keys in a Compose
//! file, state on disk, and the Rust library.
//!
//! The releases themselves wrote the tables (`released.sh record`) and the state (`state.sh`) in `releases`. Never edit
//! them by hand. If a test reports a missing line, this version breaks something: fix the program.

mod facts;
#[path = "../cli/harness.rs"]
#[allow(dead_code, reason = "it is made for the tests of the command line, and has more")]
mod harness;
mod library;
mod machine;
mod options;
mod replay;
mod routes;
mod scenarios;
mod script;
mod state;
