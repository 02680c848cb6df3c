//! Standby copies of volumes (`x-standby`): which volumes are copied together, which hosts keep copies, and which copy
//! can take over. [`votes`] decides automatic takeovers, and [`work`] lists this host's tasks.

pub mod damage;
pub mod fallback;
mod freshness;
pub mod health;
mod keepers;
pub mod leaders;
mod selection;
pub mod sync;
pub mod sync_gaps;
pub mod votes;
pub mod work;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::freshness::{automatic_successor, overdue_report};
pub use self::keepers::{is_first_keeper, keepers};
pub(crate) use self::selection::{awaits_verification, new_takeover};
pub use self::selection::{drained_keeper, is_chosen, manual_successor, successor};
use super::copyable::skip_reason;
use super::handover::has_left;
use super::missing::lacks;
pub use crate::deprecated::standby::*;
use crate::placement::locate::{Sharing, sharing};
use crate::placement::schedule::unfit;
use crate::view::ClusterView;
use muster_model::{
    AppName, Assignment, Deployment, HostId, Liveness, MountSource, Replicas, Revision,
    SealedRevision, ServiceName, StandbyCopy, StandbyRules, Takeover, VolumeSpec, is_path_name,
    is_within, stable_hash,
};

/// Longest silence of a host before a copy takes over by itself. The host's services stop writing earlier.
pub const TAKEOVER_DELAY: Duration = Duration::from_secs(60);
/// Suffix for the name of the Docker volume that holds a copy.
pub const SUFFIX: &str = ".standby";
/// Key of volumes with standby copies. No Compose file can have it.
pub const KEY: &str = "muster:standby";
/// Fewest members of a cluster in which a copy takes over by itself. In a smaller cluster, no majority is left after a
/// failure.
pub const MEMBERS_MIN: usize = 3;
/// Most members of a cluster in which a copy takes over by itself. In a larger cluster, a host probes each other host
/// too rarely.
pub const MEMBERS_MAX: usize = 100;

/// Volumes that are copied together, because services use all of them or they belong to one app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// The app.
    pub app: AppName,
    /// The volumes: Docker name and key in the Compose file.
    pub volumes: BTreeMap<String, String>,
    /// The services and jobs that use the volumes.
    pub services: BTreeSet<ServiceName>,
    /// How the volumes are copied.
    pub rules: StandbyRules,
    /// The app that has the volumes copied and plans their takeover, if that is another app.
    pub leader: Option<AppName>,
    /// The volume or path after which the copy is named.
    pub(crate) anchor: String,
}

/// Why other hosts cannot keep a copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("volume `{volume}` has `x-standby`, but {reason}")]
pub struct NoCopies {
    /// The volume's key in the Compose file.
    pub volume: String,
    /// The reason.
    pub reason: String,
    /// What the user can do.
    pub hint: String,
}

impl Group {
    /// Returns the name of the copy: the name of one of the group's volumes, or a name derived from one of its paths.
    pub fn copy_name(&self) -> String {
        let Some((_, last)) = self.anchor.rsplit_once('/') else { return self.anchor.clone() };
        let last: String = last.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
        format!("folder-{last}-{:016x}", stable_hash(&[self.anchor.as_str()]))
    }

    /// Returns the number of the last takeover, whichever app has planned it.
    pub fn last_takeover(&self, view: &ClusterView<'_>) -> u64 {
        let done = view.state.standbys().flat_map(|(_, report)| {
            self.volumes.keys().filter_map(|name| report.done.get(name).copied())
        });
        view.plans
            .values()
            .map(|plan| self.number(&plan.takeovers))
            .chain(done)
            .max()
            .unwrap_or_default()
    }

    /// Returns true if this app plans the takeover. If the leader is down, the first follower by name does, because a
    /// new leader is only chosen while the data's host is up.
    pub fn plans_takeover(&self, view: &ClusterView<'_>) -> bool {
        let Some(leader) = &self.leader else { return !self.is_outranked(view) };
        let comes_first = |other: &SealedRevision| {
            other.app < self.app || other.data.managed[self.name()].leader.is_none()
        };
        !super::running(view).any(|one| one.app == *leader && one.data_spec(self.name()).is_some())
            && !self.followers(view).any(comes_first)
    }

    /// Returns true if another app leads the same data too, and comes first. Each side of a partition may have chosen its
    /// own leader.
    fn is_outranked(&self, view: &ClusterView<'_>) -> bool {
        let rank = |group: &Self| (Reverse(group.volumes.len()), group.app.clone());
        let others = super::running(view).filter(|other| other.app != self.app);
        others.flat_map(groups).any(|other| {
            other.leader.is_none()
                && other.volumes.keys().any(|name| self.volumes.contains_key(name))
                && rank(&other) < rank(self)
        })
    }

    /// Returns the running apps that follow these volumes.
    pub fn followers<'a>(
        &self,
        view: &ClusterView<'a>,
    ) -> impl Iterator<Item = &'a SealedRevision> {
        let others = view
            .plans
            .iter()
            .filter(|(app, plan)| ***app != self.app && plan.pins.contains_key(self.name()));
        others
            .filter_map(|(app, _)| view.state.winner(app))
            .filter(|other| other.data.managed.contains_key(self.name()))
    }

    /// Returns the first volume or path, which stands for all of them.
    pub fn name(&self) -> &str {
        self.volumes.keys().next().map_or("", String::as_str)
    }

    /// Returns true for a volume of the group, and for a path in one of the group's folders.
    pub fn contains(&self, name: &str) -> bool {
        self.volumes.keys().any(|volume| is_within(name, volume))
    }

    /// Returns the host with the volumes in a plan, if one has all of them.
    pub fn host<'p>(&self, pins: &'p BTreeMap<String, HostId>) -> Option<&'p HostId> {
        let hosts: Option<BTreeSet<&HostId>> =
            self.volumes.keys().map(|volume| pins.get(volume)).collect();
        let hosts = hosts?;
        hosts.first().copied().filter(|_| hosts.len() == 1)
    }

    /// Returns how often a copy of the volumes has taken over.
    pub fn number(&self, takeovers: &BTreeMap<String, Takeover>) -> u64 {
        let all = self.volumes.keys().filter_map(|volume| takeovers.get(volume));
        all.map(|takeover| takeover.number).max().unwrap_or_default()
    }

    /// Returns the complete copy of a host.
    pub fn copy_on<'a>(&self, view: &ClusterView<'a>, host: &HostId) -> Option<&'a StandbyCopy> {
        let copy = view.state.standbys_of(host)?.copies.get(&self.copy_name())?;
        copy.volumes.iter().eq(self.volumes.keys()).then_some(copy)
    }

    /// Returns why the updates of a host's copy keep failing.
    pub fn stall_on<'a>(&self, view: &ClusterView<'a>, host: &HostId) -> Option<&'a String> {
        view.state.standbys_of(host)?.stalled.get(&self.copy_name())
    }

    /// Returns the host that the volumes are to be taken over from: the one in the plan, unless they have moved on.
    pub fn source(
        &self,
        view: &ClusterView<'_>,
        pins: &BTreeMap<String, HostId>,
    ) -> Option<HostId> {
        let pinned = self.host(pins)?;
        if let Some(target) = fallback::lost_target(view, self, pinned) {
            return Some(target.clone());
        }
        (!self.volumes.keys().any(|name| has_left(view, name, pinned))).then(|| pinned.clone())
    }

    /// Returns true if a host is dead, or cannot find a part of the group.
    pub fn has_failed_on(&self, view: &ClusterView<'_>, host: &HostId) -> bool {
        view.liveness(host) == Liveness::Dead || lacks(view, host, self)
    }

    /// Returns true if the volumes can continue from a copy. The copy may date from when they were copied together with
    /// other data, provided that no running app uses the other data.
    fn is_covered_by(&self, view: &ClusterView<'_>, name: &str, copy: &StandbyCopy) -> bool {
        if copy.volumes.iter().eq(self.volumes.keys()) {
            return name == self.copy_name();
        }
        let is_used = |name: &String| super::running(view).any(|app| app.data_spec(name).is_some());
        let mut rest = copy.volumes.iter().filter(|name| !self.volumes.contains_key(*name));
        self.volumes.keys().all(|name| copy.volumes.contains(name)) && !rest.any(is_used)
    }

    /// Returns true if the cluster has the hosts for an automatic takeover from this host.
    pub fn can_fail_over(
        &self,
        view: &ClusterView<'_>,
        revision: &Revision,
        from: &HostId,
    ) -> bool {
        let has_witness = super::witness::peer_of(view.state, from).is_some();
        (has_witness || (MEMBERS_MIN..=MEMBERS_MAX).contains(&view.hosts.len()))
            && view.hosts.keys().any(|host| *host != from && self.fits(view, revision, host))
    }

    /// Returns true if all services can run on a host.
    fn fits(&self, view: &ClusterView<'_>, revision: &Revision, host: &HostId) -> bool {
        let Some(found) = view.hosts.get(host).filter(|found| found.facts.standbys) else {
            return false;
        };
        let is_blocked = |name: &String| {
            found.facts.blocked_paths.contains_key(name)
                || !found.facts.manages_folders && revision.data.managed.contains_key(name)
        };
        let services = self.services.iter().filter_map(|name| revision.deployment(name));
        let following = self.followers(view).flat_map(|other| {
            let users =
                sharing(other, self.name()).into_iter().flat_map(|sharing| sharing.services);
            users.filter_map(|name| other.deployment(&name))
        });
        !self.volumes.keys().any(is_blocked)
            && services.chain(following).all(|deployment| {
                let has_shares =
                    deployment.placement.shared.values().all(|hosts| hosts.contains(host));
                has_shares && unfit(deployment, host, found).is_none()
            })
    }
}

/// Returns the volumes of a revision that other hosts copy.
pub fn groups(revision: &SealedRevision) -> Vec<Group> {
    all_groups(revision).into_iter().filter_map(Result::ok).collect()
}

/// Returns the groups that running apps have on this host, each with its revision.
pub fn local_groups<'a>(
    view: &ClusterView<'a>,
) -> impl Iterator<Item = (&'a SealedRevision, Group)> {
    let (me, state) = (view.me, view.state);
    let plans = view.plans.values().filter(move |plan| plan.pins.values().any(|host| host == me));
    plans.filter_map(move |plan| Some((*plan, state.winner(&plan.app)?))).flat_map(
        move |(plan, revision)| {
            let all = groups(revision).into_iter();
            all.filter(move |group| group.host(&plan.pins) == Some(me))
                .map(move |group| (revision, group))
        },
    )
}

/// Returns why volumes of a revision cannot have copies, although the file asks for them.
pub fn refusals(revision: &SealedRevision) -> Vec<NoCopies> {
    all_groups(revision).into_iter().filter_map(Result::err).collect()
}

fn all_groups(revision: &SealedRevision) -> Vec<Result<Group, NoCopies>> {
    let mut found: Vec<Result<Group, NoCopies>> = Vec::new();
    for (key, spec) in revision.data_specs().filter(|(_, spec)| spec.standby.is_some()) {
        let is_in = |group: &Group| group.volumes.contains_key(&spec.name);
        if !found.iter().flatten().any(is_in) {
            found.push(group(revision, key, spec));
        }
    }
    found
}

fn group(revision: &SealedRevision, key: &str, spec: &VolumeSpec) -> Result<Group, NoCopies> {
    let no = |reason: String, hint: String| NoCopies { volume: key.to_owned(), reason, hint };
    let remove = || "remove `x-standby`".to_owned();
    if spec.external {
        let hint = "remove `external: true`, or `x-standby`".to_owned();
        return Err(no("muster does not manage external volumes".to_owned(), hint));
    }
    if let Some(reason) = skip_reason(spec) {
        return Err(no(reason.to_owned(), remove()));
    }
    let Some(Sharing { services, data }) = sharing(revision, &spec.name) else {
        return Err(no("each replica has its own volume".to_owned(), remove()));
    };
    let is_global = |service: &&ServiceName| {
        revision
            .deployment(service)
            .is_some_and(|deployment| deployment.replicas == Replicas::Global)
    };
    if let Some(service) = services.iter().find(is_global) {
        return Err(no(format!("service `{service}` has a volume on each host"), remove()));
    }
    let mut group = Group {
        app: revision.app.clone(),
        volumes: BTreeMap::new(),
        services,
        rules: spec.standby.unwrap_or_default(),
        leader: revision.data.managed.get(&spec.name).and_then(|data| data.leader.clone()),
        anchor: String::new(),
    };
    for one in data {
        let found = revision.data_spec(&one.name).filter(|(_, spec)| spec.bound_path().is_none());
        let Some((key, rules)) = found.and_then(|(key, spec)| Some((key, spec.standby?))) else {
            let reason = format!("its services also use `{}`, which has no copy", one.name);
            let hint = match found {
                Some((key, _)) if one.path.is_none() => format!("also set `x-standby` for volume `{key}`"),
_ => "set `x-standby` to `true` or `false` on each bind mount outside of the project folder".to_owned(),
            };
            return Err(no(reason, hint));
        };
        group.volumes.insert(one.name, key.clone());
        group.rules = strictest(group.rules, rules);
    }
    let anchor = group.volumes.keys().find(|name| revision.data.anchors.contains(*name));
    let anchor = anchor.or_else(|| default_anchor(group.volumes.keys())).cloned();
    Ok(Group { anchor: anchor.unwrap_or_default(), ..group })
}

/// Returns the first Docker volume, or else the first path.
pub(super) fn default_anchor<'n>(names: impl Iterator<Item = &'n String>) -> Option<&'n String> {
    names.min_by_key(|name| is_path_name(name))
}

/// Combines the rules of volumes that are copied together.
pub(super) fn strictest(one: StandbyRules, other: StandbyRules) -> StandbyRules {
    StandbyRules {
        copies: one.copies.max(other.copies),
        every: one.every.min(other.every),
        auto: one.auto && other.auto,
        sync: one.sync || other.sync,
    }
}

/// Returns true if a deployment can write to the volumes of a group.
pub fn writes(revision: &Revision, deployment: &Deployment, group: &Group) -> bool {
    let has_path = |path: String| group.contains(&path);
    deployment.placement.linked.iter().any(|name| group.volumes.contains_key(name))
        || deployment.mounts().filter(|mount| !mount.read_only).any(|mount| match &mount.source {
            source if revision.mounted_path(source).is_some_and(has_path) => true,
            MountSource::Volume { name, .. } => revision
                .volumes
                .get(name)
                .is_some_and(|spec| group.volumes.contains_key(&spec.name)),
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => false,
        })
}

/// Returns the groups to which a replica can write, by its own revision and by the plan's revision.
pub fn written_groups(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    deployment: &Deployment,
) -> Vec<Group> {
    let replica = &assignment.replica;
    let Some(own) = view.state.revision(&replica.app, &assignment.revision) else {
        return Vec::new();
    };
    let planned = super::planned_revision(view, &replica.app).filter(|planned| *planned != own);
    let newer = planned.and_then(|planned| planned.deployment(&replica.service));
    let is_linked = |group: &Group| {
        newer.is_some_and(|newer| {
            group.volumes.keys().any(|name| newer.placement.linked.contains(name))
        })
    };
    let all = planned.into_iter().chain([own]).flat_map(groups);
    all.filter(|group| writes(own, deployment, group) || is_linked(group)).collect()
}

/// Returns the host on which a volume has continued from a copy, according to the latest plan with that takeover.
pub(crate) fn takeover_host<'a>(
    view: &ClusterView<'a>,
    app: &AppName,
    volume: &str,
) -> Option<&'a HostId> {
    let plans = view.plans_of(app).map(|(_, plan)| plan);
    let knowing = plans.filter_map(|plan| Some((plan.takeovers.get(volume)?.number, plan)));
    let (_, latest) =
        knowing.max_by_key(|(number, plan)| (*number, plan.number, plan.coordinator.clone()))?;
    latest.pins.get(volume)
}

#[cfg(test)]
mod tests;
