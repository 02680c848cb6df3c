//! The arguments of all handlers.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use tokio_util::sync::CancellationToken;

use super::access::Asker;
use super::{Backend, Me};

/// State shared by all handlers.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) stop: CancellationToken,
}

pub(super) type Shared_ = State<Shared>;
pub(super) type Asker_ = Extension<Asker>;
pub(super) type Me_ = Extension<Me>;
