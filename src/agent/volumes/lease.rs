//! Keeps a host from replacing files that a standby copy may have taken over.

use std::time::Duration;

use crate::event_loop::core_handle::CoreHandle;
use muster_api::ApiError;
use muster_logic::core::Core;

/// Maximum wait for a lease. After an agent starts, it takes about 5 s to get one.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until this host has a lease on all of these volumes and folders.
pub(super) async fn require(core: &CoreHandle, names: Vec<String>) -> Result<(), ApiError> {
    let check = move |core: &Core| {
        names.iter().find(|name| !core.has_lease(name)).map_or(Ok(()), |name| Err(error(name)))
    };
    core.poll(TIMEOUT, check).await
}

pub(super) fn error(name: &str) -> ApiError {
    ApiError::user(format!("another host may have taken over volume `{name}`"))
        .hint("run `muster host ls` and `muster ps` to see what is unreachable, and try again once it is back")
}
