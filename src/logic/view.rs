//! A host's view of the cluster at one point in time: the input for planning and names.

mod failover_request;
mod host;
mod outage;
mod statuses;
pub(crate) mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::SocketAddr;
use std::time::Duration;

use ipnet::Ipv4Net;

pub use self::host::HostView;
use self::statuses::{Statuses, find, sorted};
use self::zones::zones;
use super::membership::Membership;
use super::state::State;
use super::volumes::witness::Leases;
pub use crate::deprecated::view::*;
pub(crate) use failover_request::FailoverRequest;
use muster_model::{
    AppName, Assignment, Fact, Generation, Health, HostId, HostWanted, Liveness, Moment, Phase,
    Plan, RecordKey, ReplicaId, ReplicaStatus, RunRequest, Scaling, ServiceName, Sizing,
    WallSeconds, normal_reference,
};

/// Since when each replica on each host has been continuously ready, as observed by this host, with the hash of its
/// spec. A new spec, which a replica can get by a reload, resets the time.
pub type ReadySince = BTreeMap<HostId, ReadyOn>;

/// Entry of a host in [`ReadySince`].
#[derive(Debug, Clone, Default)]
pub struct ReadyOn {
    /// Value of [`State::written`] when it was updated.
    pub written: u64,
    /// When each replica became ready, and its spec hash, sorted by key. The key is a hash of the replica and its
    /// generation, because every host has an entry for every replica of the cluster.
    pub since: Box<[(u64, (Moment, u64))]>,
}

impl ReadyOn {
    pub(crate) fn get(&self, key: u64) -> Option<&(Moment, u64)> {
        Some(&self.since[self.since.binary_search_by_key(&key, |entry| entry.0).ok()?].1)
    }
}

/// Returns a hash that is only valid within this process.
pub(crate) fn short_hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// Since when each moved replica has been starting, as observed by this host.
pub type MovingSince = BTreeMap<(ReplicaId, Generation), Moment>;

/// Since when a service has had this number of failed moves to a host, as observed by this host.
pub type SetBackSince = BTreeMap<(AppName, ServiceName, HostId, u32), Moment>;

/// Since when each host's engine has not responded, as observed by this host.
pub type EngineAwaySince = BTreeMap<HostId, Moment>;

/// Times recorded by this host.
#[derive(Debug, Clone, Default)]
pub struct Watched {
    /// Since when replicas have been ready.
    pub ready: ReadySince,
    /// Since when replicas have been moving.
    pub moving: MovingSince,
    /// Since when moves to a host have been blocked.
    pub set_back: SetBackSince,
    /// Since when hosts have had no working engine.
    pub engine_away: EngineAwaySince,
    /// The leases on the witness.
    pub leases: Leases,
}

/// Since when each run has been announced without starting, and each gang has been waiting, as observed by this host.
pub type AnnouncedSince = BTreeMap<ReplicaId, Moment>;

/// The cluster as seen by one host.
#[derive(Debug, Clone)]
pub struct ClusterView<'a> {
    /// The cluster's address pool.
    pub pool: Ipv4Net,
    /// Id of the observing host.
    pub me: &'a HostId,
    /// Every host that has reported its properties.
    pub hosts: BTreeMap<&'a HostId, HostView<'a>>,
    /// The current plan of each app.
    pub plans: BTreeMap<&'a AppName, &'a Plan>,
    /// The plans of each app by coordinator. After a partition, there may be two.
    all_plans: BTreeMap<&'a AppName, BTreeMap<&'a HostId, &'a Plan>>,
    /// The status of replicas on hosts that are not dead.
    statuses: Statuses<'a>,
    /// The last status of replicas on dead hosts.
    last_words: Statuses<'a>,
    membership: &'a Membership,
    times: Option<(Moment, &'a Watched)>,
    /// The coordinator's current autoscaling decisions for the app; `None` for other observers.
    pub(crate) scalings: Option<&'a BTreeMap<ServiceName, Scaling>>,
    /// The same for vertical scaling.
    pub(crate) sizes: Option<&'a BTreeMap<ServiceName, Sizing>>,
    /// Volumes that users want to continue from a standby copy, with its host.
    pub(super) promoted: Option<&'a BTreeMap<String, FailoverRequest>>,
    /// Requests for runs of each app, by the host that received them.
    requests: BTreeMap<&'a AppName, Vec<(&'a HostId, &'a Vec<RunRequest>)>>,
    clock: Option<(WallSeconds, &'a AnnouncedSince)>,
    /// In a prediction: the host that is assumed to have failed, and for how long.
    pub(crate) outage: Option<(&'a HostId, Duration)>,
    /// Records and revisions.
    pub state: &'a State,
}

impl<'a> ClusterView<'a> {
    /// Creates the view of `me`.
    pub fn new(
        pool: Ipv4Net,
        me: &'a HostId,
        state: &'a State,
        membership: &'a Membership,
    ) -> Self {
        let mut view = Self {
            pool,
            me,
            hosts: BTreeMap::new(),
            plans: BTreeMap::new(),
            all_plans: BTreeMap::new(),
            statuses: BTreeMap::new(),
            last_words: BTreeMap::new(),
            membership,
            times: None,
            scalings: None,
            sizes: None,
            promoted: None,
            requests: BTreeMap::new(),
            clock: None,
            outage: None,
            state,
        };
        let mut wanted: BTreeMap<&HostId, &HostWanted> = BTreeMap::new();
        let (mut hosts, mut statuses) = (Vec::new(), Vec::new());
        let others = state.by_owner().flat_map(|(owner, replicas, others)| {
            let liveness = membership.liveness(owner);
            match liveness {
                Liveness::Dead => _ = view.last_words.insert(owner, replicas),
                Liveness::Alive | Liveness::Suspect => statuses.push((owner, replicas)),
            }
            others.filter_map(move |record| Some((owner, liveness, &record.key, record.fact()?)))
        });
        for (owner, liveness, key, fact) in others {
            match (key, fact) {
                (RecordKey::Host, Fact::Host(facts)) => {
                    hosts.push((owner, HostView { facts, liveness, wanted: None, zone: None }))
                }
                (RecordKey::Plan(app), Fact::Plan(plan)) => {
                    view.all_plans.entry(app).or_default().insert(owner, plan);
                    let known = view.plans.get(app);
                    // Records are sorted by owner, so for equal numbers the highest owner wins, as in `State::plan`.
                    if known.is_none_or(|known| known.number <= plan.number) {
                        view.plans.insert(app, plan);
                    }
                }
                (RecordKey::Wanted(host), Fact::Wanted(asked)) => {
                    // As with plans: for equal numbers, the highest owner wins.
                    if wanted.get(host).is_none_or(|known| known.number <= asked.number) {
                        wanted.insert(host, asked);
                    }
                }
                (RecordKey::Asked(app), Fact::Asked(requests)) => {
                    view.requests.entry(app).or_default().push((owner, requests));
                }
                (
                    _,
                    Fact::Host(_)
                    | Fact::Replicas(_)
                    | Fact::Plan(_)
                    | Fact::Removed
                    | Fact::Wanted(_)
                    | Fact::Operator(_)
                    | Fact::Measured(_)
                    | Fact::Asked(_)
                    | Fact::Provider(_)
                    | Fact::Fleet(_)
                    | Fact::Stored(_)
                    | Fact::Backups(_)
                    | Fact::Standbys(_),
                ) => {}
            }
        }
        (view.hosts, view.statuses) = (hosts.into_iter().collect(), statuses.into_iter().collect());
        for (host, host_wanted) in wanted {
            if let Some(host) = view.hosts.get_mut(host) {
                host.wanted = Some(host_wanted);
            }
        }
        for (host, zone) in zones(&view.hosts) {
            view.hosts.entry(host).and_modify(|host| host.zone = Some(zone));
        }
        view
    }

    /// Adds recorded times. Without them, every ready replica counts as having always been ready.
    #[must_use]
    pub fn with_times(mut self, now: Moment, watched: &'a Watched) -> Self {
        self.times = Some((now, watched));
        self
    }

    /// Adds the wall clock and the times of announcements. Without them, no job is due, and announced runs count as
    /// known everywhere.
    #[must_use]
    pub fn with_clock(mut self, wall: WallSeconds, announced: &'a AnnouncedSince) -> Self {
        self.clock = Some((wall, announced));
        self
    }

    /// Returns the wall-clock time if jobs may start.
    pub fn wall(&self) -> Option<WallSeconds> {
        self.clock.map(|(wall, _)| wall)
    }

    /// Returns how long ago a run was announced.
    pub fn announced_for(&self, replica: &ReplicaId) -> Duration {
        self.watched_for(replica).unwrap_or(Duration::MAX)
    }

    /// Returns how long a gang has been waiting for resources, or zero if unknown.
    pub fn waited_for(&self, gang: &ReplicaId) -> Duration {
        self.watched_for(gang).unwrap_or(Duration::ZERO)
    }

    /// Returns how long it has been waiting, or `None` without recorded times.
    fn watched_for(&self, waiting: &ReplicaId) -> Option<Duration> {
        let ((now, _), (_, since)) = (self.times?, self.clock?);
        Some(since.get(waiting).map_or(Duration::ZERO, |since| now.since(*since)))
    }

    /// Returns the requests for runs of an app, sorted by the host that received them, then by number.
    pub fn requests(&self, app: &AppName) -> impl Iterator<Item = (&'a HostId, &'a RunRequest)> {
        let hosts = self.requests.get(app).into_iter().flatten();
        hosts.flat_map(|(host, requests)| requests.iter().map(move |request| (*host, request)))
    }

    /// Returns the other live hosts that have an image, with their addresses.
    pub fn image_sources(&self, image: &str) -> Vec<(HostId, SocketAddr)> {
        let reference = normal_reference(image);
        let sources = self.hosts.iter().filter(|(host, view)| {
            **host != self.me
                && view.liveness == Liveness::Alive
                && view.facts.has_image(&reference)
        });
        sources.map(|(host, view)| (HostId::clone(host), view.facts.address)).collect()
    }

    /// Returns the liveness of a host.
    pub fn liveness(&self, host: &HostId) -> Liveness {
        self.hosts.get(host).map_or(Liveness::Dead, |view| view.liveness)
    }

    /// Returns true if this host can probably reach another one.
    pub fn reaches(&self, host: &HostId) -> bool {
        self.membership.reaches(host)
    }

    /// Returns true if a host has been dead for so long that its replicas move to other hosts.
    pub fn is_gone(&self, host: &HostId) -> bool {
        let is_dead = self.liveness(host) == Liveness::Dead;
        is_dead
            && (self.outage.is_some()
                || self.membership.is_gone(host)
                || !self.hosts.contains_key(host))
    }

    /// Returns how long a dead host and its kernel have been silent. Returns `None` if this is not known.
    pub fn lost_for(&self, host: &HostId) -> Option<Duration> {
        self.assumed_outage(host)
            .or_else(|| Some(self.times?.0.since(self.membership.lost_since(host)?)))
    }

    /// Returns how long this host has been in contact with another one, or `None` if that host is not alive or no times
    /// were recorded.
    pub fn present_for(&self, host: &HostId) -> Option<Duration> {
        if self.outage.is_some() {
            return (self.liveness(host) == Liveness::Alive).then_some(Duration::MAX);
        }
        if host == self.me {
            return Some(Duration::MAX);
        }
        Some(self.times?.0.since(self.membership.present_since(host)?))
    }

    /// Returns the time and the leases on the witness, if times were recorded.
    pub(crate) fn leases(&self) -> Option<(Moment, &'a Leases)> {
        self.times.map(|(now, watched)| (now, &watched.leases))
    }

    /// Returns the volumes and paths that have moved or failed over.
    pub(crate) fn relocated(&self) -> BTreeSet<&'a String> {
        let moved = self.state.standbys().flat_map(|(_, report)| report.handed_over.keys());
        moved.chain(self.plans.values().flat_map(|plan| plan.takeovers.keys())).collect()
    }

    /// Returns true if a host reports a volume.
    pub fn has_volume(&self, host: &HostId, name: &str) -> bool {
        self.hosts.get(host).is_some_and(|host| host.facts.has_volume(name))
    }

    /// Returns the host that is used for a volume without a known location: one that reports it and has not lost it
    /// or handed it over, live ones first.
    pub fn volume_host(&self, name: &str) -> Option<&'a HostId> {
        let homes = self.hosts.iter().filter(|(_, host)| host.facts.has_volume(name));
        let is_old = |host: &HostId| {
            let own = self.state.standbys_of(host);
            // While its app is down, a host does not act on a takeover.
            let done = own.and_then(|own| own.done.get(name));
            let mut takeovers = self.plans.values().filter_map(|plan| plan.takeovers.get(name));
            let is_superseded = takeovers.any(|it| it.supersedes(host) && done < Some(&it.number));
            (is_superseded, own.is_some_and(|own| own.handed_over.contains_key(name)))
        };
        homes.map(|(id, host)| (is_old(id), host.liveness, *id)).min().map(|(.., host)| host)
    }

    /// Returns the name of a host.
    pub fn host_name(&self, host: &HostId) -> String {
        self.hosts.get(host).map_or_else(|| host.to_string(), |view| view.facts.name.clone())
    }

    /// Returns the status of an assignment, or `None` if its host is dead or has not reported this generation.
    pub fn status(&self, assignment: &Assignment) -> Option<&'a ReplicaStatus> {
        find(&self.statuses, assignment)
    }

    /// Like [`ClusterView::status`], but also returns the last status on a dead host.
    pub fn last_status(&self, assignment: &Assignment) -> Option<&'a ReplicaStatus> {
        self.status(assignment).or_else(|| find(&self.last_words, assignment))
    }

    /// Returns the replica statuses of all live hosts, sorted by host.
    pub fn statuses(&self) -> impl Iterator<Item = (&'a HostId, &'a ReplicaStatus)> {
        let all = self.statuses.iter();
        all.flat_map(|(host, records)| sorted(records).map(move |status| (*host, status)))
    }

    /// Returns the replica statuses of a live host.
    pub fn statuses_of(&self, host: &HostId) -> impl Iterator<Item = &'a ReplicaStatus> {
        sorted(self.statuses.get(host).copied().unwrap_or_default())
    }

    /// Returns the latest plan of each coordinator of an app.
    pub fn plans_of(&self, app: &AppName) -> impl Iterator<Item = (&'a HostId, &'a Plan)> {
        let plans = self.all_plans.get(app).into_iter().flatten();
        plans.map(|(coordinator, plan)| (*coordinator, *plan))
    }

    /// Returns plans of other coordinators that a plan does not include: those made on the other side of a partition.
    pub fn rivals(&self, plan: &Plan) -> impl Iterator<Item = &'a Plan> {
        let others = self.plans_of(&plan.app).filter(|(coordinator, theirs)| {
            **coordinator != plan.coordinator
                && plan.seen.get(coordinator).is_none_or(|n| *n < theirs.number)
        });
        others.map(|(_, theirs)| theirs)
    }

    /// Returns true if a replica and its companions are ready or completed.
    pub fn is_up(&self, assignment: &Assignment) -> bool {
        let is_up = |one: &Assignment| {
            let status = self.status(one);
            one.done || status.is_some_and(|s| s.ready || s.phase == Phase::Completed)
        };
        // Ignore companions that a user has stopped.
        let is_held = |one: &Assignment| self.status(one).is_some_and(|s| s.held.is_some());
        is_up(assignment)
            && self.companions(assignment).all(|companion| is_up(&companion) || is_held(&companion))
    }

    /// Returns how long a replica has been continuously ready.
    pub fn ready_for(&self, assignment: &Assignment) -> Duration {
        let Some((now, watched)) = self.times else { return Duration::MAX };
        let key = short_hash((&assignment.replica, assignment.generation));
        let since = watched.ready.get(&assignment.host).and_then(|on| on.get(key));
        since.map_or(Duration::ZERO, |(since, _)| now.since(*since))
    }

    /// Returns how long a moved replica has been starting, or zero if unknown.
    pub fn moving_for(&self, assignment: &Assignment) -> Duration {
        let key = (assignment.replica.clone(), assignment.generation);
        let since = self.times.and_then(|(now, watched)| Some((now, watched.moving.get(&key)?)));
        since.map_or(Duration::ZERO, |(now, since)| now.since(*since))
    }

    /// Returns how long a host's engine has not responded. Without recorded times, this is unlimited.
    pub fn engine_away_for(&self, host: &HostId) -> Duration {
        let Some((now, watched)) = self.times else { return Duration::MAX };
        let since = watched.engine_away.get(host);
        since.map_or(Duration::ZERO, |since| now.since(*since))
    }

    /// Returns how long a service has had this number of failed moves to a host, or zero if unknown.
    pub fn set_back_for(
        &self,
        app: &AppName,
        service: &ServiceName,
        host: &HostId,
        times: u32,
    ) -> Duration {
        let key = (app.clone(), service.clone(), host.clone(), times);
        let since = self.times.and_then(|(now, watched)| Some((now, watched.set_back.get(&key)?)));
        since.map_or(Duration::ZERO, |(now, since)| now.since(*since))
    }

    /// Returns true if an assignment may receive traffic: its host is alive and not suspected, and reports it as ready.
    pub fn serves(&self, assignment: &Assignment) -> bool {
        self.serving_status(assignment).is_some()
    }

    /// Returns the assignment's status if it can receive traffic.
    pub(crate) fn serving_status(&self, assignment: &Assignment) -> Option<&'a ReplicaStatus> {
        self.ready_status(assignment).filter(|_| self.liveness(&assignment.host) == Liveness::Alive)
    }

    /// Returns true if an assignment was ready when its host was last heard from. Returns false once it moves to
    /// another host.
    pub fn served(&self, assignment: &Assignment) -> bool {
        self.ready_status(assignment).is_some() && !self.is_gone(&assignment.host)
    }

    /// It is unknown which container of a pod listens on a port, so all must have started once. If one fails later, the
    /// ports of the others stay available.
    fn ready_status(&self, assignment: &Assignment) -> Option<&'a ReplicaStatus> {
        let came_up = |companion: Assignment| self.last_status(&companion).is_some_and(has_started);
        self.last_status(assignment)
            .filter(|status| status.ready && self.companions(assignment).all(came_up))
    }
}

/// Returns true if a replica is ready, was ready, or has had enough time to start.
pub(super) fn has_started(status: &ReplicaStatus) -> bool {
    let begins = match status.phase {
        Phase::Pending | Phase::Pulling | Phase::Starting => true,
        Phase::Running => status.health == Health::Starting,
        Phase::Backoff | Phase::Failed | Phase::Completed | Phase::Stopping => false,
    };
    // Replicas that a user has stopped do not block others.
    !begins || status.held.is_some() || status.restarts > 0 || status.failures > 0
}
