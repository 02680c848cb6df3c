//! Compares the containers of Docker Compose with the Compose file. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::args::{CommonProjectArgs, ProjectArgs};
use crate::ui::show::or_dash;
use muster_api::PlanPreview;
use muster_model::{ComposeContainer, Replicas, Revision, ServiceName};
use muster_translate::Translation;

/// A project of Docker Compose on this host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub(super) struct Project {
    pub(super) name: String,
    /// Number of running containers.
    pub(super) running: usize,
    pub(super) folder: String,
    files: Vec<String>,
    env_files: Vec<String>,
}

/// Returns the projects of these containers, sorted by name.
pub(super) fn projects(containers: &[ComposeContainer]) -> Vec<Project> {
    let mut projects: BTreeMap<&str, Project> = BTreeMap::new();
    for container in containers {
        let project = projects
            .entry(&container.project)
            .or_insert_with(|| Project { name: container.project.clone(), ..Project::default() });
        project.running += usize::from(container.running);
        if container.running || project.files.is_empty() {
            project.folder.clone_from(&container.folder);
            project.files.clone_from(&container.files);
            project.env_files.clone_from(&container.env_files);
        }
    }
    projects.into_values().collect()
}

impl Project {
    /// Returns the options that Docker Compose was started with. Options given by the user take precedence.
    pub(super) fn files(&self, project_args: ProjectArgs) -> ProjectArgs {
        let ProjectArgs { files, rest } = project_args;
        let or = |given: Vec<_>, own: &[String]| match given.is_empty() {
            true => own.iter().map(Into::into).collect(),
            false => given,
        };
        ProjectArgs {
            rest: CommonProjectArgs {
                project_name: Some(self.name.clone()),
                // With other files, paths are relative to them.
                project_directory: rest
                    .project_directory
                    .or_else(|| files.is_empty().then(|| self.folder.clone().into())),
                profiles: rest.profiles,
                env_files: or(rest.env_files, &self.env_files),
                folder: rest.folder,
                checkout: rest.checkout,
            },
            files: or(files, &self.files),
        }
    }
}

/// What is to be taken over.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Survey {
    /// Table of the containers: service, name, ports, volumes.
    pub(super) rows: Vec<Vec<String>>,
    /// What will be different from now.
    pub(super) notes: Vec<String>,
    /// Services whose containers are replaced.
    pub(super) services: BTreeSet<ServiceName>,
    /// Numbers of replicas that differ from the file.
    pub(super) scale: Vec<(String, u32)>,
}

impl Survey {
    /// Compares all containers of a project with its file. `hashes` are the hashes of the services in the file.
    pub(super) fn of(
        containers: &[ComposeContainer],
        revision: &Revision,
        hashes: &[(String, String)],
    ) -> Self {
        let mut survey = Self::default();
        let mut services: BTreeMap<&str, Vec<&ComposeContainer>> =
            revision.deployments.keys().map(|name| (name.as_str(), Vec::new())).collect();
        for container in containers {
            services.entry(&container.service).or_default().push(container);
        }
        for (service, mut containers) in services {
            let Some(deployment) = revision.deployments.get(&ServiceName::new(service)) else {
                if containers.iter().any(|container| container.running) {
                    survey.notes.push(format!(
                        "`{service}` is not in the Compose file; Docker Compose continues to run it"
                    ));
                }
                continue;
            };
            if !containers.is_empty() {
                survey.services.insert(ServiceName::new(service));
            }
            containers.retain(|container| container.running);
            let Some(first) = containers.first() else {
                survey.notes.push(format!("`{service}` is not running; muster will start it"));
                continue;
            };
            let is_same =
                |(name, hash): &(String, String)| name == service && *hash == first.config_hash;
            if !hashes.iter().any(is_same) {
                survey.notes.push(format!(
                    "`{service}` may have been started from another version of the Compose file; \
                     muster will use the current one"
                ));
            }
            let mut volumes = containers.iter().flat_map(|container| &container.volumes);
            if volumes.any(|volume| volume.is_anonymous()) {
                survey.notes.push(format!(
                    "`{service}` keeps its anonymous volumes, but starts empty after `muster down`; \
                     name those with important data in the Compose file"
                ));
            }
            let running = u32::try_from(containers.len()).unwrap_or(u32::MAX);
            let can_scale = deployment.joins.is_none() && deployment.autoscale.is_none();
            if can_scale && matches!(deployment.replicas, Replicas::Count(n) if n != running) {
                survey.scale.push((service.to_owned(), running));
            }
            survey.rows.extend(containers.into_iter().map(row));
        }
        for name in revision.networks.values().filter_map(|network| network.shared.as_ref()) {
            survey.notes.push(format!(
                "if `{name}` is a bridge network, adopt the other projects on it next: until \
                 then, they cannot reach this one"
            ));
        }
        survey
    }
}

fn row(container: &ComposeContainer) -> Vec<String> {
    let ports =
        container.ports.iter().map(|(port, protocol)| format!("{port}/{}", protocol.as_str()));
    let volumes = container.volumes.iter().map(|volume| match volume.is_anonymous() {
        true => volume.target.clone(),
        false => volume.name.clone(),
    });
    let [ports, volumes] = [ports.collect::<Vec<_>>(), volumes.collect()].map(|all| all.join(", "));
    vec![container.service.clone(), container.name.clone(), or_dash(&ports), or_dash(&volumes)]
}

/// Marks the volumes in a plan that the containers already have.
pub(super) fn explain(containers: &[ComposeContainer], preview: &mut PlanPreview) {
    for change in &mut preview.changes {
        let mut volumes = containers.iter().flat_map(|container| &container.volumes);
        if volumes.any(|volume| change.subject.strip_prefix("volume ") == Some(&volume.name)) {
            change.reason = "exists; its data is kept".to_owned();
        }
    }
}

/// Drops refusals for the ports of the containers on `host`. In a dry run, the agent does not know that they give way.
pub(super) fn ignore_own_ports(
    containers: &[ComposeContainer],
    host: &str,
    preview: &mut PlanPreview,
) {
    for (port, protocol) in containers.iter().flat_map(|container| &container.ports) {
        let start = format!("port {port}/{} is already in use on host `{host}`", protocol.as_str());
        preview.refusals.retain(|refusal| !refusal.message.starts_with(&start));
    }
}

/// Uses the images of running containers for services that are built here, or whose reference now denotes another
/// image. `images` has a reference for each of them.
pub(super) fn keep_images(
    containers: &[ComposeContainer],
    images: &BTreeMap<ServiceName, String>,
    translation: &mut Translation,
) {
    for container in containers.iter().filter(|container| container.running) {
        let (service, name) = (ServiceName::new(&container.service), container.service.as_str());
        let Some(image) = images.get(&service) else { continue };
        let deployment = translation.revision.deployments.get(&service);
        let has_moved = *image != container.image
            && deployment.is_some_and(|deployment| deployment.container.image == container.image);
        if has_moved || translation.builds.iter().any(|build| build.service == name) {
            translation.set_built_image(name, image);
            translation.builds.retain(|build| build.service != name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use muster_model::testing::{deployment, revision};
    use muster_model::{ComposeVolume, Protocol};

    fn container(service: &str, number: u32) -> ComposeContainer {
        ComposeContainer {
            name: format!("shop-{service}-{number}"),
            project: "shop".to_owned(),
            service: service.to_owned(),
            number,
            running: true,
            config_hash: "same".to_owned(),
            files: vec!["/srv/compose.yaml".to_owned()],
            folder: "/srv".to_owned(),
            ..ComposeContainer::default()
        }
    }

    #[test]
    fn project_loads_with_its_original_compose_options() {
        let stopped = ComposeContainer { running: false, ..container("web", 2) };
        let other = ComposeContainer { project: "blog".to_owned(), ..stopped.clone() };
        let all = projects(&[other, container("web", 1), stopped]);
        let shown: Vec<_> =
            all.iter().map(|project| (project.name.as_str(), project.running)).collect();
        assert_eq!(shown, [("blog", 0), ("shop", 1)]);
        let own = all[1].files(ProjectArgs::default());
        assert_eq!(own.files, [PathBuf::from("/srv/compose.yaml")]);
        assert_eq!(own.rest.project_directory, Some("/srv".into()));
        let files = vec!["/new.yaml".into()];
        let project_args = all[1].files(ProjectArgs { files, ..ProjectArgs::default() });
        assert_eq!(project_args.files, [PathBuf::from("/new.yaml")]);
        assert_eq!(project_args.rest.project_directory, None);
    }

    #[test]
    fn drift_from_the_file_is_reported() {
        let mut db = container("db", 1);
        db.ports = [(5432, Protocol::Tcp)].into();
        let volume = |name: &str, target: &str| ComposeVolume {
            name: name.to_owned(),
            target: target.to_owned(),
        };
        db.volumes = vec![volume("shop_data", "/data"), volume(&"0f".repeat(32), "/logs")];
        let changed = ComposeContainer { config_hash: "other".to_owned(), ..container("web", 2) };
        let all = [db, changed, container("web", 1), container("old", 1)];
        let services = ["db", "new", "web"].map(|name| (name, deployment("image", 1)));
        let hashes = ["db", "new", "web"].map(|name| (name.to_owned(), "same".to_owned()));
        let survey = Survey::of(&all, &revision(1, &services), &hashes);
        let rows: Vec<String> = survey.rows.iter().map(|row| row.join(" ")).collect();
        assert_eq!(
            rows,
            ["db shop-db-1 5432/tcp shop_data, /logs", "web shop-web-2 - -", "web shop-web-1 - -"]
        );
        let notes: Vec<&str> = survey.notes.iter().map(|note| &note[..12]).collect();
        assert_eq!(notes, ["`db` keeps i", "`new` is not", "`old` is not", "`web` may ha"]);
        assert_eq!(survey.scale, [("web".to_owned(), 2)]);
        assert_eq!(survey.services, ["db".into(), "web".into()].into());
    }
}
