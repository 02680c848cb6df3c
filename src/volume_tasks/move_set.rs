//! Finds what has to move together with a volume: the services and volumes that share data, or a single replica with
//! its own volumes. Pure.

use std::collections::BTreeSet;

use muster_api::ApiError;
use muster_logic::placement::locate::{OwnData, own_data_of, sharing};
use muster_model::{
    DataOrigin, Deployment, LocalData, Replicas, Revision, SealedRevision, ServiceName,
};

/// What moves together with a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MoveSet {
    pub(crate) services: BTreeSet<ServiceName>,
    /// The number of the only replica that moves; `None` if all do.
    pub(crate) replica: Option<u32>,
    pub(crate) volumes: Vec<MovedVolume>,
}

/// A volume to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MovedVolume {
    /// Key in the Compose file.
    pub(crate) key: String,
    /// Its name or path, unless the key determines it.
    pub(crate) name: Option<String>,
}

impl MovedVolume {
    /// Returns the name for users.
    pub(crate) fn display_name(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.key)
    }
}

impl MoveSet {
    /// Returns what moves with a volume, by its name in Docker.
    ///
    /// # Errors
    ///
    /// If a service has to stay on its host.
    pub(crate) fn for_volume(revision: &SealedRevision, volume: &str) -> Result<Self, ApiError> {
        let group = sharing(revision, volume);
        let own = own_data_of(revision, volume);
        let (services, data, replica) = match (group, own) {
            (Some(group), None) => (group.services, group.data, None),
            (None, Some(OwnData { services, data, replica })) => {
                (services, data, Some(replica.index))
            }
            (None, None) => {
                let message = format!("no service has volume `{volume}` on a single host");
                return Err(ApiError::user(message));
            }
            (Some(group), Some(own)) => {
                let other = group.services.first().map_or("", |service| service.as_str());
                let message = format!(
                    "cannot move `{volume}`: service `{other}` also mounts it, besides replica {} \
                     of `{}`",
                    own.replica.index, own.replica.service
                );
                return Err(ApiError::user(message));
            }
        };
        for service in &services {
            let deployment = revision.deployment(service);
            let reason = deployment.and_then(|deployment| pin_reason(revision, deployment, &data));
            if let Some(reason) = reason.or_else(|| sharing_reason(revision, deployment?, replica?))
            {
                return Err(ApiError::user(format!("service `{service}` cannot move: {reason}")));
            }
        }
        let managed =
            data.iter().filter_map(|data| revision.data.managed.get_key_value(&data.name));
        let mut volumes: Vec<_> = managed
            .map(|(name, data)| MovedVolume { key: data.key.clone(), name: Some(name.clone()) })
            .collect();
        volumes.dedup();
        for key in revision.volumes.keys() {
            let names = revision.volume_names(key, 0, None).into_iter();
            let names = names.filter(|name| {
                !revision.data.managed.contains_key(name)
                    && data.iter().any(|data| data.name == *name)
            });
            volumes.extend(
                names.map(|name| MovedVolume { key: key.clone(), name: replica.map(|_| name) }),
            );
        }
        Ok(Self { services, replica, volumes })
    }
}

/// Returns why a service has to stay on its host.
fn pin_reason(
    revision: &Revision,
    deployment: &Deployment,
    data: &BTreeSet<LocalData>,
) -> Option<String> {
    if deployment.replicas == Replicas::Global {
        return Some("it has a volume on each host".to_owned());
    }
    if let Some((path, _)) = deployment.placement.shared.iter().find(|(_, on)| on.len() < 2) {
        return Some(format!("it also mounts `{path}`, which only exists on its host"));
    }
    let all = revision.local_data(deployment);
    let mut all =
        all.iter().chain(data).filter(|one| !revision.data.managed.contains_key(&one.name));
    let is_bound = |one: &&LocalData| one.begins == DataOrigin::Before || one.path.is_some();
    let LocalData { name, path, .. } = all.find(is_bound)?;
    Some(match path {
        Some(path) if path == name => {
            format!("it also mounts `{path}`, which only exists on its host")
        }
        Some(_) | None => format!("muster does not manage its volume `{name}`"),
    })
}

/// Returns why a single replica of a service cannot move.
fn sharing_reason(revision: &Revision, deployment: &Deployment, replica: u32) -> Option<String> {
    let common = revision.local_data(deployment).pop_first()?;
    Some(format!("replica {replica} shares `{}` with the others", common.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::testing::{deployment, revision, volume};
    use muster_model::{ContainerSpec, Templates};

    fn db(mounts: &[&str]) -> Deployment {
        let mut db = deployment("db", 3);
        let templates = Templates { service: "db".into(), slot: None, labels: Default::default() };
        db.container = ContainerSpec {
            mounts: mounts.iter().map(|key| volume(key)).collect(),
            templates: Some(templates),
            ..db.container
        };
        db
    }

    /// Returns what moves with a volume: `SERVICE REPLICA VOLUME…`, or the error.
    fn moved(services: &[(&str, Deployment)], name: &str) -> String {
        let mut all = revision(1, services);
        for key in ["data", "log"] {
            if let Some(spec) = all.volumes.get_mut(key) {
                spec.name = format!("{key}-{{{{.Task.Slot}}}}");
            }
        }
        match MoveSet::for_volume(&all.into(), name) {
            Ok(moved) => {
                let services = moved.services.iter().map(ToString::to_string);
                let replica = moved.replica.map(|replica| replica.to_string());
                let volumes = moved.volumes.iter().map(|volume| volume.display_name().to_owned());
                services.chain(replica).chain(volumes).collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn replica_moves_with_all_its_volumes() {
        let own = [("db", db(&["data", "log"]))];
        assert_eq!(moved(&own, "data-2"), "db 2 data-2 log-2");
        assert!(moved(&own, "data-4").contains("no service has volume `data-4`"));
        let mut plain = deployment("web", 2);
        plain.container.mounts = vec![volume("static")];
        assert_eq!(moved(&[("web", plain)], "shop_static"), "web static");
        let both = [("db", db(&["data", "common"]))];
        assert!(moved(&both, "data-2").contains("shares `shop_common` with the others"));
    }
}
