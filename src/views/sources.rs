//! The files that an app was deployed from, as a client gets them.

use crate::history;
use muster_api::{Advice, ApiError, CURRENT_SOURCE, ErrorKind, SourceView, ValueGrant};
use muster_logic::state::State;
use muster_model::{AppName, Intent};

/// Returns the files of a revision. For a removed app, the current files are those that it last ran with.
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
