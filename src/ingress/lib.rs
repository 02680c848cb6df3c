//! Serves web addresses: a proxy for HTTP and TLS in a process of its own.
//!
//! An agent starts the process and tells it over a Unix socket what to serve ([`control`]). The process outlives the
//! agent, so that an update of muster interrupts no upload and no WebSocket. It runs as an unprivileged user and knows
//! only the keys of the certificates that it uses.
//!
//! - [`server`] is the process: [`listen`] accepts connections and hands them to one [`worker`] per processor.
//! - [`tls`] selects a certificate for each connection, and [`certificate`] parses them. [`hello`] detects connections
//!   whose TLS a container terminates, and [`proxy_protocol`] passes the client's address to it.
//! - A request passes through [`serve`]. [`target`] normalizes its host and [`path`], [`table`] finds its site by
//!   [`pattern`] or [`matcher`], and [`ambiguity`] rejects it if a backend could read it as one for another site.
//! - [`filter`] applies what the site demands, [`rewrite`] changes the path, and [`forward`] gets the response of a
//!   replica. [`pool`] keeps connections to replicas, [`tunnel`] serves WebSockets, and [`compress`] compresses
//!   responses.
//! - [`counters`] counts requests, and [`access`] writes them to a log.

pub mod access;
pub mod anybody;
pub mod certificate;
pub mod control;
pub mod fuzzing;
pub mod report;

mod ambiguity;
mod body;
mod compress;
mod counters;
mod deprecated;
mod filter;
mod forward;
mod headers;
mod hello;
mod listen;
mod local;
mod lookup;
mod matcher;
mod pages;
mod password;
mod path;
mod pattern;
mod pool;
mod proxy_protocol;
mod rewrite;
mod serve;
mod server;
mod table;
mod target;
mod thread;
mod tls;
mod tunnel;
mod upload;
mod worker;

pub use server::{program, run};

#[cfg(test)]
mod tests;
