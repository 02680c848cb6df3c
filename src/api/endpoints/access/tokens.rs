//! API for the join tokens and invitations that have been handed out, used by `muster token`.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::access::Principal;
use super::{ApiError, SilentHost};
use muster_model::Role;

/// Join tokens and invitations that can still be used.
#[async_trait]
pub trait IssuedTokens: Send + Sync + 'static {
    /// Returns those of all hosts that respond.
    async fn tokens(&self) -> Result<ClusterTokens, ApiError>;
    /// Revokes one, on the disk of the host that issued it.
    async fn remove_token(&self, asker: &Principal, id: &str) -> Result<TokenView, ApiError>;
}

/// `muster token ls`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ClusterTokens {
    /// The tokens, by host and expiry.
    pub tokens: Vec<TokenView>,
    /// Hosts that did not respond. Their tokens are missing.
    pub silent: Vec<SilentHost>,
}

/// A join token or an invitation, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenView {
    /// Its id, which also appears in the audit log.
    pub id: String,
    /// Whom it admits.
    pub kind: TokenKind,
    /// Name of the invited person; `None` in a token for hosts.
    pub name: Option<String>,
    /// Role of the invited person; `None` in a token for hosts.
    pub role: Option<Role>,
    /// How many more times it can be used.
    pub uses_left: u32,
    /// When it expires, in seconds since 1970.
    pub expires: u64,
    /// Who created it, as in the audit log.
    pub created_by: String,
    /// Name of the host that issued it. No other host accepts it.
    pub host: String,
}

/// Whom a token admits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// Hosts, with `muster join`.
    Host,
    /// A person, with `muster context add`.
    Person,
}

/// `muster token rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveToken {
    /// Id of the token.
    pub id: String,
}
