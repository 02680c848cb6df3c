//! Which replicas of a failed host move, and why the others do not.

use std::collections::BTreeMap;

use super::outage::{Outage, minor, severe};
use muster_api::{Impact, ImpactKind};
use muster_logic::placement::spare_images::is_local;
use muster_logic::plan::targets::deployment_of;
use muster_logic::volumes::shares::{takeover_delay, writer_of};
use muster_logic::volumes::standby::sync_gaps::database_ahead_of;
use muster_logic::volumes::standby::{
    MEMBERS_MAX, MEMBERS_MIN, automatic_successor, groups, writes,
};
use muster_logic::volumes::witness::{ID_LABEL, label, peer_of, report_of};
use muster_model::{Assignment, Filter, Liveness, ReplicaId, Replicas, Waiting, normal_reference};

const WITNESS_REMEDY: &str = "automatic failover needs a working witness; check `muster doctor`";

pub(super) fn impacts(outage: &Outage<'_>) -> BTreeMap<ReplicaId, Impact> {
    let plan = outage.before;
    let running = plan.assignments.iter().filter(|one| {
        let is_stopped =
            plan.held.get(&one.replica.service).is_some_and(|hold| hold.state.is_stopped());
        !one.outgoing
            && !one.is_over()
            && !is_stopped
            && plan.run(&one.replica).is_none_or(|run| !run.state.is_over())
    });
    let impact = |one: &Assignment| match one.host == *outage.host {
        true => Some(impact(outage, &one.replica)),
        false => fenced(outage, one),
    };
    running.filter_map(|one| Some((one.replica.clone(), impact(one)?))).collect()
}

/// Returns the impact on a writer on a surviving host, which stops the writer after losing the majority or its lease.
fn fenced(outage: &Outage<'_>, one: &Assignment) -> Option<Impact> {
    let Outage { view, host, revision, before, .. } = *outage;
    let report =
        view.state.standbys_of(&one.host).filter(|_| view.liveness(&one.host) != Liveness::Dead)?;
    let left = report
        .voters
        .iter()
        .filter(|voter| *voter != host && view.liveness(voter) == Liveness::Alive);
    let (cause, remedy) = if report.voters.contains(host) && left.count() * 2 <= report.voters.len()
    {
        (
            "too few hosts are left for a majority",
            "bring back the hosts that are down, or remove them with `muster host forget`",
        )
    } else if peer_of(view.state, &one.host) == Some(host)
        && report_of(view.state, &one.host).is_some_and(|own| own.problem.is_some())
    {
        ("it cannot use the witness", WITNESS_REMEDY)
    } else {
        return None;
    };
    let deployment = deployment_of(view.state, before, one)?;
    let is_writer = report.writers.contains(&one.replica)
        || groups(revision)
            .iter()
            .any(|group| group.rules.auto && writes(revision, deployment, group));
    let detail = format!("`{}` stops it, because {cause}", view.host_name(&one.host));
    is_writer.then(|| severe(ImpactKind::Wait, &one.replica, detail, remedy))
}

fn impact(outage: &Outage<'_>, replica: &ReplicaId) -> Impact {
    let Outage { host, revision, before, after, .. } = *outage;
    let main = ReplicaId { service: revision.main_of(&replica.service).clone(), ..replica.clone() };
    let deployment =
        revision.deployments.get(&main.service).filter(|_| before.run(replica).is_none());
    let Some(deployment) = deployment else {
        return minor(ImpactKind::Stop, replica, "it is interrupted");
    };
    if deployment.replicas == Replicas::Global {
        if after.of_service(&main.service).iter().any(|other| other.host != *host) {
            return minor(ImpactKind::Stop, replica, "its service keeps running on other hosts");
        }
        return severe(
            ImpactKind::NoRoom,
            replica,
            "no other host runs this global service",
            "add or activate a host that can run it",
        );
    }
    // The planner only assigns a sidecar once its main service runs.
    if let Some(next) = after.of_replica(&main).iter().find(|next| next.host != *host) {
        return moved(outage, &Assignment { replica: replica.clone(), ..next.clone() });
    }
    match after.waiting.get(&main.to_string()) {
        Some(Waiting::DataOnDeadHost { data, .. }) => {
            let detail = format!("it needs `{data}`{}", dependents(outage, replica));
            severe(ImpactKind::Wait, replica, detail, data_remedy(outage, replica, data))
        }
        Some(waiting @ (Waiting::NoHostFits { rejected, .. } | Waiting::Gang { rejected, .. })) => {
            severe(
                ImpactKind::NoRoom,
                replica,
                format!("{waiting}{}", dependents(outage, replica)),
                room_remedy(rejected),
            )
        }
        other => {
            let reason =
                other.map_or_else(|| "the planner gives it no host".to_owned(), Waiting::to_string);
            Impact {
                severe: true,
                ..minor(ImpactKind::Wait, replica, format!("not predictable: {reason}"))
            }
        }
    }
}

fn moved(outage: &Outage<'_>, next: &Assignment) -> Impact {
    let (replica, to) = (&next.replica, outage.view.host_name(&next.host));
    if let Some(image) = lost_image(outage, next) {
        let remedy = "wait until muster has copied it to a second host, or push it to a registry";
        return severe(
            ImpactKind::Wait,
            replica,
            format!("no other host has its image `{image}`"),
            remedy,
        );
    }
    let is_fenced = writer_of(outage.revision, replica).is_some()
        || groups(outage.revision)
            .iter()
            .any(|group| group.services.contains(outage.revision.main_of(&replica.service)));
    let delay = if is_fenced {
        format!(", after {} s", takeover_delay(outage.view, outage.host).as_secs())
    } else {
        String::new()
    };
    let detail = format!("to `{to}`{delay}");
    Impact { to: Some(to), ..minor(ImpactKind::Move, replica, detail) }
}

/// Returns an image that a replica needs, and that can neither be pulled nor copied from a surviving host.
fn lost_image(outage: &Outage<'_>, next: &Assignment) -> Option<String> {
    let Outage { view, host, after, .. } = *outage;
    let platform = &view.hosts.get(&next.host)?.facts.platform;
    let mut local = deployment_of(view.state, after, next)?
        .containers()
        .filter(|container| is_local(container));
    let lost = local.find(|container| {
        let image = normal_reference(&container.exact_image(platform));
        !view.hosts.iter().any(|(id, other)| {
            *id != host && other.liveness == Liveness::Alive && other.facts.has_image(&image)
        })
    });
    lost.map(|container| container.image.clone())
}

/// Names the services that keep running, but may not work without this replica.
fn dependents(outage: &Outage<'_>, replica: &ReplicaId) -> String {
    let all = outage
        .revision
        .deployments
        .iter()
        .filter(|(_, other)| other.depends_on.contains_key(&replica.service));
    let names: Vec<&str> = all.map(|(name, _)| name.as_str()).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("; it is a dependency of `{}`", names.join("`, `"))
    }
}

fn data_remedy(outage: &Outage<'_>, replica: &ReplicaId, data: &str) -> String {
    let quorum = match (outage.view.hosts.len(), label(outage.view.state, ID_LABEL)) {
        (2, Some(_)) => WITNESS_REMEDY.to_owned(),
        (2, None) => "automatic failover needs a third host, or `muster volume witness`".to_owned(),
        _ => format!(
            "automatic failover needs {MEMBERS_MIN} to {MEMBERS_MAX} hosts, of which a majority survives"
        ),
    };
    if let Some(writer) = writer_of(outage.revision, replica).filter(|writer| writer.data == data) {
        return if writer.is_movable {
            quorum
        } else {
            "mount the share on a second host that may run the service".to_owned()
        };
    }
    let Some(group) = outage.group(data) else {
        return "run `muster volume protect --failover auto`".to_owned();
    };
    let promote = format!("after a failure, run `muster volume failover {}`", group.name());
    let source = (outage.host, group.last_takeover(outage.view));
    let is_overdue = automatic_successor(outage.view, (outage.revision, &group), source).is_none();
    let standby = outage.standby(&group);
    let gap =
        standby.and_then(|(_, it)| database_ahead_of(outage.view, (outage.revision, &group), it));
    if let Some(name) = gap.filter(|_| group.rules.auto) {
        return format!("wait until `muster volume ls` shows `{name}` in sync; or, {promote}");
    }
    match standby {
        None => "no usable standby copy exists yet; check `muster volume ls` and `muster doctor`"
            .to_owned(),
        Some(_) if group.rules.auto && is_overdue => {
            format!(
                "{promote}; its copy is overdue or its data is missing, so check `muster doctor`"
            )
        }
        Some(_) if group.rules.auto && quorum == WITNESS_REMEDY => quorum,
        Some(_) if group.rules.auto => format!("{promote}; {quorum}"),
        Some(_) => format!("{promote}, or set `failover: auto`"),
    }
}

fn room_remedy(rejected: &BTreeMap<Filter, u32>) -> &'static str {
    if rejected.contains_key(&Filter::Data) {
        "make room on the host with its standby copy, or raise `copies` of `x-standby`"
    } else if rejected.contains_key(&Filter::Resources) {
        "add a host with `muster host add`, or lower `deploy.resources.reservations`"
    } else if rejected.contains_key(&Filter::Availability) {
        "use a drained host again with `muster host activate`"
    } else if rejected.contains_key(&Filter::Constraints) {
        "relax `deploy.placement`, or label another host with `muster host label`"
    } else {
        "add a suitable host with `muster host add`"
    }
}
