//! The result of an action, before it is planned or submitted.

use super::FileProblem;
use crate::{ApiError, Backend, Change, SubmitRequest, edits};
use muster_model::{AppName, Revision, SealedRevision, WallSeconds};

pub(super) struct Draft {
    pub(super) problems: Vec<FileProblem>,
    /// `None` if a problem is an error.
    pub(super) request: Option<SubmitRequest>,
    /// Changes that a plan does not list, because no container is replaced.
    pub(super) unplanned: Vec<Change>,
}

impl Draft {
    /// Returns the request, or the first error in the Compose file.
    pub(super) fn into_request(self) -> Result<SubmitRequest, ApiError> {
        self.request.ok_or_else(|| {
            let Some(FileProblem { message, hint, line, .. }) = self.problems.first() else {
                return ApiError::user("invalid Compose file");
            };
            let location = line.map(|line| format!("line {line}: ")).unwrap_or_default();
            ApiError::user(format!("{location}{message}")).hint_if(hint.clone())
        })
    }
}

pub(super) fn request(
    revision: Revision,
    base: Option<&SealedRevision>,
    command: &str,
) -> SubmitRequest {
    let now = WallSeconds(jiff::Timestamp::now().as_second().unsigned_abs());
    let expected = base.map(|base| base.id().clone());
    SubmitRequest::new(edits::with_origin(revision, command, now), expected, command)
}

/// Returns the current revision of a running app, and a copy to change.
pub(super) async fn open_running(
    backend: &dyn Backend,
    app: &AppName,
) -> Result<(SealedRevision, Revision), ApiError> {
    let current = backend.revision(app).await?;
    edits::check_running(&current)?;
    edits::open(&current).map(|revision| (current, revision))
}
