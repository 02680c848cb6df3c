//! API for single sign-on to the dashboard, used by `muster dashboard enable --oidc` and `allow`.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::{Principal, StoredChanged};
use muster_model::Role;

endpoints! {
    /// Sign-in to the dashboard through an OpenID Connect provider.
    pub trait SingleSignOn {
        /// Returns the provider without its secret, and the accounts that belong to people.
        fn oidc() -> OidcView, unsupported: "sign people in through a provider" {
            GET "/v1/dashboard/oidc", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Sets the provider after fetching its configuration. A change ends all sessions that began through the
        /// provider.
        fn set_oidc(principal: &Principal, request: SetOidc) -> StoredChanged, unsupported: "sign people in through a provider" {
            POST "/v1/dashboard/oidc/set", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes the provider, and ends the sessions that it has begun.
        fn unset_oidc(principal: &Principal) -> StoredChanged, unsupported: "sign people in through a provider" {
            POST "/v1/dashboard/oidc/unset", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Lets an account of the provider sign in as a person.
        fn allow_account(principal: &Principal, request: AllowAccount) -> AccountAllowed, unsupported: "sign people in through a provider" {
            POST "/v1/dashboard/oidc/allow", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// A provider, and how the dashboard is registered there.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetOidc {
    /// URL of the provider.
    pub issuer: String,
    /// Id of the client.
    pub client_id: String,
    /// The client secret. `None` keeps the stored secret of the same client, and an empty string means no secret.
    #[serde(default)]
    pub client_secret: Option<String>,
    /// The role of each group whose members may sign in without being allowed one by one.
    #[serde(default)]
    pub groups: BTreeMap<String, Role>,
}

impl fmt::Debug for SetOidc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SetOidc").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

/// The state of single sign-on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct OidcView {
    /// `None` if single sign-on is off.
    pub provider: Option<OidcProvider>,
    /// The accounts of that provider, by name.
    pub accounts: Vec<AccountView>,
}

/// A provider without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OidcProvider {
    /// The provider's URL.
    pub issuer: String,
    /// Id of the client.
    pub client_id: String,
    /// Whether the client has a secret.
    pub has_secret: bool,
    /// The roles of groups.
    pub groups: BTreeMap<String, Role>,
}

/// An account of the provider that belongs to a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountView {
    /// Name of the person.
    pub name: String,
    /// The provider's id of the account.
    pub subject: String,
    /// Role of the person; `None` if the role follows from the groups at each sign-in.
    pub role: Option<Role>,
    /// Who has allowed the account.
    pub added_by: String,
    /// Whether the account is refused, because the person was revoked or removed.
    pub blocked: bool,
}

/// `muster dashboard allow`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AllowAccount {
    /// Name of the person.
    pub name: String,
    /// The provider's id of the account. The sign-in page shows the id when it refuses an account.
    pub subject: String,
    /// By default, the role that the person has, or `member` for a new name.
    #[serde(default)]
    pub role: Option<Role>,
}

/// The result of [`AllowAccount`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountAllowed {
    /// The account.
    pub account: AccountView,
    /// Where the account is stored.
    pub stored: StoredChanged,
}

/// What the sign-in page knows about the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginProvider {
    /// The provider's URL.
    pub issuer: String,
}

/// A login that has begun. The browser keeps this until it returns from the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginStarted {
    /// Where to go.
    pub url: String,
    /// The `state` with which the provider has to return.
    pub state: String,
    /// The PKCE verifier. It is a secret.
    pub verifier: String,
}

/// A browser's request to finish a login.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FinishLogin {
    /// The code from the provider.
    pub code: String,
    /// [`LoginStarted::verifier`].
    pub verifier: String,
}
