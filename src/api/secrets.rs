//! Hides secrets from viewers, and whatever would let them test a guess. They can see everything else, including
//! environment variables. [`credentials`] has the secrets in web addresses.
//!
//! The id of a revision is the hash of its content, so viewers get an alias that only depends on the sequence number.

mod credentials;

use std::collections::BTreeMap;

use super::{
    Advice, ApiError, AppSummary, AuditLog, Backend, ClusterEvent, ClusterEventKind, Difference,
    ErrorKind, GitView, Permissions, PlanPreview, RevisionView, StoredView,
};
use muster_model::{
    AppName, ContainerSpec, Deployment, FileSpec, ProjectRole, Revision, RevisionId, Role,
    SealedRevision, ServiceName, StoredKind, sha256_hex,
};

/// Stands for a hidden text.
const REDACTED: &str = "(secret)";
/// Number of digits of a revision's id.
const ID_DIGITS: usize = 64;
/// Minimum number of digits by which users can name a revision.
const ID_DIGITS_MIN: usize = 4;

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

fn alias(app: &AppName, sequence: u64) -> RevisionId {
    RevisionId::new(sha256_hex(format!("{app} {sequence}").as_bytes()))
}

fn redacted(revision: &Revision) -> Revision {
    let mut revision = revision.clone();
    revision.parents.fill(alias(&revision.app, revision.sequence.saturating_sub(1)));
    for (_, deployment) in deployments(&mut revision) {
        deployment.routes = deployment.routes.iter().map(credentials::redacted_route).collect();
        redact_container(&mut deployment.container);
    }
    revision
}

fn redact_container(container: &mut ContainerSpec) {
    container.files.iter_mut().filter(|file| file.secret).for_each(|file| file.content.clear());
    credentials::redact_labels(&mut container.labels);
    container.templates.iter_mut().for_each(|one| credentials::redact_labels(&mut one.labels));
    container.hooks.pre_start.iter_mut().for_each(|step| redact_container(&mut step.container));
}

/// Returns the revision to plan for a viewer. Its secrets are discarded, and those of the current revision take their
/// places, so the plan is the same for every guess.
pub(super) fn without_guesses(
    asked: &Revision,
    current: Option<&SealedRevision>,
) -> SealedRevision {
    let mut revision = redacted(asked);
    for (name, deployment) in deployments(&mut revision) {
        let Some(known) = current.and_then(|current| current.deployment(name)) else { continue };
        for (route, known) in deployment.routes.iter_mut().zip(&known.routes) {
            if *route == credentials::redacted_route(known) {
                route.clone_from(known);
            }
        }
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

/// Returns the plan of [`without_guesses`] for its viewer.
pub(super) fn redact_plan(mut plan: PlanPreview, current: Option<&SealedRevision>) -> PlanPreview {
    let sequence = current.map_or(0, SealedRevision::sequence);
    plan.from = plan.from.map(|_| alias(&plan.app, sequence));
    if current.is_some_and(|current| current.files().any(|file| file.secret)) {
        let message = "secrets and project files are not compared for viewers".to_owned();
        plan.notes.push(Advice { message, hint: None });
    }
    plan
}

pub(super) fn redact_summary(me: &Permissions, summary: &mut AppSummary) {
    if are_hidden_from(me, &summary.app) {
        summary.revision = alias(&summary.app, summary.sequence);
        summary.conflicts.fill(summary.revision.clone());
    }
}

pub(super) fn redact_history(me: &Permissions, app: &AppName, history: &mut [RevisionView]) {
    for one in history.iter_mut().filter(|_| are_hidden_from(me, app)) {
        one.revision = alias(app, one.sequence);
        redact_differences(me, app, &mut one.changes);
    }
}

/// The content of secret files is already hidden from everybody.
pub(super) fn redact_differences(me: &Permissions, app: &AppName, all: &mut [Difference]) {
    for Difference { key, before, after, .. } in all.iter_mut().filter(|_| are_hidden_from(me, app))
    {
        let values = before.iter_mut().chain(after);
        let hidden = values.filter(|value| credentials::is_in_setting(key, value));
        hidden.for_each(|value| REDACTED.clone_into(value));
    }
}

/// Returns the backend's name for the revision that a client calls `which`. Viewers cannot use the start of a real id,
/// or they could find it digit by digit.
///
/// # Errors
///
/// If a viewer names a revision that does not exist.
pub(super) async fn resolve(
    me: &Permissions,
    backend: &dyn Backend,
    app: &AppName,
    which: String,
) -> Result<String, ApiError> {
    if !are_hidden_from(me, app) || which == "previous" {
        return Ok(which);
    }
    let is_meant = |one: &RevisionView| {
        let alias = alias(app, one.sequence);
        which.parse() == Ok(one.sequence)
            || which.len() >= ID_DIGITS_MIN && alias.as_str().starts_with(&which)
    };
    let found = backend.history(app).await?.into_iter().find(is_meant);
    found.map(|one| one.revision.to_string()).ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!("app `{app}` has no revision `{which}`"),
        hint: Some(format!("run `muster history -p {app}` to see the stored revisions")),
    })
}

/// Removes the id from "app `shop` has revision 2 (ID): `up`". Other hosts write that text, also older ones.
pub(super) fn redact_event(me: &Permissions, event: &mut ClusterEvent) {
    let is_hidden = event.app.as_ref().is_none_or(|app| are_hidden_from(me, app));
    if is_hidden && event.kind == ClusterEventKind::RevisionTaken {
        let (start, rest) = event.message.split_once(" (").unwrap_or((&event.message, ""));
        event.message = format!("{start}{}", rest.split_once(')').map_or("", |(_, end)| end));
    }
}

pub(super) fn redact_audit(me: &Permissions, log: &mut AuditLog) {
    let entries = log.entries.iter_mut().filter(|_| me.role != Role::Operator);
    for value in entries.flat_map(|entry| [&mut entry.old, &mut entry.new]) {
        if value.len() == ID_DIGITS && value.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            value.clear();
        }
    }
}

/// The size of a secret is the length of a password.
pub(super) fn redact_stored(me: &Permissions, stored: &mut StoredView) {
    if me.role != Role::Operator && stored.name.kind != StoredKind::Config {
        stored.size = 0;
    }
}

/// Drift, notes and errors quote the settings of the app.
pub(super) fn redact_git(me: &Permissions, view: &mut GitView) {
    if !are_hidden_from(me, &view.app) {
        return;
    }
    view.revision = view.sequence.map(|sequence| alias(&view.app, sequence));
    let plan_notes = view.pending_plan.iter_mut().flat_map(|plan| &mut plan.notes);
    for text in
        view.drift.iter_mut().chain(&mut view.notes).chain(plan_notes).chain(&mut view.error)
    {
        *text = credentials::redacted_message(text);
    }
    if let Some(from) = view.pending_plan.as_mut().and_then(|plan| plan.from.as_mut()) {
        *from = alias(&view.app, view.sequence.unwrap_or_default());
    }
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
