//! A small DNS server with an atomically replaceable zone, whose answers depend on the client.
//!
//! Reading order: [`zone`] contains the names and [`answer`](mod@answer) decides, both pure; [`server`] handles queries
//! over UDP and TCP, and [`forward`] forwards queries for other names to the host's resolvers. The crate does not know
//! where names come from, writes nothing to disk, and leaves no task running after [`Server::run`].
//!
//! The only built-in name is `localhost`. To make a program's version available through DNS, add a TXT record to each
//! view; it does not conflict with a service of the same name:
//!
//! ```
//! # use muster_dns::{ViewId, ZoneBuilder};
//! # let (view, mut zone) = (ViewId::new("shop"), ZoneBuilder::new(1));
//! zone.txt(&view, "version.example.internal", env!("CARGO_PKG_VERSION"));
//! # assert_eq!(zone.build().0.n_names(), 1);
//! ```

pub mod answer;
mod deprecated;
pub mod forward;
mod forwarders;
#[doc(hidden)]
pub mod fuzzing;
mod limit;
pub mod network;
pub mod server;
mod shared;
mod tcp;
mod udp;
mod wire;
pub mod zone;

pub use hickory_proto;

pub use crate::answer::{Answer, Refusal, answer};
pub use crate::deprecated::*;
pub use crate::forward::{ForwardError, ForwardOptions, Forwarder, ResolvConf};
pub use crate::limit::SOURCES_MAX;
pub use crate::network::{Network, NetworkError};
pub use crate::server::{BindError, Config, Counts, Handle, Limits, Server, Sockets, Transport};
pub use crate::zone::{Problem, Srv, ViewId, Zone, ZoneBuilder};
