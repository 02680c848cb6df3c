//! API for the dashboard's settings and sessions, used by `muster dashboard`.

use std::io;

use axum::body::Body;
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{NameRequest, Principal, StoredChanged};
use muster_model::Role;

endpoints! {
    /// The dashboard that agents serve over HTTPS.
    pub trait Dashboard {
        /// Returns the settings, and all links and sessions that are valid.
        fn dashboard() -> DashboardView {
            GET "/v1/dashboard", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Makes all agents serve the dashboard. `None` stops that, and ends all sessions.
        fn set_dashboard(
            principal: &Principal, settings: Option<DashboardSettings>
        ) -> StoredChanged, unsupported: "serve the dashboard" {
            /// Makes all agents serve the dashboard.
            POST "/v1/dashboard/enable", Change, handler: enable, request: [Json(DashboardSettings)];
            /// Stops serving the dashboard, and ends all sessions.
            POST "/v1/dashboard/disable", Change, handler: disable, request: [];
        }
        /// Creates a link that signs in one browser, once. Only operators may name somebody else.
        fn create_link(principal: &Principal, request: LinkRequest) -> Link, unsupported: "serve the dashboard" {
            POST "/v1/dashboard/link", Any, timeout: CLUSTER_TIMEOUT;
        }
        /// Ends the sessions and links of a person.
        fn revoke_sessions(principal: &Principal, name: &str) -> StoredChanged, unsupported: "serve the dashboard" {
            POST "/v1/dashboard/revoke", Change, timeout: CLUSTER_TIMEOUT, body: NameRequest;
        }
    }
}

/// Where agents serve the dashboard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DashboardSettings {
    /// TCP port on all hosts.
    pub port: u16,
    /// Host names and addresses for the certificate, besides those of each host.
    #[serde(default)]
    pub names: Vec<String>,
}

/// `muster dashboard sessions`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DashboardView {
    /// `None` if agents do not serve the dashboard.
    pub settings: Option<DashboardSettings>,
    /// Sessions and unused links, by name.
    pub sessions: Vec<SessionView>,
}

/// A session, or a link that has not been used yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Link {
    /// The link. It is a secret.
    pub url: String,
    /// Name of the person.
    pub name: String,
    /// Role of the person.
    pub role: Role,
}

/// A browser's request to sign in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignIn {
    /// The code of a link.
    pub code: String,
}

/// A new session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignedIn {
    /// The bearer token for all further requests.
    pub token: String,
    /// When the session ends, in seconds since 1970.
    pub expires: u64,
}

async fn enable(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |settings| cx.backend.set_dashboard(&cx.principal, Some(settings)).await)
        .await
}

async fn disable(cx: RequestContext) -> Response {
    json(cx.backend.set_dashboard(&cx.principal, None).await)
}

impl Client {
    /// [`crate::Dashboard::set_dashboard`].
    pub async fn set_dashboard(
        &self,
        settings: Option<&DashboardSettings>,
    ) -> Result<StoredChanged, ClientError> {
        match settings {
            Some(settings) => self.post("/v1/dashboard/enable", settings, CLUSTER_TIMEOUT).await,
            None => self.post("/v1/dashboard/disable", &(), CLUSTER_TIMEOUT).await,
        }
    }

    /// Sends a request of another client as it is. Both bodies are streamed.
    pub async fn relay(&self, request: Request<Body>) -> Result<Response<Body>, ClientError> {
        let request = request.map(|body| body.map_err(io::Error::other).boxed_unsync());
        Ok(self.send(request, Some(CLUSTER_TIMEOUT)).await?.map(Body::new))
    }
}
