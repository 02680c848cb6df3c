//! Finds and changes containers of Docker Compose, by its labels.

use std::collections::HashMap;

use bollard::Docker;
use bollard::models::{
    ContainerInspectResponse, ContainerUpdateBody, PortMap, RestartPolicy, RestartPolicyNameEnum,
};
use bollard::query_parameters::{RemoveContainerOptions, RenameContainerOptions};

use super::containers::inspect;
use super::error::not_found_as_none;
use super::networks::compose_networks;
use super::networks::network_names::PROJECT_LABEL;
use super::session::{CREATE_TIMEOUT, Daemon};
use super::{DockerApi, containers, images};
use crate::{Alteration, ComposeEngine, CreateContainer, EngineError};
use muster_model::{ComposeContainer, ComposeVolume, DockerRestart, Protocol};

impl ComposeEngine for DockerApi {
    async fn compose_containers(&self) -> Result<Vec<ComposeContainer>, EngineError> {
        let filters = HashMap::from([("label".to_owned(), vec![PROJECT_LABEL.to_owned()])]);
        let listed =
            self.daemon.list_containers("list containers of Docker Compose", filters).await?;
        let mut containers = Vec::new();
        // Docker returns the newest first.
        for id in listed.into_iter().rev().filter_map(|container| container.id) {
            containers.extend(inspect(&self.daemon, &id).await?.and_then(convert));
        }
        Ok(containers)
    }

    async fn alter(&self, id: &str, change: &Alteration) -> Result<(), EngineError> {
        alter(&self.daemon, id, change).await
    }

    async fn create(&self, container: &CreateContainer) -> Result<String, EngineError> {
        let own = (&*self.cache, &*self.attaches, &*self.secrets);
        let container = compose_networks::with_docker_names(&self.daemon, container).await?;
        containers::run(&self.daemon, own, &container, false).await
    }

    async fn tag(&self, image: &str, reference: &str) -> Result<(), EngineError> {
        images::add_tag(&self.daemon, image, reference).await
    }

    async fn remove_compose_networks(&self, project: &str) -> Result<(), EngineError> {
        compose_networks::remove_compose_networks(&self.daemon, project).await
    }
}

/// Returns `None` for one-off containers, and without the labels of a service.
pub(super) fn convert(info: ContainerInspectResponse) -> Option<ComposeContainer> {
    let config = info.config.unwrap_or_default();
    let labels = config.labels.unwrap_or_default();
    let text = |key: &str| labels.get(&format!("com.docker.compose.{key}")).cloned();
    let list = |key: &str| -> Vec<String> {
        let all = text(key).unwrap_or_default();
        all.split(',').filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    if text("oneoff").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    let host_config = info.host_config.unwrap_or_default();
    let restart = host_config.restart_policy.unwrap_or_default();
    let actual = info.network_settings.and_then(|settings| settings.ports);
    let volumes = info.mounts.into_iter().flatten();
    let volumes = volumes.filter(|mount| mount.typ.as_deref() == Some("volume"));
    let volumes = volumes.filter_map(|mount| {
        Some(ComposeVolume { name: mount.name?, target: mount.destination.unwrap_or_default() })
    });
    Some(ComposeContainer {
        id: info.id.unwrap_or_default(),
        name: info.name.unwrap_or_default().trim_start_matches('/').to_owned(),
        project: text("project")?,
        service: text("service")?,
        number: text("container-number").and_then(|text| text.parse().ok()).unwrap_or(1),
        running: info.state.and_then(|state| state.running).unwrap_or_default(),
        image: config.image.unwrap_or_default(),
        image_id: info.image.unwrap_or_default(),
        restart: DockerRestart {
            name: restart.name.map(|name| name.to_string()).unwrap_or_default(),
            attempts: restart.maximum_retry_count.unwrap_or_default(),
        },
        ports: ports(&host_config.port_bindings).chain(ports(&actual)).collect(),
        volumes: volumes.collect(),
        config_hash: text("config-hash").unwrap_or_default(),
        files: list("project.config_files"),
        folder: text("project.working_dir").unwrap_or_default(),
        env_files: list("project.environment_file"),
    })
}

/// Returns the published ports of a map such as `{"80/tcp": [{"HostPort": "8080"}]}`.
fn ports(map: &Option<PortMap>) -> impl Iterator<Item = (u16, Protocol)> {
    map.iter().flatten().flat_map(|(target, bindings)| {
        let name = target.split_once('/').map_or("tcp", |(_, name)| name);
        let protocol = Protocol::ALL.into_iter().find(|protocol| protocol.as_str() == name);
        let bindings = bindings.iter().flatten().filter_map(|binding| binding.host_port.as_ref());
        let numbers = bindings.filter_map(|port| port.parse::<u16>().ok()).filter(|n| *n > 0);
        numbers.filter_map(move |port| Some((port, protocol?)))
    })
}

async fn alter(daemon: &Daemon, id: &str, change: &Alteration) -> Result<(), EngineError> {
    let answer = match change {
        Alteration::Restart(policy) => {
            let body = ContainerUpdateBody {
                restart_policy: Some(restart_policy(policy)),
                ..ContainerUpdateBody::default()
            };
            let action = format!("set the restart policy of container `{id}`");
            let update = |docker: Docker| async move { docker.update_container(id, body).await };
            daemon.call(&action, CREATE_TIMEOUT, update).await
        }
        Alteration::Rename(name) => {
            // After a crash, it may already have this name.
            let found = inspect(daemon, id).await?.and_then(|found| found.name);
            if found.is_some_and(|found| found.trim_start_matches('/') == name) {
                return Ok(());
            }
            let options = RenameContainerOptions { name: name.clone() };
            let rename = |docker: Docker| async move { docker.rename_container(id, options).await };
            daemon.call(&format!("rename container `{id}`"), CREATE_TIMEOUT, rename).await
        }
        Alteration::Remove => {
            let options = RemoveContainerOptions { v: false, force: false, link: false };
            daemon
                .call(&format!("remove container `{id}`"), CREATE_TIMEOUT, |docker| async move {
                    docker.remove_container(id, Some(options)).await
                })
                .await
        }
    };
    not_found_as_none(answer).map(|_| ())
}

fn restart_policy(policy: &DockerRestart) -> RestartPolicy {
    let (name, attempts) = match policy.name.as_str() {
        "always" => (RestartPolicyNameEnum::ALWAYS, None),
        "unless-stopped" => (RestartPolicyNameEnum::UNLESS_STOPPED, None),
        // Docker rejects a number of attempts for the other policies.
        "on-failure" => (RestartPolicyNameEnum::ON_FAILURE, Some(policy.attempts)),
        _ => (RestartPolicyNameEnum::NO, None),
    };
    RestartPolicy { name: Some(name), maximum_retry_count: attempts }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_is_parsed_from_its_labels() {
        let response = |oneoff: &str| {
            serde_json::from_value(serde_json::json!({
                "Id": "c1", "Name": "/shop-web-2", "Image": "sha256:1", "State": {"Running": true},
                "Config": {"Image": "shop-web", "Labels": {
                    "com.docker.compose.project": "shop", "com.docker.compose.service": "web",
                    "com.docker.compose.container-number": "2", "com.docker.compose.oneoff": oneoff,
                    "com.docker.compose.project.config_files": "/srv/a.yaml,/srv/b.yaml",
                    "com.docker.compose.project.working_dir": "/srv",
                }},
                "HostConfig": {
                    "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3},
                    "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}], "9/udp": null},
                },
                "Mounts": [
                    {"Type": "volume", "Name": "shop_data", "Destination": "/data"},
                    {"Type": "bind", "Source": "/srv", "Destination": "/srv"},
                ],
            }))
            .expect("it is Docker's format")
        };
        let found = convert(response("False")).expect("it belongs to a service");
        assert_eq!((found.name.as_str(), found.number, found.running), ("shop-web-2", 2, true));
        assert_eq!(found.files, ["/srv/a.yaml", "/srv/b.yaml"]);
        assert_eq!(found.restart, DockerRestart { name: "on-failure".to_owned(), attempts: 3 });
        assert_eq!(Vec::from_iter(found.ports), [(8080, Protocol::Tcp)]);
        assert_eq!(found.volumes.len(), 1);
        assert_eq!(convert(response("True")), None);
    }
}
