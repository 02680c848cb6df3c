//! Serves sites: a proxy for HTTP and TLS in a process of its own.
//!
//! An agent starts the process and tells it over a Unix socket what to serve ([`control`]). The process outlives the
//! agent, so that an update of muster interrupts no upload and no WebSocket. It runs as an unprivileged user and knows
//! only the keys of the certificates that it uses.
//!
//! - [`server`] is the process: [`listen`] accepts connections and hands them to one [`worker`] per processor.
//! - [`tls`] selects a certificate for each connection, and [`certificate`] parses them. [`tls::passthrough`] detects
//!   connections whose TLS a container terminates, and [`tls::proxy_protocol`] passes the client's address to it.
//! - A request passes through [`serve`]. [`routing::target`] normalizes its host and [`routing::path`],
//!   [`routing::table`] finds its site by [`routing::pattern`] or [`routing::matcher`], and [`routing::ambiguity`]
//!   rejects it if a backend could read it as one for another site.
//! - [`middleware::client`] determines who the visitor behind a proxy is, from HTTP headers or a [`proxy_header`].
//! - [`middleware::filter`] applies what the site demands, [`middleware::rewrite`] changes the path, and [`forward`]
//!   gets the response of a replica. [`pool`] keeps connections to replicas, [`tunnel`] serves WebSockets, and
//!   [`middleware::compress`] compresses responses.
//! - [`counters`] counts requests, and [`access`] writes them to a log.

pub mod access;
pub mod certificate;
pub mod control;
pub mod fuzzing;
pub mod insecure_tls;
mod local_tasks;
mod middleware;
pub mod report;
mod request_body;
mod routing;

mod body;
mod counters;
mod deprecated;
mod forward;
mod listen;
mod pages;
mod pool;
mod proxy_header;
mod queue;
mod serve;
mod server;
mod thread;
mod tls;
mod tunnel;
mod worker;

pub use crate::deprecated::root::*;
pub use server::{program, run};

#[cfg(test)]
mod tests;
