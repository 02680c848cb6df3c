//! What viewers and members see of a Git source. Its drift, notes and errors quote the settings of the app.

use crate::endpoints::apps::history::readable_diff;
use crate::handler::RequestContext;
use crate::redact::credentials::redacted_message;
use crate::redact::{alias, are_hidden_from, has_aliases, ids};
use crate::{ApiError, ErrorKind, GitPlan, GitView};
use muster_model::Intent;

/// Maximum number of differences in the drift.
const DRIFT_MAX: usize = 50;

pub(super) async fn redact_git(cx: &RequestContext, view: &mut GitView) {
    if !has_aliases(&cx.permissions) {
        return;
    }
    if !view.drift.is_empty() {
        let drift = readable_drift(cx, view).await;
        view.drift = drift.unwrap_or_else(|_| vec!["the app was changed".to_owned()]);
    }
    view.revision = view.sequence.map(|sequence| alias(&view.app, sequence));
    if let Some(plan) = &mut view.pending_plan {
        redact_plan(cx, plan).await;
    }
    if are_hidden_from(&cx.permissions, &view.app) {
        let plan_notes = view.pending_plan.iter_mut().flat_map(|plan| &mut plan.notes);
        for text in view.notes.iter_mut().chain(plan_notes).chain(&mut view.error) {
            *text = redacted_message(text);
        }
    }
}

pub(super) async fn redact_plan(cx: &RequestContext, plan: &mut GitPlan) {
    if let Some(from) = &mut plan.from {
        ids::hide(&cx.permissions, &*cx.backend, &plan.app, from).await;
    }
}

/// Describes the drift again, from the differences that the client may read.
async fn readable_drift(cx: &RequestContext, view: &GitView) -> Result<Vec<String>, ApiError> {
    let current = cx.backend.revision(&view.app).await?;
    if current.intent != Intent::Run {
        return Ok(vec!["the app was removed".to_owned()]);
    }
    let deployed = view.revision.as_ref().unwrap_or(current.id());
    let mut drift =
        match readable_diff(cx, &view.app, deployed.as_str(), current.id().as_str()).await {
            Ok(all) => Vec::from_iter(all.iter().take(DRIFT_MAX).map(ToString::to_string)),
            Err(error) if error.kind == ErrorKind::NotFound => {
                vec!["changed since a revision that is no longer stored".to_owned()]
            }
            Err(error) => return Err(error),
        };
    drift.extend(current.deployments.iter().filter_map(|(service, deployment)| {
        Some(format!("{service}: {}", deployment.held?.state.as_str()))
    }));
    Ok(drift)
}
