//! API for join tokens and invitations, used by `muster token`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::{Principal, SilentHost};
use muster_model::Role;

endpoints! {
    /// Join tokens and invitations that can still be used.
    pub trait IssuedTokens {
        /// Returns the usable join tokens and invitations of all hosts that respond, without their secrets.
        fn tokens() -> ClusterTokens {
            GET "/v1/tokens/all", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Revokes a join token or an invitation, on the disk of the host that issued it.
        fn remove_token(principal: &Principal, id: &str) -> TokenView {
            POST "/v1/tokens/remove", Change, timeout: CLUSTER_TIMEOUT, body: RemoveToken;
        }
    }

    impl Backend {
        /// Creates a join token.
        fn create_token(principal: &Principal, request: TokenRequest) -> Token {
            POST "/v1/tokens", Change, timeout: LOCAL_TIMEOUT;
        }
    }
}

/// `muster token create`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRequest {
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with it.
    #[serde(default = "one")]
    pub uses: u32,
}

fn one() -> u32 {
    1
}

/// A join token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The text to pass to `muster join`.
    pub token: String,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with it.
    #[serde(default = "one")]
    pub uses: u32,
}

/// `muster token ls`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTokens {
    /// The tokens, by host and expiry.
    pub tokens: Vec<TokenView>,
    /// Hosts that did not respond. Their tokens are missing.
    pub silent: Vec<SilentHost>,
}

/// A join token or an invitation, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// Hosts, with `muster join`.
    Host,
    /// A person, with `muster context add`.
    Person,
}

/// `muster token rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveToken {
    /// Id of the token.
    pub id: String,
}
