//! How much data is lost if a host never returns.

use std::collections::BTreeSet;

use super::databases::with_commits;
use super::outage::{Outage, minor, severe};
use crate::format_age;
use muster_api::{Impact, ImpactKind};
use muster_logic::volumes::folders::{DISAPPEARED, anonymous_volumes};
use muster_logic::volumes::handover::moved_to;
use muster_logic::volumes::standby::groups;
use muster_logic::volumes::uses::current_on;
use muster_model::{DataOrigin, Intent, Liveness, Reach, WallSeconds};

pub(super) fn impacts(outage: &Outage<'_>) -> Vec<Impact> {
    let known = anonymous_volumes(outage.view, outage.revision);
    let with_anonymous = outage.assignments().filter(|one| {
        !one.is_over()
            && !known.values().any(|(volume, _)| volume.service == one.replica.service)
            && outage.before.run(&one.replica).is_none()
            && outage.view.status(one).is_some_and(|status| status.own_data)
    });
    let anonymous = with_anonymous.map(|one| {
        severe(
            ImpactKind::DataLoss,
            &one.replica,
            "everything in its anonymous volumes",
            "use named volumes or `tmpfs` instead; the old ones count until `muster rm` deletes them",
        )
    });
    on_host(outage)
        .iter()
        .map(|name| loss(outage, name))
        .chain(anonymous)
        .chain(last_copies(outage))
        .collect()
}

/// Returns the standby copies on the host that are all that is left of volumes on a failed host.
fn last_copies(outage: &Outage<'_>) -> impl Iterator<Item = Impact> {
    let Outage { view, host, revision, before, .. } = *outage;
    groups(revision).into_iter().filter_map(move |group| {
        let from =
            group.host(&before.pins).filter(|from| view.liveness(from) != Liveness::Alive)?;
        // The plan of an app that is down does not follow its data.
        let mut running = view.plans.values().filter(|plan| plan.intent == Intent::Run);
        if running.any(|plan| group.host(&plan.pins).is_some_and(|current| current != from)) {
            return None;
        }
        let keepers = view.hosts.keys().filter(|other| {
            view.liveness(other) != Liveness::Dead && group.copy_on(view, other).is_some()
        });
        let (detail, remedy) = match view.state.is_removed(from) {
            true => (
                "the only standby copy from a host that was removed".to_owned(),
                "the next `muster up` starts without that data, and turns the copy into local copies; put those back with `muster volume recover`",
            ),
            false => (
                format!("the only standby copy, while `{}` is not responding", view.host_name(from)),
                "bring that host back, or fail over to the copy",
            ),
        };
        keepers.eq([&host]).then(|| severe(ImpactKind::DataLoss, group.name(), detail, remedy))
    })
}

/// Returns the app's volumes and paths on the host, even if it is down.
fn on_host(outage: &Outage<'_>) -> BTreeSet<String> {
    let Outage { view, host, revision, before, .. } = *outage;
    let mut names = current_on(view, before, host);
    names.extend(
        anonymous_volumes(view, revision)
            .into_iter()
            .filter(|(_, (_, at))| *at == host)
            .map(|(name, _)| name.clone()),
    );
    // A plan also remembers deleted volumes, and in-memory volumes.
    names.retain(|name| {
        let is_in_memory = revision
            .volumes
            .values()
            .any(|spec| spec.name == *name && spec.reach() == Reach::Memory);
        !is_in_memory && (name.starts_with('/') || view.has_volume(host, name))
    });
    // A path has no pin while it is where `up` was run.
    let all = revision
        .all_deployments()
        .filter(|_| revision.origin.host == *host)
        .flat_map(|(_, deployment)| revision.local_data(deployment));
    names.extend(
        all.filter(|data| data.path.is_some() && !before.pins.contains_key(&data.name))
            .map(|data| data.name),
    );
    for replica in outage.assignments().map(|one| &one.replica) {
        let Some(deployment) = revision.deployment(&replica.service) else { continue };
        let mounted = revision
            .local_data(deployment)
            .into_iter()
            .chain(revision.replica_data(deployment, replica.index));
        names.extend(
            mounted.filter(|data| data.begins != DataOrigin::InMemory).map(|data| data.name),
        );
    }
    let blocked = view.hosts.get(host).into_iter().flat_map(|host| &host.facts.blocked_paths);
    for (path, _) in blocked.filter(|(_, reason)| *reason == DISAPPEARED) {
        names.remove(path);
    }
    // The plan of an app that is down does not follow its data.
    names.retain(|name| moved_to(view, name, host).is_none());
    names
}

fn loss(outage: &Outage<'_>, name: &str) -> Impact {
    let since = |copied: WallSeconds, copy: &str| {
        let age = outage.now.0.saturating_sub(copied.0);
        Impact {
            lost_seconds: Some(age),
            ..minor(
                ImpactKind::DataLoss,
                name,
                format!("the last {}, since {copy}", format_age(age)),
            )
        }
    };
    if let Some(group) = outage.group(name)
        && let Some(standby @ (keeper, copy)) = outage.standby(&group)
    {
        let keeper = outage.view.host_name(keeper);
        let impact = since(copy.at, &format!("its standby copy on `{keeper}`"));
        return with_commits(outage, &group, standby, Impact { to: Some(keeper), ..impact });
    }
    // After a move or a failover, the last backup is from the previous host.
    let is_pinned = outage.view.plans.values().any(|plan| plan.pins.get(name) == Some(outage.host));
    let backups = outage.view.state.backups().filter_map(|(host, report)| {
        report.volumes.get(name).filter(|_| is_pinned || host == outage.host)?.last
    });
    if let Some(at) = backups.max() {
        return since(at, "its backup, provided that the repository is not on this host");
    }
    if outage.view.state.backups().any(|(_, report)| !report.definitions.is_empty()) {
        let loss =
            "everything, unless `muster backup ls` has a backup from before it came to this host";
        return severe(ImpactKind::DataLoss, name, loss, "run `muster backup run`");
    }
    let remedy = match outage.group(name) {
        Some(_) => "check its standby copy with `muster volume protect --dry-run`",
        None => "run `muster volume protect`, or set up backups with `muster backup set`",
    };
    severe(ImpactKind::DataLoss, name, "everything: muster has no usable copy or backup", remedy)
}
