//! The dashboard: a web page, and the server between browsers and the API. Agents run the server over HTTPS, and
//! `muster dashboard` runs it on the loopback address. They differ only in their [`Sessions`].
//!
//! A browser exchanges the code of a link for a token, and sends that in a header. There are no cookies, because
//! browsers send those to every port of a host, including the ports of containers.
//!
//! [`server`] accepts connections, `routes` checks and forwards requests, and `shell` connects a WebSocket to a
//! container. `files` serves the files of `page/`, which `assets` lists. [`secret`] creates codes and tokens, and
//! [`local`] holds the session of `muster dashboard`.

pub mod local;
pub mod secret;
pub mod server;

mod assets;
mod deprecated;
mod files;
mod routes;
mod session;
mod shell;

pub use session::{Sessions, invalid_link, no_provider};

#[cfg(test)]
mod tests;
