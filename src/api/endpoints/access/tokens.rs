//! API for join tokens, invitations and deploy tokens, used by `muster access token`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::{Principal, SilentHost};
use muster_model::{AppName, Role};

endpoints! {
    /// Join tokens and invitations that can still be used.
    pub trait IssuedTokens {
        /// Returns the usable join tokens and invitations of all hosts that respond, and all deploy tokens, without
        /// their secrets.
        fn tokens() -> ClusterTokens {
            GET "/v1/tokens/all", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Creates a token with the role `deployer` in one project.
        fn create_deploy_token(
            principal: &Principal, request: DeployTokenRequest
        ) -> IssuedDeployToken, unsupported: "create deploy tokens" {
            POST "/v1/tokens/deploy", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Revokes a join token or an invitation on the host that issued it, or a deploy token on all hosts.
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

/// `muster access token create`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRequest {
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with the token.
    #[serde(default = "one")]
    pub uses: u32,
}

fn one() -> u32 {
    1
}

/// A join token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The text to pass to `muster cluster join`.
    pub token: String,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Number of hosts that may join with the token.
    #[serde(default = "one")]
    pub uses: u32,
}

/// `muster access token create --project-name`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeployTokenRequest {
    /// The project that the token can deploy.
    pub app: AppName,
    /// The token's name in the history and the audit log.
    pub name: String,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
}

/// A new deploy token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedDeployToken {
    /// The text for `MUSTER_DEPLOY_TOKEN`.
    pub token: String,
    /// The token's id.
    pub id: String,
    /// When the token expires, in seconds since 1970.
    pub expires: u64,
}

/// `muster access token ls`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTokens {
    /// The tokens, by host and expiry.
    pub tokens: Vec<TokenView>,
    /// Hosts that did not respond. Their tokens are missing.
    pub silent: Vec<SilentHost>,
}

/// A join token, an invitation or a deploy token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenView {
    /// The token's id, which also appears in the audit log.
    pub id: String,
    /// Whom the token admits.
    pub kind: TokenKind,
    /// Name of the invited person; `None` in a token for hosts.
    pub name: Option<String>,
    /// Role of the invited person; `None` in a token for hosts.
    pub role: Option<Role>,
    /// The project of a deploy token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<AppName>,
    /// How many more times the token can be used; 0 for a deploy token, which has no such limit.
    pub uses_left: u32,
    /// When the token expires, in seconds since 1970.
    pub expires: u64,
    /// Who created the token, as in the audit log.
    pub created_by: String,
    /// Name of the host that issued the token. Only deploy tokens work on other hosts.
    pub host: String,
}

/// Whom a token admits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// Hosts, with `muster cluster join`.
    Host,
    /// A person, with `muster context add`, or a CI job with a deploy token.
    Person,
}

/// `muster access token rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveToken {
    /// Id of the token.
    pub id: String,
}
