//! Hides secrets from viewers, and whatever would let them test a guess. They can see everything else, including
//! environment variables. [`credentials`] has the secrets in sites. The filters for single responses are
//! next to their endpoints.
//!
//! The id of a revision is the hash of its content, so viewers get an alias that only depends on the sequence number.

pub(crate) mod credentials;

use std::collections::BTreeMap;

use crate::Permissions;
use muster_model::{
    AppName, ContainerSpec, Deployment, FileSpec, ProjectRole, Revision, RevisionId,
    SealedRevision, ServiceName, is_stored_id, sha256_hex,
};

/// Stands for a hidden text.
pub(super) const REDACTED: &str = "(secret)";

impl Permissions {
    /// Returns a revision as the client may see it. For viewers, fields that only newer versions know are removed too,
    /// as they might contain secrets.
    pub fn redact(&self, revision: SealedRevision) -> SealedRevision {
        if are_hidden_from(self, &revision.app) { redacted(&revision).into() } else { revision }
    }
}

/// Returns true if secrets are hidden from a client. Deployers could read them in the containers anyway.
pub(super) fn are_hidden_from(me: &Permissions, app: &AppName) -> bool {
    !me.has(app, ProjectRole::Deployer)
}

pub(super) fn alias(app: &AppName, sequence: u64) -> RevisionId {
    RevisionId::new(sha256_hex(format!("{app} {sequence}").as_bytes()))
}

fn redacted(revision: &Revision) -> Revision {
    let mut revision = revision.clone();
    revision.parents.fill(alias(&revision.app, revision.sequence.saturating_sub(1)));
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

/// Returns the revision to plan for a viewer. Its secrets are discarded, and those of the current revision take their
/// places, so the plan is the same for every guess.
pub(super) fn without_guesses(
    requested: &Revision,
    current: Option<&SealedRevision>,
) -> SealedRevision {
    let mut revision = redacted(requested);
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
    // It also adds the values of stored variables.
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
mod tests {
    use serde_json::json;

    use super::*;
    use muster_model::testing::{deployment, revision};

    /// Returns a revision with this token in every place for secrets.
    fn with_token(token: &str) -> Revision {
        let mut web = deployment("web", 1);
        let file = json!({"target": "/key", "content": token, "mode": 0, "secret": true});
        web.container.files.push(serde_json::from_value(file).unwrap());
        web.container.labels.insert("caddy.basic_auth.anna".to_owned(), token.to_owned());
        web.container.secret_variables.values.insert("db.env/KEY".to_owned(), token.to_owned());
        web.container.secret_variables.files.insert("/key".to_owned(), token.to_owned());
        let step = json!({"container": web.container});
        web.container.hooks.pre_start.push(serde_json::from_value(step).unwrap());
        let route = json!({"hosts": ["a.test"], "filters": {
            "users": [format!("anna:{token}")],
            "forward_auth": {"address": format!("https://a:{token}@auth.test/{token}")},
            "request_headers": {"Authorization": token},
            "response_headers": {"Set-Cookie": token},
        }});
        web.routes.push(serde_json::from_value(route).unwrap());
        Revision { parents: vec![token.into()], ..revision(2, &[("web", web)]) }
    }

    #[test]
    fn redacted_revision_does_not_depend_on_secrets() {
        assert_eq!(redacted(&with_token("right")), redacted(&with_token("wrong")));
    }

    #[test]
    fn guessed_secret_is_replaced_or_dropped() {
        let (current, guess) = (SealedRevision::new(with_token("right")), with_token("wrong"));
        assert_eq!(without_guesses(&guess, Some(&current)).deployments, current.deployments);
        // Replicas of older revisions may still have it.
        assert!(!without_guesses(&guess, None).text().contains("wrong"));
    }
}
