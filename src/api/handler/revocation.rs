//! Ends the streams of members when they lose their role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};

use crate::handler::RequestContext;
use crate::{ApiError, Backend, Principal};
use muster_docker::BoxStream;
use muster_model::{AppName, ProjectRole};

/// Interval at which the roles of a member with an open stream are checked.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The roles that a stream requires.
pub(crate) type Needed = BTreeMap<AppName, ProjectRole>;

/// Ends a stream with an error once a member no longer has one of these roles.
pub(crate) fn while_allowed<T: Send + 'static>(
    cx: &RequestContext,
    required: Needed,
    items: BoxStream<Result<T, ApiError>>,
) -> BoxStream<Result<T, ApiError>> {
    if cx.principal.member().is_none() {
        return items;
    }
    let watch = Watch { backend: cx.backend.clone(), principal: cx.principal.clone(), required };
    let revoked = Box::pin(watch.clone().until_revoked());
    Box::pin(stream::unfold(Some((items, revoked, watch)), |state| async {
        let (mut items, mut revoked, watch) = state?;
        // Both branches are cancel-safe: dropping `next` loses no item, and `revoked` is kept.
        let next = tokio::select! {
            biased;
            error = &mut revoked => Err(error),
            item = items.next() => Ok(item),
        };
        match next {
            Ok(Some(item)) => Some((item, Some((items, revoked, watch)))),
            // A session also ends when its input is cut off, and the user should learn why.
            Ok(None) => Some((Err(watch.check().await.err()?), None)),
            Err(error) => Some((Err(error), None)),
        }
    }))
}

/// The roles that a client needs for an open stream.
#[derive(Clone)]
struct Watch {
    backend: Arc<dyn Backend>,
    principal: Principal,
    required: Needed,
}

impl Watch {
    async fn check(&self) -> Result<(), ApiError> {
        let me = self.principal.me(&*self.backend).await?;
        self.required.iter().try_for_each(|(app, role)| me.require(app, *role))
    }

    async fn until_revoked(self) -> ApiError {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if let Err(error) = self.check().await {
                return error;
            }
        }
    }
}
