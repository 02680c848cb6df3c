//! Finds the data of an app on all hosts, and who else can write to it. Changes nothing.

use std::collections::BTreeSet;

use super::helper_app;
use crate::errors::{CliError, if_found};
use muster_api::client::Client;
use muster_api::{ClusterVolumes, ReplicaView};
use muster_migrate::{Inventory, Mounted, Place, Problem, Storage};
use muster_model::{AppName, Held, Intent, MountSource, Phase, Revision};

pub(super) async fn read(client: &Client, app: &AppName) -> Result<Inventory, CliError> {
    let volumes = client.volumes().await?;
    let mut inventory = Inventory { exists: true, ..Inventory::default() };
    inventory.problems.extend(
        volumes.silent.iter().map(|silent| Problem::SilentHost { host: silent.host.clone() }),
    );
    if if_found(client.git_source(app).await)?.is_some() {
        inventory.problems.push(Problem::FollowsGit { app: app.to_string() });
    }
    // The names of muster's own containers, or their beginnings.
    let (mut known, mut prefixes) = (BTreeSet::new(), vec![format!("{}-", helper_app::name(app))]);
    for job in client.jobs(app).await? {
        let open = job.runs.iter().filter(|run| !run.state.is_over());
        inventory
            .problems
            .extend(open.map(|run| Problem::OneOff { name: format!("{}/{}", job.name, run.run) }));
        prefixes.push(format!("{app}-{}-", job.name));
    }
    for other in client.apps().await?.iter().filter(|one| one.intent == Intent::Run) {
        let revision = client.revision(&other.app).await?;
        if other.app == *app {
            inventory.last_start = format!("{:020}", revision.sequence);
            for (service, deployment) in &revision.deployments {
                let variables = deployment
                    .container
                    .environment
                    .iter()
                    .map(|(name, value)| format!("{name}={value}"));
                inventory.environments.insert(service.to_string(), variables.collect());
            }
        }
        for replica in
            client.app(&other.app).await?.replicas.iter().filter(|one| !one.host.is_empty())
        {
            known.extend(replica.container.clone());
            let (service, mounts) =
                (&replica.replica.service, mounts(&revision, replica, &volumes));
            let has_ended = matches!(replica.phase, Some(Phase::Completed | Phase::Failed))
                || replica.past.stopped_by_hand;
            let is_running = !has_ended && replica.held.is_none_or(|held| held == Held::Paused);
            if other.app == *app {
                inventory.mounts.extend(mounts);
                let is_service = revision.deployments.contains_key(service);
                inventory.running.extend((is_running && is_service).then(|| service.to_string()));
            } else if is_running {
                let written = mounts.into_iter().filter(|mount| mount.is_writable);
                let writer = format!("service `{service}` of app `{}`", other.app);
                inventory.writers.extend(written.map(|mount| (writer.clone(), mount.place)));
            }
        }
    }
    let is_known = |name: &String| {
        known.contains(name) || prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    for host in &volumes.hosts {
        for view in host.volumes.iter().filter(|view| view.used_on.is_none()) {
            let place = Place {
                host: Some(host.host.clone()),
                storage: Storage::Volume(view.volume.name.clone()),
            };
            // The API does not say whether other containers run, or only read.
            for name in view.volume.containers.iter().filter(|name| !is_known(name)) {
                inventory
                    .writers
                    .insert((format!("container `{name}` on host `{}`", host.host), place.clone()));
            }
            inventory.volumes.insert(place);
        }
    }
    Ok(inventory)
}

fn mounts(revision: &Revision, replica: &ReplicaView, volumes: &ClusterVolumes) -> Vec<Mounted> {
    let service = &replica.replica.service;
    let Some(deployment) = revision.deployment(service) else { return Vec::new() };
    let on_host =
        volumes.hosts.iter().filter(|one| one.host == replica.host).flat_map(|one| &one.volumes);
    let mounted = |storage, target: Option<&String>, is_writable| Mounted {
        service: service.to_string(),
        target: target.cloned(),
        place: Place { host: Some(replica.host.clone()), storage },
        is_writable,
    };
    let mut all = Vec::new();
    for mount in deployment.mounts() {
        if let MountSource::Bind { path, .. } = &mount.source {
            all.push(mounted(Storage::Path(path.into()), Some(&mount.target), !mount.read_only));
        }
    }
    for volume in on_host.filter(|view| view.used_on.is_none()).map(|view| &view.volume) {
        let has_name = |key: &str| revision.volume_names(key, 0, None).contains(&volume.name);
        let declared = deployment.mounts().filter(
            |mount| matches!(&mount.source, MountSource::Volume { name, .. } if has_name(name)),
        );
        let storage = Storage::Volume(volume.name.clone());
        match declared.min_by_key(|mount| mount.read_only) {
            Some(mount) => all.push(mounted(storage, Some(&mount.target), !mount.read_only)),
            None if replica
                .container
                .as_ref()
                .is_some_and(|name| volume.containers.contains(name)) =>
            {
                all.push(mounted(storage, None, true))
            }
            None => {}
        }
    }
    all
}
