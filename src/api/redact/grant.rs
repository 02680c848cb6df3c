//! The stored variables, secrets and configs of the cluster that the members of a project may read.

use std::collections::BTreeSet;

use muster_model::{
    ContainerSpec, Deployment, FileSpec, Intent, Revision, SECRET_REFERENCE_PREFIX,
    SecretVariables, StoredName, variable_name,
};

/// The names of the cluster's values that an operator has deployed an app with. The grant covers their earlier values
/// too, so that members can roll back. The default grants nothing.
#[derive(Debug, Clone, Default)]
pub struct ValueGrant(BTreeSet<StoredName>);

impl ValueGrant {
    /// Returns what the current revision of an app grants: nothing after `down`.
    pub fn of(current: &Revision) -> Self {
        let mut grant = Self::default();
        if current.intent == Intent::Run {
            current.all_deployments().for_each(|(_, deployment)| grant.add(deployment));
        }
        grant
    }

    /// Adds the values that a deployment uses.
    pub fn add(&mut self, deployment: &Deployment) {
        for container in deployment.containers() {
            let variables = container.secret_variables.of_cluster.iter();
            self.0.extend(variables.map(|name| variable_name(None, name)));
            self.0.extend(container.files.iter().filter_map(FileSpec::stored_name));
        }
    }

    /// Returns true if a secret variable is granted, or belongs to the project.
    pub fn covers_variable(&self, secrets: &SecretVariables, id: &str) -> bool {
        !secrets.of_cluster.contains(id) || self.0.contains(&variable_name(None, id))
    }

    /// Returns true if a file is granted, or is not stored in the cluster.
    pub fn covers_file(&self, file: &FileSpec) -> bool {
        file.stored_name().is_none_or(|name| self.0.contains(&name))
    }

    /// Returns a revision in which all other values of the cluster are empty.
    pub fn restrict(&self, revision: &Revision) -> Revision {
        let mut revision = revision.clone();
        for (_, deployment) in revision.all_deployments_mut() {
            deployment.for_each_container(|container| self.restrict_container(container));
        }
        revision
    }

    fn restrict_container(&self, container: &mut ContainerSpec) {
        let secrets = &mut container.secret_variables;
        let withheld = secrets.of_cluster.iter().filter(|id| !self.covers_variable(secrets, id));
        let withheld: BTreeSet<String> = withheld.cloned().collect();
        for id in &withheld {
            secrets.values.entry(id.clone()).and_modify(String::clear);
        }
        let is_withheld = |reference: &str| {
            reference.split_once('}').is_some_and(|(id, _)| withheld.contains(id))
        };
        for file in &mut container.files {
            let text = secrets.files.get(&file.target).map_or("", String::as_str);
            if !self.covers_file(file)
                || text.split(SECRET_REFERENCE_PREFIX).skip(1).any(is_withheld)
            {
                file.content.clear();
            }
        }
    }
}
