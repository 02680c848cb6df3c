//! Types for repositories with a folder for each app: `muster git add --all`.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GitAccepted, GitPlan, GitRequest};
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::redact::credentials::redacted_message;
use muster_model::{AppName, Role};

/// `muster git add --all`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MonorepoRequest {
    /// The settings of all apps, with a branch. Their path is the folder that contains the folders of the apps.
    pub settings: GitRequest,
    /// The running apps that folders may take over. Folders leave all other apps alone.
    #[serde(default)]
    pub take_over: BTreeSet<AppName>,
}

/// Response to a [`MonorepoRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MonorepoAccepted {
    /// See [`MonorepoView::id`].
    pub id: String,
    /// The request, which [`MonorepoView::handled`] refers to.
    #[serde(flatten)]
    pub accepted: GitAccepted,
}

/// What following the folders of a repository would change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MonorepoPreview {
    /// The branch.
    pub branch: String,
    /// The newest commit of the branch.
    pub commit: String,
    /// First line of the commit's message.
    pub subject: String,
    /// What the commit would change, by folder.
    pub plans: BTreeMap<String, GitPlan>,
    /// Errors of the folders that cannot be deployed.
    pub problems: BTreeMap<String, String>,
    /// Folders that are left out on purpose.
    pub notes: Vec<String>,
    /// The key of an SSH server that was not known yet.
    pub known_hosts: Option<String>,
}

/// A repository whose folders are followed as apps. Each app is also listed like any other that follows a branch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MonorepoView {
    /// Identifies the URL and the path.
    pub id: String,
    /// URL of the repository.
    pub url: String,
    /// The branch.
    pub branch: String,
    /// The folder that contains the apps' folders; empty for the top.
    pub path: String,
    /// The apps, by folder.
    pub apps: BTreeMap<String, AppName>,
    /// Errors of the folders that are not deployed as apps.
    pub problems: BTreeMap<String, String>,
    /// Folders that are left out on purpose, and running apps whose folder is gone.
    pub notes: Vec<String>,
    /// Why no folder is deployed.
    pub error: Option<String>,
    /// Number of the last request that is done.
    pub handled: u64,
}

pub(super) async fn monorepos(cx: RequestContext) -> Response {
    json(cx.backend.monorepos().await.map(|mut all| {
        all.retain(|_| !cx.permissions.is_member());
        for view in all.iter_mut().filter(|_| cx.permissions.role != Role::Operator) {
            // Error messages quote the files.
            let errors = view.problems.values_mut().chain(&mut view.error);
            errors.for_each(|text| *text = redacted_message(text));
        }
        all
    }))
}
