//! The plans and submits of clients that do not see everything.

use super::ids::{self, alias, has_aliases};
use super::reader::{RevisionReader, viewer_settings};
use super::{are_hidden_from, fields};
use crate::{Advice, ApiError, Backend, Permissions, PlanPreview, Submitted, ViewerSettings};
use muster_model::{AppName, RevisionId, SealedRevision};

impl Permissions {
    /// Plans a revision with `plan`, so that the result neither depends on the client's guess of a variable that it may
    /// not read, nor has a real id.
    ///
    /// # Errors
    ///
    /// Those of `plan`.
    pub async fn plan_with<F: Future<Output = Result<PlanPreview, ApiError>>>(
        &self,
        backend: &dyn Backend,
        mut revision: SealedRevision,
        plan: impl FnOnce(SealedRevision) -> F,
    ) -> Result<PlanPreview, ApiError> {
        let app = revision.app.clone();
        let mut has_variables = false;
        if are_hidden_from(self, &app) && !viewer_settings(backend).await.show_variables {
            let (current, mut requested) = (backend.revision(&app).await.ok(), (*revision).clone());
            fields::replace_guesses(&mut requested, current.as_deref(), true);
            has_variables =
                requested.all_deployments().any(|(_, it)| !it.container.environment.is_empty());
            revision = requested.into();
        }
        let mut preview = plan(revision).await?;
        if has_variables {
            let message = "the values of variables are not compared for viewers".to_owned();
            preview.notes.push(Advice { message, hint: None });
        }
        if let Some(from) = &mut preview.from {
            ids::hide(self, backend, &app, from).await;
        }
        Ok(preview)
    }

    /// Returns the real id for the `expected` of a submit. A member sends an alias, or the hash of the revision that it
    /// has got. Anything else becomes an id that no revision has, so that a guess of the real one fails too.
    pub async fn real_id(
        &self,
        backend: &dyn Backend,
        app: &AppName,
        expected: RevisionId,
    ) -> RevisionId {
        if !has_aliases(self) {
            return expected;
        }
        let is_meant = |revision: &SealedRevision| {
            let reader = || RevisionReader::new(self, revision, ViewerSettings::default());
            expected == alias(app, revision.sequence)
                || expected == *reader().show(revision.clone()).id()
        };
        let Ok(current) = backend.revision(app).await else { return alias(app, 0) };
        if is_meant(&current) {
            return current.id().clone();
        }
        // The client may be repeating a request whose response was lost.
        for id in &current.parents {
            if backend.revision_at(app, id.as_str()).await.is_ok_and(|parent| is_meant(&parent)) {
                return id.clone();
            }
        }
        alias(app, 0)
    }

    /// Returns the response to a submit as the client may see it.
    pub fn redact_submitted(&self, app: &AppName, mut submitted: Submitted) -> Submitted {
        if has_aliases(self) {
            submitted.revision = alias(app, submitted.sequence);
        }
        submitted
    }
}
