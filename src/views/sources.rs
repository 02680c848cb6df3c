//! The files that an app was deployed from: which ones a submit stores, and which ones a client gets.

use crate::history;
use muster_api::{
    Advice, ApiError, CURRENT_SOURCE, ErrorKind, SourceView, SubmitRequest, ValueGrant,
};
use muster_logic::state::State;
use muster_model::{AppName, AppSource, CommandKind, Intent};

/// Returns the files of a revision. For a removed app, the current ones are those that it last ran with.
///
/// # Errors
///
/// `NotFound` if there is no such revision, or it has no files.
pub fn view(state: &State, app: &AppName, which: &str) -> Result<SourceView, ApiError> {
    let mut revision = match which {
        CURRENT_SOURCE => state.winner(app).ok_or_else(|| ApiError::unknown_app(app))?,
        _ => history::find(state, app, which)?,
    };
    while revision.intent != Intent::Run {
        let parent = revision.parents.first().and_then(|parent| state.revision(app, parent));
        revision = parent.ok_or_else(|| ApiError::unknown_app(app))?;
    }
    let stored = state.source_of(revision).filter(|(_, source)| !source.files.is_empty());
    let view = stored.and_then(|(sequence, source)| {
        // A member could store the hash of a guess, and get the cluster's file for it.
        let source = source.with_contents(&ValueGrant::default().restrict(revision))?;
        Some(SourceView::new(revision.id().clone(), sequence, source))
    });
    view.ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!(
            "the cluster has no files for revision {} of app `{app}`",
            revision.sequence
        ),
        hint: Some("run `muster up` in its project folder, once all hosts are upgraded".to_owned()),
    })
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

/// Warns that a project folder is about to replace files from the dashboard.
pub fn advice(state: &State, app: &AppName) -> Option<Advice> {
    let (sequence, source) = state.source_of(state.winner(app)?)?;
    source.edited.then(|| Advice {
        message: format!(
            "this replaces the files of revision {sequence}, which were edited in the dashboard"
        ),
        hint: Some(format!(
            "get those with `muster config -p {app} --source {sequence} -o FOLDER`"
        )),
    })
}
