//! What the handlers of all features share: their arguments, JSON bodies, sessions, and streams that end with a role.

pub(crate) mod bodies;
pub(crate) mod revocation;
pub(crate) mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use tokio_util::sync::CancellationToken;

use crate::admission::Admission;
use crate::{ApiError, Backend, Permissions, Principal};

/// State shared by all handlers.
#[derive(Clone)]
pub(crate) struct ApiState {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) stop: CancellationToken,
    pub(crate) admission: Arc<Admission>,
}

/// The parameters of a path by name.
pub(crate) type PathParams = Path<BTreeMap<String, String>>;

/// The backend, and the client of a request that has passed the access check.
pub(crate) struct RequestContext {
    pub(crate) backend: Arc<dyn Backend>,
    /// Cancelled when the agent stops.
    pub(crate) stop: CancellationToken,
    pub(crate) principal: Principal,
    /// The client's roles when the request arrived.
    pub(crate) permissions: Permissions,
}

impl FromRequestParts<ApiState> for RequestContext {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &ApiState) -> Result<Self, ApiError> {
        let client = parts.extensions.remove().zip(parts.extensions.remove());
        let (principal, permissions) =
            client.ok_or_else(|| ApiError::cluster("bug: the request has no client"))?;
        let ApiState { backend, stop, admission: _ } = state.clone();
        Ok(Self { backend, stop, principal, permissions })
    }
}
