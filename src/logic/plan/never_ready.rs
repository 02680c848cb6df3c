//! Remembers which versions of a service failed without ever being ready, so that `muster rollback` does not choose
//! them.

use std::collections::{BTreeMap, BTreeSet};

use crate::view::ClusterView;
use muster_model::{Assignment, Health, Phase, Plan, ReplicaStatus, RevisionId, ServiceName};

/// Returns [`Plan::never_ready`] for the plan that follows `previous` with these assignments.
pub(super) fn services(
    view: &ClusterView<'_>,
    previous: &Plan,
    next: &[Assignment],
) -> BTreeMap<RevisionId, BTreeSet<ServiceName>> {
    let mut known = previous.never_ready.clone();
    known.retain(|id, _| view.state.revision(&previous.app, id).is_some());
    for old in previous.assignments.iter().filter(|old| view.status(old).is_some_and(has_failed)) {
        let service = &old.replica.service;
        let mut same =
            previous.of_service(service).iter().filter(|it| it.spec_hash == old.spec_hash);
        let is_kept =
            next.iter().any(|it| it.replica == old.replica && it.spec_hash == old.spec_hash);
        if !is_kept && same.all(|it| view.status(it).is_none_or(|status| status.past.never_ready)) {
            known.entry(old.revision.clone()).or_default().insert(service.clone());
        }
    }
    known
}

fn has_failed(status: &ReplicaStatus) -> bool {
    let has_crashed = matches!(status.phase, Phase::Backoff | Phase::Failed) || status.restarts > 0;
    status.past.never_ready && (has_crashed || status.health == Health::Unhealthy)
}
