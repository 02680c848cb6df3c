//! Evaluates rollouts: which new replicas are healthy, which have failed, and whether to continue, pause or roll back.
//! Does not replace replicas; [`super::rollout`] implements the decisions.
//!
//! The [`Rollout`] in the plan contains everything that the next coordinator needs. Only the time for which replicas
//! have been ready starts again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::probation;
use super::reload::{has_current_files, reload_monitor_period};
use super::replica_failure::{EXIT_THRESHOLD, failure, keeps_crashing};
use crate::host::backoff::stable_period;
use crate::view::ClusterView;
use muster_model::{
    Assignment, Deployment, FailureAction, Former, Liveness, Phase, Plan, Probation, PullStatus,
    Rollout, RolloutOrder, SealedRevision, ServiceName, Stage, UpdatePolicy,
};

#[derive(Debug, Default)]
pub(super) struct Evaluation {
    /// State of each rollout in progress.
    pub(super) rollouts: BTreeMap<ServiceName, Rollout>,
    /// See [`Plan::probations`].
    pub(super) probations: BTreeMap<ServiceName, Probation>,
    /// Time after which the result may change without any other event.
    pub(super) requeue_after: Option<Duration>,
}

/// Evaluates every rollout for `revision`, and starts the necessary rollouts.
pub(super) fn evaluate(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    previous: Option<&Plan>,
    rivals: &[&Plan],
) -> Evaluation {
    let mut evaluator = Evaluator { view, revision, requeue_after: None };
    let (mut rollouts, mut probations) = (BTreeMap::new(), BTreeMap::new());
    let Some(previous) = previous else { return Evaluation::default() };
    for (service, deployment) in &revision.deployments {
        // Companions are updated and rolled back with their main service.
        if revision.main_of(service) != service {
            continue;
        }
        let Some(desired_hash) = revision.container_hash(service) else { continue };
        let mut known = previous.rollouts.get(service).cloned();
        for rival in rivals.iter().filter_map(|plan| plan.rollouts.get(service)) {
            known = known.map(|known| merge_rollouts(known, rival));
        }
        let context = RolloutContext { deployment, desired_hash, service, plan: previous };
        let is_known =
            |r: &Rollout| r.spec_hash == *desired_hash && r.attempt == deployment.attempt;
        let rollout = match known {
            // Stopped replicas say nothing about the new spec.
            known if deployment.held.is_some() => {
                rollouts.extend(known.filter(is_known).map(|known| (service.clone(), known)));
                continue;
            }
            Some(known) if is_known(&known) => Some(known),
            before => context.start_rollout(view, before),
        };
        let (rollout, on_probation) = match rollout {
            Some(rollout) => {
                let from = rollout.from.clone();
                let next = evaluator.next(&context, rollout);
                let begun = probation::begin(view, deployment, desired_hash, from);
                let begun = begun.filter(|_| next.is_none());
                (next, begun)
            }
            None => (None, previous.probations.get(service).cloned()),
        };
        let (rollout, on_probation) = match on_probation.filter(|it| it.spec_hash == *desired_hash)
        {
            Some(it) => probation::review(view, previous, (service, deployment), it, |how, it| {
                evaluator.handle_failure(&context, how, it);
            }),
            None => (rollout, None),
        };
        rollouts.extend(rollout.map(|rollout| (service.clone(), rollout)));
        probations.extend(on_probation.map(|it| (service.clone(), it)));
    }
    Evaluation { rollouts, probations, requeue_after: evaluator.requeue_after }
}

/// Merges the results of two coordinators that did not know about each other.
fn merge_rollouts(ours: Rollout, theirs: &Rollout) -> Rollout {
    let same = ours.spec_hash == theirs.spec_hash && ours.attempt == theirs.attempt;
    if !same || ours.stage > theirs.stage {
        return ours;
    }
    if ours.stage < theirs.stage {
        return theirs.clone();
    }
    let mut both = ours;
    both.passed.extend(&theirs.passed);
    for (index, reason) in &theirs.failed {
        both.failed.entry(*index).or_insert_with(|| reason.clone());
    }
    both
}

/// A deployment and its part of the last plan.
struct RolloutContext<'a> {
    service: &'a ServiceName,
    deployment: &'a Deployment,
    /// Hash of the desired spec.
    desired_hash: &'a String,
    plan: &'a Plan,
}

impl<'a> RolloutContext<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Assignment> {
        self.plan.of_service(self.service).iter()
    }

    /// Returns the deployment's assignments, except for outgoing replicas.
    fn assignments(&self) -> impl Iterator<Item = &'a Assignment> {
        self.all().filter(|assignment| !assignment.outgoing)
    }

    /// Returns the rollout for a new spec, or `None` if all replicas already have it or none has ever been ready. If
    /// another rollout was in progress, its spec is not proven, so a rollback restores the spec before that rollout.
    fn start_rollout(&self, view: &ClusterView<'_>, before: Option<Rollout>) -> Option<Rollout> {
        // A completed one-shot cannot be restored, as it would run again.
        if self.deployment.is_one_shot() {
            return None;
        }
        let old = self.assignments().filter(|a| a.spec_hash != *self.desired_hash && !a.done);
        let mut old = old.peekable();
        // Retry a paused update even if no old replicas are left.
        let is_retry =
            |it: &Rollout| it.stage == Stage::Paused && it.spec_hash == *self.desired_hash;
        if old.peek().is_none() && !before.as_ref().is_some_and(is_retry) {
            return None;
        }
        let from = before.map(|before| before.from).or_else(|| former(view, old))?;
        Some(Rollout {
            spec_hash: self.desired_hash.clone(),
            attempt: self.deployment.attempt,
            from,
            stage: Stage::Rolling,
            passed: Default::default(),
            failed: BTreeMap::new(),
            reason: None,
            failed_container: None,
        })
    }

    /// Returns how many replicas may have the new spec; `None` means all.
    fn cap(&self) -> Option<usize> {
        cap(self.deployment, self.assignments().count())
    }
}

/// Returns the spec to roll back to, or `None` if none of the `old` replicas has ever been ready.
fn former<'a>(view: &ClusterView<'_>, old: impl Iterator<Item = &'a Assignment>) -> Option<Former> {
    let past = |a: &Assignment| Some(&view.last_status(a)?.past);
    let mut working = old.filter(|a| past(a).is_none_or(|past| !past.never_ready)).peekable();
    let oldest = *working.peek()?;
    let was_crashing = view.last_status(oldest).is_some_and(keeps_crashing);
    // A port that only some replicas open, such as a main service's, cannot be required of all.
    let open = working.filter_map(|a| Some(past(a)?.open_ports.clone()));
    let ports = open.filter(|ports| !ports.is_empty()).reduce(|all, own| &all & &own);
    Some(Former {
        revision: oldest.revision.clone(),
        spec_hash: oldest.spec_hash.clone(),
        ports: ports.unwrap_or_default(),
        was_crashing,
    })
}

/// Returns the hash of the spec that all replicas should have.
fn target_hash(rollout: &Rollout) -> &str {
    if rollout.stage.is_back() { &rollout.from.spec_hash } else { &rollout.spec_hash }
}

/// Returns how many of `total` replicas may have a new spec before it is promoted; `None` means all.
pub(super) fn cap(deployment: &Deployment, total: usize) -> Option<usize> {
    let canary = deployment.update.canary.filter(|_| deployment.order.is_none())?;
    Some(canary.of(total)).filter(|cap| *cap < total)
}

enum Verdict {
    Passed,
    /// With the reason, and the id of the container.
    Failed(String, Option<String>),
    /// No result yet.
    Pending,
}

struct Evaluator<'a> {
    view: &'a ClusterView<'a>,
    revision: &'a SealedRevision,
    requeue_after: Option<Duration>,
}

impl Evaluator<'_> {
    /// Returns the next state, or `None` if the rollout is complete.
    fn next(&mut self, context: &RolloutContext<'_>, mut rollout: Rollout) -> Option<Rollout> {
        self.apply_command(context, &mut rollout);
        let policy = match rollout.stage {
            Stage::Rolling | Stage::Canary => context.deployment.update,
            Stage::RollingBack => context.deployment.rollback_policy(),
            Stage::Paused | Stage::RollbackPaused | Stage::RolledBack => return Some(rollout),
        };
        let aim = target_hash(&rollout).to_owned();
        for assignment in context.assignments().filter(|a| a.spec_hash == aim) {
            let index = assignment.replica.index;
            if rollout.passed.contains(&index) {
                continue;
            }
            match self.verdict(assignment, policy.monitor()) {
                Verdict::Passed => {
                    rollout.failed.remove(&index);
                    rollout.passed.insert(index);
                }
                Verdict::Failed(reason, container) => {
                    rollout.failed.entry(index).or_insert(reason);
                    if !rollout.stage.is_back() && rollout.failed_container.is_none() {
                        rollout.failed_container = container;
                    }
                }
                Verdict::Pending => {}
            }
        }
        // A pull for an earlier revision says nothing about this revision.
        let awaited =
            if rollout.stage.is_back() { &rollout.from.revision } else { self.revision.id() };
        let pulling = context.assignments().filter(|a| a.pulls.as_ref() == Some(awaited));
        for assignment in pulling.collect::<Vec<_>>() {
            if let Some(why) = self.view.pull_status(assignment).and_then(PullStatus::failure) {
                let reason = || format!("cannot get its new image: {why}");
                rollout.failed.entry(assignment.replica.index).or_insert_with(reason);
            }
        }
        let total = context.assignments().count().max(1);
        if rollout.failed.len() as f64 / total as f64 > policy.max_failure_ratio {
            self.handle_failure(context, &policy, &mut rollout);
        }
        self.check_completion(context, rollout)
    }

    /// Applies a decision by a user.
    fn apply_command(&self, context: &RolloutContext<'_>, rollout: &mut Rollout) {
        let order = context.deployment.order;
        let waits = matches!(rollout.stage, Stage::Canary | Stage::Paused);
        match order {
            Some(RolloutOrder::Abort) if !rollout.stage.is_back() => {
                let message = "it was aborted with `muster rollout abort`";
                self.roll_back(context, rollout, message.to_owned());
            }
            Some(RolloutOrder::Promote) if rollout.stage == Stage::Canary => {
                rollout.stage = Stage::Rolling;
            }
            Some(RolloutOrder::Force) if waits => {
                rollout.stage = Stage::Rolling;
                rollout.reason = None;
            }
            None if rollout.stage == Stage::Canary && context.cap().is_none() => {
                rollout.stage = Stage::Rolling;
            }
            Some(RolloutOrder::Abort | RolloutOrder::Promote | RolloutOrder::Force) | None => {}
        }
    }

    /// Handles more failures than allowed.
    fn handle_failure(
        &self,
        context: &RolloutContext<'_>,
        policy: &UpdatePolicy,
        rollout: &mut Rollout,
    ) {
        let failed = rollout.failed.iter().next();
        let Some((index, reason)) = failed else { return };
        let others = match rollout.failed.len() {
            1 => String::new(),
            count => format!(" ({} more failed)", count - 1),
        };
        let message = format!("replica `{}/{index}` {reason}{others}", context.service);
        let forced = context.deployment.order == Some(RolloutOrder::Force);
        match (rollout.stage.is_back(), policy.failure_action) {
            (_, FailureAction::Continue) => {}
            (false, _) if forced => {}
            (false, FailureAction::Rollback) => self.roll_back(context, rollout, message),
            (false, FailureAction::Pause) => {
                rollout.stage = Stage::Paused;
                rollout.reason = Some(message);
            }
            (true, FailureAction::Rollback | FailureAction::Pause) => {
                let why = rollout.reason.take().unwrap_or_default();
                rollout.stage = Stage::RollbackPaused;
                rollout.reason = Some(format!("{message}; rolled back as {why}"));
            }
        }
    }

    fn roll_back(&self, context: &RolloutContext<'_>, rollout: &mut Rollout, reason: String) {
        let from = self.view.state.revision(&self.revision.app, &rollout.from.revision);
        let is_there = from.is_some_and(|from| from.deployments.contains_key(context.service));
        // There is nothing to roll back to if the desired spec is the last healthy spec.
        let is_other = rollout.from.spec_hash != *context.desired_hash;
        rollout.stage = if is_there && is_other { Stage::RollingBack } else { Stage::Paused };
        rollout.reason = Some(reason);
        if rollout.stage.is_back() {
            rollout.passed.clear();
            rollout.failed.clear();
        }
    }

    /// Checks whether the rollout is complete, or needs a decision by a user.
    fn check_completion(
        &self,
        context: &RolloutContext<'_>,
        mut rollout: Rollout,
    ) -> Option<Rollout> {
        let aim = target_hash(&rollout).to_owned();
        let has_passed = |a: &&Assignment| {
            rollout.passed.contains(&a.replica.index)
                || self.view.liveness(&a.host) == Liveness::Dead
        };
        let at_aim: Vec<&Assignment> =
            context.assignments().filter(|a| a.spec_hash == aim).collect();
        let all_passed = at_aim.iter().all(has_passed);
        let is_left = context.all().any(|a| a.outgoing || a.spec_hash != aim);
        match rollout.stage {
            Stage::Rolling if all_passed && !is_left => return None,
            Stage::Rolling
                if all_passed && context.cap().is_some_and(|cap| at_aim.len() >= cap) =>
            {
                rollout.stage = Stage::Canary;
            }
            Stage::RollingBack if all_passed && !is_left => {
                rollout.stage = Stage::RolledBack;
                rollout.passed.clear();
                rollout.failed.clear();
            }
            Stage::Rolling
            | Stage::Canary
            | Stage::Paused
            | Stage::RollingBack
            | Stage::RollbackPaused
            | Stage::RolledBack => {}
        }
        Some(rollout)
    }

    /// Returns the combined result of a replica and its companions.
    fn verdict(&mut self, assignment: &Assignment, monitor: Duration) -> Verdict {
        let mut verdict = self.replica_verdict(assignment, monitor);
        for companion in self.view.companions(assignment) {
            verdict = match (verdict, self.replica_verdict(&companion, monitor)) {
                (failed @ Verdict::Failed(..), _) => failed,
                (_, Verdict::Failed(reason, container)) => {
                    let service = &companion.replica.service;
                    Verdict::Failed(
                        format!("has a failed companion: `{service}` {reason}"),
                        container,
                    )
                }
                (Verdict::Passed, Verdict::Passed) => Verdict::Passed,
                (Verdict::Pending, _) | (_, Verdict::Pending) => Verdict::Pending,
            };
        }
        verdict
    }

    fn replica_verdict(&mut self, assignment: &Assignment, monitor: Duration) -> Verdict {
        if assignment.done {
            return Verdict::Passed;
        }
        // Problems of a host or its Docker say nothing about the spec.
        let host = self.view.hosts.get(&assignment.host);
        let can = host.is_some_and(|host| {
            host.liveness == Liveness::Alive && !host.facts.engine_version.is_empty()
        });
        let Some(status) = self.view.status(assignment).filter(|_| can) else {
            return Verdict::Pending;
        };
        if status.phase == Phase::Completed {
            return Verdict::Passed;
        }
        if !has_current_files(assignment, status) {
            return match &status.reason {
                Some(reason) if status.failures >= EXIT_THRESHOLD => {
                    Verdict::Failed(reason.clone(), status.past.id.clone())
                }
                Some(_) | None => Verdict::Pending,
            };
        }
        if let Some(reason) = failure(status) {
            return Verdict::Failed(reason, status.past.id.clone());
        }
        if !status.ready {
            return Verdict::Pending;
        }
        let needed = stable_period(monitor, status.restarts);
        let needed = needed.max(reload_monitor_period(self.view, assignment, status));
        let left = needed.saturating_sub(self.view.ready_for(assignment));
        if left.is_zero() {
            return Verdict::Passed;
        }
        self.requeue_after = Some(self.requeue_after.map_or(left, |again| again.min(left)));
        Verdict::Pending
    }
}
