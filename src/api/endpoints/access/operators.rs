//! API for remote operators.

use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::Query;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{ApiError, Principal};
use muster_model::{HostId, Role};
use muster_swarm::Grant;

endpoints! {
    impl Backend {
        /// Returns all remote operators.
        fn operators() -> Vec<OperatorView> {
            /// Returns operators and viewers. With `all=true`, also returns members.
            GET "/v1/operators", Look, timeout: LOCAL_TIMEOUT, query: "?all=true", handler: operators,
                request: [Query(OperatorsQuery)];
        }
        /// Creates an invitation for an operator.
        fn create_operator(principal: &Principal, request: OperatorRequest) -> OperatorToken {
            POST "/v1/operators/create", Change, timeout: LOCAL_TIMEOUT;
        }
        /// Removes an operator, whose certificate is then rejected by all hosts.
        fn remove_operator(principal: &Principal, request: RemoveOperatorRequest) -> OperatorRemoved {
            POST "/v1/operators/remove", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Renews an operator's certificate for the same key, and returns the members' addresses.
        fn renew(caller: &Caller, request: RenewRequest) -> Renewal {
            POST "/v1/operators/renew", Own, handler: renew;
        }
    }
}

/// `muster access invite`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorRequest {
    /// Name of the operator.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Lifetime of the invitation in seconds.
    pub ttl_seconds: u64,
}

/// An invitation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorToken {
    /// The text to pass to `muster context add`.
    pub token: String,
    /// Name of the operator.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
}

/// An operator in `muster access ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorView {
    /// Id of the operator's key.
    pub id: HostId,
    /// Name.
    pub name: String,
    /// Role of the operator.
    pub role: Role,
    /// Who created the invitation, as in the audit log.
    pub invited_by: String,
    /// Name of the host that issued the certificate.
    pub host: String,
    /// Time at which the operator was admitted, in seconds since 1970.
    pub since: u64,
}

/// `muster access rm`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RemoveOperatorRequest {
    /// The operator's name, or the id of the key.
    pub operator: String,
}

/// Response to a [`RemoveOperatorRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorRemoved {
    /// Id of the removed key.
    pub id: HostId,
    /// The name.
    pub name: String,
    /// Number of hosts that have stored the removal on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// Periodic request of an operator's command line.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RenewRequest {
    /// Whether the client needs a new certificate.
    pub certificate: bool,
}

/// Response to a [`RenewRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Renewal {
    /// The certificate, if requested.
    #[serde(default)]
    pub grant: Option<Grant>,
    /// All members with the addresses of their agents.
    pub members: Vec<(HostId, SocketAddr)>,
}

/// Data for a new operator, besides the certificate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Greeting {
    /// All members with the addresses of their agents.
    pub members: Vec<(HostId, SocketAddr)>,
}

async fn operators(cx: RequestContext, Query(query): Query<OperatorsQuery>) -> Response {
    json(cx.backend.operators().await.map(|mut operators| {
        operators.retain(|operator| query.all || operator.role != Role::Member);
        operators
    }))
}

async fn renew(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request| match &cx.principal {
        Principal::Operator(caller) => cx.backend.renew(caller, request).await,
        // The access check has already rejected local clients.
        Principal::Local => Err(ApiError::cluster("bug: the request has no client")),
    })
    .await
}

#[derive(Deserialize, JsonSchema)]
struct OperatorsQuery {
    /// Whether to include members, whose role older clients cannot read.
    #[serde(default)]
    all: bool,
}

impl Client {
    /// [`crate::Backend::renew`].
    pub async fn renew(&self, request: &RenewRequest) -> Result<Renewal, ClientError> {
        self.post("/v1/operators/renew", request, LOCAL_TIMEOUT).await
    }
}
