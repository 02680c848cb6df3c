//! Blocks automatic failover while a database is between sessions.
//!
//! A move, an update or the restart of an agent ends a session without any fault, and the server confirms commits alone
//! until the next session has a copy. If its host or disk fails in that gap, failover is manual.

use std::collections::{BTreeMap, BTreeSet};

use super::Group;
use super::sync::{Candidate, report, services};
use crate::view::ClusterView;
use muster_model::{
    HostId, HostSync, Liveness, Revision, StandbyCopy, SyncNote, SyncStage, WallSeconds,
    database_name, is_within,
};

/// Returns a database whose commits a copy may lack, although its standby has not failed.
pub fn database_ahead_of(
    view: &ClusterView<'_>,
    (revision, group): (&Revision, &Group),
    copy: &StandbyCopy,
) -> Option<String> {
    let source = report(view, &copy.from);
    let mut names = services(revision, group).map(|(name, _)| database_name(&group.app, name));
    names.find(|name| {
        let session = source.and_then(|it| it.ledger.sessions.get(name));
        let log = copy.logs.get(name);
        if let Some(session) = session.filter(|it| it.stage == SyncStage::Waiting) {
            return log.is_none_or(|log| log.session != session.id);
        }
        if was_stopped(view, (&copy.from, name), copy.at) || outlasts_its_disk(view, copy, name) {
            return false;
        }
        match source.and_then(|it| it.notes.get(name)) {
            Some(note) => matches!(note, SyncNote::Interrupted(_)),
            None => is_database(view, name),
        }
    })
}

/// Returns true if a database's data is missing, and the log of a copy has all its commits although the session is over.
pub(super) fn outlasts_its_disk(view: &ClusterView<'_>, copy: &StandbyCopy, name: &str) -> bool {
    let (Some(log), Some(source)) = (copy.logs.get(name), view.state.standbys_of(&copy.from))
    else {
        return false;
    };
    let host = view.hosts.get(&copy.from);
    let mut missing = host.into_iter().flat_map(|host| host.facts.missing_data.keys());
    source.sync.complete_logs.get(name) == Some(&log.session)
        && missing.any(|data| copy.volumes.iter().any(|volume| is_within(data, volume)))
        // A silent host may have found its data again. After giving it up, the host would have waited for a takeover.
        && (view.liveness(&copy.from) != Liveness::Dead || source.given_up.contains(&log.volume))
}

/// Returns true if a database has been stopped since before `at`, by its host's clock.
pub fn was_stopped(view: &ClusterView<'_>, (host, name): (&HostId, &str), at: WallSeconds) -> bool {
    report(view, host).and_then(|it| it.stopped.get(name)).is_some_and(|since| *since < at)
}

/// Returns true if any host has a session for a service, or is between two.
pub(crate) fn is_database(view: &ClusterView<'_>, name: &str) -> bool {
    view.state.standbys().any(|(_, report)| {
        report.sync.ledger.sessions.contains_key(name)
            || matches!(report.sync.notes.get(name), Some(SyncNote::Interrupted(_)))
    })
}

/// Notes which databases have come from another host and which are stopped, and drops what is no longer of use.
/// `starting` names the services whose container may be about to run.
pub(crate) fn update_report(
    view: &ClusterView<'_>,
    own: &mut HostSync,
    (wanted, starting): (&BTreeMap<String, Candidate>, &BTreeSet<String>),
    now: WallSeconds,
) {
    // The new host of a database may fail before it has reported anything.
    let has_moved = view.state.standbys_of(view.me).is_some_and(|it| !it.fallbacks.is_empty());
    own.notes.retain(|name, note| {
        wanted.contains_key(name) || has_moved && matches!(note, SyncNote::Interrupted(_))
    });
    own.complete_logs.retain(|name, _| wanted.contains_key(name));
    let mut stopped = BTreeMap::new();
    for (name, candidate) in wanted {
        if !own.ledger.sessions.contains_key(name) && is_database(view, name) {
            let arrived = || SyncNote::Interrupted("it has just come to this host".to_owned());
            own.notes.entry(name.clone()).or_insert_with(arrived);
        }
        let is_stopped = candidate.run.is_none() && !starting.contains(name);
        if is_stopped && matches!(own.notes.get(name), Some(SyncNote::Interrupted(_))) {
            stopped.insert(name.clone(), own.stopped.get(name).copied().unwrap_or(now));
        }
    }
    own.stopped = stopped;
}
