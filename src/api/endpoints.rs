//! The API calls, in one file per feature: their declarations, their JSON types, and the handlers and client methods
//! that cannot be derived. The types are separate from the internal ones, so that both can change independently.
//!
//! The macro `endpoints!` in [`crate::macros`] explains the declarations.

pub(crate) mod access;
pub(crate) mod adoption;
pub(crate) mod apps;
pub(crate) mod autoscale;
pub(crate) mod diagnostics;
pub(crate) mod exec;
pub(crate) mod git;
pub(crate) mod hosts;
pub(crate) mod images;
pub(crate) mod ingress;
pub(crate) mod monitoring;
pub(crate) mod networks;
pub(crate) mod openapi;
pub(crate) mod volumes;

use serde::{Deserialize, Serialize};

pub use self::access::{audit::*, dashboard::*, operators::*, projects::*, tokens::*};
pub use self::adoption::*;
pub use self::apps::{actions::*, changes::*, history::*, jobs::*, stored::*, *};
pub use self::autoscale::*;
pub use self::diagnostics::{checks::*, paths::*};
pub use self::exec::*;
pub use self::git::*;
pub use self::hosts::{authority::*, backup::*, inventory::*, membership::*, provider::*, *};
pub use self::images::*;
pub use self::ingress::*;
pub use self::monitoring::{alerts::*, events::*, log_sinks::*, logs::*, stats::*, trends::*};
pub use self::networks::*;
pub use self::volumes::{backups::*, *};

/// A request about a channel or a log sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRequest {
    /// Its name.
    pub name: String,
}
