//! API for the dashboard's settings and sessions, used by `muster dashboard`.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::access::Principal;
use super::{ApiError, StoredChanged};
use muster_model::Role;

/// The dashboard that agents serve over HTTPS.
#[async_trait]
pub trait Dashboard: Send + Sync + 'static {
    /// Returns the settings, and all links and sessions that are valid.
    async fn dashboard(&self) -> Result<DashboardView, ApiError>;
    /// Makes all agents serve the dashboard. `None` stops that, and ends all sessions.
    async fn set_dashboard(
        &self,
        asker: &Principal,
        settings: Option<DashboardSettings>,
    ) -> Result<StoredChanged, ApiError>;
    /// Creates a link that signs in one browser.
    async fn create_link(&self, asker: &Principal, request: LinkRequest) -> Result<Link, ApiError>;
    /// Ends the sessions and links of a person.
    async fn revoke_sessions(
        &self,
        asker: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError>;
}

/// Where agents serve the dashboard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DashboardSettings {
    /// TCP port on all hosts.
    pub port: u16,
    /// Host names and addresses for the certificate, besides those of each host.
    #[serde(default)]
    pub names: Vec<String>,
}

/// `muster dashboard sessions`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DashboardView {
    /// `None` if agents do not serve the dashboard.
    pub settings: Option<DashboardSettings>,
    /// Sessions and unused links, by name.
    pub sessions: Vec<SessionView>,
}

/// A session, or a link that has not been used yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionView {
    /// Name of the person.
    pub name: String,
    /// Role of the person.
    pub role: Role,
    /// Who created the link.
    pub invited_by: String,
    /// Address from which the link was used; `None` if it is unused.
    pub from: Option<String>,
    /// When it ends, in seconds since 1970.
    pub expires: u64,
}

/// `muster dashboard link`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkRequest {
    /// Name of the person; by default, the client. Only operators may name somebody else.
    #[serde(default)]
    pub name: Option<String>,
    /// Role in the session. By default, the role that the person has, or `member` for a new name.
    #[serde(default)]
    pub role: Option<Role>,
    /// The host that the link leads to; by default, the one that responds.
    #[serde(default)]
    pub host: Option<String>,
    /// Lifetime of the link in seconds.
    pub ttl_seconds: u64,
    /// Lifetime of the session in seconds.
    pub session_seconds: u64,
}

/// A link that signs in one browser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The link. It is a secret.
    pub url: String,
    /// Name of the person.
    pub name: String,
    /// Role of the person.
    pub role: Role,
}

/// A browser's request to sign in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The code of a link.
    pub code: String,
}

/// A new session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedIn {
    /// The bearer token for all further requests.
    pub token: String,
    /// When the session ends, in seconds since 1970.
    pub expires: u64,
}
