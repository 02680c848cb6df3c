//! Changes a saved revision so that it runs on the hosts that there are now.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::definition::{Part, by_key};
use crate::problem;
use muster_api::Refusal;
use muster_logic::placement::schedule::meets_constraint;
use muster_logic::view::ClusterView;
use muster_model::{
    Constraint, DataCopies, Held, Hold, HostId, ImagePin, Liveness, Placement, Protection,
    Revision, Snapshot, is_within, weight,
};

/// Removes what only made sense in the cluster that saved a revision: hosts, rollouts and requests.
pub fn detach(revision: &mut Revision) {
    revision.jobs.retain(|_, job| job.one_off_of().is_none());
    revision.data.managed.clear();
    revision.data.anchors.clear();
    for (_, deployment) in revision.all_deployments_mut() {
        (deployment.attempt, deployment.order, deployment.request) = (0, None, None);
        let Placement {
            constraints,
            spread,
            preferred_host,
            max_replicas_per_host,
            platform,
            resources,
            ..
        } = std::mem::take(&mut deployment.placement);
        deployment.placement = Placement {
            constraints,
            spread,
            preferred_host,
            max_replicas_per_host,
            platform,
            resources,
            ..Placement::default()
        };
    }
}

/// Returns the live hosts that meet all of these constraints.
fn suitable<'v>(
    view: &'v ClusterView<'_>,
    constraints: &'v [Constraint],
) -> impl Iterator<Item = &'v HostId> {
    let hosts = view.hosts.iter().filter(|(id, host)| {
        host.liveness == Liveness::Alive
            && constraints.iter().all(|one| meets_constraint(one, id, host))
    });
    hosts.map(|(id, _)| *id)
}

/// Drops the constraints that no host meets. Returns a note for each, and a problem unless it names a host that the
/// cluster does not have.
pub fn relax_constraints(
    view: &ClusterView<'_>,
    revision: &mut Revision,
) -> (Vec<String>, Vec<Refusal>) {
    let (mut notes, mut problems) = (Vec::new(), Vec::new());
    for (service, deployment) in revision.all_deployments_mut() {
        let kept = &mut deployment.placement.constraints;
        for constraint in std::mem::take(kept) {
            kept.push(constraint.clone());
            if suitable(view, kept).next().is_some() {
                continue;
            }
            kept.pop();
            let Constraint { attribute, equal, value } = &constraint;
            let text = format!("`{attribute} {} {value}`", if *equal { "==" } else { "!=" });
            let is_known =
                view.hosts.iter().any(|(id, host)| meets_constraint(&constraint, id, host));
            if is_known || !matches!(attribute.as_str(), "node.hostname" | "node.id") {
                let hint = "add or label a host, or drop the constraint with `--force`";
                problems.push(problem(
                    format!("no host meets the constraint {text} of `{service}`"),
                    hint,
                ));
            }
            notes.push(format!(
                "`{service}` runs without the constraint {text}, which no host meets"
            ));
        }
    }
    (notes, problems)
}

/// Includes the folders that a cluster with these settings would not manage.
pub fn include_folders<'f>(
    settings: &mut Protection,
    revision: &Revision,
    folders: impl Iterator<Item = &'f String>,
) {
    for path in folders.filter(|path| !revision.data.choices.contains_key(*path)) {
        let chosen = settings.choices.iter().rfind(|(folder, _)| is_within(path, folder));
        let is_in_project =
            revision.data.folder.as_ref().is_some_and(|top| top != path && is_within(path, top));
        if !chosen.map_or(is_in_project, |(_, is_included)| *is_included) {
            settings.choices.insert(path.clone(), true);
        }
    }
}

/// Returns a problem for each volume of a global service that has backups from more hosts than can run it now.
pub fn surplus_parts(
    view: &ClusterView<'_>,
    revision: &Revision,
    parts: &[(Part, Snapshot)],
) -> Vec<Refusal> {
    let per_host = parts.iter().filter(|(part, _)| part.host.is_some()).map(|(part, _)| (part, ()));
    let surplus = by_key(per_host).into_iter().filter_map(|(key, saved)| {
        let users = revision.deployments.values().filter(|it| it.volumes().contains(key));
        let hosts = users.flat_map(|it| suitable(view, &it.placement.constraints));
        let (n_saved, n_hosts) = (saved.len(), hosts.collect::<BTreeSet<_>>().len());
        let names = Vec::from_iter(saved.iter().filter_map(|(part, ())| part.host.as_deref()));
        let names = names.join("`, `");
        let message = format!(
            "volume `{key}` has data from the hosts `{names}`, but only {n_hosts} can run its service"
        );
        (n_saved > n_hosts)
            .then(|| problem(message, "add hosts, or leave the rest out with `--force`"))
    });
    surplus.collect()
}

/// Returns the disks that a host lacks, each with a folder that was on it. That folder would be written to the disk
/// above, and be hidden by a later mount. `found` has the host's paths above the folders.
pub fn unmounted_disks(
    parts: &[(Part, Snapshot)],
    found: Option<&DataCopies>,
) -> BTreeMap<String, String> {
    let lacking = parts.iter().filter_map(|(Part { key, disk, .. }, _)| {
        let (disk, found) = (disk.as_ref()?, found?);
        let mut above = Path::new(key).ancestors().filter_map(|path| found.get(path.to_str()?));
        let nearest = above.find(|copy| !copy.missing);
        // A file server, or a host with an older version, reports no disk.
        let current = nearest.map_or(Some("/"), |copy| copy.disk.as_deref())?;
        (current != disk && is_within(disk, current)).then(|| (disk.clone(), key.clone()))
    });
    lacking.collect()
}

/// Chooses the host for the folders of an app: one that has their disks, and most of their paths. Among equals, each app has its own favourite, so that they spread.
pub fn folder_host(
    view: &ClusterView<'_>,
    (revision, parts): (&Revision, &[(Part, Snapshot)]),
    found: &BTreeMap<HostId, DataCopies>,
) -> HostId {
    let with_paths = revision.all_deployments().filter(|(_, deployment)| deployment.has_binds());
    let constraints: Vec<Constraint> =
        with_paths.flat_map(|(_, it)| it.placement.constraints.clone()).collect();
    let rank = |host: &&HostId| {
        let paths = found
            .get(*host)
            .map_or(0, |all| all.keys().filter(|name| name.starts_with('/')).count());
        let lacking = Reverse(unmounted_disks(parts, found.get(*host)).len());
        let has_answered = found.contains_key(*host);
        (
            has_answered,
            lacking,
            paths,
            **host == revision.origin.host,
            weight(revision.app.as_str(), host),
        )
    };
    suitable(view, &constraints).max_by_key(rank).unwrap_or(view.me).clone()
}

/// Keeps each image pin that a host or a registry can still satisfy.
pub fn repin(view: &ClusterView<'_>, revision: &mut Revision) {
    let live = || view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
    for (_, deployment) in revision.all_deployments_mut() {
        deployment.for_each_container(|container| {
            let pin = container.image_pin().map(|pin| {
                let local = pin.local.filter(|it| {
                    live().any(|host| host.facts.image_versions.contains_key(&it.version))
                });
                ImagePin { local, ..pin }
            });
            container.set_image_pin(
                pin.filter(|pin| pin.local.is_some() || pin.digest.is_some()).as_ref(),
            );
        });
    }
}

/// Returns the revision that gives an app its hosts and starts nothing.
pub fn on_hold(revision: &Revision) -> Revision {
    let mut held = revision.clone();
    for deployment in held.deployments.values_mut() {
        deployment.held = Some(Hold { state: Held::Stopped, timeout: None });
        // A service is only placed once the services that it depends on are ready.
        deployment.depends_on.clear();
    }
    for job in held.jobs.values_mut() {
        (job.manual, job.schedule) = (false, Vec::new());
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::nightly;
    use muster_logic::testing::{Cluster, constraint, mounting};
    use muster_model::DataCopy;
    use muster_model::testing::{deployment, revision, volume};

    #[test]
    fn only_folders_that_would_be_left_alone_are_included() {
        let (mut settings, mut saved) = (Protection::default(), revision(1, &[]));
        saved.data.folder = Some("/srv/shop".to_owned());
        let folders = ["/srv/shop/data", "/mnt/photos"].map(str::to_owned);
        include_folders(&mut settings, &saved, folders.iter());
        assert_eq!(
            settings,
            Protection { standby: None, choices: [("/mnt/photos".to_owned(), true)].into() }
        );
    }

    fn part(key: &str, host: Option<&str>, disk: Option<&str>) -> (Part, Snapshot) {
        let (host, disk) = (host.map(str::to_owned), disk.map(str::to_owned));
        let part =
            Part { key: key.to_owned(), name: key.to_owned(), host, is_expected: true, disk };
        (part, nightly(key, 1, 1))
    }

    #[test]
    fn folder_needs_a_disk_at_or_below_its_old_mount_point() {
        let parts = [part("/mnt/tank/shop/data", None, Some("/mnt/tank"))];
        for (path, disk, is_lacking) in [
            ("/elsewhere", "/", true),
            ("/mnt/tank", "/", true),
            ("/mnt", "/mnt", true),
            ("/mnt/tank", "/mnt/tank", false),
            ("/mnt/tank/shop", "/mnt/tank/shop", false),
        ] {
            let copy = DataCopy { disk: Some(disk.to_owned()), ..DataCopy::default() };
            let deleted = DataCopy { missing: true, ..DataCopy::default() };
            let found = [(path.to_owned(), copy), (parts[0].0.key.clone(), deleted)];
            let lacking = unmounted_disks(&parts, Some(&found.into()));
            assert_eq!(lacking.contains_key("/mnt/tank"), is_lacking, "{path} on {disk}");
        }
    }

    #[test]
    fn volumes_of_a_global_service_need_as_many_hosts_as_before() {
        let saved = revision(1, &[("store", mounting(&[volume("data")]))]);
        let parts = ["a", "b", "c"].map(|host| part("data", Some(host), None));
        let n_problems =
            |n_hosts| Cluster::new(n_hosts).look(|view| surplus_parts(view, &saved, &parts).len());
        assert_eq!([2, 3, 4].map(n_problems), [1, 0, 0]);
    }

    #[test]
    fn only_constraints_on_unknown_hosts_are_dropped_without_asking() {
        let mut web = deployment("web", 1);
        web.placement.constraints = vec![
            constraint("node.hostname", "burnt"),
            constraint("node.labels.disk", "ssd"),
            constraint("node.labels.gpu", "yes"),
        ];
        let (mut cluster, mut saved) = (Cluster::new(2), revision(1, &[("web", web)]));
        cluster.set_label(1, "disk", "ssd");
        let (notes, problems) = cluster.look(|view| relax_constraints(view, &mut saved));
        assert_eq!(notes.len(), 2);
        let messages: Vec<String> = problems.into_iter().map(|problem| problem.message).collect();
        assert_eq!(messages, ["no host meets the constraint `node.labels.gpu == yes` of `web`"]);
        let left = saved.deployments.values().flat_map(|web| &web.placement.constraints);
        assert_eq!(Vec::from_iter(left), [&constraint("node.labels.disk", "ssd")]);
    }
}
