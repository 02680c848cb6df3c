//! Decides when data that has failed over may return to its preferred host.
//!
//! Only a failover is undone: data that a user has moved, or that has never been on that host, stays where it is. The
//! preferred host starts the move itself, so that there is one candidate, and it only needs its own clock.

mod schedule;

use std::collections::BTreeSet;
use std::time::Duration;

pub use self::schedule::{Schedule, Setback, Setbacks, setbacks, setbacks_name};
use crate::placement::schedule::{Load, Request, rejection};
use crate::view::ClusterView;
use crate::volumes::handover::{has_acted_on, has_lost, is_taken_over};
use crate::volumes::moves;
use crate::volumes::protection::{DataSet, Proposal, Survey};
use muster_model::{
    AppName, Deployment, Held, HostId, Liveness, PreferredHost, ReplicaId, SealedRevision,
    Takeover, UpdateWindow, WallSeconds,
};

/// A data set that is not on the host that its services prefer.
#[derive(Debug, Clone)]
pub struct Failback {
    /// The app that leads the set.
    pub app: AppName,
    /// A volume or folder that stands for the set.
    pub volume: String,
    /// Name of the preferred host.
    pub preferred: String,
    /// That host, if there is a failover to undo.
    pub to: Option<HostId>,
    /// Why the move cannot start, apart from the delay.
    pub obstacle: Option<Obstacle>,
    /// The first replica of each service.
    pub services: Vec<ReplicaId>,
    /// Number of the takeover.
    takeover: u64,
    /// The longest `after` of the services.
    after: Duration,
    /// The failed attempts so far.
    pub setback: Option<Setback>,
}

/// Why data does not move back now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// No host has the name, or several do.
    UnknownHost,
    /// Another service of the set prefers this host.
    Conflict(String),
    /// Why that host cannot run the services.
    Unfit(String),
    /// No failover has put the data where it is.
    NoFailover,
    /// A user has moved it since the failover, or has cancelled the move back.
    Overruled,
    /// This host has an older version.
    Outdated(String),
    /// Why the preferred host does not count as healthy.
    Unhealthy(String),
    /// It is moving to this host.
    Moving(String),
    /// The move would disturb an update, a run or a paused service.
    Busy,
    /// This window is closed.
    Closed(String),
}

/// Returns true if data may have to return to this host. Cheap, unlike [`incoming`].
pub fn is_expected(view: &ClusterView<'_>) -> bool {
    let failed = view.plans.values().filter(|plan| plan.takeovers.values().any(|it| !it.moved));
    let revisions = failed.filter_map(|plan| view.state.winner(&plan.app));
    let mut preferences = revisions.flat_map(|it| it.deployments.values().filter_map(preference));
    preferences.any(|preferred| find(view, preferred) == Some(view.me))
}

/// Returns the data that should return to this host.
pub fn incoming(view: &ClusterView<'_>, now: WallSeconds) -> Vec<Failback> {
    let mut all = if is_expected(view) { survey(view, None, now) } else { Vec::new() };
    all.retain(|one| one.to.as_ref() == Some(view.me));
    all
}

/// Returns the host that a service prefers.
pub fn preference(deployment: &Deployment) -> Option<&PreferredHost> {
    deployment.placement.preferred_host.as_ref()
}

/// Returns the only host that has the preferred name.
pub fn find<'a>(view: &ClusterView<'a>, preferred: &PreferredHost) -> Option<&'a HostId> {
    preferred.find(view.hosts.iter().map(|(id, host)| (*id, host.facts.name.as_str())))
}

/// Returns the sets that are not on their preferred host, as if `requested` were current.
pub fn survey(
    view: &ClusterView<'_>,
    requested: Option<&SealedRevision>,
    now: WallSeconds,
) -> Vec<Failback> {
    let survey = Survey::of(view, Proposal { revision: requested, ..Proposal::default() });
    let decide = |set: &DataSet| {
        let services = set.members.iter().flat_map(|share| {
            let revision =
                requested.filter(|it| it.app == share.app).or(view.state.winner(&share.app));
            share.services.iter().filter_map(move |service| {
                let first =
                    ReplicaId { app: share.app.clone(), service: service.clone(), index: 1 };
                Some((first, revision?.deployments.get(service)?))
            })
        });
        Subject { view, survey: &survey, set, services: services.collect() }.decide(now)
    };
    survey.sets.iter().filter(|set| set.blocker.is_none()).filter_map(decide).collect()
}

/// A set, and what decisions about it depend on.
struct Subject<'a> {
    view: &'a ClusterView<'a>,
    survey: &'a Survey,
    set: &'a DataSet,
    services: Vec<(ReplicaId, &'a Deployment)>,
}

impl Subject<'_> {
    fn decide(&self, now: WallSeconds) -> Option<Failback> {
        let Self { view, set, .. } = *self;
        let first = self.preferences().next()?;
        let to = find(view, first);
        let other = self.preferences().find(|other| find(view, other) != to);
        let failover = self.takeovers().next();
        let mut found = Failback {
            app: set.leader.clone(),
            volume: failover.map(|(name, _)| name).or(set.data.keys().next())?.clone(),
            preferred: to.map_or_else(|| first.name.clone(), |to| view.host_name(to)),
            to: None,
            obstacle: None,
            services: self.services.iter().map(|(replica, _)| replica.clone()).collect(),
            takeover: failover.map_or(0, |(_, takeover)| takeover.number),
            after: Duration::from_secs(self.preferences().map(|it| it.after_seconds).max()?),
            setback: None,
        };
        found.obstacle = match (other, to, failover) {
            (Some(other), ..) => Some(Obstacle::Conflict(other.name.clone())),
            (None, None, _) => Some(Obstacle::UnknownHost),
            (None, Some(to), _) if set.host.as_ref().is_none_or(|host| host == to) => return None,
            (None, Some(to), None) => {
                Some(self.rejection(to).map_or(Obstacle::NoFailover, Obstacle::Unfit))
            }
            (None, Some(to), Some((volume, takeover))) => {
                found.to = Some(to.clone());
                let setback = setbacks(view.state, to).remove(volume);
                found.setback = setback.filter(|it| it.takeover == takeover.number);
                self.obstacle(takeover, to, now)
            }
        };
        Some(found)
    }

    fn preferences(&self) -> impl Iterator<Item = &PreferredHost> {
        self.services.iter().filter_map(|(_, deployment)| preference(deployment))
    }

    /// Returns the takeovers that have put data of the set on the current host.
    fn takeovers(&self) -> impl Iterator<Item = (&String, &Takeover)> {
        let all = self.view.plans.get(&self.set.leader).into_iter().flat_map(|it| &it.takeovers);
        all.filter(|(name, takeover)| {
            self.set.data.contains_key(*name)
                && !takeover.moved
                && self.set.host.as_ref() == Some(&takeover.host)
        })
    }

    fn obstacle(&self, takeover: &Takeover, to: &HostId, now: WallSeconds) -> Option<Obstacle> {
        let view = self.view;
        let moving = moves::unfinished(view)
            .into_iter()
            .find(|it| self.set.data.contains_key(&it.spec.name));
        let outdated = view.hosts.values().find(|host| !host.facts.fails_back);
        let is_open =
            |text: &&String| text.parse::<UpdateWindow>().is_ok_and(|it| it.contains(now));
        let closed = self.preferences().filter_map(|it| it.window.as_ref()).find(|it| !is_open(it));
        (self.is_overruled(takeover, to).then_some(Obstacle::Overruled))
            .or_else(|| moving.map(|one| Obstacle::Moving(view.host_name(&one.to))))
            .or_else(|| outdated.map(|host| Obstacle::Outdated(host.facts.name.clone())))
            .or_else(|| self.problem(&takeover.host, to).map(Obstacle::Unhealthy))
            .or_else(|| closed.cloned().map(Obstacle::Closed))
            .or_else(|| self.is_busy(&takeover.host).then_some(Obstacle::Busy))
    }

    /// Returns true if a `volume mv` since the failover has named another host, even the current one.
    fn is_overruled(&self, takeover: &Takeover, to: &HostId) -> bool {
        let revisions = self.view.state.revisions(&self.set.leader).map(|(_, revision)| revision);
        let later = revisions.filter(|revision| revision.sequence() > takeover.sequence);
        let mut orders = later.filter_map(|it| it.origin.kind().moved());
        orders
            .any(|(name, host)| self.set.data.contains_key(name) && host != self.view.host_name(to))
    }

    /// Returns why the preferred host does not count as healthy.
    fn problem(&self, from: &HostId, to: &HostId) -> Option<String> {
        let (view, host) = (self.view, &self.view.hosts[to]);
        let n_alive = view.hosts.values().filter(|it| it.liveness == Liveness::Alive).count();
        let is_cut_off = view.liveness(from) != Liveness::Alive || 2 * n_alive <= view.hosts.len();
        // Until then, its last writes before the failure are under the name that the move needs.
        let has_old_data = self.takeovers().any(|(name, takeover)| {
            has_lost(view, name, to, takeover) && !has_acted_on(view, name, to, takeover)
        });
        let problems = [
            (host.liveness != Liveness::Alive, "it does not respond"),
            (is_cut_off, "other hosts are unreachable"),
            (host.facts.disk_full, "its disk is full"),
            (host.facts.store_failing, "its disk rejects writes"),
            (!host.facts.missing_data.is_empty(), "it is missing data"),
            (
                has_old_data,
                "it has not turned its outdated data into a local copy; is its disk mounted?",
            ),
        ];
        let problem = problems.into_iter().find_map(|(is, text)| is.then(|| text.to_owned()));
        problem.or_else(|| self.rejection(to))
    }

    /// Returns why a host cannot run one of the services.
    fn rejection(&self, to: &HostId) -> Option<String> {
        self.services.iter().find_map(|(replica, deployment)| {
            let request = Request { replica, deployment, pinned: None, current: None };
            Some(rejection(request, to, &self.view.hosts[to], &Load::default())?.to_string())
        })
    }

    fn is_busy(&self, from: &HostId) -> bool {
        let Self { view, survey, set, .. } = *self;
        let apps: BTreeSet<&AppName> = set.apps();
        let mut plans = apps.iter().filter_map(|app| view.plans.get(*app));
        let has_run = plans.any(|plan| {
            let here = plan.assignments.iter().filter(|assignment| assignment.host == *from);
            here.filter_map(|it| plan.run(&it.replica)).any(|run| !run.state.is_over())
        });
        let mut holds = self.services.iter().filter_map(|(_, deployment)| deployment.held);
        let mut missing =
            view.hosts.get(from).into_iter().flat_map(|it| it.facts.missing_data.keys());
        has_run
            || holds.any(|hold| hold.state == Held::Paused)
            || missing.any(|name| set.data.contains_key(name))
            || !self.takeovers().all(|(name, takeover)| is_taken_over(view, name, takeover))
            || !apps.iter().all(|app| survey.is_settled(view, app))
    }
}
