//! Finds and describes hosts, and previews drains and label changes.

use std::collections::{BTreeMap, BTreeSet};

use crate::{host_list, preview, replicas_on};
use muster_api::{
    Action, ApiError, Change, ErrorKind, HostChange, HostDetail, HostPlan, PinnedReplica,
    did_you_mean,
};
use muster_logic::core::Core;
use muster_logic::placement::drain::{DrainOutcome, drain_outcomes};
use muster_logic::plan::plan;
use muster_logic::view::{ClusterView, HostView};
use muster_logic::volumes::protection::{Proposal, Survey, outdated_host};
use muster_model::{
    Availability, HostId, HostWanted, Liveness, ReplicaId, WallSeconds, declared_resource,
    is_path_name,
};

/// Returns the new desired state of a host, or `None` if it does not change.
///
/// # Errors
///
/// If the host does not exist.
pub fn next_desired(
    core: &Core,
    change: &HostChange,
) -> Result<Option<(HostId, HostWanted)>, ApiError> {
    check_labels(change)?;
    let view = core.view();
    let (id, host) = find(&view, &change.host)?;
    Ok(host.changed(change.availability, &change.labels).map(|wanted| (id.clone(), wanted)))
}

/// # Errors
///
/// If a label that declares a resource has no amount.
fn check_labels(change: &HostChange) -> Result<(), ApiError> {
    let set = change.labels.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
    for (key, value) in set {
        declared_resource(key, value).map_err(ApiError::user)?;
    }
    Ok(())
}

/// Returns the hint for an unknown host.
pub fn unknown_host_hint(view: &ClusterView<'_>, host: &str) -> String {
    let known = view.hosts.values().map(|host| host.facts.name.as_str());
    did_you_mean(host, known, "run `muster host ls` to see all hosts")
}

/// Returns a host by its name or id.
pub fn find<'v, 'a>(
    view: &'v ClusterView<'a>,
    host: &str,
) -> Result<(&'a HostId, &'v HostView<'a>), ApiError> {
    let is_match =
        |id: &HostId, view: &HostView<'_>| id.as_str() == host || view.facts.name == host;
    let mut found = view.hosts.iter().filter(|(id, view)| is_match(id, view));
    match (found.next(), found.next()) {
        (Some((id, view)), None) => Ok((*id, view)),
        (Some(_), Some(_)) => Err(ApiError::user(format!("multiple hosts are named `{host}`"))
            .hint("use the host's id, which `muster host ls --json` shows")),
        (None, _) => Err(ApiError {
            kind: ErrorKind::NotFound,
            message: format!("no host `{host}` in this cluster"),
            hint: Some(unknown_host_hint(view, host)),
        }),
    }
}

/// Returns the effects of a change by planning without storing the plans.
///
/// # Errors
///
/// If the host does not exist.
pub fn host_plan(core: &Core, change: &HostChange) -> Result<HostPlan, ApiError> {
    check_labels(change)?;
    let before = core.view();
    let (id, host) = find(&before, &change.host)?;
    let name = host.facts.name.clone();
    let Some(wanted) = host.changed(change.availability, &change.labels) else {
        return Ok(HostPlan { host: name, ..HostPlan::default() });
    };
    let mut view = core.view();
    if let Some(host) = view.hosts.get_mut(id) {
        host.wanted = Some(&wanted);
    }
    let why = match wanted.availability {
        Availability::Drain => format!("`{name}` is being drained"),
        Availability::Active => {
            format!("the new labels of `{name}` do not satisfy its constraints")
        }
    };
    let outcomes = drain_outcomes(&view, id);
    let stays = pinned_replicas(&view, &outcomes, view.liveness(id));
    let mut changes: Vec<Change> = outcomes
        .iter()
        .map(|(replica, outcome)| eviction(&view, replica, outcome, &name, &why))
        .collect();
    changes.extend(arrivals(core, &view));
    let leaving = outcomes.iter().filter(|(_, outcome)| outcome.leaves());
    let leaving: Vec<ReplicaId> = leaving.map(|(replica, _)| replica.clone()).collect();
    let with_data = view.statuses().filter(|(host, status)| *host == id && status.own_data);
    let with_data: Vec<&ReplicaId> = with_data.map(|(_, status)| &status.replica).collect();
    let loses_data = leaving.iter().filter(|id| with_data.contains(id)).cloned().collect();
    Ok(HostPlan { host: name, changed: true, changes, leaving, stays, loses_data })
}

fn eviction(
    view: &ClusterView<'_>,
    replica: &ReplicaId,
    outcome: &DrainOutcome,
    name: &str,
    why: &str,
) -> Change {
    let host_name = || name.to_owned();
    let (action, host, reason) = match outcome {
        DrainOutcome::Moves(to) => (Action::Move, view.host_name(to), why.to_owned()),
        DrainOutcome::Ends => {
            (Action::Remove, host_name(), format!("there is one replica per host, and {why}"))
        }
        DrainOutcome::HasData { data, .. } => (Action::Stay, host_name(), local_data_reason(data)),
        DrainOutcome::NoHostFits(waiting) => (Action::Stay, host_name(), waiting.to_string()),
    };
    Change { action, subject: replica.to_string(), host, reason, reload: false }
}

/// Returns the replicas that would start for the first time.
fn arrivals(core: &Core, view: &ClusterView<'_>) -> Vec<Change> {
    let mut changes = Vec::new();
    for app in core.state().apps() {
        let (Some(revision), Some(before)) = (core.state().winner(app), view.plans.get(app)) else {
            continue;
        };
        let Some(after) = plan(view, app, revision) else { continue };
        let created = preview::replicas(view, revision, Some(before), &after);
        let created = created.into_iter().filter(|change| change.action == Action::Create);
        changes.extend(created.map(|change| Change {
            subject: format!("{app}/{}", change.subject),
            reason: "a host is now available for it".to_owned(),
            ..change
        }));
    }
    changes
}

fn local_data_reason(data: &str) -> String {
    format!("its local data `{data}` is not moved automatically")
}

/// Returns the replicas that cannot leave a host, with the reason and a hint.
fn pinned_replicas(
    view: &ClusterView<'_>,
    outcomes: &[(ReplicaId, DrainOutcome)],
    liveness: Liveness,
) -> Vec<PinnedReplica> {
    let survey = std::cell::OnceCell::new();
    let one = |(replica, outcome): &(ReplicaId, DrainOutcome)| {
        let ReplicaId { app, service, .. } = replica;
        let (mut volume, mut fits) = (None, None);
        let (has_data, reason, hint) = match outcome {
            DrainOutcome::Moves(_) | DrainOutcome::Ends => return None,
            DrainOutcome::HasData { data, fits: to } => {
                volume = match is_path_name(data) {
                    true => survey
                        .get_or_init(|| Survey::of(view, Proposal::default()))
                        .movable(replica)
                        .filter(|_| outdated_host(view).is_none())
                        .cloned(),
                    false => Some(data.clone()),
                };
                let data = volume.as_ref().unwrap_or(data);
                fits = to.as_ref().filter(|_| volume.is_some()).map(|to| view.host_name(to));
                let hint = match (liveness, &fits) {
                    (Liveness::Dead, _) => "it will run again once the host is back".to_owned(),
                    (Liveness::Alive | Liveness::Suspect, Some(to)) => {
                        format!("it keeps running; move it with `muster volume mv {data} {to}`")
                    }
                    (Liveness::Alive | Liveness::Suspect, None) => format!(
                        "it keeps running; to stop it in the meantime, run `muster scale -p {app} \
                         {service}=0`, and scale it up again once the host is active"
                    ),
                };
                (true, local_data_reason(data), hint)
            }
            DrainOutcome::NoHostFits(waiting) => (
                false,
                waiting.to_string(),
                "add a host or free up resources; the replica moves as soon as a host is suitable"
                    .to_owned(),
            ),
        };
        Some(PinnedReplica { replica: replica.clone(), has_data, reason, hint, volume, fits })
    };
    outcomes.iter().filter_map(one).collect()
}

/// Returns a host with its replicas and the replicas that are leaving it.
///
/// # Errors
///
/// If the host does not exist.
pub fn host_detail(core: &Core, host: &str, wall: WallSeconds) -> Result<HostDetail, ApiError> {
    let view = core.view();
    let (id, _) = find(&view, host)?;
    let outcomes = drain_outcomes(&view, id);
    let assigned = view.plans.values().flat_map(|plan| &plan.assignments);
    let kept: BTreeMap<_, _> = assigned
        .filter(|a| a.host == *id)
        .map(|a| ((&a.replica, a.generation), a.outgoing))
        .collect();
    let statuses = view.statuses().filter(|(owner, _)| *owner == id);
    // Replicas that are moving away, or are no longer planned here but still stopping.
    let going = statuses.filter(|(_, status)| {
        kept.get(&(&status.replica, status.generation)).is_none_or(|outgoing| *outgoing)
    });
    let mut leaving: BTreeSet<ReplicaId> = going.map(|(_, s)| s.replica.clone()).collect();
    let out = kept.iter().filter(|(_, outgoing)| **outgoing);
    leaving.extend(out.map(|((replica, _), _)| (*replica).clone()));
    let to_leave = outcomes.iter().filter(|(_, outcome)| outcome.leaves());
    leaving.extend(to_leave.map(|(replica, _)| replica.clone()));
    let node = host_list(core).into_iter().find(|node| node.id == *id);
    let node = node.ok_or_else(|| ApiError::cluster("bug: a known host is not listed"))?;
    Ok(HostDetail {
        replicas: replicas_on(core, &node.name, wall),
        node,
        leaving: leaving.into_iter().collect(),
        stays: pinned_replicas(&view, &outcomes, view.liveness(id)),
    })
}
