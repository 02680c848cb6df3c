//! Data on file servers: which replicas have to be its only writer, and whether such a replica may still run on a host.
//!
//! Any host that mounts a share could run the replica, so two rules keep it on one. The planner leaves it on a dead
//! host until it [`has_stopped`] there. And whatever a plan says, a host does not start it while another one is its
//! [`other_writer`]. Stopping it on a host that is cut off is the job of `core::fence`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::missing::has_given_up;
use super::standby::{Group, MEMBERS_MAX, MEMBERS_MIN, TAKEOVER_DELAY};
use super::witness::{FAST_TAKEOVER_DELAY, RENEWAL_INTERVAL, current_report, peer_of, report_of};
pub use crate::deprecated::shares::*;
use crate::plan::targets::Target;
use crate::view::ClusterView;
use muster_model::{
    Assignment, Constraint, DataOrigin, Deployment, HostId, Liveness, MountSource, Phase, Reach,
    ReplicaId, Replicas, Revision, SealedRevision, TemplateValues, clean_path,
};

/// Most members of a cluster with fast takeovers. In a larger cluster, probing a majority takes too long.
pub(crate) const FAST_MEMBERS_MAX: usize = 9;
/// A kernel that answered this recently counts as up: two intervals between tests of a dead host.
const KERNEL_ALIVE_WINDOW: Duration = Duration::from_secs(3);

/// A replica that has to be the only writer of data on a file server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SingleWriter {
    /// The path or volume. If there are several, the first.
    pub data: String,
    /// Whether the replica could run on another host: neither local data nor a constraint pins it.
    pub is_movable: bool,
}

/// Returns what only this replica may write to. `pod` includes the mounts of its companions.
///
/// A service that scales automatically or asks for `start-first` is expected to tolerate a second copy.
pub fn single_writer(revision: &Revision, pod: &Deployment, index: u32) -> Option<SingleWriter> {
    let Replicas::Count(count) = pod.replicas else { return None };
    if pod.update.start_first == Some(true) || pod.gang.is_some() {
        return None;
    }
    let written = |index| writable_shares(revision, pod, index);
    let mut own = written(index);
    if own.is_empty() {
        return None;
    }
    if count > 1 || pod.autoscale.is_some() {
        // Templates can give each replica a folder or volume of its own.
        let others = written(if index == 1 { 2 } else { 1 });
        own.retain(|data| !others.contains(data));
    }
    let data = own.pop_first()?;
    let mut local = revision.local_data(pod).into_iter().chain(revision.replica_data(pod, index));
    let names_host = |constraint: &Constraint| {
        constraint.equal && matches!(constraint.attribute.as_str(), "node.hostname" | "node.id")
    };
    let is_tied = local.any(|data| data.begins != DataOrigin::InMemory)
        || pod.placement.shared.values().any(|hosts| hosts.len() < 2)
        || pod.placement.constraints.iter().any(names_host);
    Some(SingleWriter { data, is_movable: !is_tied })
}

impl Target<'_> {
    /// Returns true if two copies of a replica must never run at the same time.
    pub fn is_single_writer(&self, index: u32) -> bool {
        single_writer(self.revision, &self.deployment, index).is_some()
    }
}

/// Like [`single_writer`], for any member of a pod. Returns `None` for runs.
pub fn writer_of(revision: &SealedRevision, replica: &ReplicaId) -> Option<SingleWriter> {
    let pod = revision.pod(revision.main_of(&replica.service))?;
    single_writer(revision, &pod, replica.index)
}

/// Returns the paths and volumes on file servers that a replica can write to.
fn writable_shares(revision: &Revision, pod: &Deployment, index: u32) -> BTreeSet<String> {
    let values = pod.template_values(&revision.app, index, None);
    let one = |source: &MountSource| {
        if let MountSource::Volume { name, .. } = source
            && let Some(spec) = revision.volumes.get(name)
            && spec.reach() == Reach::Everywhere
        {
            let fill = |values: &TemplateValues| values.fill(&spec.name).into_owned();
            return Some(values.as_ref().map_or_else(|| spec.name.clone(), fill));
        }
        let path = host_path(revision, source, values.as_ref());
        path.filter(|path| pod.placement.shared.contains_key(path))
    };
    pod.mounts().filter(|mount| !mount.read_only).filter_map(|mount| one(&mount.source)).collect()
}

/// Returns the path on the host behind a bind mount, or behind a volume that is bound to a path.
pub(crate) fn host_path(
    revision: &Revision,
    source: &MountSource,
    values: Option<&TemplateValues>,
) -> Option<String> {
    let path = match source {
        MountSource::Bind { path, .. } => path.clone(),
        MountSource::Volume { name, .. } => revision.volumes.get(name)?.bound_path()?,
        MountSource::Tmpfs { .. } | MountSource::Anonymous => return None,
    };
    Some(values.map_or_else(|| clean_path(&path), |values| clean_path(&values.fill(&path))))
}

/// Returns true if a host stops a single writer when it is cut off. Older agents do not.
fn is_fenced(view: &ClusterView<'_>, host: &HostId, replica: &ReplicaId) -> bool {
    view.state.standbys_of(host).is_some_and(|report| report.writers.contains(replica))
}

/// Returns true if a single writer no longer runs on a silent host: a member has seen its fencing time pass, or a user
/// has removed the host.
pub fn has_stopped(view: &ClusterView<'_>, host: &HostId, replica: &ReplicaId) -> bool {
    if view.state.is_removed(host) {
        return true;
    }
    view.liveness(host) == Liveness::Dead
        && is_fenced(view, host, replica)
        && (reporters_of_loss(view, host).next().is_some()
            || view.assumed_outage(host).is_some()
                && time_until_fenced(view, host) == Some(Duration::ZERO))
}

/// Returns the hosts that have seen the fencing time of a host pass since its last record.
fn reporters_of_loss<'a>(
    view: &ClusterView<'a>,
    host: &HostId,
) -> impl Iterator<Item = &'a HostId> {
    let last = view.state.last_version(host);
    let all = view.state.standbys();
    all.filter(move |(_, report)| report.lost.get(host).is_some_and(|version| *version >= last))
        .map(|(reporter, _)| reporter)
}

/// Returns a host other than `on` that has a container of a replica, or may be starting one.
pub fn other_writer<'a>(
    view: &ClusterView<'a>,
    replica: &ReplicaId,
    on: &HostId,
) -> Option<&'a HostId> {
    let holds = |host: &&HostId| {
        let all = view.state.facts_of(host).filter(|(key, _)| key.app() == Some(&replica.app));
        let mut statuses = all.filter_map(|(_, fact)| fact.as_replicas()).flatten();
        is_fenced(view, host, replica)
            || statuses.any(|status| status.replica == *replica && status.phase != Phase::Completed)
    };
    let others = view.hosts.keys().copied().filter(|host| *host != on);
    others.filter(holds).find(|host| !has_stopped(view, host, replica))
}

/// Returns the single writers that may still run on a host and would start elsewhere without that host, each with its
/// data.
pub fn writers_on(view: &ClusterView<'_>, host: &HostId) -> Vec<(ReplicaId, String)> {
    let assignments = view.plans.values().flat_map(|plan| &plan.assignments);
    let on_host =
        assignments.filter(|assignment| assignment.host == *host && !assignment.is_over());
    let writers = on_host.filter_map(|Assignment { replica, revision, .. }| {
        let writer = writer_of(view.state.revision(&replica.app, revision)?, replica)?;
        let may_run = writer.is_movable && !has_stopped(view, host, replica);
        may_run.then(|| (replica.clone(), writer.data))
    });
    writers.collect()
}

/// Returns a single writer that is running on a live host and could fail over.
pub fn running_writer<'a>(view: &ClusterView<'a>, host: &HostId) -> Option<&'a ReplicaId> {
    let running = view
        .statuses_of(host)
        .filter(|it| matches!(it.phase, Phase::Starting | Phase::Running | Phase::Stopping));
    running.map(|status| &status.replica).find(|replica| is_fenced(view, host, replica))
}

/// Returns the time until a silent host has stopped everything that it fences. Returns `None` if this cannot be known,
/// or if this side of a possible partition may not decide.
pub fn time_until_fenced(view: &ClusterView<'_>, host: &HostId) -> Option<Duration> {
    let voters = &view.state.standbys_of(host)?.voters;
    if !(MEMBERS_MIN..=MEMBERS_MAX).contains(&voters.len()) {
        return time_until_expired(view, host);
    }
    // A voter counts once this host has been in contact with it for as long. Until then, the lost host may have reached
    // that voter while this host was cut off.
    let mut present: Vec<_> = voters.iter().filter_map(|voter| view.present_for(voter)).collect();
    present.sort_unstable_by(|a, b| b.cmp(a));
    let present = *present.get(voters.len() / 2)?;
    // An agent that has started during the outage has never heard from the host, but a live member may have.
    let is_reported = || {
        view.liveness(host) == Liveness::Dead
            && reporters_of_loss(view, host).any(|other| view.liveness(other) == Liveness::Alive)
    };
    let silence = view.lost_for(host).or_else(|| is_reported().then_some(Duration::MAX))?;
    Some(takeover_delay(view, host).saturating_sub(silence.min(present)))
}

/// Returns the time until the witness lets the peer of a silent host take over, or `None` if it cannot.
fn time_until_expired(view: &ClusterView<'_>, host: &HostId) -> Option<Duration> {
    let theirs = report_of(view.state, host)?;
    report_of(view.state, &theirs.peer)
        .filter(|own| own.id == theirs.id && own.peer == *host && own.problem.is_none())?;
    view.present_for(&theirs.peer)?;
    if let Some(silence) = view.assumed_outage(host) {
        return Some(FAST_TAKEOVER_DELAY.saturating_sub(silence));
    }
    let (now, leases) = view.leases().filter(|_| theirs.peer == *view.me)?;
    let silence = view.lost_for(host)?.min(leases.unchanged_for(now)?);
    let least = if leases.is_claimed { Duration::ZERO } else { RENEWAL_INTERVAL };
    Some(FAST_TAKEOVER_DELAY.saturating_sub(silence).max(least))
}

/// Returns how long a host has to be silent before another one takes over.
pub fn takeover_delay(view: &ClusterView<'_>, host: &HostId) -> Duration {
    let is_fast = current_report(view.state, host)
        .is_some_and(|own| own.fenced.is_some() && own.voters.len() <= FAST_MEMBERS_MAX);
    if is_fast { FAST_TAKEOVER_DELAY } else { TAKEOVER_DELAY }
}

/// Returns true if a group may fail over by itself. The group's host has to know this, because the rules may have
/// changed since that host was cut off.
pub fn fails_over(view: &ClusterView<'_>, group: &Group, host: &HostId) -> bool {
    group.rules.auto
        && current_report(view.state, host).is_none_or(|own| match &own.fenced {
            Some(fenced) => group.volumes.keys().all(|volume| fenced.contains(volume)),
            None => own.witness.is_none(),
        })
}

/// Returns the time until the services of a group no longer write on a host that has failed. Returns `None` if the group
/// may not fail over by itself.
pub fn time_until_stopped(
    view: &ClusterView<'_>,
    group: &Group,
    host: &HostId,
) -> Option<Duration> {
    if view.liveness(host) == Liveness::Alive {
        return (group.rules.auto && has_given_up(view, host, group)).then_some(Duration::ZERO);
    }
    time_until_fenced(view, host).filter(|_| fails_over(view, group, host))
}

/// Returns true if a silent host keeps renewing its lease, so that only the connection to it has failed.
pub fn is_only_cut_off(view: &ClusterView<'_>, host: &HostId) -> bool {
    let leases = view.leases().filter(|_| peer_of(view.state, view.me) == Some(host));
    let age = leases.and_then(|(now, leases)| leases.unchanged_for(now));
    let window = 2 * RENEWAL_INTERVAL;
    age.zip(view.lost_for(host)).is_some_and(|(age, lost)| age < window && lost > age + window)
}

/// Returns true if the kernel of a dead host still answers, so that its containers may be running.
pub fn is_only_agent_down(view: &ClusterView<'_>, host: &HostId) -> bool {
    view.is_gone(host) && view.lost_for(host).is_some_and(|silent| silent < KERNEL_ALIVE_WINDOW)
}

/// Returns why a single writer waits for a host, and what a user can do.
pub fn explain(view: &ClusterView<'_>, assignment: &Assignment) -> Option<String> {
    let Assignment { replica, host, revision, .. } = assignment;
    let writer = writer_of(view.state.revision(&replica.app, revision)?, replica)?;
    let is_dead = |host: &HostId| view.liveness(host) == Liveness::Dead;
    let phase = view.status(assignment).map(|status| status.phase);
    let host = match phase {
        _ if assignment.is_over() => return None,
        _ if is_dead(host) => writer.is_movable.then_some(host)?,
        Some(Phase::Pending) => other_writer(view, replica, host)?,
        Some(_) | None => return None,
    };
    let (name, data) = (view.host_name(host), writer.data);
    if !is_dead(host) {
        return Some(format!(
            "waiting for its container on `{name}` to stop, as both write to `{data}`"
        ));
    }
    if is_only_agent_down(view, host) {
        return Some(format!(
            "`{name}` is up and may still write to `{data}`, but its agent is not responding; restart \
             the agent"
        ));
    }
    let next = match time_until_fenced(view, host).filter(|_| is_fenced(view, host, replica)) {
        _ if is_only_cut_off(view, host) => {
            "it still reaches the witness, so repair the network".to_owned()
        }
        Some(_) => {
            format!("failing over after {} s of silence", takeover_delay(view, host).as_secs())
        }
        None => {
            format!("bring it back, or power it off and run `muster host forget --force {name}`")
        }
    };
    Some(format!("`{name}` is not responding and may still write to `{data}`; {next}"))
}

#[cfg(test)]
mod tests;
