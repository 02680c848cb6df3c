//! What one client may read of the revisions of one app.

use std::borrow::Cow;

use super::grant::ValueGrant;
use super::ids::{self, has_aliases};
use super::{are_hidden_from, redacted};
use crate::{ApiError, Backend, Permissions, ViewerSettings};
use muster_model::{AppName, Revision, SealedRevision};

/// What a client may read of the revisions of an app.
#[derive(Debug, Clone)]
pub struct RevisionReader {
    /// Set for members.
    grant: Option<ValueGrant>,
    /// Set for viewers of the cluster or the project.
    viewer: Option<ViewerSettings>,
    has_aliases: bool,
}

impl RevisionReader {
    /// Returns what a client may read while `current` applies.
    pub fn new(me: &Permissions, current: &Revision, viewers: ViewerSettings) -> Self {
        Self {
            grant: me.is_member().then(|| ValueGrant::of(current)),
            viewer: are_hidden_from(me, &current.app).then_some(viewers),
            has_aliases: has_aliases(me),
        }
    }

    pub(crate) async fn of(
        me: &Permissions,
        backend: &dyn Backend,
        app: &AppName,
    ) -> Result<Self, ApiError> {
        let current = backend.revision(app).await?;
        Ok(Self::new(me, &current, viewer_settings(backend).await))
    }

    /// Returns a revision without the values that are not granted. Members must not even learn whether such values
    /// differ from other values, because they can deploy a guess.
    pub fn comparable<'r>(&self, revision: &'r Revision) -> Cow<'r, Revision> {
        let restricted = self.grant.as_ref().map(|grant| grant.restrict(revision));
        restricted.map_or(Cow::Borrowed(revision), Cow::Owned)
    }

    /// Returns what a viewer sees of a [comparable](Self::comparable) revision; `None` for other clients.
    pub fn for_viewer(&self, revision: &Revision) -> Option<Revision> {
        self.viewer.map(|settings| redacted(revision, !settings.show_variables))
    }

    /// Returns a revision as the client may see it.
    pub fn show(&self, sealed: SealedRevision) -> SealedRevision {
        if self.grant.is_none() && self.viewer.is_none() {
            return sealed;
        }
        let mut revision = self.comparable(&sealed).into_owned();
        if let Some(shown) = self.for_viewer(&revision) {
            return shown.into();
        }
        // A deployer submits the revision again, so the fields of newer versions have to stay.
        let mut text = (!sealed.is_known() && revision == *sealed).then(|| sealed.text());
        let alias = ids::parent_alias(&revision);
        for id in ids::contained(&mut revision).filter(|_| self.has_aliases) {
            text = text.map(|text| text.replace(&format!("\"{id}\""), &format!("\"{alias}\"")));
            id.clone_from(&alias);
        }
        text.and_then(|text| SealedRevision::read(&text)).unwrap_or_else(|| revision.into())
    }
}

/// Returns the settings, or the strictest ones if they cannot be read.
pub(crate) async fn viewer_settings(backend: &dyn Backend) -> ViewerSettings {
    backend.viewer_settings().await.unwrap_or_default()
}
