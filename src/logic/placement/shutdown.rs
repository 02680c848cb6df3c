//! Decides what leaves a host that is shutting down, and when its agent may stop.
//!
//! Unlike a drained host, it is expected back. So it keeps its global replicas, its standby copies, and every replica
//! with data, including data in anonymous volumes.

use std::collections::BTreeMap;

use super::drain::{DrainOutcome, drain_outcomes};
use crate::plan::gang::gang_of;
use crate::view::ClusterView;
use crate::volumes::protection::running;
use crate::volumes::standby;
use crate::volumes::standby::sync_gaps::database_ahead_of;
use muster_model::{
    Assignment, Availability, Deployment, HostId, HostWanted, Liveness, Phase, ReplicaId,
    WallSeconds,
};

/// What happens to a replica when its host shuts down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It moves to another host first.
    Moves,
    /// It stops with the host.
    Stops,
    /// It stops, and a standby copy takes over if the host stays away.
    MayFailOver,
    /// It stops, and is replaced like any replica of a dead host: without the data in its anonymous volumes.
    LeavesData,
}

/// Returns false for a replica that would lose data or work by moving. Named volumes and bind mounts pin it anyway.
pub(crate) fn may_move(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    deployment: &Deployment,
) -> bool {
    !has_anonymous_data(view, assignment)
        && deployment.held.is_none()
        && !deployment.is_one_shot()
        && gang_of(deployment).is_none()
}

fn has_anonymous_data(view: &ClusterView<'_>, assignment: &Assignment) -> bool {
    let has_data = |one: &Assignment| view.status(one).is_some_and(|status| status.own_data);
    has_data(assignment) || view.companions(assignment).any(|assignment| has_data(&assignment))
}

/// Drops the endpoints on other hosts that are shutting down, unless no other endpoint is left.
pub(crate) fn filter_endpoints<'a, T>(
    view: &ClusterView<'_>,
    mut endpoints: Vec<(&'a Assignment, T)>,
) -> Vec<(&'a Assignment, T)> {
    let stays = |(assignment, _): &(&Assignment, T)| {
        assignment.host == *view.me
            || view.hosts.get(&assignment.host).is_none_or(|host| !host.facts.boot.shutting_down)
    };
    if endpoints.iter().any(stays) {
        endpoints.retain(stays);
    }
    endpoints
}

/// Returns what a shutdown does to each replica of a host.
pub fn outcomes(view: &ClusterView<'_>, host: &HostId) -> Vec<(ReplicaId, Outcome)> {
    let drained = HostWanted { number: 0, availability: Availability::Drain, labels: None };
    let mut view = view.clone();
    if let Some(host) = view.hosts.get_mut(host) {
        host.wanted = Some(&drained);
    }
    let outcome = |(replica, fate): (ReplicaId, DrainOutcome)| {
        let (plan, revision) = (view.plans.get(&replica.app)?, view.state.winner(&replica.app)?);
        let assignment =
            plan.of_replica(&replica).iter().find(|assignment| !assignment.outgoing)?;
        let deployment = revision.deployments.get(&replica.service)?;
        let fails_over = |group: &standby::Group| {
            group.rules.auto
                && group.can_fail_over(&view, revision, host)
                && standby::writes(revision, deployment, group)
        };
        let outcome = match fate {
            DrainOutcome::Moves(_) if may_move(&view, assignment, deployment) => Outcome::Moves,
            DrainOutcome::Moves(_) if has_anonymous_data(&view, assignment) => Outcome::LeavesData,
            DrainOutcome::HasData { .. } if standby::groups(revision).iter().any(fails_over) => {
                Outcome::MayFailOver
            }
            DrainOutcome::Moves(_)
            | DrainOutcome::Ends
            | DrainOutcome::HasData { .. }
            | DrainOutcome::NoHostFits(_) => Outcome::Stops,
        };
        Some((replica, outcome))
    };
    drain_outcomes(&view, host).into_iter().filter_map(outcome).collect()
}

/// Returns the volumes of this host that would fail over while it is off, each with the time of its newest copy.
/// That time is zero while the copy lacks commits of a database.
pub fn failing_over(view: &ClusterView<'_>) -> BTreeMap<String, WallSeconds> {
    let mut all = BTreeMap::new();
    for revision in running(view) {
        let Some(plan) = view.plans.get(&revision.app) else { continue };
        for group in standby::groups(revision)
            .iter()
            .filter(|group| group.rules.auto && group.host(&plan.pins) == Some(view.me))
        {
            if let Some((_, copy)) = standby::successor(
                view,
                (revision, group),
                (view.me, group.last_takeover(view)),
                None,
            ) {
                let is_usable = database_ahead_of(view, (revision, group), copy).is_none();
                let at = if is_usable { copy.at } else { WallSeconds::default() };
                all.extend(group.volumes.keys().map(|name| (name.clone(), at)));
            }
        }
    }
    all
}

/// Returns true once this host has nothing left that another one could take over.
pub fn is_drained(view: &ClusterView<'_>) -> bool {
    let me = view.me;
    let mut others = view.hosts.iter().filter(|(id, _)| **id != me).map(|(_, host)| host);
    if !others.any(|host| host.liveness != Liveness::Dead && host.is_schedulable()) {
        return true;
    }
    let is_leaving = view.statuses_of(me).any(|status| {
        let plan = view.plans.get(&status.replica.app);
        let copies = plan.map(|plan| plan.of_replica(&status.replica)).unwrap_or_default();
        matches!(status.phase, Phase::Running | Phase::Stopping)
            && copies.iter().any(|assignment| !assignment.outgoing && assignment.host != *me)
    });
    !is_leaving && outcomes(view, me).iter().all(|(_, outcome)| *outcome != Outcome::Moves)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::endpoints::endpoints;
    use crate::testing::{Cluster, app, deployment, host, revision, volume};
    use muster_model::{Affinity, Replicas};

    /// Returns two hosts with these services. The first one has begun to shut down.
    fn shutting_down(services: &[(&str, Deployment)]) -> Cluster {
        let mut cluster = Cluster::new(2);
        cluster.add_volume(1, "shop_data");
        cluster.deploy(revision(1, services));
        cluster.change(1, |facts| facts.boot.shutting_down = true);
        cluster
    }

    fn may_stop(cluster: &Cluster) -> bool {
        cluster.look(is_drained)
    }

    fn global() -> Deployment {
        Deployment { replicas: Replicas::Global, ..deployment("every", 1) }
    }

    #[test]
    fn replicas_without_data_start_elsewhere_before_the_agent_stops() {
        let mut db = deployment("db", 1);
        db.container.mounts.push(volume("data"));
        let mut cluster =
            shutting_down(&[("db", db), ("every", global()), ("web", deployment("web", 2))]);
        assert!(!may_stop(&cluster));
        let moving = cluster.plan().expect("`web` moves");
        assert!(
            moving
                .assignments
                .iter()
                .any(|assignment| assignment.outgoing && assignment.host == host(1))
        );
        assert!(!may_stop(&cluster), "the old copy is still serving");
        let plan = cluster.settle();
        let left = plan.assignments.iter().filter(|assignment| assignment.host == host(1));
        let left: Vec<&str> = left.map(|assignment| assignment.replica.service.as_str()).collect();
        assert_eq!(left, ["db", "every"]);
        assert!(may_stop(&cluster));
    }

    #[test]
    fn replica_with_anonymous_volumes_stays() {
        let mut cluster = shutting_down(&[("cache", deployment("cache", 2))]);
        cluster.report(|status| status.own_data = true);
        assert_eq!(cluster.look(|view| outcomes(view, &host(1)))[0].1, Outcome::LeavesData);
        assert_eq!(cluster.plan(), None);
        assert!(may_stop(&cluster));
    }

    #[test]
    fn nothing_moves_when_all_hosts_shut_down() {
        let mut cluster = shutting_down(&[("web", deployment("web", 2))]);
        cluster.change(2, |facts| facts.boot.shutting_down = true);
        assert_eq!(cluster.plan(), None);
        assert!(may_stop(&cluster));
    }

    #[test]
    fn other_hosts_stop_sending_requests_to_a_global_replica() {
        let mut cluster = shutting_down(&[("every", global())]);
        cluster.change(2, |facts| facts.boot.shutting_down = true);
        let (app, service, network) = (app(), "every".into(), "default".into());
        let hosts: Vec<HostId> = cluster.look(|view| {
            let all = endpoints(view, &app, &service, &network, Affinity::Client);
            all.iter().map(|(assignment, _)| assignment.host.clone()).collect()
        });
        assert_eq!(hosts, [host(1)]);
    }
}
