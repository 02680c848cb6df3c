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

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::access::audit::*;
pub use self::access::dashboard::*;
pub use self::access::oidc::*;
pub use self::access::operators::*;
pub use self::access::projects::*;
pub use self::access::tokens::*;
pub use self::access::viewers::*;
pub use self::adoption::*;
pub use self::apps::actions::*;
pub use self::apps::changes::*;
pub use self::apps::history::*;
pub use self::apps::jobs::*;
pub use self::apps::progress::AppProgress;
pub use self::apps::settings::*;
pub use self::apps::sources::*;
pub use self::apps::stored::*;
pub use self::apps::*;
pub use self::autoscale::*;
pub use self::diagnostics::checks::*;
pub use self::diagnostics::paths::*;
pub use self::exec::*;
pub use self::git::*;
pub use self::hosts::authority::*;
pub use self::hosts::backup::*;
pub use self::hosts::inventory::*;
pub use self::hosts::membership::*;
pub use self::hosts::provider::*;
pub use self::hosts::whatif::*;
pub use self::hosts::*;
pub use self::images::updates::*;
pub use self::images::*;
pub use self::ingress::*;
pub use self::monitoring::alerts::*;
pub use self::monitoring::events::*;
pub use self::monitoring::log_sinks::*;
pub use self::monitoring::logs::*;
pub use self::monitoring::stats::*;
pub use self::monitoring::trends::*;
pub use self::networks::*;
pub use self::volumes::backups::*;
pub use self::volumes::snapshots::*;
pub use self::volumes::witness::*;
pub use self::volumes::*;

/// A request about a channel or a log sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Named")]
pub struct NameRequest {
    /// The name.
    pub name: String,
}
