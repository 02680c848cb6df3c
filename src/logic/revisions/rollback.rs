//! Chooses the revision that `muster rollback` restores by default.

use super::compare::differences;
use crate::state::State;
use muster_model::{AppName, Difference, Intent, RevisionId, SealedRevision, ServiceName};

/// Returns the stored revisions of an app, newest first.
pub fn newest_first<'s>(state: &'s State, app: &AppName) -> Vec<&'s SealedRevision> {
    let mut all: Vec<&SealedRevision> = state.revisions(app).map(|(_, one)| one).collect();
    all.sort_by_key(|revision| std::cmp::Reverse((revision.sequence, revision.id())));
    all
}

/// Returns the newest revision before the current one that was running and has different content.
pub fn previous<'s>(state: &'s State, app: &AppName) -> Option<&'s SealedRevision> {
    let winner = state.winner(app)?;
    let undone = state.plan(app).map(|plan| &plan.undone);
    let was_undone = |id: &RevisionId| undone.is_some_and(|undone| undone.contains_key(id));
    newest_first(state, app).into_iter().find(|revision| {
        revision.sequence < winner.sequence
            && revision.intent == Intent::Run
            && revision.unfinished_restore().is_none()
            && !was_undone(revision.id())
            && (winner.intent != Intent::Run || differs(winner, revision))
    })
}

/// Returns a service that rolling back to `old` would revert to a version that was never ready.
pub fn never_ready<'s>(state: &'s State, old: &SealedRevision) -> Option<&'s ServiceName> {
    let winner = state.winner(&old.app).filter(|winner| winner.intent == Intent::Run)?;
    state.plan(&old.app)?.never_ready.iter().find_map(|(id, services)| {
        let failed = state.revision(&old.app, id)?;
        services.iter().find(|name| {
            let version = old.deployment(name);
            version == failed.deployment(name) && version != winner.deployment(name)
        })
    })
}

/// Returns true if two revisions differ, ignoring one-off jobs added by `muster run`.
fn differs(one: &SealedRevision, other: &SealedRevision) -> bool {
    let jobs = one.jobs.iter().chain(&other.jobs);
    let one_offs =
        Vec::from_iter(jobs.filter(|(_, job)| job.one_off_of().is_some()).map(|(name, _)| name));
    let is_of = |Difference { service, key, .. }: &Difference, job: &ServiceName| {
        service.as_ref() == Some(job) || format!("{key}.").starts_with(&format!("jobs.{job}."))
    };
    differences(Some(one), other).iter().any(|it| !one_offs.iter().any(|job| is_of(it, job)))
}
