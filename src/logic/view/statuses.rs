//! Looks up the statuses of replicas.

use std::collections::BTreeMap;

use super::ClusterView;
use muster_model::{Assignment, HostId, PullStatus, Record, ReplicaStatus};

/// The records of each host about its replicas. They are only read on demand: a view is made for most events, and an
/// index of all replicas would take most of the time that a host of a large cluster needs for a view.
pub(super) type Statuses<'a> = BTreeMap<&'a HostId, &'a [Record]>;

impl<'a> ClusterView<'a> {
    /// Returns the progress of the pull that an assignment asks for, once its host reports one.
    pub fn pull_status(&self, assignment: &Assignment) -> Option<&'a PullStatus> {
        let revision = assignment.pulls.as_ref()?;
        self.status(assignment)?.pull.as_deref().filter(|pull| pull.revision == *revision)
    }
}

/// Returns the status of an assignment.
pub(super) fn find<'a>(
    statuses: &Statuses<'a>,
    assignment: &Assignment,
) -> Option<&'a ReplicaStatus> {
    let key_of = |status: &'a ReplicaStatus| (&status.replica, status.generation);
    let sought = (&assignment.replica, assignment.generation);
    let records = statuses.get(&assignment.host)?;
    let at = records
        .binary_search_by_key(&Some(&assignment.replica.app), |record| record.key.app())
        .ok()?;
    let all = records[at].fact()?.as_replicas()?;
    // The statuses are nearly always sorted.
    let found = all.binary_search_by_key(&sought, key_of).ok().map(|at| &all[at]);
    found.or_else(|| all.iter().rfind(|status| key_of(status) == sought))
}

/// Returns the statuses in records, sorted by replica and generation.
pub(super) fn sorted(records: &[Record]) -> impl Iterator<Item = &ReplicaStatus> {
    let mut all: Vec<_> =
        records.iter().filter_map(|record| record.fact()?.as_replicas()).flatten().collect();
    all.sort_by_key(|status| (&status.replica, status.generation));
    all.into_iter()
}
