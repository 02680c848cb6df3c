//! Fills in the templates in the volumes and containers of replicas.

use std::collections::BTreeMap;

use super::templates::ANY_HOST;
use crate::{
    AppName, ContainerSpec, Deployment, HostFacts, HostId, MountSource, ReplicaId, Replicas,
    SealedRevision, TemplateValues, Templates, VolumeSpec, architecture_of, sha256_hex,
};

/// Length of an id, as in Docker Swarm.
const ID_LENGTH: usize = 25;

impl Deployment {
    /// Returns a replica's template values, or `None` if it uses no templates. Without a host, names rendered from host
    /// values satisfy [`crate::is_of_any_host`].
    pub fn template_values(
        &self,
        app: &AppName,
        index: u32,
        host: Option<(&HostId, &HostFacts)>,
    ) -> Option<TemplateValues> {
        let templates = self.container.templates.as_ref()?;
        Some(templates.values(app, (index, self.replicas), host))
    }
}

impl SealedRevision {
    /// Returns a replica's template values, or `None` if it uses no templates. Without a host, names rendered from host
    /// values satisfy [`crate::is_of_any_host`].
    pub fn volume_values(
        &self,
        replica: &ReplicaId,
        deployment: &Deployment,
        host: Option<(&HostId, &HostFacts)>,
    ) -> Option<TemplateValues> {
        // The planner knows the volumes of a pod by the names that they have for its main service.
        let pod = self.pod(self.main_of(&replica.service));
        let named = pod.as_deref().unwrap_or(deployment);
        named.template_values(&replica.app, replica.index, host)
    }
}

impl Templates {
    /// Returns the values for a replica with this number. See [`Deployment::template_values`].
    pub fn values(
        &self,
        app: &AppName,
        (index, replicas): (u32, Replicas),
        host: Option<(&HostId, &HostFacts)>,
    ) -> TemplateValues {
        let platform = host.map_or(ANY_HOST, |(_, facts)| facts.platform.as_str());
        let node_id = host.map_or(ANY_HOST, |(id, _)| id.as_str()).to_owned();
        let task_slot = match (self.slot, replicas) {
            (Some(slot), _) => slot.to_string(),
            (None, Replicas::Count(_)) => index.to_string(),
            // As in Docker Swarm, which does not number them.
            (None, Replicas::Global) => node_id.clone(),
        };
        let service_name = format!("{app}_{}", self.service);
        let task_id = id(&format!("{service_name}.{task_slot}"));
        TemplateValues {
            service_id: id(&service_name),
            service_labels: self.labels.clone(),
            node_hostname: host.map_or(ANY_HOST, |(_, facts)| facts.name.as_str()).to_owned(),
            node_os: platform.split('/').next().unwrap_or_default().to_owned(),
            node_architecture: machine(platform),
            task_name: format!("{service_name}.{task_slot}.{task_id}"),
            service_name,
            node_id,
            task_id,
            task_slot,
        }
    }
}

fn id(name: &str) -> String {
    let mut id = sha256_hex(name.as_bytes());
    id.truncate(ID_LENGTH);
    id
}

/// Returns the architecture as `uname -m` does, which Docker Swarm uses.
fn machine(platform: &str) -> String {
    let Some(architecture) = architecture_of(platform) else { return ANY_HOST.to_owned() };
    let name = match architecture.name() {
        "amd64" => "x86_64",
        "arm64" => "aarch64",
        "arm" => "armv7l",
        "386" => "i686",
        name => name,
    };
    name.to_owned()
}

impl TemplateValues {
    /// Returns a volume as its replica creates it.
    #[must_use]
    pub fn fill_volume(&self, spec: &VolumeSpec) -> VolumeSpec {
        let VolumeSpec { name, driver, driver_opts, labels, external, backup, standby } = spec;
        let all = |texts: &BTreeMap<String, String>| {
            texts.iter().map(|(key, text)| (key.clone(), self.fill(text).into_owned())).collect()
        };
        VolumeSpec {
            name: self.fill(name).into_owned(),
            driver: driver.clone(),
            driver_opts: all(driver_opts),
            labels: all(labels),
            external: *external,
            backup: backup.clone(),
            standby: *standby,
        }
    }

    /// Fills in the texts of a container that may have templates.
    pub fn fill_container(&self, container: &mut ContainerSpec) {
        for text in texts_mut(container) {
            if let Some(Ok(filled)) = self.read(text) {
                *text = filled;
            }
        }
    }
}

/// Returns the texts of a container that may have templates: the same as in Docker Swarm.
fn texts_mut(container: &mut ContainerSpec) -> impl Iterator<Item = &mut String> {
    let ContainerSpec { environment, hostname, mounts, .. } = container;
    let mounted = mounts.iter_mut().flat_map(|mount| {
        let source = match &mut mount.source {
            MountSource::Bind { path, .. } => Some(path),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        };
        std::iter::once(&mut mount.target).chain(source)
    });
    environment.values_mut().chain(hostname).chain(mounted)
}
