//! HTTP API of an agent: one router, served on a Unix socket for the local command line and on QUIC streams for remote
//! operators.
//!
//! The router converts requests into calls of [`Backend`] and responses into JSON. It makes no decisions.
//!
//! Start with [`endpoints`](mod@endpoints), where each feature declares its calls and types. [`macros`] derives the
//! methods of the backend, the routes and the methods of the [`client`] from them; [`handler`] has what handlers share.
//!
//! The rest: the format of streams ([`wire`]) and how they resume after a disconnect (`follow`); terminals and file
//! copies ([`console`]); forwarded connections ([`tunnel`]); image builds ([`builds`]); permissions ([`access`],
//! `permissions`, `secrets`); the [`router`]; the [`server`] for the socket and QUIC; [`scrape`] for Prometheus.
//! [`fake`] replaces an agent in tests. `reference` generates the OpenAPI description.

// `backend!` recurses twice for each feature and each of its methods.
#![recursion_limit = "512"]

#[macro_use]
mod macros;

pub mod access;
pub mod admission;
pub mod builds;
#[doc(hidden)]
pub mod cause;
pub mod client;
pub mod console;
pub mod edits;
pub mod fake;
mod not_found;
mod redact;
pub mod router;
pub mod scrape;
#[cfg(unix)]
pub mod server;
pub mod tunnel;
pub mod wire;

mod deprecated;
mod endpoints;
mod error;
mod follow;
mod handler;
mod permissions;

pub use self::endpoints::*;
pub use self::not_found::*;
pub use access::{Access, Principal};
pub use console::{AttachRequest, ExecRequest, Frame, Frames};
pub use error::{ApiError, ErrorKind};
pub use follow::*;
pub use muster_model::Liveness;
pub use permissions::{Permissions, forbidden};
pub use redact::grant::ValueGrant;
pub use redact::options::hidden_options;
pub use redact::reader::RevisionReader;
pub use tunnel::ForwardRequest;

// The signatures of `Backend` are resolved here, not in the files that declare them.
use bytes::Bytes;

pub use crate::deprecated::api::*;
use muster_docker::{BoxStream, BuildEvent, BuildImage};
use muster_model::{AppName, HostId, SealedRevision};
use muster_swarm::Caller;

backend! {
    features: [
        access::audit, access::dashboard, access::oidc, access::operators, access::projects, access::tokens, access::viewers,
        adoption,
        apps, apps::actions, apps::changes, apps::history, apps::jobs, apps::progress, apps::settings,
        apps::sources, apps::stored,
        autoscale,
        diagnostics::checks, diagnostics::paths,
        exec,
        git,
        hosts, hosts::authority, hosts::backup, hosts::membership, hosts::provider, hosts::whatif,
        images, images::builds, images::updates,
        ingress,
        monitoring::alerts, monitoring::events, monitoring::log_sinks, monitoring::logs, monitoring::metrics,
        monitoring::stats, monitoring::trends,
        networks,
        openapi,
        volumes, volumes::backups, volumes::snapshots, volumes::witness,
    ]

    /// API of an agent. Implemented by the agent's handle, and by a fake for tests.
    pub trait Backend:
        Jobs + Machines + Consoles + StoredFiles + Images + Volumes + VolumeBackups + WebAddresses + Backups +
        ComposeProjects + Alerts + LogSinks + Checks + Dashboard + SingleSignOn + IssuedTokens + Trends + GitDeploys + Projects
}

/// A wrapper that implements [`Backend`] by forwarding every call.
#[doc(hidden)]
pub trait Delegate: Send + Sync + 'static {
    /// Returns the backend that handles the calls.
    fn delegate(&self) -> &dyn Backend;
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
