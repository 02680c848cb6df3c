//! Lists the changes of a revision that replace no container.

use std::collections::BTreeSet;

use super::causes::name_changed;
use super::change_without_host;
use crate::history::setting;
use muster_api::{Action, Change};
use muster_logic::revisions::compare::{configured, differences};
use muster_model::{PublishedPort, Revision, SealedRevision, ServiceName};

/// Returns added, removed and changed jobs.
pub(super) fn jobs(old: Option<&SealedRevision>, new: &SealedRevision) -> Vec<Change> {
    let change = |action, name: &ServiceName, reason: &str| {
        change_without_host(action, format!("job {name}"), reason)
    };
    let mut changes = Vec::new();
    for (name, job) in new.jobs.iter().filter(|(_, job)| job.one_off_of().is_none()) {
        let Some((old, before)) = old.and_then(|old| Some((old, old.jobs.get(name)?))) else {
            changes.push(change(Action::Create, name, "new"));
            continue;
        };
        if old.container_hash(name) != new.container_hash(name) {
            let reason = "its spec changed, which affects future runs";
            changes.push(change(Action::Replace, name, reason));
        } else if (before.manual, &before.schedule) != (job.manual, &job.schedule) {
            changes.push(change(Action::Replace, name, "its schedule or `manual` changed"));
        }
    }
    let gone = old.into_iter().flat_map(|old| &old.jobs);
    let gone =
        gone.filter(|(name, job)| !new.jobs.contains_key(*name) && job.one_off_of().is_none());
    changes.extend(gone.map(|(name, _)| change(Action::Remove, name, "no longer needed")));
    changes
}

/// Returns the services whose sites change. That replaces no container, but may remove a login.
pub(super) fn sites(old: &Revision, new: &Revision) -> Vec<Change> {
    let changed = new.deployments.iter().filter(|(name, now)| {
        old.deployments.get(*name).is_some_and(|before| {
            before.routes.iter().map(configured).ne(now.routes.iter().map(configured))
        })
    });
    let reason = "its routes or their settings changed";
    changed
        .map(|(name, _)| change_without_host(Action::Replace, format!("sites of {name}"), reason))
        .collect()
}

/// Returns the services and volumes whose `x-backup` changes. That replaces no container, but may end their backups.
pub(super) fn backups(old: &Revision, new: &Revision) -> Vec<Change> {
    let services = new.deployments.iter().filter(|(name, now)| {
        old.deployments.get(*name).is_some_and(|before| before.backup != now.backup)
    });
    let services = services.map(|(name, now)| (name.to_string(), now.backup.volumes.skip));
    let volumes = new.volumes.iter().filter(|(key, now)| {
        old.volumes.get(*key).is_some_and(|before| before.backup != now.backup)
    });
    let volumes = volumes.map(|(_, now)| (now.name.clone(), now.backup.skip));
    let change = |(name, is_off)| {
        let reason = if is_off { "it is no longer backed up" } else { "its `x-backup` changed" };
        change_without_host(Action::Replace, format!("backups of {name}"), reason)
    };
    services.chain(volumes).map(change).collect()
}

/// Returns added and removed published ports.
pub(super) fn ports(old: Option<&Revision>, new: &Revision) -> Vec<Change> {
    let ports = |revision: Option<&Revision>| -> BTreeSet<(ServiceName, PublishedPort)> {
        let deployments = revision.into_iter().flat_map(|r| &r.deployments);
        let ports = deployments
            .flat_map(|(name, d)| d.ports.iter().map(|port| (name.clone(), port.clone())));
        ports.collect()
    };
    let (before, after) = (ports(old), ports(Some(new)));
    let mut changes = Vec::new();
    for (action, ports, reason) in [
        (Action::Create, Vec::from_iter(after.difference(&before)), "leads to"),
        (Action::Remove, Vec::from_iter(before.difference(&after)), "led to"),
    ] {
        for ports in ports.chunk_by(|a, b| a.0 == b.0) {
            for range in muster_model::PortRange::group(ports.iter().map(|(_, port)| port)) {
                let protocol = range.first.protocol.as_str();
                let subject = format!("port {}/{protocol}", range.published());
                let reason = format!("{reason} `{}` port {}", ports[0].0, range.targets());
                changes.push(change_without_host(action, subject, &reason));
            }
        }
    }
    changes
}

/// Returns the services that gain or lose access to the LAN through their networks. The change applies to running
/// containers.
pub(super) fn egress(old: &Revision, new: &Revision) -> Vec<Change> {
    let is_open = |revision: &Revision, name: &ServiceName| {
        let deployment = revision.deployment(name)?;
        let mut networks = deployment.networks.keys().filter_map(|key| revision.networks.get(key));
        let is_open = networks.any(|spec| spec.egress.is_any() && !spec.internal);
        (!deployment.networks.is_empty()).then_some(is_open)
    };
    let change = |(name, _)| {
        let reason = match (is_open(old, name)?, is_open(new, name)?) {
            (false, true) => "its networks no longer keep it away from the LAN",
            (true, false) => "its networks now keep it away from the LAN",
            (false, false) | (true, true) => return None,
        };
        Some(change_without_host(Action::Replace, format!("egress of {name}"), reason))
    };
    new.all_deployments().filter_map(change).collect()
}

/// Names the settings that differ, for a plan that would otherwise be empty.
pub(super) fn others(old: &SealedRevision, new: &SealedRevision) -> Option<Change> {
    // The jobs of one-off runs come and go by themselves.
    let all = differences(Some(old), new).into_iter();
    let keys = all.filter_map(|it| match it.service {
        Some(service) => new
            .deployments
            .contains_key(&service)
            .then(|| format!("{service}.{}", setting(&it.key))),
        None => (!it.key.starts_with("jobs.")).then_some(it.key),
    });
    let mut keys = Vec::from_iter(keys);
    keys.dedup();
    Some(change_without_host(Action::Replace, "settings".to_owned(), &name_changed(&keys)?))
}
