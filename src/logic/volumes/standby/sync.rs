//! Which PostgreSQL services wait for which standby host, and what that means for a takeover.
//! [`muster_data::SyncLedger`] has the protocol.

use std::collections::{BTreeMap, BTreeSet};

use super::sync_gaps::{expects_server, has_complete_log};
use super::{Group, keepers, local_groups};
use crate::view::ClusterView;
use muster_model::{
    ANONYMOUS_PREFIX, Container, ContainerState, CopyLog, Deployment, HostId, HostSync, Liveness,
    MountSource, Replay, Revision, ServiceName, StandbyCopy, SyncNote, SyncSession, SyncStage,
    Takeover, WallSeconds, clean_path, database_name, relative_to,
};

/// The protection of a service whose data has `sync`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncState {
    /// The service's host has not looked into a running container yet.
    Unknown,
    /// The service is not a PostgreSQL server.
    NotPostgres,
    /// This host is about to have every commit.
    CatchingUp(HostId),
    /// This host has every confirmed commit.
    InSync(HostId),
    /// The service only has ordinary copies for now, for this reason.
    Behind(String),
    /// The service only has ordinary copies until a user changes this.
    Declined(String),
}

/// What a takeover means for a database that was in sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recovery {
    /// The new host has not checked its log yet.
    Pending,
    /// No confirmed commit is lost.
    Complete,
    /// Commits since the copy may be lost, for this reason.
    Incomplete(String),
}

/// A service of this host whose data has `sync`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Id and start time of the service's running container.
    pub run: Option<(String, i64)>,
    /// Reference of the service's image.
    pub image: String,
    /// The service's mounts of copied data.
    pub mounts: Vec<CopiedMount>,
    /// Whether the service counts as a database even if no server runs in its container.
    pub expects_server: bool,
    /// The hosts that could receive the database's log, best first, or why there are none.
    pub standbys: Result<Vec<HostId>, SyncNote>,
}

/// A mount of a volume or folder with copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopiedMount {
    /// Path in the container.
    pub target: String,
    /// The volume or folder.
    pub volume: String,
    /// The part of the volume that is mounted.
    pub path: String,
}

/// A log that this host is asked to receive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incoming {
    /// The host of the database.
    pub from: HostId,
    /// Name of the copy that the log continues.
    pub copy: Option<String>,
    /// The session.
    pub session: SyncSession,
}

/// Returns what a host reports about synchronous replication.
pub fn report<'a>(view: &ClusterView<'a>, host: &HostId) -> Option<&'a HostSync> {
    view.state.standbys_of(host).map(|report| &report.sync)
}

/// Returns the state of each service of a group on `host`. Empty without `sync`.
pub fn states(
    view: &ClusterView<'_>,
    (revision, group): (&Revision, &Group),
    host: &HostId,
) -> BTreeMap<ServiceName, SyncState> {
    let state = |service: &ServiceName| {
        let (name, report) = (database_name(&group.app, service), report(view, host)?);
        let has_every_commit = |standby: &HostId| {
            let copy =
                group.copy_on(view, standby).filter(|it| it.from == *host && !it.is_damaged());
            copy.is_some_and(|copy| in_sync(view, standby, copy).contains(&name))
        };
        if let Some(session) = report.ledger.sessions.get(&name).filter(|it| it.stage.is_open()) {
            let standby = session.standby.clone();
            if has_every_commit(&standby) {
                return Some(SyncState::InSync(standby));
            }
            if let Some(reason) = failure(view, &standby, (host, session.id)) {
                return Some(SyncState::Behind(describe_failure(view, &standby, reason)));
            }
            // Another attempt does not make a failure go away.
            if session.stage == SyncStage::Waiting || !report.notes.contains_key(&name) {
                return Some(SyncState::CatchingUp(standby));
            }
        }
        if let Some(standby) = view.hosts.keys().copied().find(|it| has_every_commit(it)) {
            return Some(SyncState::InSync(standby.clone()));
        }
        Some(match report.notes.get(&name)?.clone() {
            SyncNote::NotPostgres => SyncState::NotPostgres,
            SyncNote::Declined(reason) => SyncState::Declined(reason),
            SyncNote::Behind(reason) | SyncNote::Interrupted(reason) => SyncState::Behind(reason),
        })
    };
    let all = services(revision, group).map(|(service, _)| service);
    all.map(|service| (service.clone(), state(service).unwrap_or(SyncState::Unknown))).collect()
}

/// Returns the databases of which `host` has every confirmed commit, in its copy and the logs that continue it.
pub fn in_sync(view: &ClusterView<'_>, host: &HostId, copy: &StandbyCopy) -> BTreeSet<String> {
    let logs = trusted_logs(view, copy);
    let intact = logs.filter(|(_, log)| failure(view, host, (&copy.from, log.session)).is_none());
    intact.map(|(name, _)| name.clone()).collect()
}

/// Returns the logs of a copy that should contain every confirmed commit.
pub(super) fn trusted_logs<'c>(
    view: &ClusterView<'_>,
    copy: &'c StandbyCopy,
) -> impl Iterator<Item = (&'c String, &'c CopyLog)> {
    copy.logs.iter().filter(move |(name, log)| {
        let others = view.state.standbys().map(|(_, report)| &report.sync.ledger);
        report(view, &copy.from)
            .is_some_and(|it| it.ledger.is_in_sync(&copy.from, (name, log.session), others))
            || has_complete_log(view, copy, name)
    })
}

/// Returns what the takeover of a volume means for each database that was in sync.
pub fn recoveries(
    view: &ClusterView<'_>,
    volume: &str,
    takeover: &Takeover,
) -> BTreeMap<String, Recovery> {
    let own = view.state.standbys_of(&takeover.host);
    let is_done = own.and_then(|own| own.done.get(volume)) >= Some(&takeover.number);
    let recovery = |name: &String| match replay(view, takeover, name) {
        Some(replay) => replay.problem.clone().map_or(Recovery::Complete, Recovery::Incomplete),
        None if is_done => Recovery::Incomplete("the copy had no log".to_owned()),
        None => Recovery::Pending,
    };
    takeover.in_sync.iter().map(|name| (name.clone(), recovery(name))).collect()
}

/// Returns true if a takeover has added a whole log to the copy of a database, whether or not that was in sync.
pub fn is_replayed(view: &ClusterView<'_>, takeover: &Takeover, name: &str) -> bool {
    replay(view, takeover, name).is_some_and(|replay| replay.problem.is_none())
}

/// Returns true if the new host saw the end of a database's log. If it was down by then, its disk may have been rolled
/// back to any point after the last recorded position.
pub fn is_verified(view: &ClusterView<'_>, takeover: &Takeover, name: &str) -> bool {
    replay(view, takeover, name).is_some_and(|replay| replay.is_verified)
}

fn replay<'a>(view: &ClusterView<'a>, takeover: &Takeover, name: &str) -> Option<&'a Replay> {
    let last = report(view, &takeover.host)?.replays.get(name);
    last.filter(|replay| (replay.number, replay.at) == (takeover.number, takeover.at))
}

/// Returns the services of this host whose data has `sync`, by database name.
pub fn candidates(
    view: &ClusterView<'_>,
    containers: &[Container],
    now: WallSeconds,
) -> BTreeMap<String, Candidate> {
    let mut all = BTreeMap::new();
    for (revision, group) in local_groups(view).filter(|(_, group)| group.rules.sync) {
        let standbys = standbys(view, (revision, &group), now);
        for (service, deployment) in services(revision, &group) {
            let running = containers.iter().find(|it| {
                (&it.replica.app, &it.replica.service) == (&group.app, service)
                    && matches!(it.state, ContainerState::Running | ContainerState::Paused)
            });
            let platform = view.hosts.get(view.me).map_or("", |host| &host.facts.platform);
            let candidate = Candidate {
                run: running.map(|it| (it.id.clone(), it.started)),
                image: deployment.container.exact_image(platform),
                mounts: copied_mounts((revision, &group), service, deployment),
                expects_server: false,
                standbys: standbys.clone(),
            };
            all.insert(database_name(&group.app, service), candidate);
        }
    }
    let is_expected = |name: &&String| {
        report(view, view.me).and_then(|own| own.notes.get(*name)) != Some(&SyncNote::NotPostgres)
            && expects_server(view, &all, name)
    };
    let expected = BTreeSet::from_iter(all.keys().filter(is_expected).cloned());
    for (name, candidate) in &mut all {
        candidate.expects_server = expected.contains(name);
    }
    all
}

/// Returns why a session of this host has to end.
pub(crate) fn obstacle(
    view: &ClusterView<'_>,
    session: &SyncSession,
    candidate: Option<&Candidate>,
) -> Option<SyncNote> {
    let behind = |reason: String| Some(SyncNote::Behind(reason));
    let interrupted = |reason: String| Some(SyncNote::Interrupted(reason));
    let Some(candidate) = candidate else { return interrupted("`sync` is off".to_owned()) };
    if candidate.run.as_ref().is_none_or(|(id, _)| *id != session.database.container) {
        return interrupted("the server has stopped".to_owned());
    }
    let standby = view.host_name(&session.standby);
    if let Some(reason) = failure(view, &session.standby, (view.me, session.id)) {
        let reason = describe_failure(view, &session.standby, reason);
        let key = (view.me.clone(), session.id);
        let is_planned =
            report(view, &session.standby).is_some_and(|it| it.restarts.contains(&key));
        return if is_planned { interrupted(reason) } else { behind(reason) };
    }
    let own = report(view, view.me).map_or(0, |own| own.ledger.sequence);
    let mut echoes =
        view.state.standbys().filter_map(|(_, it)| it.sync.ledger.recorded.get(view.me));
    if echoes.any(|echo| *echo > own) {
        return behind("its host has lost a part of its state".to_owned());
    }
    match &candidate.standbys {
        Ok(hosts) if hosts.contains(&session.standby) => None,
        _ if view.liveness(&session.standby) == Liveness::Dead => {
            behind(format!("`{standby}` is down"))
        }
        Ok(_) => interrupted(format!("`{standby}` no longer keeps a copy")),
        Err(note) => Some(note.clone()),
    }
}

/// Returns the logs that running hosts ask this one to receive.
pub fn incoming(view: &ClusterView<'_>) -> Vec<Incoming> {
    let hosts = view.state.standbys().filter(|(host, _)| view.liveness(host) != Liveness::Dead);
    let sessions = hosts.flat_map(|(host, report)| {
        report.sync.ledger.sessions.values().map(move |session| (host, session))
    });
    let own = sessions.filter(|(_, session)| session.standby == *view.me);
    own.map(|(from, session)| {
        let copies = view.state.standbys_of(view.me).into_iter().flat_map(|own| &own.copies);
        let copies = copies.filter(|(_, it)| it.volumes.contains(&session.database.volume));
        let newest = copies.filter(|(_, it)| it.from == *from).max_by_key(|(_, it)| it.at);
        let copy = newest.map(|(name, _)| name.clone());
        Incoming { from: from.clone(), copy, session: session.clone() }
    })
    .collect()
}

/// Returns the logs that continue a copy of a group which this host begins now.
pub(super) fn logs(
    view: &ClusterView<'_>,
    group: &Group,
    from: &HostId,
) -> BTreeMap<String, CopyLog> {
    let sessions = report(view, from).into_iter().flat_map(|report| &report.ledger.sessions);
    let own = sessions.filter(|(_, session)| {
        session.standby == *view.me
            && session.stage == SyncStage::Waiting
            && group.volumes.contains_key(&session.database.volume)
    });
    own.map(|(name, SyncSession { id, database, .. })| {
        let (volume, path) = (database.volume.clone(), database.path.clone());
        (name.clone(), CopyLog { session: *id, volume, path })
    })
    .collect()
}

/// Returns why a host cannot receive the log of a session.
pub fn failure<'a>(
    view: &ClusterView<'a>,
    standby: &HostId,
    session: (&HostId, u64),
) -> Option<&'a String> {
    let mut all = report(view, standby)?.failures.iter();
    all.find(|(host, id, _)| (host, *id) == session).map(|(.., reason)| reason)
}

fn describe_failure(view: &ClusterView<'_>, standby: &HostId, reason: &str) -> String {
    format!("`{}` cannot receive its log: {reason}", view.host_name(standby))
}

/// Returns the long-running services that write to a group with `sync`.
pub(super) fn services<'a>(
    revision: &'a Revision,
    group: &'a Group,
) -> impl Iterator<Item = (&'a ServiceName, &'a Deployment)> {
    revision.deployments.iter().filter(move |(service, deployment)| {
        group.rules.sync
            && group.services.contains(*service)
            && !copied_mounts((revision, group), service, deployment).is_empty()
    })
}

fn standbys(
    view: &ClusterView<'_>,
    (revision, group): (&Revision, &Group),
    now: WallSeconds,
) -> Result<Vec<HostId>, SyncNote> {
    let decline = |reason: &str| Err(SyncNote::Declined(reason.to_owned()));
    if !group.rules.auto {
        return decline("its data does not fail over by itself; set `failover: auto`");
    }
    if !group.can_fail_over(view, revision, view.me) {
        return decline(
            "it cannot fail over; that takes three hosts or two and a witness, and another host \
             that can run it and has all its disks",
        );
    }
    // An older agent would never record the end of a session.
    if let Some(host) = view.hosts.values().find(|host| !host.facts.syncs) {
        return decline(&format!("the agent of `{}` is too old; upgrade it", host.facts.name));
    }
    let number = group.last_takeover(view);
    let mut hosts = keepers(view, (revision, group), view.me, now);
    hosts.retain(|host| {
        let found = view.hosts.get(host);
        found.is_some_and(|it| it.liveness != Liveness::Dead && !it.facts.boot.shutting_down)
            && group
                .copy_on(view, host)
                .is_some_and(|it| (&it.from, it.number) == (view.me, number))
    });
    // One copy takes over, so all databases of the group need the same standby host.
    let sessions = report(view, view.me).into_iter().flat_map(|own| own.ledger.sessions.values());
    let ours = sessions.filter(|it| it.stage.is_open() && group.contains(&it.database.volume));
    let chosen: BTreeSet<&HostId> = ours.map(|session| &session.standby).collect();
    hosts.sort_by_key(|host| (!chosen.contains(host), view.liveness(host) != Liveness::Alive));
    if hosts.is_empty() {
        return Err(SyncNote::Interrupted("no running host has a usable standby copy".to_owned()));
    }
    Ok(hosts.into_iter().cloned().collect())
}

pub(super) fn copied_mounts(
    (revision, group): (&Revision, &Group),
    service: &ServiceName,
    deployment: &Deployment,
) -> Vec<CopiedMount> {
    let declared = deployment.mounts().filter(|mount| !mount.read_only).filter_map(|mount| {
        let (name, subpath) = match &mount.source {
            MountSource::Volume { name, subpath, .. } => {
                (revision.volumes.get(name).map(|spec| spec.name.clone()), subpath.as_deref())
            }
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                (None, None)
            }
        };
        let name = revision.mounted_path(&mount.source).or(name)?;
        let mut all = group.volumes.keys();
        let (volume, path) = all.find_map(|volume| Some((volume, relative_to(&name, volume)?)))?;
        let path = clean_path(&format!("./{path}/{}", subpath.unwrap_or_default()));
        Some(CopiedMount { target: clean_path(&mount.target), volume: volume.clone(), path })
    });
    let anonymous = group.volumes.iter().filter_map(|(volume, key)| {
        let (_, target) =
            key.strip_prefix(&format!("{ANONYMOUS_PREFIX}{service}/"))?.split_once(':')?;
        Some(CopiedMount {
            target: clean_path(target),
            volume: volume.clone(),
            path: ".".to_owned(),
        })
    });
    declared.chain(anonymous).collect()
}
