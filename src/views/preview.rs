//! Determines the effects of a revision by planning it without storing the plan. Pure.

mod causes;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use self::causes::Causes;
use self::settings::{backups, egress, jobs, ports, sites};
pub use crate::deprecated::preview::*;
use crate::revision_error;
use muster_api::{Action, ApiError, Change, PlanPreview};
use muster_logic::core::Core;
use muster_logic::plan::plan;
use muster_logic::plan::reload::{differs_in_files, reload_of};
use muster_logic::revisions::next;
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::owner_after_takeover;
use muster_logic::volumes::moves::ordered;
use muster_model::{
    AppName, Assignment, Intent, Plan, ReplicaId, Revision, RevisionId, SealedRevision,
    ServiceName, Waiting, WallSeconds,
};

/// Opens a submitted revision so that it can be changed.
///
/// # Errors
///
/// `User` when a newer muster submitted fields that this one does not know, since they would be lost.
pub fn unseal(sealed: &SealedRevision) -> Result<Revision, ApiError> {
    sealed.open().map_err(|error| {
        let message = format!("cannot change app `{}` here: {error}", sealed.app);
        ApiError::user(message).hint("upgrade muster on all hosts and try again")
    })
}

/// Returns the effects of a submit, sorted for display. Empty if there are none.
pub fn changes(core: &Core, revision: &SealedRevision) -> Vec<Change> {
    changes_of(&core.view(), revision)
}

fn changes_of(view: &ClusterView<'_>, revision: &SealedRevision) -> Vec<Change> {
    let before = view.plans.get(&revision.app).copied();
    let running = view.state.winner(&revision.app).filter(|old| old.intent == Intent::Run);
    let mut changes = objects(view, running.map(|old| &**old), revision);
    if let Some(mut after) = plan(view, &revision.app, revision) {
        // The first plan keeps replicas until their dependents are gone. Runs stay until their job is removed, and the
        // schedule starts new runs independently of submits.
        let runs = std::mem::take(&mut after.runs);
        let is_run = |run: &ReplicaId| {
            let all = runs.get(&run.service);
            all.is_some_and(|all| all.runs.contains_key(&run.index))
                && before.is_some_and(|before| before.run(run).is_some())
        };
        let is_service = |name: &ServiceName| revision.deployments.contains_key(name);
        after.assignments.retain(|a| is_service(&a.replica.service) || is_run(&a.replica));
        add_companions(revision, &mut after);
        changes.extend(replicas(view, revision, before, &after));
        let mut started = moving(view, revision, &after);
        started.extend(self::started(view, running, revision, &after));
        started.retain(|change| !changes.iter().any(|other| other.subject == change.subject));
        changes.extend(started);
    }
    changes.extend(jobs(running, revision));
    changes.extend(running.into_iter().flat_map(|old| sites(old, revision)));
    changes.extend(running.into_iter().flat_map(|old| backups(old, revision)));
    changes.extend(running.into_iter().flat_map(|old| egress(old, revision)));
    changes.extend(ports(running.map(|old| &**old), revision));
    if changes.is_empty() && revision.intent == Intent::Run {
        changes.extend(running.and_then(|old| settings::others(old, revision)));
    }
    changes
}

/// Adds the companions that the planner cannot look up, because the revision is not stored yet.
fn add_companions(revision: &SealedRevision, plan: &mut Plan) {
    let mains = plan.assignments.iter().filter(|main| main.revision == *revision.id());
    let companions = mains.flat_map(|main| {
        revision.companions(&main.replica.service).iter().map(|service| {
            let replica = ReplicaId { service: service.clone(), ..main.replica.clone() };
            Assignment { replica, ..main.clone() }
        })
    });
    let companions: Vec<Assignment> = companions.collect();
    plan.assignments.extend(companions);
    plan.assignments.sort_by(|a, b| (&a.replica, a.generation).cmp(&(&b.replica, b.generation)));
}

/// Returns the replicas whose data a revision moves. Their plan only changes once the move has been committed.
fn moving(view: &ClusterView<'_>, revision: &SealedRevision, after: &Plan) -> Vec<Change> {
    // An order stays in later revisions after its move was cancelled.
    let known = view.state.winner(&revision.app).map(ordered).unwrap_or_default();
    let mut orders = ordered(revision);
    orders.retain(|order| !known.contains(order));
    let moved = after.assignments.iter().filter_map(|Assignment { replica, host, .. }| {
        let order = orders.iter().find(|order| {
            order.services.contains(&replica.service)
                && order.replica.is_none_or(|index| index == replica.index)
                && order.from == *host
                && order.to != *host
        })?;
        Some(change_of(
            Action::Move,
            replica,
            view.host_name(&order.to),
            "its volumes move there".to_owned(),
        ))
    });
    moved.collect()
}

/// Returns the stopped or paused replicas that the change starts again.
fn started(
    view: &ClusterView<'_>,
    old: Option<&SealedRevision>,
    new: &SealedRevision,
    after: &Plan,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for (service, deployment) in &new.deployments {
        let before = old.and_then(|old| old.hold(service));
        let Some(before) = before.filter(|_| deployment.held.is_none()) else { continue };
        for assignment in after.of_service(service).iter().filter(|a| !a.is_over()) {
            let reason = format!("it was {}, and starts again", before.state.as_str());
            let host = view.host_name(&assignment.host);
            changes.push(change_of(Action::Create, &assignment.replica, host, reason));
        }
    }
    changes
}

/// Returns the effects of a submit for `muster plan`.
///
/// # Errors
///
/// See [`next::next_revision`].
pub fn plan_changes(
    core: &Core,
    revision: Revision,
    retry: bool,
    at: WallSeconds,
) -> Result<PlanPreview, ApiError> {
    let app = revision.app.clone();
    let from = core.state().winner(&app).map(|winner| winner.id().clone());
    let options = next::SubmitOptions { retry, ..next::SubmitOptions::new(core.me(), "plan", at) };
    let next = next::next_revision(core.state(), revision, &options).map_err(revision_error)?;
    let changes = next.map(|next| changes(core, &next.into())).unwrap_or_default();
    Ok(PlanPreview { app, from, changes, refusals: Vec::new(), notes: Vec::new() })
}

/// Returns what happens to an app's replicas when a host is removed. `after` is the core without the host.
pub fn moves(core: &Core, after: &Core, app: &AppName) -> Vec<Change> {
    let view = core.view();
    let Some(revision) = core.state().winner(app) else { return Vec::new() };
    let Some(next) = plan(&after.view(), app, revision) else { return Vec::new() };
    let changes = replicas(&view, revision, view.plans.get(app).copied(), &next).into_iter();
    changes
        .map(|change| Change { subject: format!("{app}/{}", change.subject), ..change })
        .collect()
}

/// Returns the differences between two plans for replicas, where the new one implements `revision`.
pub(crate) fn replicas(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    before: Option<&Plan>,
    after: &Plan,
) -> Vec<Change> {
    let old = before.map(by_replica).unwrap_or_default();
    let new = by_replica(after);
    let mut changes = Vec::new();
    let mut reloads = Reloads { view, revision, cache: BTreeMap::new() };
    let mut causes = Causes::new(view.state, revision);
    for (replica, now) in &new {
        let host = view.host_name(&now.host);
        if let Some(reason) = reloads.reason(old.get(replica).copied(), now, after) {
            let change = change_of(Action::Replace, replica, host, reason);
            changes.push(Change { reload: true, ..change });
            continue;
        }
        let change = match old.get(replica) {
            None => Some((Action::Create, "new".to_owned())),
            Some(then) if then.spec_hash != now.spec_hash => {
                Some((Action::Replace, causes.of(then)))
            }
            Some(then) if now.pulls.is_some() => Some((Action::Replace, causes.of(then))),
            Some(then) if then.host != now.host => {
                let reason = "its host is gone, drained or no longer suitable";
                Some((Action::Move, reason.to_owned()))
            }
            Some(then) => match after.waiting.get(&replica.to_string()) {
                Some(Waiting::RollingUpdate) => {
                    Some((Action::Replace, format!("{}; after other replicas", causes.of(then))))
                }
                Some(
                    Waiting::NoHostFits { .. }
                    | Waiting::DataOnDeadHost { .. }
                    | Waiting::Dependency { .. }
                    | Waiting::DidNotComeUp { .. }
                    | Waiting::Run { .. }
                    | Waiting::Gang { .. }
                    | Waiting::GangTimedOut { .. }
                    | Waiting::GangLeaves
                    | Waiting::GangFailed { .. }
                    | Waiting::MassFailure { .. },
                )
                | None => None,
            },
        };
        if let Some((action, reason)) = change {
            changes.push(change_of(action, replica, host, reason));
        }
    }
    let placed: BTreeSet<String> = new.keys().map(|replica| replica.to_string()).collect();
    for (name, reason) in &after.waiting {
        let action = match reason {
            Waiting::Dependency { .. } if !placed.contains(name) => Action::Create,
            Waiting::RollingUpdate | Waiting::Run { .. } => continue,
            Waiting::NoHostFits { .. }
            | Waiting::DataOnDeadHost { .. }
            | Waiting::MassFailure { .. }
            | Waiting::Gang { .. }
            | Waiting::GangTimedOut { .. }
            | Waiting::GangLeaves
            | Waiting::GangFailed { .. }
            | Waiting::DidNotComeUp { .. }
            | Waiting::Dependency { .. } => Action::Wait,
        };
        changes.push(change_without_host(action, short_name(name), &reason.to_string()));
    }
    for (replica, then) in &old {
        if !new.contains_key(replica) && !after.waiting.contains_key(&replica.to_string()) {
            let host = view.host_name(&then.host);
            changes.push(change_of(Action::Remove, replica, host, "no longer needed".to_owned()));
        }
    }
    changes
}

fn by_replica(plan: &Plan) -> BTreeMap<&ReplicaId, &Assignment> {
    let current = plan.assignments.iter().filter(|assignment| !assignment.outgoing);
    current.map(|assignment| (&assignment.replica, assignment)).collect()
}

fn change_of(action: Action, replica: &ReplicaId, host: String, reason: String) -> Change {
    Change { action, subject: short_name(&replica.to_string()), host, reason, reload: false }
}

fn change_without_host(action: Action, subject: String, reason: &str) -> Change {
    Change { action, subject, host: String::new(), reason: reason.to_owned(), reload: false }
}

/// Finds replicas that keep their container and only receive new secrets and configs.
struct Reloads<'a> {
    view: &'a ClusterView<'a>,
    revision: &'a SealedRevision,
    /// Cache by service and revision of whether only files differ, as thousands of replicas may share them.
    cache: BTreeMap<(&'a ServiceName, &'a RevisionId), bool>,
}

impl<'a> Reloads<'a> {
    /// Returns why a replica is reloaded, now or after others.
    fn reason(
        &mut self,
        then: Option<&Assignment>,
        now: &'a Assignment,
        after: &Plan,
    ) -> Option<String> {
        let reason = "only its secrets or configs changed";
        let then = then.filter(|then| then.generation == now.generation)?;
        if then.spec_hash != now.spec_hash {
            return now
                .reload
                .as_ref()
                .map(|reload| format!("{reason}; it receives {}", reload.signal));
        }
        if after.waiting.get(&now.replica.to_string()) != Some(&Waiting::RollingUpdate) {
            return None;
        }
        let reload = reload_of(self.view, self.revision, now)?;
        let (service, from) = (&now.replica.service, &now.revision);
        let is_same = *self.cache.entry((service, from)).or_insert_with(|| {
            let from = self.view.state.revision(&self.revision.app, from);
            from.is_some_and(|from| differs_in_files(from, self.revision, service))
        });
        is_same.then(|| format!("{reason}; it receives {} after other replicas", reload.signal))
    }
}

/// Shortens `shop/web/1` to `web/1` for the view of a single app.
fn short_name(replica: &str) -> String {
    replica.split_once('/').map_or(replica, |(_, rest)| rest).to_owned()
}

/// Returns added and removed networks and volumes.
fn objects(view: &ClusterView<'_>, old: Option<&Revision>, new: &Revision) -> Vec<Change> {
    // Volumes have their name in Docker.
    let subjects = |revision: Option<&Revision>| -> BTreeMap<String, Option<String>> {
        let mut all = BTreeMap::new();
        let Some(revision) = revision else { return all };
        all.extend(revision.networks.values().map(|it| (format!("network {}", it.name), None)));
        for (key, _) in revision.volumes.iter().filter(|(_, volume)| !volume.external) {
            let folder = revision.folder_of_volume(key).map(|path| format!("folder {path}"));
            for name in revision.volume_names(key, 0, None) {
                all.insert(folder.clone().unwrap_or_else(|| format!("volume {name}")), Some(name));
            }
        }
        all
    };
    let (before, after) = (subjects(old), subjects(Some(new)));
    let change =
        |action, subject: &String, reason| change_without_host(action, subject.clone(), reason);
    let known: BTreeSet<&String> = before.values().flatten().collect();
    let mut changes = Vec::new();
    for (subject, volume) in &after {
        if !before.contains_key(subject) && volume.as_ref().is_none_or(|it| !known.contains(it)) {
            let exists = volume.as_ref().is_some_and(|name| {
                view.volume_host(name).or(owner_after_takeover(view, name)).is_some()
            });
            let reason = if exists { "exists; its data is kept" } else { "new" };
            changes.push(change(Action::Create, subject, reason));
        }
    }
    for (subject, volume) in before.iter().filter(|_| new.intent != Intent::Run) {
        let is_deleted = |name: &String| {
            new.intent == Intent::RemoveWithVolumes && !new.volumes.contains_key(name)
        };
        if volume.as_ref().is_none_or(is_deleted) {
            changes.push(change(Action::Remove, subject, "no longer needed"));
        }
    }
    changes
}

#[cfg(test)]
mod tests;
