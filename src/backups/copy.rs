//! Turns a saved app into a copy that runs beside the original. The copy must not write to the original's data, nor
//! receive anything that is meant for the original.

use std::collections::BTreeSet;

use crate::definition::Part;
use muster_logic::volumes::protection::is_host_path;
use muster_model::{
    AppData, AppName, ContainerSpec, MountSource, NetworkSpec, Reach, Revision, VolumeSpec,
    is_path_name, is_within, placeholders,
};

/// Labels and variables from which proxies and other tools learn what to do with a container.
const PROXY_LABELS: [&str; 3] = ["traefik.", "caddy", "homepage."];
const PROXY_VARIABLES: [&str; 3] = ["VIRTUAL_HOST", "VIRTUAL_HOST_MULTIPORTS", "LETSENCRYPT_HOST"];

/// Returns the key that a part has in the copy with this name, or else in the app itself.
pub(crate) fn key_of(part: &Part, name: Option<&AppName>) -> String {
    name.filter(|_| is_path_name(&part.key))
        .map_or_else(|| part.key.clone(), |name| format!("{}.{name}", part.key))
}

/// Renames an app with all its data. Returns how else the copy differs.
///
/// # Errors
///
/// If a service cannot be kept apart from the original.
pub fn rename(
    revision: &mut Revision,
    name: &AppName,
    parts: &[Part],
) -> Result<Vec<String>, String> {
    let folders: Vec<&String> =
        parts.iter().map(|part| &part.name).filter(|it| is_path_name(it)).collect();
    let moved = |path: &str| {
        let folder = folders.iter().find(|folder| is_within(path, folder))?;
        Some(format!("{folder}.{name}{}", &path[folder.len()..]))
    };
    let (original, mut notes) = (revision.clone(), BTreeSet::new());
    let mut shared = BTreeSet::new();
    for (key, spec) in &mut revision.volumes {
        let own = if placeholders(&spec.name).is_empty() { key } else { &spec.name };
        let own = VolumeSpec {
            name: format!("{name}_{own}"),
            external: false,
            standby: None,
            ..spec.clone()
        };
        if let Some(path) = spec.bound_path().and_then(|path| moved(&path)) {
            *spec = own;
            spec.driver_opts.insert("device".to_owned(), path);
        } else if spec.reach() == Reach::Memory
            || spec.driver_opts.is_empty() && parts.iter().any(|it| it.key == *key)
            || spec.driver_opts.is_empty() && !spec.external
        {
            *spec = own;
        } else {
            notes.insert(format!("volume `{}` is that of the original, and read-only", spec.name));
            shared.insert(key.clone());
            // The volume must outlive `down -v` of the copy.
            *spec = if spec.driver_opts.is_empty() {
                VolumeSpec { standby: None, ..spec.clone() }
            } else {
                own
            };
        }
    }
    for (key, network) in &mut revision.networks {
        notes.extend(
            network
                .shared
                .iter()
                .map(|_| format!("other apps are not reachable on network `{key}`")),
        );
        *network = NetworkSpec { name: format!("{name}_{key}"), shared: None, ..network.clone() };
    }
    for (service, deployment) in revision.all_deployments_mut() {
        let joins_other =
            |it: &ContainerSpec| it.network_mode.as_deref().is_some_and(|mode| mode != "none");
        if deployment.containers().any(joins_other) {
            return Err(format!(
                "`{service}` has a `network_mode`, so it would use the ports of the original"
            ));
        }
        (deployment.ports, deployment.routes, deployment.middlewares) = Default::default();
        let container_name = deployment.container_name.take();
        for attachment in deployment.networks.values_mut() {
            attachment.aliases.extend(container_name.clone());
            attachment.fixed = None;
        }
        deployment.for_each_container(|container| {
            container
                .labels
                .retain(|key, _| !PROXY_LABELS.iter().any(|prefix| key.starts_with(prefix)));
            container.environment.retain(|key, _| !PROXY_VARIABLES.contains(&key.as_str()));
            container.lans.clear();
            for mount in &mut container.mounts {
                let real = original.mounted_path(&mount.source).unwrap_or_default();
                match (&mut mount.source, moved(&real)) {
                    (MountSource::Bind { path, .. }, Some(own)) => *path = own,
                    (MountSource::Bind { .. }, None)
                        if !mount.read_only && !is_host_path(&real) =>
                    {
                        notes.insert(format!("`{real}` is that of the original, and read-only"));
                        mount.read_only = true;
                    }
                    (MountSource::Volume { name, .. }, _) => {
                        mount.read_only |= shared.contains(name)
                    }
                    _ => {}
                }
            }
        });
    }
    revision.jobs.values_mut().for_each(|job| job.schedule.clear());
    revision.data = AppData { folder: original.data.folder.clone(), ..AppData::default() };
    revision.app = name.clone();
    let first = "it has no sites, published ports or scheduled jobs".to_owned();
    Ok([first].into_iter().chain(notes).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::mounting;
    use muster_model::testing::{bind, revision, volume};

    #[test]
    fn a_copy_writes_to_nothing_of_the_original() {
        let web = mounting(&[volume("db"), bind("/srv/shop/data/photos"), bind("/mnt/media")]);
        let mut saved = revision(1, &[("web", web)]);
        saved.volumes.insert(
            "db".to_owned(),
            VolumeSpec { name: "db".to_owned(), external: true, ..VolumeSpec::default() },
        );
        let part = |name: &str| Part {
            key: name.to_owned(),
            name: name.to_owned(),
            host: None,
            is_expected: true,
            disk: None,
        };
        let notes = rename(&mut saved, &"old".into(), &[part("db"), part("/srv/shop/data")])
            .expect("it can be copied");
        assert_eq!(
            (saved.volumes["db"].name.as_str(), saved.volumes["db"].external),
            ("old_db", false)
        );
        let mounts = saved.deployments.values().flat_map(|web| web.mounts());
        let paths: Vec<_> =
            mounts.filter_map(|it| Some((saved.mounted_path(&it.source)?, it.read_only))).collect();
        assert_eq!(
            paths,
            [("/srv/shop/data.old/photos".to_owned(), false), ("/mnt/media".to_owned(), true)]
        );
        assert_eq!(notes.len(), 2);
    }
}
