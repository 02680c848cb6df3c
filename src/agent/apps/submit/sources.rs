//! Completes the files of a revision, stores them at the coordinator, and deletes those that have left the history.

use crate::cluster::Cluster;
use muster_api::{ApiError, SubmitRequest};
use muster_logic::core::{Core, Event};
use muster_logic::state::State;
use muster_model::{AppName, AppSource, CommandKind, Record, SealedRevision};
use muster_views::history;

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

/// Completes the source of a request from a client.
///
/// # Errors
///
/// If it is too large.
pub fn accept(request: &mut SubmitRequest, member: Option<&str>) -> Result<(), ApiError> {
    let Some(source) = &mut request.source else {
        // A revision that is new from Git or an older client must not inherit the previous files. `run` only adds
        // to the app.
        let is_from_file =
            request.folder.is_some() || request.revision.origin.host.as_str().is_empty();
        request.source = (is_from_file && CommandKind::of(&request.command) != CommandKind::Run)
            .then(Box::default);
        return Ok(());
    };
    if !source.fits() {
        return Err(ApiError::user(
            "the Compose and env files are too large for the cluster to keep",
        )
        .hint("deploy them with `muster up`"));
    }
    for file in source.files.values_mut().filter(|file| file.shared.is_some()) {
        file.author.get_or_insert_with(|| member.unwrap_or_default().to_owned());
    }
    source.member = member.map(str::to_owned);
    Ok(())
}

/// Returns the source that a rollback restores. `None` for other commands.
pub fn restored(state: &State, app: &AppName, command: &str) -> Option<AppSource> {
    let CommandKind::Rollback { to: Some(sequence), .. } = CommandKind::of(command) else {
        return None;
    };
    let target = history::find(state, app, sequence).ok();
    Some(target.and_then(|it| state.source_of(it)).map(|(_, source)| source).unwrap_or_default())
}
