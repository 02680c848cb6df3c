//! Reads from the history of an app which spec of a service has worked last, and which ones were rolled back.

use std::cmp::Reverse;

use muster_logic::state::State;
use muster_model::{AppName, CommandKind, Deployment, SealedRevision, ServiceName};

/// Returns the stored revisions of an app, newest first.
pub fn history<'s>(state: &'s State, app: &AppName) -> Vec<&'s SealedRevision> {
    let mut all: Vec<_> = state.revisions(app).map(|(_, revision)| revision).collect();
    all.sort_by_key(|revision| Reverse((revision.sequence(), revision.id())));
    all
}

/// Returns true if a policy has submitted a revision.
pub fn is_automatic(revision: &SealedRevision) -> bool {
    revision.origin.kind() == CommandKind::AutoUpdate
}

/// Returns why the cluster has rolled back the spec that a service has in a revision.
pub fn failure<'s>(
    state: &'s State,
    revision: &SealedRevision,
    service: &ServiceName,
) -> Option<&'s str> {
    let (plan, main) = (state.plan(&revision.app)?, revision.main_of(service));
    let attempt = revision.deployment(main)?.attempt;
    let rollout = plan.rollouts.get(main).filter(|rollout| {
        rollout.stage.is_back()
            && revision.container_hash(main) == Some(&rollout.spec_hash)
            && rollout.attempt == attempt
    });
    if let Some(rollout) = rollout {
        return Some(rollout.reason.as_deref().unwrap_or("it failed"));
    }
    // Once the rollout is gone, only a summary of all services is left. It belongs to the revision that was current
    // then, which may be a later `scale` or `restart`.
    let has_same_spec = |later: &SealedRevision| {
        later.sequence() >= revision.sequence()
            && later.container_hash(main) == revision.container_hash(main)
            && later.deployment(main).is_some_and(|deployment| deployment.attempt == attempt)
    };
    let (_, reason) = plan.undone.iter().find_map(|(id, summary)| {
        let found = summary.split_once(&format!("`{main}`: "))?;
        state.revision(&revision.app, id).is_some_and(has_same_spec).then_some(found)
    })?;
    reason.split("; `").next()
}

/// Returns the newest spec of a service that was not rolled back. That is the one that runs, or ran before `down`.
pub fn last_good<'s>(
    state: &'s State,
    app: &AppName,
    service: &ServiceName,
) -> Option<&'s Deployment> {
    let good = history(state, app).into_iter().filter(|it| failure(state, it, service).is_none());
    good.into_iter().find_map(|revision| revision.deployment(service))
}
