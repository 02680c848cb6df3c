//! The arguments of all handlers.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use tokio_util::sync::CancellationToken;

use super::access::Principal;
use super::{Backend, Permissions};

/// State shared by all handlers.
#[derive(Clone)]
pub(super) struct ApiState {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) stop: CancellationToken,
}

pub(super) type SharedState = State<ApiState>;
pub(super) type PrincipalExt = Extension<Principal>;
pub(super) type PermissionsExt = Extension<Permissions>;
