//! Applies changes requested by users, one at a time. Each is written to this host's disk before the core or any other
//! host sees it, so a change that cannot be written has no effect. Does not decide what to change.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::core_handle::{CoreHandle, stopping};
use muster_api::ApiError;
use muster_logic::core::{Core, Event};
use muster_logic::{Delta, Want};
use muster_model::StoreWrite;
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_swarm::Store;

/// A change, if any, and the result for the requester.
pub(crate) type Draft<T> = (Option<Event>, T);

#[derive(Debug, Clone)]
pub(crate) struct ChangeWriter {
    core: CoreHandle,
    store: Store,
    supervisor: Supervisor,
    /// Serializes changes, so that each is based on the result of the previous one.
    lock: Arc<Semaphore>,
}

impl ChangeWriter {
    /// Applies changes to `core` and `store`.
    pub(crate) fn new(core: CoreHandle, store: Store, supervisor: Supervisor) -> Self {
        Self { core, store, supervisor, lock: Arc::new(Semaphore::new(1)) }
    }

    /// Applies a change that does not depend on the state. Returns the data that other hosts have to store.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then nothing has changed.
    pub(crate) async fn apply(&self, change: Event) -> Result<Delta, ApiError> {
        Ok(self.apply_with(move |_| Ok((Some(change), ()))).await?.1)
    }

    /// Applies the change that `draft` returns. Returns the data that other hosts have to store.
    ///
    /// # Errors
    ///
    /// The error of `draft`, or if the change cannot be written; then nothing has changed.
    pub(crate) async fn apply_with<T: Send + 'static>(
        &self,
        draft: impl FnOnce(&Core) -> Result<Draft<T>, ApiError> + Send + 'static,
    ) -> Result<(T, Delta), ApiError> {
        // In a separate task, so that a disconnecting client cannot interrupt a change halfway.
        let change = self.supervisor.spawn("change", self.clone().apply_inner(draft));
        change.await.map_err(|error| ApiError::cluster(format!("bug: a change failed: {error}")))?
    }

    async fn apply_inner<T: Send + 'static>(
        self,
        draft: impl FnOnce(&Core) -> Result<Draft<T>, ApiError> + Send + 'static,
    ) -> Result<(T, Delta), ApiError> {
        let _guard = self.lock.acquire().await.map_err(|_| stopping())?;
        let drafted = self.core.query(move |core| {
            let (event, value) = draft(core)?;
            let writes = event.as_ref().map(|event| core.draft(event)).unwrap_or_default();
            Ok::<_, ApiError>((event, writes, value))
        });
        let (event, writes, value) = drafted.await??;
        let Some(event) = event else { return Ok((value, Delta::default())) };
        let names = names(&writes);
        if !writes.is_empty() {
            self.write(writes).await?;
        }
        self.core.event(event).await;
        let delta = self.core.query(move |core| core.state().supply(&names)).await?;
        Ok((value, delta))
    }

    async fn write(&self, writes: Vec<StoreWrite>) -> Result<(), ApiError> {
        let store = self.store.clone();
        let written = tokio::task::spawn_blocking(move || store.write_or_refuse(&writes)).await;
        let written = written.map_err(|error| error.to_string());
        written.and_then(|written| written.map_err(|error| chain(&error))).map_err(|error| {
            ApiError::cluster(format!("cannot store the change on this host: {error}"))
                .hint("check the free disk space on this host")
        })
    }
}

fn names(writes: &[StoreWrite]) -> Want {
    let mut names = Want::default();
    for write in writes {
        match write {
            StoreWrite::Record(record) => {
                _ = names.records.insert((record.owner.clone(), record.key.clone()))
            }
            StoreWrite::Revision(revision) => {
                names.revisions.insert((revision.app.clone(), revision.id().clone()));
            }
            StoreWrite::ForgetRecord { .. }
            | StoreWrite::ForgetRevision { .. }
            | StoreWrite::Block(_)
            | StoreWrite::ForgetBlock { .. }
            | StoreWrite::Peer { .. }
            | StoreWrite::ForgetPeer { .. } => {}
        }
    }
    names
}
