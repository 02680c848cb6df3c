//! Revision history of an app, and how users name a revision. Pure.

mod readable;
mod settings;

pub use self::readable::{differences_for, history_for};
pub(crate) use self::settings::setting;
pub use self::settings::{describe, with_short_mounts};
pub use crate::deprecated::history::*;
use muster_api::{ApiError, Difference, ErrorKind, RevisionView};
use muster_logic::core::Core;
use muster_logic::revisions::compare;
use muster_logic::revisions::rollback::{never_ready, newest_first, previous};
use muster_logic::state::State;
use muster_model::{AppName, SealedRevision};

/// Name of the revision that `muster rollback` restores.
const PREVIOUS: &str = "previous";
/// Minimum number of digits to identify a revision by its id.
const ID_DIGITS_MIN: usize = 4;

/// Returns every stored revision of an app, newest first.
///
/// # Errors
///
/// If the app does not exist.
pub fn history(core: &Core, app: &AppName) -> Result<Vec<RevisionView>, ApiError> {
    history_with(core, app, compare::differences)
}

fn history_with(
    core: &Core,
    app: &AppName,
    differences: impl Fn(Option<&SealedRevision>, &SealedRevision) -> Vec<Difference>,
) -> Result<Vec<RevisionView>, ApiError> {
    let state = core.state();
    let winner = state.winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let plan = state.plan(app);
    let previous = previous(state, app).filter(|it| never_ready(state, it).is_none());
    let previous = previous.map(|previous| previous.id().clone());
    let view = core.view();
    let one = |revision: &SealedRevision| {
        let parent = revision.parents.iter().find_map(|id| state.revision(app, id));
        let origin = &revision.origin;
        RevisionView {
            revision: revision.id().clone(),
            sequence: revision.sequence,
            intent: revision.intent,
            counts: revision == winner,
            previous: previous.as_ref() == Some(revision.id()),
            at: origin.at.0,
            host: view.host_name(origin.asked.as_ref().unwrap_or(&origin.host)),
            by: origin.by.clone(),
            command: origin.command.clone(),
            undone: plan.and_then(|plan| plan.undone.get(revision.id()).cloned()),
            snapshot: crate::snapshots::of_revision(&view, revision),
            changes: differences(parent, revision),
        }
    };
    Ok(newest_first(state, app).into_iter().map(one).collect())
}

/// Returns a revision by its sequence, by a prefix of its id, or as `previous`.
///
/// # Errors
///
/// If there is none, or more than one.
pub fn find<'s>(
    state: &'s State,
    app: &AppName,
    which: &str,
) -> Result<&'s SealedRevision, ApiError> {
    state.winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let none = |message: String| ApiError {
        kind: ErrorKind::NotFound,
        message,
        hint: Some(format!("run `muster history -p {app}` to see the stored revisions")),
    };
    if which == PREVIOUS {
        let no_earlier = || none(format!("app `{app}` has no earlier revision to restore"));
        let previous = previous(state, app).ok_or_else(no_earlier)?;
        let Some(service) = never_ready(state, previous) else { return Ok(previous) };
        let sequence = previous.sequence;
        return Err(ApiError {
            hint: Some(format!("choose one from `muster history -p {app}`, and give its number")),
            ..none(format!(
                "service `{service}` never became ready in the previous revision, {sequence}"
            ))
        });
    }
    let sequence = which.parse::<u64>().ok();
    let is_match = |revision: &&SealedRevision| {
        let by_id = which.len() >= ID_DIGITS_MIN && revision.id().as_str().starts_with(which);
        by_id || sequence == Some(revision.sequence)
    };
    let found: Vec<_> = newest_first(state, app).into_iter().filter(is_match).collect();
    // Of concurrent revisions with the same sequence, return the current revision unless an id is given.
    let winner = state.winner(app).filter(|winner| sequence == Some(winner.sequence));
    match (found.as_slice(), winner) {
        ([one], _) => Ok(one),
        ([], _) => Err(none(format!("app `{app}` has no revision `{which}`"))),
        ([_, _, ..], Some(winner)) => Ok(winner),
        ([_, _, ..], None) => {
            Err(none(format!("`{which}` is ambiguous: app `{app}` has several matching revisions")))
        }
    }
}

#[cfg(test)]
mod tests;
