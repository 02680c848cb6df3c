//! Blocks automatic failover while a database is between sessions.
//!
//! A move, an update or the restart of an agent ends a session without any fault, and the server confirms commits alone
//! until the next session has a copy. If its host or disk fails in that gap, failover is manual. It is also manual if
//! the standby loses its log while the session is still open.
//!
//! A gap belongs to the data directory, so it survives a rename of the service, a move and `down`.

use std::collections::{BTreeMap, BTreeSet};

use super::sync::{Candidate, CopiedMount, copied_mounts, failure, report, services, trusted_logs};
use super::{Group, groups};
use crate::view::ClusterView;
use crate::volumes::missing::lacks_original;
use crate::volumes::running;
use muster_model::{
    Database, HostId, HostSync, Liveness, Revision, StandbyCopy, SyncNote, SyncSession, SyncStage,
    WallSeconds, clean_path, database_name, is_within,
};

/// Returns a database whose commits a copy may lack, unless its host has recorded that the standby failed. For a database
/// of another app, whose services this app's members must not see, it returns the name of the shared data.
pub fn database_ahead_of(
    view: &ClusterView<'_>,
    (revision, group): (&Revision, &Group),
    copy: &StandbyCopy,
) -> Option<String> {
    let is_behind = |(name, session): (&String, &SyncSession)| {
        group.contains(&session.database.volume)
            && copy.logs.get(name).is_none_or(|log| log.session != session.id)
    };
    service_ahead_of(view, (revision, group), copy).or_else(|| {
        let is_ahead = waiting_sessions(view, &copy.from).any(is_behind)
            || lost_logs(view, copy).next().is_some()
            || is_other_app_ahead(view, group, copy);
        is_ahead.then(|| group.name().to_owned())
    })
}

fn is_other_app_ahead(view: &ClusterView<'_>, group: &Group, copy: &StandbyCopy) -> bool {
    let shares_data = |other: &Group| other.volumes.keys().any(|name| group.contains(name));
    let plans = view
        .plans
        .values()
        .filter(|plan| plan.app != group.app && plan.pins.keys().any(|name| group.contains(name)));
    plans.filter_map(|plan| view.state.winner(&plan.app)).any(|revision| {
        let mut shared = groups(revision).into_iter().filter(shares_data);
        shared.any(|other| service_ahead_of(view, (revision, &other), copy).is_some())
    })
}

fn service_ahead_of(
    view: &ClusterView<'_>,
    (revision, group): (&Revision, &Group),
    copy: &StandbyCopy,
) -> Option<String> {
    let (host, source) = (&copy.from, report(view, &copy.from));
    services(revision, group).find_map(|(service, deployment)| {
        let name = database_name(&group.app, service);
        let session = waiting_sessions(view, host).find(|(known, _)| **known == name);
        let is_ahead = match (session, source.and_then(|it| it.notes.get(&name))) {
            _ if lost_logs(view, copy).any(|lost| *lost == name) => true,
            (Some((_, session)), _) => {
                copy.logs.get(&name).is_none_or(|log| log.session != session.id)
            }
            _ if was_stopped(view, (host, &name), copy.at) => false,
            _ if has_complete_log(view, copy, &name) => false,
            (None, Some(note)) => matches!(note, SyncNote::Interrupted(_)),
            (None, None) => {
                let mounts = copied_mounts((revision, group), service, deployment);
                !unprotected(view, host, &mounts).is_empty()
            }
        };
        is_ahead.then_some(name)
    })
}

/// Returns the databases whose standby has given up a log that their commits still rely on.
fn lost_logs<'c>(
    view: &ClusterView<'_>,
    copy: &'c StandbyCopy,
) -> impl Iterator<Item = &'c String> {
    let lost = trusted_logs(view, copy).filter(move |(_, log)| {
        let mut hosts = view.state.standbys();
        hosts.any(|(host, _)| failure(view, host, (&copy.from, log.session)).is_some())
    });
    lost.map(|(name, _)| name)
}

fn waiting_sessions<'a>(
    view: &ClusterView<'a>,
    host: &HostId,
) -> impl Iterator<Item = (&'a String, &'a SyncSession)> + use<'a> {
    let all = report(view, host).into_iter().flat_map(|it| &it.ledger.sessions);
    all.filter(|(_, session)| session.stage == SyncStage::Waiting)
}

/// Returns true if a database's data is missing, and the log of a copy has all its commits although the session is over.
pub(super) fn has_complete_log(view: &ClusterView<'_>, copy: &StandbyCopy, name: &str) -> bool {
    let (Some(log), Some(source)) = (copy.logs.get(name), view.state.standbys_of(&copy.from))
    else {
        return false;
    };
    source.sync.complete_logs.get(name) == Some(&log.session)
        && lacks_original(view, copy)
        // A silent host may have found its data again. After giving it up, the host would have waited for a takeover.
        && (view.liveness(&copy.from) != Liveness::Dead || source.given_up.contains(&log.volume))
}

/// Returns true if a database has been stopped since before `at`, by its host's clock.
pub fn was_stopped(view: &ClusterView<'_>, (host, name): (&HostId, &str), at: WallSeconds) -> bool {
    report(view, host).and_then(|it| it.stopped.get(name)).is_some_and(|since| *since < at)
}

/// Returns the last servers of the data directories in `mounts` that have no session on `host`.
fn unprotected<'a>(
    view: &ClusterView<'a>,
    host: &HostId,
    mounts: &[CopiedMount],
) -> Vec<(&'a String, &'a Database)> {
    let known = view.state.standbys().flat_map(|(_, it)| &it.sync.last_servers);
    let is_protected = |server: &Database| {
        waiting_sessions(view, host).any(|(_, it)| directory(&it.database) == directory(server))
    };
    known.filter(|(_, server)| is_mounted(server, mounts) && !is_protected(server)).collect()
}

/// Returns true if a service of this host mounts a data directory that has no session, and either was its last server
/// or shares it with no other server. What its container runs at the moment proves nothing: an entrypoint can take hours.
pub(crate) fn expects_server(
    view: &ClusterView<'_>,
    services: &BTreeMap<String, Candidate>,
    name: &str,
) -> bool {
    let Some(own) = services.get(name) else { return false };
    let is_server = |other: &String, last: &String| {
        let note = report(view, view.me).and_then(|it| it.notes.get(other));
        other == last || matches!(note, Some(SyncNote::Behind(_) | SyncNote::Declined(_)))
    };
    let has_other_server = |last: &String, server: &Database| {
        let mut others = services.iter().filter(|(other, _)| *other != name);
        others.any(|(other, it)| is_mounted(server, &it.mounts) && is_server(other, last))
    };
    let known = unprotected(view, view.me, &own.mounts);
    known.iter().any(|(last, server)| {
        let mut names = known.iter().filter(|(_, it)| directory(it) == directory(server));
        *last == name || !names.any(|(last, _)| has_other_server(last, server))
    })
}

fn directory(server: &Database) -> String {
    clean_path(&format!("{}/{}", server.volume, server.path))
}

fn is_mounted(server: &Database, mounts: &[CopiedMount]) -> bool {
    let mut sources = mounts.iter().map(|it| clean_path(&format!("{}/{}", it.volume, it.path)));
    sources.any(|source| is_within(&directory(server), &source))
}

/// Notes which databases are between sessions and which are stopped, and drops what is no longer of use. `active` names
/// the services whose container runs or is about to run.
pub(crate) fn track_gaps(
    view: &ClusterView<'_>,
    own: &mut HostSync,
    (wanted, active): (&BTreeMap<String, Candidate>, &BTreeSet<String>),
    now: WallSeconds,
) {
    own.notes.retain(|name, _| wanted.contains_key(name));
    own.complete_logs.retain(|name, _| wanted.contains_key(name));
    own.last_servers.retain(|name, it| wanted.contains_key(name) || needs_sync(view, &it.volume));
    let mut stopped = BTreeMap::new();
    for (name, candidate) in wanted {
        // After a rename, the old container may still run.
        let is_active = active.contains(name)
            || own.last_servers.iter().any(|(old, server)| {
                !wanted.contains_key(old)
                    && active.contains(old)
                    && is_mounted(server, &candidate.mounts)
            });
        let has_served =
            view.state.standbys().any(|(_, it)| it.sync.last_servers.contains_key(name));
        if candidate.expects_server
            && (is_active || has_served)
            && !own.ledger.sessions.contains_key(name)
        {
            let starting = || SyncNote::Interrupted("the server is not ready".to_owned());
            own.notes.entry(name.clone()).or_insert_with(starting);
        }
        if !is_active && matches!(own.notes.get(name), None | Some(SyncNote::Interrupted(_))) {
            stopped.insert(name.clone(), own.stopped.get(name).copied().unwrap_or(now));
        }
    }
    own.stopped = stopped;
}

/// Returns true if a running app has `sync` for a volume. If no app runs with it, it counts while it has copies.
fn needs_sync(view: &ClusterView<'_>, volume: &str) -> bool {
    let users = Vec::from_iter(running(view).filter(|app| app.data_spec(volume).is_some()));
    if users.is_empty() {
        let mut copies = view.state.standbys().flat_map(|(_, it)| it.copies_and_fallbacks());
        return copies.any(|(_, copy)| copy.volumes.contains(volume));
    }
    users.into_iter().flat_map(groups).any(|group| group.rules.sync && group.contains(volume))
}
