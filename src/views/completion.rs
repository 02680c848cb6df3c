//! Determines whether a deployment is complete or has failed. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use super::has_completed;
use super::replicas::parse_replica;
use super::rollouts::current_targets;
use muster_logic::core::Core;
use muster_logic::host::backoff::stable_period;
use muster_logic::host::health::awaited_ports;
use muster_logic::plan::targets::{Target, Targets};
use muster_logic::view::ClusterView;
use muster_logic::volumes::moves::is_settling;
use muster_model::{
    AppName, Assignment, Fact, FailureAction, Health, Held, Intent, Life, Liveness, NetworkName,
    Phase, Plan, RecordKey, ReplicaId, ReplicaStatus, SealedRevision, ServiceName, Stage,
};

/// How long a new replica must be ready to count as serving. Long enough for its host to report an immediate crash, and
/// for the other hosts to start routing to it.
const MIN_READY_PERIOD: Duration = Duration::from_millis(500);

/// Returns replicas of an app that still exist on hosts but are no longer wanted.
pub(super) fn leftover_replicas(core: &Core, app: &AppName) -> usize {
    core.view().statuses().filter(|(_, status)| status.replica.app == *app).count()
}

/// Progress of an app towards its desired state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RolloutProgress {
    /// Something differs from the desired state.
    InProgress,
    /// The desired state is reached, but recently started replicas are still being observed for this long.
    Monitoring(Duration),
    /// The desired state is reached and stable.
    Settled,
}

/// Returns the progress: complete if all planned replicas are up with the current spec, and nothing else is left.
pub(super) fn rollout_progress(
    core: &Core,
    view: &ClusterView<'_>,
    app: &AppName,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> RolloutProgress {
    let Some(plan) = plan.filter(|plan| plan.revision == *revision.id()) else {
        return RolloutProgress::InProgress;
    };
    if revision.intent != Intent::Run {
        let is_gone = leftover_replicas(core, app) == 0 && leftover_network(core, app).is_none();
        return if is_gone { RolloutProgress::Settled } else { RolloutProgress::InProgress };
    }
    let is_held = |service: &ServiceName| revision.hold(service).is_some();
    let mut rollouts = plan.rollouts.iter().filter(|(service, _)| !is_held(service));
    if rollouts.any(|(_, rollout)| rollout.stage.is_moving())
        || plan.active_snapshot().is_some()
        || is_settling(view, &plan.app)
        || !plan.requests.values().all(|progress| progress.done)
    {
        return RolloutProgress::InProgress;
    }
    let targets = current_targets(view, revision, Some(plan));
    // A running replica that only waits to move off a drained host is complete.
    let is_good = |a: &Assignment| is_up(view, targets.get(&a.replica.service), a);
    if !all_replicas_match(view, revision, plan, &targets, is_good) {
        return RolloutProgress::InProgress;
    }
    let is_run = |replica: &ReplicaId| plan.runs.contains_key(&replica.service);
    let counted = plan.assignments.iter().filter(|a| !is_run(&a.replica));
    let left =
        counted.filter_map(|a| Some(monitor_time_left(view, targets.get(&a.replica.service)?, a)));
    match left.max().unwrap_or_default() {
        Duration::ZERO => RolloutProgress::Settled,
        left => RolloutProgress::Monitoring(left),
    }
}

/// Returns the services whose new replicas are serving, but are still being monitored or have old replicas left.
/// Returns `None` if anything else is pending.
pub(super) fn monitored_services(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> Option<BTreeSet<ServiceName>> {
    let plan = plan.filter(|plan| plan.revision == *revision.id())?;
    let is_run = |replica: &ReplicaId| plan.runs.contains_key(&replica.service);
    let mut waiting = plan.waiting.keys().map(|name| parse_replica(name));
    if revision.intent != Intent::Run
        || plan.active_snapshot().is_some()
        || is_settling(view, &plan.app)
        || !plan.requests.values().all(|progress| progress.done)
        || !waiting.all(|replica| replica.is_some_and(|id| is_ignored(revision, plan, &id)))
    {
        return None;
    }
    let mut watched = BTreeSet::new();
    for (service, rollout) in plan.rollouts.iter().filter(|(one, _)| revision.hold(one).is_none()) {
        if rollout.stage != Stage::Rolling || !rollout.failed.is_empty() {
            return None;
        }
        watched.insert(service.clone());
    }
    let targets = current_targets(view, revision, Some(plan));
    for a in plan.assignments.iter().filter(|a| !is_run(&a.replica)) {
        let service = &a.replica.service;
        if let Some(hold) = revision.hold(service) {
            matches_hold(view, a, hold.state).then_some(())?;
            continue;
        }
        let is_updated = plan.rollouts.contains_key(revision.main_of(service));
        if a.outgoing {
            is_updated.then_some(())?;
            continue;
        }
        let target = targets.get(service)?;
        (target.spec_hash == a.spec_hash && is_up(view, Some(target), a)).then_some(())?;
        if is_updated || !monitor_time_left(view, target, a).is_zero() {
            is_serving(view, target, a, is_updated).then_some(())?;
            watched.insert(service.clone());
        }
    }
    let statuses = view.statuses().map(|(_, status)| status);
    for status in
        statuses.filter(|status| status.replica.app == revision.app && !is_run(&status.replica))
    {
        let planned = plan.of_replica(&status.replica);
        if planned.iter().all(|a| a.generation != status.generation) {
            // Containers of removed replicas have to be gone.
            planned.iter().find(|a| a.generation > status.generation)?;
            watched.insert(status.replica.service.clone());
        }
    }
    // Services that restart after an update of another one are still to be replaced.
    let mut dependencies =
        revision.deployments.values().flat_map(|deployment| &deployment.depends_on);
    let restarts = dependencies.any(|(on, how)| how.restart && plan.rollouts.contains_key(on));
    (!restarts).then_some(watched)
}

/// Returns true if `up` can stop waiting for a new replica. A replica with no check or ports cannot be verified, so it
/// only counts as serving during an update, where a rollback is still possible.
fn is_serving(
    view: &ClusterView<'_>,
    target: &Target<'_>,
    assignment: &Assignment,
    is_updated: bool,
) -> bool {
    let Some(status) = view.status(assignment) else { return false };
    let deployment = &target.deployment;
    let has_no_ports = deployment.ports.is_empty()
        && deployment.container.expose.is_empty()
        && deployment.routes.is_empty()
        && status.past.exposes.is_none();
    // After a reload, the checks have not seen the new files yet.
    assignment.reload.is_none()
        && status.restarts == 0
        && view.companions(assignment).next().is_none()
        && view.ready_for(assignment) >= MIN_READY_PERIOD
        && (view.has_answered(assignment) || is_updated && has_no_ports)
}

/// Returns true if a replica is ready, or has completed if the deployment waits for that.
fn is_up(view: &ClusterView<'_>, target: Option<&Target<'_>>, assignment: &Assignment) -> bool {
    if target.is_some_and(runs_to_completion) {
        has_completed(view, assignment)
    } else {
        view.is_up(assignment)
    }
}

/// Returns true if a replica may be without a host: runs come and go, and stopped services need none.
fn is_ignored(revision: &SealedRevision, plan: &Plan, replica: &ReplicaId) -> bool {
    plan.runs.contains_key(&replica.service) || revision.hold(&replica.service).is_some()
}

/// Returns true if every container of the current revision has been started, whether or not it is ready or has exited
/// since.
pub(super) fn all_started(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> bool {
    let plan = plan.filter(|plan| plan.revision == *revision.id());
    let plan = plan.filter(|plan| plan.active_snapshot().is_none());
    let Some(plan) = plan.filter(|_| revision.intent == Intent::Run) else { return false };
    // Otherwise, the containers have the spec from before the update.
    let mut rollouts = plan.rollouts.iter();
    if rollouts
        .any(|(service, rollout)| rollout.stage.is_back() && revision.hold(service).is_none())
    {
        return false;
    }
    all_replicas_match(view, revision, plan, &current_targets(view, revision, Some(plan)), |a| {
        let status = view.status(a);
        let request = plan.requests.get(&a.replica.service).filter(|progress| !progress.done);
        let has_request = request.is_none_or(|progress| {
            status.is_some_and(|status| status.request >= progress.request.number)
        });
        has_request && (a.is_over() || status.is_some_and(has_started))
    })
}

/// Returns true if a container has been started, even if it has exited since.
fn has_started(status: &ReplicaStatus) -> bool {
    match status.phase {
        Phase::Running | Phase::Backoff | Phase::Completed => true,
        // Without an exit code, the container could not be started.
        Phase::Failed => status.exit_code.is_some(),
        Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping => {
            status.restarts > 0 && status.held.is_none()
        }
    }
}

/// Returns true if every planned replica has the current spec and meets `is_good`, and no other containers are left.
fn all_replicas_match(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: &Plan,
    targets: &Targets<'_>,
    is_good: impl Fn(&Assignment) -> bool,
) -> bool {
    let is_as_wanted = |a: &Assignment| {
        if let Some(hold) = revision.hold(&a.replica.service) {
            return matches_hold(view, a, hold.state);
        }
        // With a canary, the other replicas stay as they are.
        let stage = plan.rollouts.get(&a.replica.service).map(|rollout| rollout.stage);
        let may_be_old = stage == Some(Stage::Canary);
        let target = targets.get(&a.replica.service);
        let is_current = target.is_some_and(|target| target.spec_hash == a.spec_hash);
        // A replica that was stopped by hand stays stopped until it is asked to start.
        let stopped_by_hand = view.status(a).is_some_and(|status| status.past.stopped_by_hand);
        (stopped_by_hand || is_good(a)) && !a.outgoing && (is_current || may_be_old)
    };
    let up: BTreeSet<String> = plan
        .assignments
        .iter()
        .filter(|assignment| is_as_wanted(assignment))
        .map(|assignment| assignment.replica.to_string())
        .collect();
    // Runs are not considered, as there may always be some.
    let is_run = |replica: &ReplicaId| plan.runs.contains_key(&replica.service);
    let waits = plan.waiting.keys();
    let mut waits =
        waits.filter(|name| !parse_replica(name).is_some_and(|id| is_ignored(revision, plan, &id)));
    let known: BTreeSet<(&ReplicaId, u64)> =
        plan.assignments.iter().map(|a| (&a.replica, a.generation.0)).collect();
    let of_app =
        |status: &ReplicaStatus| status.replica.app == revision.app && !is_run(&status.replica);
    let mut statuses = view.statuses().filter(|(_, status)| of_app(status));
    waits.all(|replica| up.contains(replica))
        && plan.assignments.iter().all(|a| is_run(&a.replica) || is_as_wanted(a))
        && statuses.all(|(_, s)| known.contains(&(&s.replica, s.generation.0)))
}

/// Returns true if a replica is stopped or paused as requested, or had already ended. A replica on a dead host counts
/// as stopped, because it stops when the host returns.
fn matches_hold(view: &ClusterView<'_>, assignment: &Assignment, held: Held) -> bool {
    let status = view.status(assignment);
    assignment.is_over()
        || status.is_some_and(|status| status.held == Some(held))
        || view.liveness(&assignment.host) == Liveness::Dead
}

/// Returns how much longer a replica has to be observed. A successful health check proves that it works. Without a
/// check, only its process is known to run, and misconfigured programs often exit shortly after the start.
fn monitor_time_left(
    view: &ClusterView<'_>,
    target: &Target<'_>,
    assignment: &Assignment,
) -> Duration {
    let status = view.status(assignment).filter(|status| status.ready && !assignment.done);
    let is_public = !target.deployment.ports.is_empty() || !target.deployment.routes.is_empty();
    let needed = match status {
        Some(status) if status.health != Health::Healthy => {
            stable_period(target.policy.monitor(), status.restarts)
        }
        // Other hosts have to learn that the replica is ready.
        Some(_) if is_public && view.hosts.len() > 1 => MIN_READY_PERIOD,
        Some(_) | None => Duration::ZERO,
    };
    needed.saturating_sub(view.ready_for(assignment))
}

/// Returns true if a deploy waits for the replica to exit. It does not wait for a gang, which may run for days.
fn runs_to_completion(target: &Target<'_>) -> bool {
    target.deployment.life == Life::OneShot && target.deployment.gang.is_none()
}

/// Returns a network of the app that a live host is still removing.
fn leftover_network<'c>(core: &'c Core, app: &AppName) -> Option<&'c NetworkName> {
    core.state().facts().find_map(|(owner, key, fact)| match (key, fact) {
        (RecordKey::Host, Fact::Host(facts))
            if core.membership().liveness(owner) != Liveness::Dead
                && !facts.stuck_networks.values().any(|owner| owner == app) =>
        {
            facts.blocks.iter().find(|block| block.app == *app).map(|block| &block.network)
        }
        _ => None,
    })
}

/// Returns a warning for each network of a removed app that Docker refuses to delete.
pub(super) fn stuck_networks(view: &ClusterView<'_>, app: &AppName) -> Vec<String> {
    let mut warnings = Vec::new();
    for facts in view.hosts.values().map(|host| host.facts) {
        for (network, _) in facts.stuck_networks.iter().filter(|(_, owner)| *owner == app) {
            warnings.push(format!(
                "network `{network}` stays on host `{}` until Docker releases it: disconnect other \
                 containers from it, or restart Docker if there are none",
                facts.name
            ));
        }
    }
    warnings
}

/// Returns true if a failure needs manual intervention: a one-shot service failed, a container cannot be created, a
/// health check cannot run, or a replica keeps crashing. Excludes updates that are about to be rolled back.
pub(super) fn has_failed(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> bool {
    const RESTART_THRESHOLD: u32 = 3;
    // The first attempts may fail because the hosts with the image are not known yet.
    const FAILURE_THRESHOLD: u32 = 4;
    let plan = plan.filter(|plan| plan.active_snapshot().is_none());
    let Some(plan) = plan.filter(|plan| plan.revision == *revision.id()) else { return false };
    let targets = current_targets(view, revision, Some(plan));
    let counts = |a: &&Assignment| {
        let service = &a.replica.service;
        let Some(target) = targets.get(service) else { return false };
        if revision.hold(service).is_some() {
            return false;
        }
        let rollout = plan.rollouts.get(service);
        let is_judged = rollout.is_some_and(|rollout| rollout.stage.is_moving())
            && target.policy.failure_action != FailureAction::Continue;
        !a.outgoing && !is_judged && target.spec_hash == a.spec_hash
    };
    plan.assignments.iter().filter(counts).any(|assignment| {
        let request = plan.requests.get(&assignment.replica.service);
        let request =
            request.filter(|progress| !progress.done && progress.request.action.restarts());
        // This failure is older than the request to restart.
        let is_old = |status: &ReplicaStatus| {
            request.is_some_and(|progress| status.request < progress.request.number)
        };
        // Other ports count as closed from the first probe on.
        let has_waited = |status: &ReplicaStatus| {
            let service = &status.replica.service;
            let ports = revision.deployment(service).map(|it| awaited_ports(revision, service, it));
            status.health == Health::None && ports.is_some_and(|ports| !ports.is_empty())
        };
        let status = view.status(assignment).filter(|status| !is_old(status));
        status.is_some_and(|status| match status.phase {
            Phase::Failed => status.container.is_some() || status.failures >= FAILURE_THRESHOLD,
            Phase::Backoff => status.restarts >= RESTART_THRESHOLD,
            // A program that runs for a while before each exit is hardly ever seen in its backoff.
            Phase::Running => {
                let keeps_crashing = status.restarts > RESTART_THRESHOLD && status.past.never_ready;
                status.past.check_cannot_run
                    || keeps_crashing && !status.ready
                    || status.failures > 0 && has_waited(status) && status.past.listens_nowhere()
            }
            Phase::Pending
            | Phase::Pulling
            | Phase::Starting
            | Phase::Stopping
            | Phase::Completed => false,
        })
    })
}

/// Returns a warning for each site whose port is closed in a replica that listens on other ports.
pub(super) fn closed_sites(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: &Plan,
) -> BTreeSet<String> {
    let statuses = plan.assignments.iter().filter_map(|assignment| view.status(assignment));
    let mut warnings = BTreeSet::new();
    for status in statuses.filter(|status| status.ready && !status.past.listens_nowhere()) {
        let service = &status.replica.service;
        for route in revision.deployments.get(service).into_iter().flat_map(|it| &it.routes) {
            let Some(port) = route.port.filter(|port| status.past.closed_ports.contains(port))
            else {
                continue;
            };
            warnings.extend(route.hosts.iter().map(|host| {
                format!("site `{host}` leads to port {port} of `{service}`, which accepts no connections")
            }));
        }
    }
    warnings
}

/// Returns a warning for each service with a replica that listens on none of its ports.
pub(super) fn closed_ports(view: &ClusterView<'_>, plan: &Plan) -> BTreeSet<String> {
    let statuses = plan.assignments.iter().filter_map(|assignment| view.status(assignment));
    let warning = |status: &ReplicaStatus| {
        let ports = Vec::from_iter(status.past.closed_ports.iter().map(u16::to_string));
        let (service, ports) = (&status.replica.service, ports.join(" or "));
        format!("service `{service}` is running, but accepts no connections on port {ports}")
    };
    statuses.filter(|status| status.ready && status.past.listens_nowhere()).map(warning).collect()
}
