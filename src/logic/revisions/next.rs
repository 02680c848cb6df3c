//! Builds the revision for a submit.

use super::compare::differences;
use crate::state::State;
use crate::volumes::lost::lost_data;
use crate::volumes::moves::{self, Move};
use muster_model::{
    AppName, CommandKind, ContainerRequest, Deployment, Fact, GangStage, HostId, Intent,
    ManualReplicas, Phase, Plan, ReplicaStatus, Revision, RevisionId, Rollout, RolloutDecision,
    RolloutOrder, SealedRevision, ServiceName, SnapshotOrder, Stage, WallSeconds,
};

/// Why a submit cannot become a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevisionError {
    /// The app is not at the expected revision.
    Changed(AppName),
    /// There is no such app to remove.
    UnknownApp(AppName),
    /// The app waits for its data from a backup.
    AwaitsData {
        /// The app.
        app: AppName,
        /// The command that continues the restore.
        command: String,
    },
    /// A decision names a service that the app does not have.
    UnknownService {
        /// The app.
        app: AppName,
        /// The service.
        service: ServiceName,
    },
    /// The service has no rollout to decide about.
    NoRollout(ServiceName),
    /// The rollout of the service is already being rolled back.
    RollingBack(ServiceName),
    /// This host would ignore the request.
    OutdatedHost(String),
}

/// Fails while an app waits for its data, since its services must not start without it.
pub fn check_restored(current: &Revision) -> Result<(), RevisionError> {
    let Some(command) = current.unfinished_restore() else { return Ok(()) };
    Err(RevisionError::AwaitsData { app: current.app.clone(), command: command.to_owned() })
}

/// Options of a submit, besides the content of the app.
#[derive(Debug, Clone, Copy)]
pub struct SubmitOptions<'a> {
    /// Host that accepts the submit; used if the request names no host for its files.
    pub host: &'a HostId,
    /// The command, such as `up`.
    pub command: &'a str,
    /// Time of the submit.
    pub at: WallSeconds,
    /// The revision that the user expects to replace; `None` accepts any.
    pub expected: Option<&'a RevisionId>,
    /// Retry rollouts that were rolled back or paused.
    pub retry: bool,
    /// Decision about a running rollout.
    pub order: Option<&'a RolloutDecision>,
    /// The operator, if the request came from a remote client.
    pub by: Option<&'a str>,
    /// Host that received the request.
    pub asked: Option<&'a HostId>,
    /// The snapshot to take or restore first.
    pub snapshot: Option<&'a SnapshotOrder>,
}

impl<'a> SubmitOptions<'a> {
    /// An ordinary submit without options.
    pub fn new(host: &'a HostId, command: &'a str, at: WallSeconds) -> Self {
        let (expected, order, by, asked) = (None, None, None, None);
        Self { host, command, at, expected, retry: false, order, by, asked, snapshot: None }
    }
}

/// Returns the revision to store, with its parents and sequence derived from the current revisions, or `None` if the
/// app is already in this state.
///
/// # Errors
///
/// If the app has changed since the expected revision, or the request does not fit its state.
pub fn next_revision(
    state: &State,
    mut requested: Revision,
    options: &SubmitOptions<'_>,
) -> Result<Option<Revision>, RevisionError> {
    let winner = state.winner(&requested.app);
    if let Some(expected) = options.expected
        && winner
            .is_none_or(|winner| winner.id() != expected && !only_protects(state, winner, expected))
    {
        if winner.is_some_and(|winner| is_retry(winner, expected, &requested, options)) {
            return Ok(None);
        }
        return Err(RevisionError::Changed(requested.app));
    }
    if requested.origin.host.as_str().is_empty() {
        requested.origin.host = options.host.clone();
    }
    requested.origin.command = options.command.to_owned();
    requested.origin.at = options.at;
    requested.origin.snapshot = options.snapshot.cloned();
    requested.origin.by = options.by.map(str::to_owned);
    requested.origin.asked =
        options.asked.filter(|asker| **asker != requested.origin.host).cloned();
    let Some(winner) = winner else {
        if requested.intent != Intent::Run {
            return Err(RevisionError::UnknownApp(requested.app));
        }
        for rules in requested.deployments.values_mut().filter_map(|d| d.autoscale.as_mut()) {
            rules.asked = rules.asked.map(|new| ManualReplicas { number: 1, ..new });
        }
        for request in
            requested.deployments.values_mut().filter_map(|deployment| deployment.request.as_mut())
        {
            request.number = 1;
        }
        requested.sequence = 1;
        requested.parents = Vec::new();
        return Ok(Some(requested));
    };
    let kind = CommandKind::of(options.command);
    if !kind.is_restore() && requested.intent == Intent::Run {
        check_restored(winner)?;
    }
    carry_over_rollouts(state, winner, &mut requested, options)?;
    carry_over_scale(winner, &mut requested);
    carry_over_one_offs(state, winner, &mut requested);
    carry_over_requests(winner, &mut requested);
    check_hold_support(state, winner, &requested)?;
    let conflicts = state.conflicts(&requested.app);
    requested.sequence = winner.sequence.saturating_add(1);
    requested.parents = vec![winner.id().clone()];
    match requested.intent {
        Intent::Run | Intent::Remove => requested.parents.extend(conflicts.iter().cloned()),
        // The history is deleted with the volumes, so `is_concurrent` cannot follow a chain of parents.
        Intent::RemoveWithVolumes => {
            let all = state.revisions(&requested.app).map(|(id, _)| id);
            requested.parents.extend(all.filter(|id| *id != winner.id()).cloned());
        }
    }
    let same = Revision {
        sequence: winner.sequence,
        parents: winner.parents.clone(),
        origin: winner.origin.clone(),
        ..requested.clone()
    };
    // If files are mounted from the host, the same Compose file from another host is a change.
    let moved = requested.origin.host != winner.origin.host
        && requested.all_deployments().any(|(_, deployment)| deployment.has_binds());
    // Fields of the winner that this version cannot read may differ.
    let same = winner.open().is_ok_and(|winner| winner == same);
    let starts_serving = kind == CommandKind::Serve
        && state.plan(&requested.app).is_some_and(|plan| !plan.behind_proxy.is_empty());
    let restores = matches!(options.snapshot, Some(SnapshotOrder::Restore(_)))
        || winner.unfinished_restore().is_some();
    // Retrying a move that was cancelled, or reverted by a takeover, requires a new revision.
    let is_undone = |one: &Move| {
        state.plan(&one.app).is_some_and(|plan| plan.pins.get(&one.spec.name) != Some(&one.to))
    };
    let repeats = kind.moved().is_some() && moves::ordered(winner).iter().any(is_undone);
    // Replicas only leave a removed host for a new revision.
    let starts_over = (kind.may_discard_lost_data() || kind == CommandKind::Plan)
        && lost_data(state, &requested).is_some();
    let is_change = moved || starts_serving || restores || repeats || starts_over;
    if same && conflicts.is_empty() && !is_change {
        return Ok(None);
    }
    Ok(Some(requested))
}

/// Returns true if `down -v` was issued without knowledge of a revision. Revisions older than the removal's list of
/// parents do not count.
pub(crate) fn is_concurrent(removal: &Revision, sequence: u64, id: &RevisionId) -> bool {
    let distance = removal.sequence.saturating_sub(sequence);
    distance <= removal.parents.len() as u64 && !removal.parents.contains(id)
}

/// Returns true if agents have only applied `volume protect` since `expected`. Agents apply it to each submit anyway.
fn only_protects(state: &State, winner: &SealedRevision, expected: &RevisionId) -> bool {
    let before = state
        .revision(&winner.app, expected)
        .filter(|before| winner.parents == [before.id().clone()]);
    winner.origin.kind() == CommandKind::Protect
        && before.is_some()
        && differences(before, winner).is_empty()
}

/// Returns true if the same request already turned `expected` into this Revision: a retry after a lost answer.
fn is_retry(
    winner: &SealedRevision,
    expected: &RevisionId,
    requested: &Revision,
    options: &SubmitOptions<'_>,
) -> bool {
    let origin = &winner.origin;
    let has_same_origin = origin.command == options.command && origin.by.as_deref() == options.by;
    // Set by the coordinator, not by the request.
    let plain = |revision: &Revision| {
        let mut plain = Revision {
            sequence: 0,
            parents: Vec::new(),
            origin: origin.clone(),
            ..revision.clone()
        };
        for deployment in plain.deployments.values_mut() {
            (deployment.attempt, deployment.order, deployment.request) = (0, None, None);
            deployment.placement.offered.clear();
            if let Some(rules) = &mut deployment.autoscale {
                rules.asked = None;
            }
        }
        plain
    };
    winner.parents.contains(expected)
        && has_same_origin
        && winner.open().is_ok_and(|winner| plain(&winner) == plain(requested))
}

/// Unchanged deployments keep their rollout and the decisions about it.
fn carry_over_rollouts(
    state: &State,
    winner: &SealedRevision,
    requested: &mut Revision,
    options: &SubmitOptions<'_>,
) -> Result<(), RevisionError> {
    let plan = state.plan(&requested.app);
    let hashes = requested.container_hashes();
    let is_rollback = matches!(CommandKind::of(options.command), CommandKind::Rollback { .. });
    for (service, deployment) in &mut requested.deployments {
        let hash = &hashes[service];
        let before = winner.deployments.get(service);
        let before = before.filter(|_| winner.container_hash(service) == Some(hash));
        deployment.attempt = before.map_or(0, |before| before.attempt);
        // Keep the known digest while the registry is unreachable.
        if let Some(before) = before.filter(|_| deployment.placement.offered.is_empty()) {
            deployment.placement.offered.clone_from(&before.placement.offered);
        }
        // A canary would keep most replicas on the version that is being undone, even on restored data.
        let skips_canary = is_rollback && deployment.update.canary.is_some();
        deployment.order =
            before.map_or(skips_canary.then_some(RolloutOrder::Promote), |before| before.order);
        let rollout = plan.and_then(|plan| plan.rollouts.get(service));
        let rollout = rollout.filter(|r| r.spec_hash == *hash && r.attempt >= deployment.attempt);
        if let Some(decided) = options.order.filter(|decided| decided.service == *service) {
            let rollout = rollout.filter(|r| r.attempt == deployment.attempt);
            deployment.order = Some(decision(decided, rollout)?);
        } else if options.retry && rollout.is_some_and(|rollout| needs_retry(rollout.stage)) {
            deployment.attempt = rollout.map_or(0, |rollout| rollout.attempt) + 1;
            deployment.order = None;
        } else if options.retry
            && (plan.is_some_and(|plan| has_failed(plan, service, hash))
                || rollout.is_none() && is_out_of_restarts(state, &requested.app, service, hash))
        {
            deployment.attempt += 1;
        }
    }
    match options.order {
        Some(decided) if !requested.deployments.contains_key(&decided.service) => {
            Err(RevisionError::UnknownService {
                app: requested.app.clone(),
                service: decided.service.clone(),
            })
        }
        Some(_) | None => Ok(()),
    }
}

/// Keeps the manual replica count of an autoscaled service unless the submit has a newer count. Counts are numbered; 0
/// marks a new count without a number.
fn carry_over_scale(winner: &SealedRevision, requested: &mut Revision) {
    for (service, deployment) in &mut requested.deployments {
        let Some(rules) = &mut deployment.autoscale else { continue };
        let before = winner.deployments.get(service).and_then(|d| d.autoscale.as_ref());
        let before = before.and_then(|rules| rules.asked);
        let last = before.map_or(0, |before| before.number);
        rules.asked = match rules.asked {
            Some(new) if new.number == 0 => Some(ManualReplicas { number: last + 1, ..new }),
            Some(old) if old.number > last => Some(old),
            Some(_) | None => before,
        };
    }
}

/// Keeps the jobs that `muster run` has added while they have a container that runs.
fn carry_over_one_offs(state: &State, winner: &SealedRevision, requested: &mut Revision) {
    let plan = state.plan(&winner.app).filter(|_| requested.intent == Intent::Run);
    for (name, job) in winner.jobs.iter().filter(|(_, job)| job.one_off_of().is_some()) {
        let runs = plan.and_then(|plan| plan.runs.get(name));
        let is_running = runs.is_some_and(|runs| runs.open().next().is_some());
        if is_running && requested.deployment(name).is_none() {
            requested.copy_objects(winner, &job.deployment);
            requested.jobs.insert(name.clone(), job.clone());
        }
    }
}

/// Assigns numbers to new container requests. Services without a new request keep their last request.
fn carry_over_requests(winner: &SealedRevision, requested: &mut Revision) {
    for (service, deployment) in &mut requested.deployments {
        let before = winner.deployments.get(service).and_then(|before| before.request.clone());
        deployment.request = match deployment.request.take() {
            Some(new) if new.number == 0 => {
                Some(ContainerRequest { number: winner.sequence.saturating_add(1), ..new })
            }
            Some(_) | None => before,
        };
    }
}

/// Checks that all hosts of a service can stop, pause or restart its containers.
///
/// # Errors
///
/// If a host runs an older version, which would ignore the request.
fn check_hold_support(
    state: &State,
    winner: &SealedRevision,
    requested: &Revision,
) -> Result<(), RevisionError> {
    let is_new = |service: &ServiceName| {
        let (before, now) = (winner.deployments.get(service), requested.deployments.get(service));
        let controls = |one: Option<&Deployment>| {
            one.map(|deployment| (deployment.held, deployment.request.clone()))
        };
        now.is_some_and(|now| now.held.is_some() || now.request.is_some())
            && controls(before) != controls(now)
    };
    let assignments = state.plan(&requested.app).map(|plan| plan.assignments.as_slice());
    let mut affected =
        assignments.unwrap_or_default().iter().filter(|a| is_new(&a.replica.service));
    let old = affected.find_map(|assignment| {
        let mut hosts = state.hosts();
        hosts.find(|(host, facts)| **host == assignment.host && !facts.holds)
    });
    match old {
        Some((_, facts)) => Err(RevisionError::OutdatedHost(facts.name.clone())),
        None => Ok(()),
    }
}

/// Returns true if a one-shot service failed and only runs again on request.
fn has_failed(plan: &Plan, service: &ServiceName, hash: &str) -> bool {
    let gang = plan.gangs.get(service).filter(|gang| gang.spec_hash == hash);
    let has_ended = gang.is_some_and(|gang| match gang.stage {
        GangStage::Failed | GangStage::TimedOut => true,
        GangStage::Waiting | GangStage::Running | GangStage::Done => false,
    });
    let mut assignments = plan.assignments.iter().filter(|a| a.replica.service == *service);
    has_ended || assignments.any(|a| a.failed && a.spec_hash == hash)
}

/// Returns true if a replica has used up the attempts of its restart policy.
fn is_out_of_restarts(state: &State, app: &AppName, service: &ServiceName, hash: &str) -> bool {
    let is_exhausted = |status: &ReplicaStatus| {
        status.replica.app == *app
            && status.replica.service == *service
            && status.spec_hash == hash
            && status.phase == Phase::Failed
            && status.exit_code.is_some()
    };
    let mut facts = state.facts();
    facts.any(|(_, _, fact)| matches!(fact, Fact::Replicas(all) if all.iter().any(is_exhausted)))
}

/// Returns true if a rollout needs a retry to continue.
fn needs_retry(stage: Stage) -> bool {
    match stage {
        Stage::Paused | Stage::RollingBack | Stage::RollbackPaused | Stage::RolledBack => true,
        Stage::Rolling | Stage::Canary => false,
    }
}

/// Returns the decision to store, depending on the progress of the rollout.
fn decision(
    decided: &RolloutDecision,
    rollout: Option<&Rollout>,
) -> Result<RolloutOrder, RevisionError> {
    let service = &decided.service;
    let Some(rollout) = rollout else {
        return Err(RevisionError::NoRollout(service.clone()));
    };
    match (decided.order, rollout.stage) {
        (RolloutOrder::Abort, Stage::Rolling | Stage::Canary | Stage::Paused) => {
            Ok(RolloutOrder::Abort)
        }
        (RolloutOrder::Promote, Stage::Rolling | Stage::Canary) => Ok(RolloutOrder::Promote),
        (RolloutOrder::Promote, Stage::Paused)
        | (RolloutOrder::Force, Stage::Rolling | Stage::Canary | Stage::Paused) => {
            Ok(RolloutOrder::Force)
        }
        (_, Stage::RollingBack | Stage::RollbackPaused | Stage::RolledBack) => {
            Err(RevisionError::RollingBack(service.clone()))
        }
    }
}
