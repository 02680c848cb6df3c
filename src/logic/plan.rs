//! Decisions of an app's coordinator: which replica runs where, and with which generation.
//!
//! A pure function of the view: every host computes the same plan from the same view, and returns none if the desired
//! state is already reached.
//!
//! - Existing replicas: [`eviction`] leaves them in place, [`rejoin`] handles hosts that come back, [`moves`] cancels
//!   moves that fail, and [`global`] removes duplicate replicas of global services.
//! - Desired specs: [`rollout_health`] evaluates rollouts; [`rollout`] and [`reload`] replace replicas with other
//!   specs, and [`probation`] catches those that crash later.
//! - Missing replicas: [`fill`] places them with [`place`], after their dependencies ([`dependencies`]) and one-time
//!   init containers ([`one_time_init`]). [`failover_limit`] slows this down after a mass failure. [`volume_affinity`]
//!   keeps replicas with the data of their service, [`replica_data`] with their own, and [`pods`] with those whose
//!   network they share. [`preferences`] keeps them near devices and services on the host's network.
//! - Projects: [`limits`] holds back replicas that would exceed a project's limits.
//! - Requests of users: [`requests`] stops, starts and restarts containers in order.
//! - Failed hosts with data: [`takeover`] continues with standby copies.
//! - Updates that can be undone with their data: [`snapshot`].
//! - Others: [`gang`] scheduling, [`runs`] of jobs, service [`addresses`], and [`rebalance`], which moves running
//!   replicas.

mod addresses;
mod dependencies;
mod eviction;
mod failover_limit;
mod fill;
pub mod gang;
mod global;
mod limits;
mod moves;
mod never_ready;
mod one_time_init;
mod place;
mod pods;
mod preferences;
mod probation;
mod rebalance;
mod rejoin;
pub mod reload;
pub(super) mod replica_data;
mod replica_failure;
mod requests;
mod rollout;
mod rollout_health;
pub mod runs;
mod snapshot;
pub(crate) mod successors;
mod takeover;
pub mod targets;
pub(super) mod volume_affinity;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::failover_limit::starts_left;
use self::limits::QuotaUsage;
use self::moves::prune_cancelled;
use self::rollout_health::{Evaluation, evaluate};
use self::targets::{Targets, reserve_sizes, spec_of, targets};
use super::autoscale;
use super::view::ClusterView;
use crate::autoscale::vertical::{carried_on, reserve};
use crate::ingress::proxies::behind_proxy;
use crate::placement::schedule::{Load, Ranking};
use muster_model::{
    AppName, Assignment, DataSnapshot, GangState, Generation, Hold, HostId, Intent, Moment,
    MoveBackoff, Plan, ReplicaId, RequestProgress, RevisionId, Rollout, Runs, Scaling,
    SealedRevision, ServiceAddress, ServiceName, Sizing, SnapshotProgress, SnapshotStage, Stage,
    Takeover, Waiting, WallSeconds,
};

/// Result of planning an app.
#[derive(Debug, Clone, Default)]
pub struct Decision {
    /// The next plan, or `None` if the current one stays valid.
    pub plan: Option<Plan>,
    /// Time after which the result may change without any other event.
    pub again: Option<Duration>,
}

/// Returns the next plan of `app` for `revision`, or `None` if the current one stays valid.
pub fn plan(view: &ClusterView<'_>, app: &AppName, revision: &SealedRevision) -> Option<Plan> {
    decide(view, app, revision, load_of_others(view, Some(app))).plan
}

/// Like [`plan`], for a caller that knows the load of hosts from other apps, and can be called again later.
pub fn decide(
    view: &ClusterView<'_>,
    app: &AppName,
    revision: &SealedRevision,
    load_of_others: Load,
) -> Decision {
    let previous = view.plans.get(app).copied();
    let rivals: Vec<&Plan> = previous.map(|plan| view.rivals(plan).collect()).unwrap_or_default();
    let Evaluation { rollouts, probations, requeue_after: again } =
        evaluate(view, revision, previous, &rivals);
    let scalings = scalings(view, revision, previous);
    let sizes = sizes(view, revision, previous);
    let (mut wanted, mut formers) = (
        targets(view.state, revision, &rollouts, &scalings),
        previous_specs(view, revision, &rollouts),
    );
    // Companions are placed together with their main services.
    for targets in [&mut wanted, &mut formers] {
        targets.retain(|service, _| revision.main_of(service) == *service);
        reserve_sizes(targets, &sizes);
    }
    let mut planner = Planner::new(view, app, revision, (&wanted, &formers), load_of_others);
    (planner.rollouts, planner.requeue_after, planner.previous) = (rollouts, again, previous);
    planner.load_previous(rivals);
    planner.record_won_takeovers();
    match revision.intent {
        Intent::Run => {
            planner.take_over();
            planner.keep();
            planner.keep_gangs();
            planner.wind_down();
            planner.init_quota_usage(&sizes);
            planner.set_preferences();
            planner.pin_volumes();
            planner.advance_snapshot();
            // Replicas are replaced once they have stopped, so that old and new replicas never run side by side.
            if !matches!(
                planner.snapshot_stage(),
                SnapshotStage::Stopping | SnapshotStage::Failing | SnapshotStage::StoppingToRestore
            ) {
                planner.update();
            }
            planner.fill();
            planner.reconcile_runs();
            planner.apply_holds();
            planner.dispatch_requests();
            planner.drop_outgoing();
            planner.rebalance();
        }
        Intent::Remove => {
            planner.take_over_while_down();
            planner.advance_snapshot();
            planner.wind_down();
            planner.clear_runs();
        }
        Intent::RemoveWithVolumes => {
            planner.advance_snapshot();
            planner.wind_down();
            planner.clear_runs();
            planner.forget_deleted_volumes();
        }
    }
    let (again, overruled) = (planner.requeue_after, !planner.concurrent_plans.is_empty());
    let next = Plan { probations, ..planner.finish(scalings, sizes) };
    let stands = !overruled && previous.is_some_and(|previous| same_content(previous, &next));
    Decision { plan: (!stands).then_some(next), again }
}

/// Returns true if two plans have the same content. Ignores their author and time.
fn same_content(a: &Plan, b: &Plan) -> bool {
    let Plan {
        app,
        number: _,
        coordinator: _,
        revision,
        intent,
        assignments,
        addresses,
        waiting,
        pins,
        takeovers,
        retired: _,
        seen: _,
        rollouts,
        probations,
        undone,
        never_ready,
        scalings,
        sizes,
        runs,
        gangs,
        setbacks,
        given_up,
        asked,
        away,
        held,
        requests,
        snapshot,
        snapshots,
        behind_proxy,
        closed: _,
    } = a;
    let same_sizes = sizes.len() == b.sizes.len()
        && sizes.iter().zip(&b.sizes).all(|(a, b)| a.0 == b.0 && a.1.is_same(b.1));
    let same_scalings = scalings.len() == b.scalings.len()
        && scalings.iter().zip(&b.scalings).all(|(a, b)| a.0 == b.0 && a.1.is_same(b.1));
    *app == b.app
        && *revision == b.revision
        && *intent == b.intent
        && *assignments == b.assignments
        && *addresses == b.addresses
        && *waiting == b.waiting
        && *pins == b.pins
        && *takeovers == b.takeovers
        && *rollouts == b.rollouts
        && *probations == b.probations
        && *undone == b.undone
        && *never_ready == b.never_ready
        && same_scalings
        && same_sizes
        && *runs == b.runs
        && *gangs == b.gangs
        && *setbacks == b.setbacks
        && *given_up == b.given_up
        && *asked == b.asked
        && *away == b.away
        && *held == b.held
        && *requests == b.requests
        && *snapshot == b.snapshot
        && *snapshots == b.snapshots
        && *behind_proxy == b.behind_proxy
}

/// Returns the number of replicas of autoscaled services: from the coordinator's state, or for previews from the last
/// plan.
fn scalings(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    previous: Option<&Plan>,
) -> BTreeMap<ServiceName, Scaling> {
    if let Some(kept) = view.scalings {
        return kept.clone();
    }
    let (moment, wall) = (Moment::default(), WallSeconds::default());
    let scalers = autoscale::with_rules(revision).map(|(service, rules, replicas)| {
        let before = previous.and_then(|plan| plan.scalings.get(service));
        let mut scaler = autoscale::scaler(rules, replicas, before, moment);
        scaler.heed(rules, (moment, wall));
        (service.clone(), scaler.scaling(moment))
    });
    scalers.collect()
}

/// Returns the limits of vertically scaled services: from the coordinator's state, or else from the last plan.
fn sizes(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    previous: Option<&Plan>,
) -> BTreeMap<ServiceName, Sizing> {
    if revision.intent != Intent::Run {
        return BTreeMap::new();
    }
    let before = previous.map(|plan| &plan.sizes);
    view.sizes.cloned().unwrap_or_else(|| carried_on(revision, before.unwrap_or(&BTreeMap::new())))
}

/// Returns the previous specs of deployments whose new specs are not proven yet.
fn previous_specs<'a>(
    view: &ClusterView<'a>,
    revision: &'a SealedRevision,
    rollouts: &BTreeMap<ServiceName, Rollout>,
) -> Targets<'a> {
    let forth = rollouts.iter().filter(|(_, rollout)| !rollout.stage.is_back());
    let back = forth.map(|(service, rollout)| {
        (service.clone(), Rollout { stage: Stage::RollingBack, ..rollout.clone() })
    });
    let back: BTreeMap<ServiceName, Rollout> = back.collect();
    let mut formers = targets(view.state, revision, &back, &BTreeMap::new());
    formers.retain(|service, _| back.contains_key(*service));
    formers
}

/// Returns the load of all hosts from apps other than `except`.
pub fn load_of_others(view: &ClusterView<'_>, except: Option<&AppName>) -> Load {
    let mut load = Load::default();
    for (app, plan) in &view.plans {
        if Some(*app) == except {
            continue;
        }
        for assignment in &plan.assignments {
            // A completed run uses no resources.
            let is_over = plan.run(&assignment.replica).is_some_and(|run| run.state.is_over());
            let deployment = spec_of(view.state, plan, assignment).filter(|_| !is_over);
            if let Some(mut deployment) = deployment {
                let Assignment { host, replica, devices, .. } = assignment;
                if plan.sizes.contains_key(&replica.service) {
                    let own = deployment.container.resources;
                    let size = plan.size(&replica.service);
                    reserve(deployment.to_mut(), [(&own, size)].into_iter());
                }
                load.add(host, replica, &deployment, devices);
            }
        }
    }
    load
}

/// A plan under construction: the input, and the decisions so far. Each module below implements the steps of one
/// decision.
struct Planner<'a> {
    view: &'a ClusterView<'a>,
    app: &'a AppName,
    revision: &'a SealedRevision,
    /// The desired state of each deployment.
    targets: &'a Targets<'a>,
    /// The previous state that some of the deployments' replicas still have.
    old_targets: &'a Targets<'a>,
    rollouts: BTreeMap<ServiceName, Rollout>,
    previous: Option<&'a Plan>,
    /// Plans of other coordinators that the previous one did not know: made during a partition.
    concurrent_plans: Vec<&'a Plan>,
    load: Load,
    /// Usage of the project's limits; `None` if the project has none.
    quota: Option<QuotaUsage>,
    /// The highest generation of each replica in any plan or on any host.
    highest: BTreeMap<&'a ReplicaId, Generation>,
    assignments: BTreeMap<ReplicaId, Assignment>,
    /// Replicas that have to be replaced although their spec is current.
    stale: BTreeSet<ReplicaId>,
    /// Old replicas that run until their successor is ready.
    outgoing: Vec<Assignment>,
    waiting: BTreeMap<String, Waiting>,
    pins: BTreeMap<String, HostId>,
    /// See [`Plan::takeovers`].
    takeovers: BTreeMap<String, Takeover>,
    /// Number of replicas of dead hosts that may still be started; `None` without a mass failure.
    failover_budget: Option<usize>,
    /// Number of replicas placed by this plan.
    n_placed: usize,
    /// The ranked hosts for the last placed deployment, which is usually also the next to be placed.
    ranking: Option<((ServiceName, RevisionId), Ranking<'a>)>,
    requeue_after: Option<Duration>,
    runs: BTreeMap<ServiceName, Runs>,
    gangs: BTreeMap<ServiceName, GangState>,
    move_backoffs: BTreeMap<ServiceName, BTreeMap<HostId, MoveBackoff>>,
    /// Generations of failed moves that are higher than the current generations, by service and index.
    abandoned: BTreeMap<ServiceName, BTreeMap<u32, Generation>>,
    /// The last processed request of each host.
    handled_requests: BTreeMap<HostId, u64>,
    /// Former replicas on dead hosts.
    stranded: Vec<Assignment>,
    /// See [`Plan::held`].
    held: BTreeMap<ServiceName, Hold>,
    /// See [`Plan::requests`].
    requests: BTreeMap<ServiceName, RequestProgress>,
    /// See [`Plan::snapshot`].
    snapshot: Option<SnapshotProgress>,
    /// See [`Plan::snapshots`].
    snapshots: Vec<DataSnapshot>,
    /// Cache by service and two revisions of whether containers only differ in their files, as thousands of replicas
    /// may need it.
    reloadable: BTreeMap<(ServiceName, RevisionId, RevisionId), bool>,
}

impl<'a> Planner<'a> {
    fn new(
        view: &'a ClusterView<'a>,
        app: &'a AppName,
        revision: &'a SealedRevision,
        (targets, old_targets): (&'a Targets<'a>, &'a Targets<'a>),
        mut load: Load,
    ) -> Self {
        let failover_budget = starts_left(view);
        load.brake = failover_budget.is_some();
        Self {
            view,
            app,
            revision,
            targets,
            old_targets,
            rollouts: BTreeMap::new(),
            previous: None,
            concurrent_plans: Vec::new(),
            load,
            quota: None,
            highest: BTreeMap::new(),
            assignments: BTreeMap::new(),
            stale: BTreeSet::new(),
            outgoing: Vec::new(),
            waiting: BTreeMap::new(),
            pins: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            failover_budget,
            n_placed: 0,
            ranking: None,
            requeue_after: None,
            runs: BTreeMap::new(),
            gangs: BTreeMap::new(),
            move_backoffs: BTreeMap::new(),
            abandoned: BTreeMap::new(),
            handled_requests: BTreeMap::new(),
            stranded: Vec::new(),
            held: BTreeMap::new(),
            requests: BTreeMap::new(),
            snapshot: None,
            snapshots: Vec::new(),
            reloadable: BTreeMap::new(),
        }
    }

    /// Loads the previous plan, the plans from other sides of a partition, and the state reported by hosts.
    fn load_previous(&mut self, rivals: Vec<&'a Plan>) {
        for plan in self.previous.into_iter().chain(rivals.iter().copied()) {
            for assignment in plan.assignments.iter().chain(&plan.away) {
                Generation::raise(&mut self.highest, &assignment.replica, assignment.generation);
                let given_up = plan.given_up.get(&assignment.replica.service);
                if let Some(given_up) = given_up.and_then(|all| all.get(&assignment.replica.index))
                {
                    Generation::raise(&mut self.highest, &assignment.replica, *given_up);
                }
            }
            for (volume, host) in plan.pins.iter().filter(|(_, h)| !self.view.state.is_removed(h)) {
                self.pins.entry(volume.clone()).or_insert_with(|| host.clone());
            }
        }
        let statuses = self.view.statuses().filter(|(_, status)| status.replica.app == *self.app);
        for (_, status) in statuses {
            Generation::raise(&mut self.highest, &status.replica, status.generation);
        }
        self.concurrent_plans = rivals;
        self.load_takeovers();
        self.load_runs();
    }

    /// Returns the assignments of a service, except for outgoing replicas.
    fn of_service(&self, service: &ServiceName) -> impl Iterator<Item = &Assignment> {
        let first = ReplicaId { app: self.app.clone(), service: service.clone(), index: 0 };
        let service = service.clone();
        let from = self.assignments.range(first..).map(|(_, assignment)| assignment);
        from.take_while(move |assignment| assignment.replica.service == service)
    }

    fn replica(&self, service: &ServiceName, index: u32) -> ReplicaId {
        ReplicaId { app: self.app.clone(), service: service.clone(), index }
    }

    /// Returns the addresses of services, including removed services while they still have a replica.
    fn addresses(&self) -> Vec<ServiceAddress> {
        let before = self.previous.map(|plan| plan.addresses.as_slice()).unwrap_or_default();
        let mut all = match self.revision.intent {
            Intent::Run => addresses::allocate(self.view, self.app, self.targets, before),
            Intent::Remove | Intent::RemoveWithVolumes => Vec::new(),
        };
        let is_kept = |service: &ServiceName| {
            self.is_removed(service) && self.of_service(service).next().is_some()
        };
        all.extend(before.iter().filter(|address| is_kept(&address.service)).cloned());
        all
    }

    fn finish(
        mut self,
        scalings: BTreeMap<ServiceName, Scaling>,
        sizes: BTreeMap<ServiceName, Sizing>,
    ) -> Plan {
        let addresses = self.addresses();
        let companions = self.companions();
        let away = self.away_with_companions();
        let plans = || self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        let mut seen = self.previous.map(|plan| plan.seen.clone()).unwrap_or_default();
        for (coordinator, plan) in self.view.plans_of(self.app) {
            let number = seen.entry(coordinator.clone()).or_default();
            *number = plan.number.max(*number);
        }
        let highest = seen.values().copied().max().unwrap_or_default();
        let before = plans().flat_map(|plan| &plan.assignments);
        let companion_ids: BTreeSet<&ReplicaId> =
            companions.iter().map(|companion| &companion.replica).collect();
        let is_there = |a: &Assignment| {
            self.assignments.contains_key(&a.replica) || companion_ids.contains(&a.replica)
        };
        let left = before.filter(|a| !is_there(a));
        let left = left.map(|a| a.generation.max(self.cancelled_generation(&a.replica)));
        let retired = plans().map(|plan| plan.retired).chain(left).max().unwrap_or_default();
        let mut undone =
            rollbacks((self.view, self.app), self.revision, self.previous, &self.rollouts);
        undone.extend(self.snapshot.as_ref().and_then(snapshot::undone));
        let mut assignments: Vec<Assignment> = self.assignments.into_values().collect();
        assignments.extend(self.outgoing);
        assignments.extend(companions);
        assignments.sort_by(|a, b| (&a.replica, a.generation).cmp(&(&b.replica, b.generation)));
        prune_cancelled(&mut self.abandoned, &assignments);
        let never_ready =
            self.previous.map(|it| never_ready::services(self.view, it, &assignments));
        Plan {
            app: self.app.clone(),
            number: highest.saturating_add(1),
            coordinator: self.view.me.clone(),
            revision: self.revision.id().clone(),
            intent: self.revision.intent,
            assignments,
            addresses,
            waiting: self.waiting,
            pins: self.pins,
            takeovers: self.takeovers,
            retired,
            seen,
            rollouts: self.rollouts,
            probations: BTreeMap::new(),
            undone,
            never_ready: never_ready.unwrap_or_default(),
            scalings,
            sizes,
            runs: self.runs,
            gangs: self.gangs,
            setbacks: self.move_backoffs,
            given_up: self.abandoned,
            asked: self.handled_requests,
            away,
            held: self.held,
            requests: self.requests,
            snapshot: self.snapshot,
            snapshots: self.snapshots,
            behind_proxy: behind_proxy(
                self.view,
                self.revision,
                self.previous,
                &self.concurrent_plans,
            ),
            closed: false,
        }
    }
}

/// Returns what was rolled back of each revision, for `muster history`.
fn rollbacks(
    (view, app): (&ClusterView<'_>, &AppName),
    revision: &SealedRevision,
    previous: Option<&Plan>,
    rollouts: &BTreeMap<ServiceName, Rollout>,
) -> BTreeMap<RevisionId, String> {
    let mut undone = previous.map(|plan| plan.undone.clone()).unwrap_or_default();
    undone.retain(|id, _| view.state.revision(app, id).is_some());
    let back = rollouts.iter().filter(|(_, rollout)| rollout.stage.is_back());
    let messages: Vec<String> = back
        .map(|(service, rollout)| {
            format!("`{service}`: {}", rollout.reason.as_deref().unwrap_or("it failed"))
        })
        .collect();
    if !messages.is_empty() {
        undone.insert(revision.id().clone(), messages.join("; "));
    }
    undone
}

#[cfg(test)]
mod tests;
