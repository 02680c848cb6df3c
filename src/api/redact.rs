//! Hides secrets from viewers, and whatever would let them test a guess. Hides from members the values of the cluster
//! that their app no longer has. [`reader`] combines both. The filters for single responses are next to their endpoints.

pub(crate) mod credentials;
mod fields;
pub(crate) mod grant;
pub(crate) mod ids;
pub(crate) mod options;
pub(crate) mod reader;
mod submits;

use std::collections::BTreeMap;

pub(crate) use self::ids::{alias, has_aliases};
use crate::Permissions;
use muster_model::{
    AppName, ContainerSpec, Deployment, FileSpec, ProjectRole, Revision, SealedRevision,
    ServiceName, is_stored_id,
};

/// Stands for a hidden text.
pub(super) const REDACTED: &str = "(secret)";

impl Permissions {
    /// Returns a revision without anything that may be hidden from the client if it is a viewer. Fields that only newer
    /// versions know are removed too, as they might contain secrets.
    pub fn redact(&self, revision: SealedRevision) -> SealedRevision {
        if are_hidden_from(self, &revision.app) {
            redacted(&revision, true).into()
        } else {
            revision
        }
    }
}

/// Returns true if secrets are hidden from a client. Deployers could read them in the containers anyway.
pub(super) fn are_hidden_from(me: &Permissions, app: &AppName) -> bool {
    !me.has(app, ProjectRole::Deployer)
}

fn redacted(revision: &Revision, hides_variables: bool) -> Revision {
    let mut revision = revision.clone();
    let parent = ids::parent_alias(&revision);
    ids::contained(&mut revision).for_each(|id| id.clone_from(&parent));
    fields::hide(&mut revision, hides_variables);
    for (_, deployment) in deployments(&mut revision) {
        deployment.routes = deployment.routes.iter().map(credentials::redacted_route).collect();
        deployment.middlewares.clear();
        redact_container(&mut deployment.container);
    }
    revision
}

fn redact_container(container: &mut ContainerSpec) {
    container.files.iter_mut().filter(|file| file.secret).for_each(|file| file.content.clear());
    let secrets = &mut container.secret_variables;
    secrets.values.values_mut().chain(secrets.files.values_mut()).for_each(String::clear);
    credentials::redact_labels(&mut container.labels);
    container
        .templates
        .iter_mut()
        .for_each(|templates| credentials::redact_labels(&mut templates.labels));
    container.hooks.pre_start.iter_mut().for_each(|step| redact_container(&mut step.container));
}

/// Returns the revision to plan for a viewer. The submitted secrets are replaced with the current revision's, so the
/// plan is the same for every guess. [`Permissions::plan_with`] does the same for variables.
pub(super) fn without_guesses(
    requested: &Revision,
    current: Option<&SealedRevision>,
) -> SealedRevision {
    let mut revision = redacted(requested, false);
    fields::replace_guesses(&mut revision, current.map(|current| &**current), false);
    for (name, deployment) in deployments(&mut revision) {
        let Some(known) = current.and_then(|current| current.deployment(name)) else { continue };
        for (route, known) in deployment.routes.iter_mut().zip(&known.routes) {
            route.filters.has_default = known.filters.has_default;
            if *route == credentials::redacted_route(known) {
                route.clone_from(known);
            }
        }
        deployment.middlewares.clone_from(&known.middlewares);
        restore(&mut deployment.container, &known.container);
    }
    revision.into()
}

/// Leaves out the labels for templates, which the name of a volume could print.
fn restore(container: &mut ContainerSpec, known: &ContainerSpec) {
    // The agent adds the content of external secrets.
    let is_own = |file: &FileSpec| file.secret && file.external.is_none();
    let contents = known.files.iter().filter(|file| is_own(file));
    let mut contents: BTreeMap<_, _> = contents.map(|file| (&file.target, &file.content)).collect();
    for file in container.files.iter_mut().filter(|file| is_own(file)) {
        // Only once, so that repeating a target cannot multiply the size.
        file.content = contents.remove(&file.target).cloned().unwrap_or_default();
    }
    // The agent also adds the values of stored variables.
    let (secrets, known_secrets) = (&mut container.secret_variables, &known.secret_variables);
    for (id, value) in secrets.values.iter_mut().filter(|(id, _)| !is_stored_id(id)) {
        *value = known_secrets.values.get(id).cloned().unwrap_or_default();
    }
    for (target, text) in &mut secrets.files {
        *text = known_secrets.files.get(target).cloned().unwrap_or_default();
    }
    for (key, value) in container.labels.iter_mut().filter(|(_, value)| *value == REDACTED) {
        value.clone_from(known.labels.get(key).unwrap_or(&REDACTED.to_owned()));
    }
    for (step, known) in container.hooks.pre_start.iter_mut().zip(&known.hooks.pre_start) {
        restore(&mut step.container, &known.container);
    }
}

/// Returns every deployment, including those of jobs.
fn deployments(revision: &mut Revision) -> impl Iterator<Item = (&ServiceName, &mut Deployment)> {
    let jobs = revision.jobs.iter_mut().map(|(name, job)| (name, &mut job.deployment));
    revision.deployments.iter_mut().chain(jobs)
}

#[cfg(test)]
mod tests;
