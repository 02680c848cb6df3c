//! History of apps in the fake agent.

use super::{FakeBackend, HOSTS};
use crate::{ApiError, Difference, RevisionView};
use muster_model::{AppName, Revision, SealedRevision, ServiceName};

impl FakeBackend {
    pub(super) fn history_views(&self, app: &AppName) -> Result<Vec<RevisionView>, ApiError> {
        let state = self.require_cluster()?;
        let (winner, _) = state.app(app)?;
        let matching = state.history.iter().filter(|revision| revision.app == *app).rev();
        Ok(matching.map(|revision| revision_view(revision, revision.id() == winner.id())).collect())
    }

    /// Returns a revision by its sequence or id, or the one before the newest.
    pub(super) fn find_revision(
        &self,
        app: &AppName,
        which: &str,
    ) -> Result<SealedRevision, ApiError> {
        let state = self.require_cluster()?;
        let mut matching = state.history.iter().filter(|revision| revision.app == *app).rev();
        let found = match which {
            "previous" => matching.nth(1),
            number => matching.find(|revision| {
                revision.sequence.to_string() == number || revision.id().as_str() == number
            }),
        };
        found.cloned().ok_or_else(|| ApiError::unknown_app(app))
    }
}

fn revision_view(revision: &SealedRevision, counts: bool) -> RevisionView {
    RevisionView {
        revision: revision.id().clone(),
        sequence: revision.sequence,
        intent: revision.intent,
        counts,
        previous: false,
        at: 1_800_000_000,
        host: HOSTS[0].to_owned(),
        by: None,
        command: revision.origin.command.clone(),
        undone: None,
        snapshot: None,
        changes: Vec::new(),
    }
}

/// Only compares images.
pub(super) fn differences(from: &Revision, to: &Revision) -> Vec<Difference> {
    let image = |revision: &Revision, service: &ServiceName| {
        revision.deployments.get(service).map(|deployment| deployment.container.image.clone())
    };
    let one = |service: &ServiceName| Difference {
        service: Some(service.clone()),
        key: "image".to_owned(),
        before: image(from, service),
        after: image(to, service),
    };
    let all = to.deployments.keys().map(one);
    all.filter(|difference| difference.before != difference.after).collect()
}
