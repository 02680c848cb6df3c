//! Pure functions from the state of a cluster to the responses of the API. This file describes apps and their replicas.

mod age;
pub mod arrivals;
mod autoscaling;
mod completion;
pub mod data_loss;
mod deprecated;
pub mod egress;
mod errors;
pub mod failback;
pub mod history;
mod host_list;
pub mod hosts;
pub mod ingress;
mod inventory;
pub mod missing_data;
pub mod networks;
pub mod preview;
pub mod protection;
mod reachability;
mod replicas;
mod rollouts;
mod shorten;
pub mod snapshots;
pub mod sources;
pub mod standbys;
pub mod sync;
pub mod whatif;
pub mod witness;

use std::collections::{BTreeMap, BTreeSet};

pub use self::age::format_age;
pub use self::autoscaling::autoscale;
use self::autoscaling::scaling;
use self::completion::{
    RolloutProgress, all_started, closed_ports, closed_sites, has_failed, leftover_replicas,
    monitored_services, rollout_progress, stuck_networks,
};
pub use self::errors::{revision_error, too_old};
pub use self::host_list::host_list;
pub use self::replicas::waiting_reason;
use self::replicas::{
    failed_move, from_status, image, parse_replica, set_lan_addresses, waiting_view,
};
use self::rollouts::{current_targets, rollout};
pub use self::shorten::shorten;
use self::standbys::annotate_standbys;
pub use crate::deprecated::views::*;
use muster_api::{ApiError, AppDetail, AppSummary, ReplicaView, ServiceView};
use muster_logic::autoscale::hosts as host_autoscaler;
use muster_logic::core::{Core, Now};
use muster_logic::placement::drain::{DrainOutcome, drain_outcomes};
use muster_logic::placement::schedule::lost_port;
use muster_logic::plan::targets::Target;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_logic::volumes::shares;
use muster_model::{
    AppName, Assignment, Availability, Held, HostId, Intent, Phase, Plan, ReplicaId, ReplicaStatus,
    Replicas, Route, SealedRevision, ServiceName, Stage, Waiting, WallSeconds,
};

/// Returns every app that is running or being removed.
pub fn apps(core: &Core) -> Vec<AppSummary> {
    let view = core.view();
    let apps = core.state().apps().filter_map(|app| {
        let revision = core.state().winner(app)?;
        let summary = summary(core, &view, app, revision);
        let gone = revision.intent != Intent::Run && leftover_replicas(core, app) == 0;
        (!gone).then_some(summary)
    });
    apps.collect()
}

/// Marks replicas that are waiting for the provider to add a host.
fn annotate_pending_hosts(view: &ClusterView<'_>, replicas: &mut [ReplicaView]) {
    if !replicas.iter().any(|replica| replica.stuck) {
        return;
    }
    let awaited = host_autoscaler::awaited(view, view.state.provider(), view.state.fleet());
    for replica in
        replicas.iter_mut().filter(|replica| awaited.contains(&replica.replica.to_string()))
    {
        replica.stuck = false;
        replica.reason.get_or_insert_default().push_str("; the provider is adding a host");
    }
}

/// Returns an app.
pub fn app(core: &Core, app: &AppName, wall: WallSeconds) -> Result<AppDetail, ApiError> {
    app_at(core, app, Now { wall, ..Now::default() })
}

/// Like [`app`], but as of `now`. The core's clock only advances on events, so it lags on an idle host.
pub fn app_at(core: &Core, app: &AppName, now: Now) -> Result<AppDetail, ApiError> {
    let revision = core.state().winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let (view, wall) = (core.view_at(now.moment), now.wall);
    let plan = view.plans.get(app).copied();
    let mut replicas = replicas(&view, revision, plan, wall);
    annotate_drains(&view, &mut replicas);
    annotate_pending_hosts(&view, &mut replicas);
    annotate_standbys(&view, revision, plan, wall, &mut replicas);
    failback::annotate(&view, revision, wall, &mut replicas);
    let services = services(&view, app, revision, plan);
    let summary = summary(core, &view, app, revision);
    let progress = rollout_progress(core, &view, app, revision, plan);
    let watched_ms = match progress {
        RolloutProgress::Monitoring(left) => {
            Some(u64::try_from(left.as_millis()).unwrap_or(u64::MAX))
        }
        RolloutProgress::InProgress | RolloutProgress::Settled => None,
    };
    let settled = progress == RolloutProgress::Settled;
    let started = all_started(&view, revision, plan);
    let watched = if settled { None } else { monitored_services(&view, revision, plan) };
    let watched = watched.into_iter().flatten().collect();
    let failed = has_failed(&view, revision, plan);
    let mut warnings = match revision.intent {
        Intent::Run => plan.map_or(Vec::new(), |it| reachability::warnings(&view, revision, it)),
        Intent::Remove | Intent::RemoveWithVolumes => stuck_networks(&view, app),
    };
    warnings.extend(plan.into_iter().flat_map(|plan| closed_ports(&view, plan)));
    warnings.extend(plan.into_iter().flat_map(|plan| closed_sites(&view, revision, plan)));
    warnings.extend(snapshots::automatic_rollback(&view, app));
    Ok(AppDetail {
        summary,
        replicas,
        services,
        settled,
        started,
        watched_ms,
        watched,
        failed,
        warnings,
        reduced_protection: sync::warnings(&view, revision, plan),
        snapshot: snapshots::status(revision, plan),
    })
}

/// Returns every replica on a host, by host name.
pub fn replicas_on(core: &Core, host: &str, wall: WallSeconds) -> Vec<ReplicaView> {
    let view = core.view();
    let mut all = Vec::new();
    for app in core.state().apps() {
        let Some(revision) = core.state().winner(app) else { continue };
        let of_app = replicas(&view, revision, view.plans.get(app).copied(), wall);
        all.extend(of_app.into_iter().filter(|replica| replica.host == host));
    }
    annotate_drains(&view, &mut all);
    all
}

/// Returns the services of every running app.
pub fn all_services(core: &Core) -> Vec<(AppName, Vec<ServiceView>)> {
    let view = core.view();
    let apps = core.state().apps().filter_map(|app| {
        let revision = core.state().winner(app).filter(|winner| winner.intent == Intent::Run)?;
        Some((app.clone(), services(&view, app, revision, view.plans.get(app).copied())))
    });
    apps.collect()
}

/// Explains why replicas are still on drained hosts.
fn annotate_drains(view: &ClusterView<'_>, replicas: &mut [ReplicaView]) {
    let drained = view.hosts.iter().filter(|(_, h)| h.availability() == Availability::Drain);
    for (id, host) in drained {
        let name = &host.facts.name;
        let outcomes: BTreeMap<ReplicaId, DrainOutcome> =
            drain_outcomes(view, id).into_iter().collect();
        for replica in replicas.iter_mut().filter(|replica| replica.host == *name) {
            let message = match outcomes.get(&replica.replica) {
                Some(DrainOutcome::HasData { data, .. }) => {
                    format!("its local data `{data}` keeps it on `{name}`, which is being drained")
                }
                Some(DrainOutcome::NoHostFits(_)) => {
                    format!("`{name}` is being drained, but no other host is suitable")
                }
                Some(DrainOutcome::Moves(_) | DrainOutcome::Ends) => {
                    format!("is moving off `{name}`, which is being drained")
                }
                None => continue,
            };
            // The reason why the replica is not running is more important.
            replica.reason.get_or_insert(message);
        }
    }
}

/// Returns the current revision of an app.
///
/// # Errors
///
/// If the app does not exist.
pub fn revision(state: &State, app: &AppName) -> Result<SealedRevision, ApiError> {
    state.winner(app).cloned().ok_or_else(|| ApiError::unknown_app(app))
}

fn summary(
    core: &Core,
    view: &ClusterView<'_>,
    app: &AppName,
    revision: &SealedRevision,
) -> AppSummary {
    let plan = view.plans.get(app).copied();
    let services = services(view, app, revision, plan);
    AppSummary {
        app: app.clone(),
        revision: revision.id().clone(),
        sequence: revision.sequence,
        intent: revision.intent,
        wanted: services.iter().map(|service| service.wanted).sum(),
        ready: services.iter().map(|service| service.ready).sum(),
        conflicts: core.state().conflicts(app),
        coordinator: Some(core.coordinator(app).clone()),
    }
}

fn services(
    view: &ClusterView<'_>,
    app: &AppName,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> Vec<ServiceView> {
    let one = |(service, target): (&&ServiceName, &Target<'_>)| {
        let addresses = plan.map(|plan| plan.addresses.as_slice()).unwrap_or_default();
        let addresses = addresses.iter().filter(|address| address.service == **service);
        let assignments: Vec<&Assignment> = of_service(plan, service).collect();
        let up = assignments.iter().filter(|a| view.is_up(a));
        let completed = assignments.iter().filter(|a| has_completed(view, a));
        let deployment = &target.deployment;
        let waiting = plan.map_or(0, |plan| count_waiting(plan, app, service));
        let held = revision.hold(service).map(|hold| hold.state);
        let wanted = match deployment.replicas {
            _ if held.is_some_and(Held::is_stopped) => 0,
            Replicas::Count(count) => count,
            Replicas::Global => (assignments.len() + waiting) as u32,
        };
        ServiceView {
            service: (*service).clone(),
            addresses: addresses.map(|a| (a.network.clone(), a.address)).collect(),
            ports: deployment.ports.clone(),
            urls: deployment.routes.iter().flat_map(Route::urls).collect(),
            ready: (up.count() as u32).min(wanted),
            wanted,
            completed: (completed.count() as u32).min(wanted),
            rollout: plan.and_then(|plan| rollout(view, revision, plan, service)),
            scaling: scaling(revision, plan, service),
            held,
        }
    };
    current_targets(view, revision, plan).iter().map(one).collect()
}

fn has_completed(view: &ClusterView<'_>, assignment: &Assignment) -> bool {
    let status = view.status(assignment);
    assignment.done || status.is_some_and(|status| status.phase == Phase::Completed)
}

fn count_waiting(plan: &Plan, app: &AppName, service: &ServiceName) -> usize {
    let prefix = format!("{app}/{service}/");
    let assigned: BTreeSet<String> =
        plan.assignments.iter().map(|a| a.replica.to_string()).collect();
    plan.waiting.keys().filter(|key| key.starts_with(&prefix) && !assigned.contains(*key)).count()
}

fn of_service<'p>(
    plan: Option<&'p Plan>,
    service: &'p ServiceName,
) -> impl Iterator<Item = &'p Assignment> {
    let assignments = plan.map(|plan| plan.of_service(service)).unwrap_or_default();
    assignments.iter().filter(|a| !a.outgoing)
}

fn replicas(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
    wall: WallSeconds,
) -> Vec<ReplicaView> {
    let mut seen: BTreeSet<(ReplicaId, u64)> = BTreeSet::new();
    let mut all = Vec::new();
    let assignments = plan.map(|plan| plan.assignments.as_slice()).unwrap_or_default();
    let targets = current_targets(view, revision, plan);
    let is_over = |a: &Assignment| {
        plan.and_then(|plan| plan.run(&a.replica)).is_some_and(|run| run.state.is_over())
    };
    for assignment in assignments {
        seen.insert((assignment.replica.clone(), assignment.generation.0));
        if is_over(assignment) {
            // A finished run's container is kept for its logs, and `muster job ls` shows it.
            continue;
        }
        let target = targets.get(&assignment.replica.service);
        let is_run = plan.is_some_and(|plan| plan.run(&assignment.replica).is_some());
        let is_wanted = target.is_some_and(|target| target.spec_hash == assignment.spec_hash);
        let mut shown = assigned_view(view, revision, plan, assignment, wall);
        shown.current = !assignment.outgoing && (is_wanted || is_run);
        all.push(shown);
    }
    let others = view.statuses().filter(|(_, status)| status.replica.app == revision.app);
    let mut others: Vec<(&HostId, &ReplicaStatus)> = others.collect();
    others.sort_by_key(|(host, status)| (&status.replica, status.generation, *host));
    for (host, status) in others {
        if seen.insert((status.replica.clone(), status.generation.0)) {
            all.push(from_status(view, revision, host, status, wall));
        }
    }
    let shown: BTreeSet<ReplicaId> = all.iter().map(|view| view.replica.clone()).collect();
    for (name, reason) in plan.iter().flat_map(|plan| &plan.waiting) {
        let replica = parse_replica(name).filter(|replica| !shown.contains(replica));
        if let Some(replica) = replica {
            let mut shown = waiting_view(view, revision, replica, waiting_reason(view, reason));
            shown.stuck = reason.needs_somebody();
            all.push(shown);
        }
    }
    all.sort_by(|a, b| a.replica.cmp(&b.replica));
    all
}

fn assigned_view(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
    assignment: &Assignment,
    wall: WallSeconds,
) -> ReplicaView {
    let waits = plan.and_then(|plan| plan.waiting.get(&assignment.replica.to_string()));
    let mut shown = match view.status(assignment) {
        Some(status) => from_status(view, revision, &assignment.host, status, wall),
        None => waiting_view(view, revision, assignment.replica.clone(), String::new()),
    };
    shown.host = view.host_name(&assignment.host);
    set_lan_addresses(view, assignment, &mut shown);
    let deployment = revision.deployment(&assignment.replica.service);
    let host = view.hosts.get(&assignment.host);
    if let Some((port, protocol)) = deployment.zip(host).and_then(|(one, on)| lost_port(one, on)) {
        // The replica is running but unreachable on this port. The reason why it is not running would be more
        // important.
        let (protocol, name) = (protocol.as_str(), &shown.host);
        let message = format!("port {port}/{protocol} on `{name}` is in use by another program");
        shown.reason.get_or_insert(message);
    }
    if let Some(waits) = waits {
        let rollout = plan.and_then(|plan| plan.rollouts.get(&assignment.replica.service));
        let is_canary = rollout.is_some_and(|rollout| rollout.stage == Stage::Canary);
        shown.reason = Some(match waits {
            Waiting::RollingUpdate if is_canary => {
                "waiting for `muster rollout promote`".to_owned()
            }
            waits => waiting_reason(view, waits),
        });
        shown.stuck = waits.needs_somebody();
    } else if let Some(pull) = view.pull_status(assignment).filter(|pull| !pull.done) {
        let service = &assignment.replica.service;
        let image = image(view, revision, service, revision.container_hash(service));
        let problem = pull.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        shown.reason = Some(format!("pulling `{image}` for its successor{problem}"));
        shown.stuck = pull.failure().is_some();
    } else if let Some(message) = plan.and_then(|plan| failed_move(view, plan, assignment)) {
        // The reason why the replica is not running is more important.
        shown.reason.get_or_insert(message);
    } else if shown.phase.is_none() {
        shown.reason = Some("its host has not reported a status yet".to_owned());
    }
    shown.reason = shares::explain(view, assignment).or(shown.reason);

    missing_data::annotate(view, revision, assignment, &mut shown);
    shown
}
