//! Finds the networks, volumes, configs and secrets that a project uses.

use std::collections::{HashMap, HashSet};

use super::service::as_service;
use muster_compose::project::{FileReference, Project, Service};

/// Top-level objects that enabled services and jobs use, by section.
#[derive(Debug)]
pub(super) struct UsedObjects(HashMap<&'static str, HashSet<String>>);

impl UsedObjects {
    pub(super) fn of(project: &Project) -> Self {
        let jobs: Vec<Service> = project.jobs.values().filter_map(as_service).collect();
        let mut found: HashMap<&'static str, HashSet<String>> = HashMap::new();
        for service in project.services.values().chain(&jobs) {
            let networks = found.entry("networks").or_default();
            networks.extend(service.networks.keys().cloned());
            if service.networks.is_empty() {
                networks.insert("default".to_owned());
            }
            let volumes = service.volumes.iter().filter_map(|mount| mount.source.clone());
            found.entry("volumes").or_default().extend(volumes);
            let sources = |files: &[FileReference]| -> Vec<String> {
                files.iter().map(|file| file.source.clone()).collect()
            };
            found.entry("configs").or_default().extend(sources(&service.configs));
            found.entry("secrets").or_default().extend(sources(&service.secrets));
        }
        Self(found)
    }

    /// Returns true if an object is in use.
    pub(super) fn contains(&self, section: &str, key: &str) -> bool {
        self.0.get(section).is_some_and(|keys| keys.contains(key))
    }
}
