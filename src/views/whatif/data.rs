//! How much data is lost if a host never returns.

use std::collections::BTreeSet;

use super::outage::{Outage, minor, severe};
use crate::format_age;
use muster_api::{Impact, ImpactKind};
use muster_logic::volumes::uses::current_on;
use muster_model::{DataOrigin, Reach, WallSeconds};

pub(super) fn impacts(outage: &Outage<'_>) -> Vec<Impact> {
    let with_anonymous = outage.assignments().filter(|one| {
        !one.is_over()
            && outage.before.run(&one.replica).is_none()
            && outage.view.status(one).is_some_and(|status| status.own_data)
    });
    let anonymous = with_anonymous.map(|one| {
        severe(
            ImpactKind::DataLoss,
            &one.replica,
            "everything in its anonymous volumes",
            "mount named volumes in their place, or `tmpfs` if the data is disposable",
        )
    });
    on_host(outage).iter().map(|name| loss(outage, name)).chain(anonymous).collect()
}

/// Returns the app's volumes and paths on the host, even if it is down.
fn on_host(outage: &Outage<'_>) -> BTreeSet<String> {
    let Outage { view, host, revision, before, .. } = *outage;
    let mut names = current_on(view, before, host);
    // A plan also remembers deleted volumes, and those in memory.
    names.retain(|name| {
        let is_in_memory = revision
            .volumes
            .values()
            .any(|spec| spec.name == *name && spec.reach() == Reach::Memory);
        !is_in_memory && (name.starts_with('/') || view.has_volume(host, name))
    });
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
    if let Some((keeper, copy)) = outage.group(name).and_then(|group| outage.standby(&group)) {
        let keeper = outage.view.host_name(keeper);
        let impact = since(copy.at, &format!("its standby copy on `{keeper}`"));
        return Impact { to: Some(keeper), ..impact };
    }
    let backups = outage.view.state.backups().filter_map(|(host, report)| {
        report.volumes.get(name).filter(|_| host == outage.host)?.last
    });
    if let Some(at) = backups.max() {
        return since(at, "its backup, provided that the repository is not on this host");
    }
    let remedy = match name.starts_with('/') {
        true => "muster does not copy paths: back it up yourself, or use a volume",
        false => "set up backups with `muster backup set`, or give it `x-standby`",
    };
    severe(ImpactKind::DataLoss, name, "everything: muster has no usable copy or backup", remedy)
}
