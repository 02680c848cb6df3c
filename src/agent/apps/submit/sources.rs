//! Stores the files of a revision at the coordinator, and deletes those that have left the history.

use crate::cluster::Cluster;
use muster_api::ApiError;
use muster_logic::core::{Core, Event};
use muster_model::{AppSource, Record, SealedRevision};

/// Returns the records for other hosts to store.
pub(super) async fn store(
    cluster: &Cluster,
    revision: SealedRevision,
    source: Option<AppSource>,
) -> Result<Vec<Record>, ApiError> {
    let (app, sequence, now) = (revision.app.clone(), revision.sequence, cluster.core.now().wall);
    let write = move |core: &Core| {
        let change = source.and_then(|it| core.state().source_change(&revision, &it, now));
        Ok((change.map(|change| Event::Stored(Box::new(change))), ()))
    };
    let ((), written) = cluster.changes.apply_with(write).await.map_err(|error| {
        let message = format!("revision {sequence} is applied, but without its files: {error}");
        ApiError { message, ..error }
    })?;
    // At most one expires with each revision.
    let expire = move |core: &Core| {
        let removal = core.state().expired_sources(&app).pop();
        Ok((removal.map(|removal| Event::Stored(Box::new(removal))), ()))
    };
    if let Err(error) = cluster.changes.apply_with(expire).await {
        tracing::warn!(%error, "cannot delete the files of an old revision");
    }
    Ok(written.records)
}
