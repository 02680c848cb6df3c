//! Named volumes of an app.

use std::collections::BTreeMap;

use super::verdict::Notes;
use crate::extensions::{backup, standby};
use muster_compose::project::Project;
use muster_model::{Deployment, Job, ServiceName, VolumeRules, VolumeSpec};

/// Returns the volumes that are in use.
pub(super) fn mounted(
    project: &Project,
    deployments: &BTreeMap<ServiceName, Deployment>,
    jobs: &BTreeMap<ServiceName, Job>,
    notes: &mut Notes,
) -> BTreeMap<String, VolumeSpec> {
    let all = deployments.values().chain(jobs.values().map(|job| &job.deployment));
    let mut volumes = BTreeMap::new();
    for key in all.flat_map(Deployment::volumes) {
        if let Some(spec) = spec(project, key) {
            let backup = backup::volume_rules(project, key, notes);
            let standby = standby::volume_rules(project, key, notes);
            volumes.insert(key.to_owned(), VolumeSpec { backup, standby, ..spec });
        }
    }
    volumes
}

/// Returns a volume by its key in the file, without rules for backups and copies.
pub(super) fn spec(project: &Project, key: &str) -> Option<VolumeSpec> {
    let volume = project.volumes.get(key)?;
    let name = match volume.name.as_str() {
        "" => format!("{}_{key}", project.name),
        name => name.to_owned(),
    };
    Some(VolumeSpec {
        name,
        driver: volume.driver.clone().filter(|driver| !driver.is_empty()),
        driver_opts: volume.driver_opts.clone(),
        labels: volume.labels.clone(),
        external: volume.external,
        backup: VolumeRules::default(),
        standby: None,
    })
}
