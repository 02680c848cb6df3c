//! Fails an update whose replicas became ready, but keep crashing afterwards. Commands do not wait for this.

use std::collections::BTreeMap;

use super::replica_failure::{keeps_crashing, n_exits};
use crate::view::ClusterView;
use muster_model::{
    Assignment, Deployment, FailureAction, Former, Plan, Probation, ReplicaStatus, Rollout,
    RolloutOrder, ServiceName, Stage, UpdatePolicy, WallSeconds,
};

/// How long crashes count after an update, in seconds.
const PERIOD_S: u64 = 600;

/// Returns the probation of an update that has just completed, unless the user has said when it is over.
pub(super) fn begin(
    view: &ClusterView<'_>,
    deployment: &Deployment,
    spec_hash: &str,
    from: Former,
) -> Option<Probation> {
    let policy = deployment.update;
    let is_final = policy.monitor_ms.is_some()
        || policy.failure_action == FailureAction::Continue
        || deployment.order == Some(RolloutOrder::Force);
    let until = WallSeconds(view.wall()?.0.saturating_add(PERIOD_S));
    let is_judged = !is_final && !from.was_crashing && from.spec_hash != spec_hash;
    is_judged.then(|| Probation { spec_hash: spec_hash.to_owned(), from, until })
}

/// Returns the rollout of a service that has failed its probation, or else the probation if that goes on.
pub(super) fn review(
    view: &ClusterView<'_>,
    plan: &Plan,
    (service, deployment): (&ServiceName, &Deployment),
    probation: Probation,
    handle_failure: impl FnOnce(&UpdatePolicy, &mut Rollout),
) -> (Option<Rollout>, Option<Probation>) {
    let Some(now) = view.wall().filter(|now| *now < probation.until) else {
        return (None, Some(probation));
    };
    // Many programs exit while their database is away.
    let mut needed = deployment.depends_on.keys().flat_map(|name| plan.of_service(name));
    if needed.any(|it| !it.outgoing && !view.is_up(it)) {
        return (None, None);
    }
    let replicas = plan.of_service(service);
    let crashed: BTreeMap<u32, &ReplicaStatus> = replicas
        .iter()
        .filter_map(|it| Some((it.replica.index, crashing(view, it, now)?)))
        .collect();
    let mut policy = deployment.update;
    if crashed.len() as f64 <= policy.max_failure_ratio * replicas.len() as f64 {
        return (None, Some(probation));
    }
    let former = view.state.revision(&plan.app, &probation.from.revision);
    let former = former.and_then(|former| former.deployments.get(service));
    let has_anonymous_volumes = crashed.values().any(|status| status.own_data);
    let is_risky =
        former.is_some_and(|former| may_have_migrated(former, deployment, has_anonymous_volumes));
    let caution = if is_risky { ", and the old image may not understand its data" } else { "" };
    if is_risky {
        policy.failure_action = FailureAction::Pause;
    }
    let reason = |status| format!("keeps crashing (it exited {} times){caution}", n_exits(status));
    let mut rollout = Rollout {
        spec_hash: probation.spec_hash,
        attempt: deployment.attempt,
        from: probation.from,
        stage: Stage::Rolling,
        passed: Default::default(),
        failed: crashed.iter().map(|(index, status)| (*index, reason(status))).collect(),
        reason: None,
        failed_container: crashed.values().find_map(|status| status.past.id.clone()),
    };
    handle_failure(&policy, &mut rollout);
    (Some(rollout), None)
}

/// Returns the status of a replica that keeps crashing, and has not recovered since.
fn crashing<'a>(
    view: &ClusterView<'a>,
    assignment: &Assignment,
    now: WallSeconds,
) -> Option<&'a ReplicaStatus> {
    // A reloaded container also counts the exits of its earlier specs.
    let status = view.status(assignment).filter(|_| assignment.reload.is_none())?;
    (keeps_crashing(status) && now.0.saturating_sub(status.since.0) < PERIOD_S).then_some(status)
}

/// Returns true if a new image has had write access to the data, and may have migrated it.
fn may_have_migrated(old: &Deployment, new: &Deployment, has_anonymous_volumes: bool) -> bool {
    let [was, is] = [old, new].map(|it| (&it.container.image, it.container.image_pin()));
    let has_data = new.has_binds() || !new.volumes().is_empty();
    was != is && (has_anonymous_volumes || has_data && new.mounts().any(|mount| !mount.read_only))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, dependency, deployment, mounting, revision, volume};
    use muster_model::Condition;

    const START: u64 = 1_000_000;

    /// Returns a cluster in which `web` has just been updated from the image `old`.
    fn updated(web: &Deployment, before: impl Fn(&mut ReplicaStatus)) -> Cluster {
        let mut cluster = Cluster::new(1);
        cluster.wall = Some(WallSeconds(START));
        let mut old = web.clone();
        "old".clone_into(&mut old.container.image);
        old.container.environment.clear();
        cluster.deploy(revision(1, &[("db", deployment("db", 1)), ("web", old)]));
        cluster.report(before);
        cluster.submit(revision(2, &[("db", deployment("db", 1)), ("web", web.clone())]));
        cluster.plan();
        assert!(cluster.settle().rollouts.is_empty());
        cluster
    }

    fn exits(restarts: u32, code: i64) -> impl Fn(&mut ReplicaStatus) {
        move |status| {
            (status.restarts, status.past.last_exit) = (restarts, Some(code));
            status.since = WallSeconds(START);
        }
    }

    fn stage(mut cluster: Cluster, report: impl Fn(&mut ReplicaStatus)) -> Option<Stage> {
        cluster.report(report);
        cluster.plan();
        cluster.settle().rollouts.values().next().map(|rollout| rollout.stage)
    }

    #[test]
    fn second_crash_rolls_back_a_completed_update() {
        let cluster = || updated(&deployment("b", 2), |_| {});
        assert_eq!(stage(cluster(), exits(2, 1)), Some(Stage::RolledBack));
        assert_eq!(stage(cluster(), exits(1, 1)), None);
        for code in [0, 137, 143] {
            assert_eq!(stage(cluster(), exits(5, code)), None, "{code}");
        }
        let mut late = cluster();
        late.wall = Some(WallSeconds(START + PERIOD_S));
        assert_eq!(stage(late, exits(2, 1)), None);
    }

    #[test]
    fn older_image_is_not_started_on_data_that_a_newer_one_has_served() {
        let mut web = mounting(&[volume("data")]);
        assert_eq!(stage(updated(&web, |_| {}), exits(2, 1)), Some(Stage::Paused));
        "old".clone_into(&mut web.container.image);
        web.container.environment.insert("DATABASE".to_owned(), "typo".to_owned());
        assert_eq!(stage(updated(&web, |_| {}), exits(2, 1)), Some(Stage::RolledBack));
    }

    #[test]
    fn anonymous_volume_counts_as_data_that_may_have_been_migrated() {
        let report = |status: &mut ReplicaStatus| {
            exits(2, 1)(status);
            status.own_data = true;
        };
        assert_eq!(stage(updated(&deployment("b", 1), |_| {}), report), Some(Stage::Paused));
    }

    #[test]
    fn retry_only_ends_a_pause_once_the_crashes_have() {
        for (later, expected) in [(1, Some(Stage::Paused)), (PERIOD_S, None)] {
            let web = mounting(&[volume("data")]);
            let mut cluster = updated(&web, |_| {});
            cluster.report(exits(2, 1));
            assert!(cluster.plan().is_some_and(|plan| !plan.rollouts.is_empty()));
            cluster.wall = Some(WallSeconds(START + later));
            let again = Deployment { attempt: 1, ..web };
            cluster.submit(revision(3, &[("db", deployment("db", 1)), ("web", again)]));
            let plan = cluster.plan().unwrap();
            assert_eq!(plan.rollouts.values().next().map(|it| it.stage), expected, "{later}");
        }
    }

    #[test]
    fn crashes_with_another_cause_do_not_count() {
        let mut web = deployment("b", 1);
        assert_eq!(stage(updated(&web, exits(7, 1)), exits(2, 1)), None, "it always has");
        web.depends_on.insert("db".into(), dependency(Condition::Started));
        let mut cluster = updated(&web, |_| {});
        cluster.report(|status| status.ready = status.replica.service.as_str() != "db");
        cluster.plan();
        assert_eq!(stage(cluster, exits(2, 1)), None, "its database was away");
    }

    #[test]
    fn explicit_monitor_replaces_the_probation() {
        let mut web = deployment("b", 1);
        web.update.monitor_ms = Some(5_000);
        assert_eq!(stage(updated(&web, |_| {}), exits(2, 1)), None);
    }
}
