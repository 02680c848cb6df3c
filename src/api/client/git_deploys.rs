//! Apps that follow a Git branch.

use std::time::Duration;

use super::{ASK, Client, ClientError, WORK, escape};
use crate::{
    ApproveCommit, GitAccepted, GitPreview, GitRequest, GitView, NameRequest, StoredChanged,
};
use muster_model::AppName;

/// Timeout for fetching and planning a commit. The agent's own limits are shorter.
const FETCH: Duration = Duration::from_secs(30 * 60);

impl Client {
    /// [`crate::GitDeploys::git_sources`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn git_sources(&self) -> Result<Vec<GitView>, ClientError> {
        self.get("/v1/git", ASK).await
    }

    /// [`crate::GitDeploys::git_source`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn git_source(&self, app: &AppName) -> Result<GitView, ClientError> {
        self.get(&path(app, ""), ASK).await
    }

    /// [`crate::GitDeploys::plan_git`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn plan_git(&self, request: &GitRequest) -> Result<GitPreview, ClientError> {
        self.post(&source_path(request, "plan"), request, FETCH).await
    }

    /// [`crate::GitDeploys::set_git`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn set_git(&self, request: &GitRequest) -> Result<GitAccepted, ClientError> {
        self.post(&source_path(request, "set"), request, WORK).await
    }

    /// [`crate::GitDeploys::remove_git`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_git(&self, app: &AppName) -> Result<StoredChanged, ClientError> {
        self.post("/v1/git/remove", &NameRequest { name: app.to_string() }, WORK).await
    }

    /// [`crate::GitDeploys::approve_git`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn approve_git(
        &self,
        app: &AppName,
        request: &ApproveCommit,
    ) -> Result<GitAccepted, ClientError> {
        self.post(&path(app, "/approve"), request, WORK).await
    }

    /// [`crate::GitDeploys::sync_git`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn sync_git(&self, app: &AppName) -> Result<GitAccepted, ClientError> {
        self.post(&path(app, "/sync"), &(), WORK).await
    }
}

/// Confined sources have routes of their own, so that an older agent refuses them instead of ignoring the setting.
fn source_path(request: &GitRequest, verb: &str) -> String {
    format!("/v1/git/{}{verb}", if request.confined { "confined/" } else { "" })
}

fn path(app: &AppName, rest: &str) -> String {
    format!("/v1/apps/{}/git{rest}", escape(app.as_str()))
}
