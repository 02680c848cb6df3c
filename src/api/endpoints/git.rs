//! API for apps that follow a Git branch, used by `muster git`.

mod checkout;
mod monorepos;
mod redact;
mod webhooks;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::checkout::*;
pub use self::monorepos::*;
use self::redact::redact_git;
pub use self::webhooks::*;
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{Change, NameRequest, Principal, StoredChanged};
use muster_model::{AppName, RevisionId};

/// Timeout for fetching and planning a commit. The agent's own limits are shorter.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30 * 60);

endpoints! {
    /// Apps that follow a Git branch. Changes are stored durably on min(2, live) hosts.
    pub trait GitDeploys {
        /// Returns all apps that follow a branch, by name, with their commits and drift.
        fn git_sources() -> Vec<GitView> {
            GET "/v1/git", Any, timeout: LOCAL_TIMEOUT, handler: git_sources;
        }
        /// Returns the branch, commits and drift of an app.
        fn git_source(app: &AppName) -> GitView, unsupported: "deploy from Git" {
            GET "/v1/apps/{app}/git", LookApp, timeout: LOCAL_TIMEOUT, handler: git_source;
        }
        /// Fetches the branch and plans its newest commit. Changes nothing.
        fn plan_git(principal: &Principal, request: GitRequest) -> GitPreview, unsupported: "deploy from Git" {
            POST "/v1/git/plan", Change;
            /// Returns what following a branch with the rights of a member would change.
            POST "/v1/git/confined/plan", ManageNamed, handler: plan_confined;
        }
        /// Lets an app follow a branch, or replaces its settings. Requires the app's name and the branch.
        fn set_git(principal: &Principal, request: GitRequest) -> GitAccepted, unsupported: "deploy from Git" {
            POST "/v1/git/set", Change;
            /// Lets an app follow a branch with the rights of a member.
            POST "/v1/git/confined/set", ManageNamed, handler: set_confined;
        }
        /// Stops following the branch. The app keeps running. Members can only remove confined sources.
        fn remove_git(principal: &Principal, app: &AppName) -> StoredChanged, unsupported: "deploy from Git" {
            POST "/v1/git/remove", ManageNamed, handler: remove_git, request: [Json(NameRequest)];
        }
        /// Approves the pending commit. Fails with `conflict` if another one is pending.
        fn approve_git(
            principal: &Principal, app: &AppName, request: ApproveCommit
        ) -> GitAccepted, unsupported: "deploy from Git" {
            POST "/v1/apps/{app}/git/approve", ChangeApp, timeout: CLUSTER_TIMEOUT;
        }
        /// Checks the branch now and reapplies the commit, which undoes manual changes. Does not approve a pending
        /// commit.
        fn sync_git(principal: &Principal, app: &AppName) -> GitAccepted, unsupported: "deploy from Git" {
            POST "/v1/apps/{app}/git/sync", ChangeApp, timeout: CLUSTER_TIMEOUT;
        }
        /// Returns the repositories whose folders are followed as apps. Members get none.
        fn monorepos() -> Vec<MonorepoView>, unsupported: "follow all folders of a repository" {
            GET "/v1/git/all", Any, timeout: LOCAL_TIMEOUT, handler: monorepos::monorepos;
        }
        /// Fetches the branch and plans each of its folders. Changes nothing.
        fn plan_monorepo(
            principal: &Principal, request: GitRequest
        ) -> MonorepoPreview, unsupported: "follow all folders of a repository" {
            POST "/v1/git/all/plan", Change, timeout: FETCH_TIMEOUT;
        }
        /// Follows each folder of a branch as an app, or replaces the settings for this URL and path.
        fn set_monorepo(
            principal: &Principal, request: MonorepoRequest
        ) -> MonorepoAccepted, unsupported: "follow all folders of a repository" {
            POST "/v1/git/all/set", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Stops following the folders of a repository. The apps keep running.
        fn remove_monorepo(
            principal: &Principal, url: &str
        ) -> StoredChanged, unsupported: "follow all folders of a repository" {
            POST "/v1/git/all/remove", Change, timeout: CLUSTER_TIMEOUT, body: RepositoryUrl;
        }
        /// Returns the webhooks, without their secrets.
        fn webhooks() -> Vec<WebhookView>, unsupported: "receive webhooks" {
            GET "/v1/git/webhooks", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Creates the webhook of a repository that is followed. Only this response has its secret.
        fn create_webhook(principal: &Principal, request: WebhookRequest) -> NewWebhook, unsupported: "receive webhooks" {
            POST "/v1/git/webhooks/create", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes the webhook of a repository.
        fn remove_webhook(principal: &Principal, url: &str) -> StoredChanged, unsupported: "receive webhooks" {
            POST "/v1/git/webhooks/remove", Change, timeout: CLUSTER_TIMEOUT, body: RepositoryUrl;
        }
    }
}

/// `muster git add`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitRequest {
    /// The app; `None` plans with the name of the Compose project.
    #[serde(default)]
    pub app: Option<AppName>,
    /// URL of the repository, without credentials. Local paths are only accepted from the host itself.
    pub url: String,
    /// The branch; `None` plans the default branch.
    #[serde(default)]
    pub branch: Option<String>,
    /// The Compose project in the repository.
    #[serde(flatten)]
    pub project: GitProject,
    /// Polling interval; `None` means a minute.
    #[serde(default)]
    pub every_seconds: Option<u64>,
    /// Whether each commit waits for approval.
    #[serde(default)]
    pub approve: bool,
    /// Whether commits are deployed with the rights of a member, and can read no files of the hosts. Older agents
    /// ignore this field, so set it by using the routes below `/v1/git/confined`.
    #[serde(default)]
    pub confined: bool,
    /// `None` uses the stored credential for the same URL, if there is one.
    #[serde(default)]
    pub credential: Option<GitCredential>,
    /// Keys of the SSH server, as in a `known_hosts` file. `None` uses the stored keys for the same URL; without any, a
    /// plan accepts the key that the server presents.
    #[serde(default)]
    pub known_hosts: Option<String>,
}

/// Selects a Compose project in a repository.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GitProject {
    /// The project's folder or Compose file; empty for the top of the repository.
    pub path: String,
    /// Compose files, relative to that folder.
    pub files: Vec<String>,
    /// Enabled profiles.
    pub profiles: Vec<String>,
    /// Files with variables instead of `.env`, relative to that folder.
    pub env_files: Vec<String>,
    /// Variables for interpolation. They take precedence over files.
    pub variables: BTreeMap<String, String>,
}

impl fmt::Debug for GitProject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Variables may contain passwords.
        f.debug_struct("GitProject").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Access to a private repository. No response contains it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GitCredential {
    /// For HTTP and HTTPS.
    Token {
        /// The user name.
        username: String,
        /// An access token or password.
        token: String,
    },
    /// A private SSH key without a passphrase.
    SshKey(String),
}

impl fmt::Debug for GitCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.write_str("GitCredential")
    }
}

/// A request about a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryUrl {
    /// The repository's URL, as in the settings.
    pub url: String,
}

/// Request of `muster git approve`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApproveCommit {
    /// Id of the commit, or at least its first 7 digits.
    pub commit: String,
}

/// Response to a request that the cluster carries out in the background.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitAccepted {
    /// The request is done once [`GitView::handled`] reaches this number.
    pub request: u64,
    /// Where the settings are stored.
    #[serde(flatten)]
    pub stored: StoredChanged,
}

/// The result of trying a [`GitRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GitPreview {
    /// The branch.
    pub branch: String,
    /// The newest commit of the branch.
    pub commit: String,
    /// First line of the commit's message.
    pub subject: String,
    /// What the commit would change.
    pub plan: GitPlan,
    /// The key of an SSH server that was not known yet, for [`GitRequest::known_hosts`].
    pub known_hosts: Option<String>,
}

/// What a commit changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GitPlan {
    /// The app.
    pub app: AppName,
    /// The revision that the commit was compared with.
    pub from: Option<RevisionId>,
    /// The first changes.
    pub changes: Vec<Change>,
    /// Number of further changes.
    pub more_changes: usize,
    /// Warnings and notes about the Compose file.
    pub notes: Vec<String>,
}

/// An app that follows a branch. Contains no credentials or values of variables.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GitView {
    /// The app.
    pub app: AppName,
    /// URL of the repository.
    pub url: String,
    /// The branch.
    pub branch: String,
    /// Folder or Compose file in the repository; empty for its top.
    pub path: String,
    /// Polling interval.
    pub every_seconds: u64,
    /// Whether each commit waits for approval.
    pub approve: bool,
    /// Whether commits are deployed with the rights of a member.
    #[serde(default)]
    pub confined: bool,
    /// Summary of the other fields.
    pub state: GitState,
    /// The commit that was last deployed and not rolled back.
    pub running_commit: Option<String>,
    /// First line of the running commit's message.
    pub running_subject: Option<String>,
    /// Who approved the running commit.
    pub approved_by: Option<String>,
    /// The newest commit of the branch.
    pub latest_commit: Option<String>,
    /// The commit that waits for approval.
    pub pending_commit: Option<String>,
    /// First line of the pending commit's message.
    pub pending_subject: Option<String>,
    /// What the pending commit would change.
    pub pending_plan: Option<GitPlan>,
    /// The revision that the last deployment submitted.
    pub revision: Option<RevisionId>,
    /// Sequence number of that revision.
    pub sequence: Option<u64>,
    /// Manual changes since then.
    pub drift: Vec<String>,
    /// Warnings and notes about the Compose file of the last deployment.
    pub notes: Vec<String>,
    /// Why the app does not follow the branch. Can have several lines.
    pub error: Option<String>,
    /// Whether that error keeps commits from being submitted. Otherwise, it concerns a rollout.
    pub blocked: bool,
    /// Name of the host that polls the repository.
    pub host: String,
    /// Time of the last check in seconds since 1970; `None` if the host has not checked yet or does not respond.
    pub checked: Option<u64>,
    /// Number of the last request that is done, see [`GitAccepted::request`].
    pub handled: u64,
}

/// State of an app that follows a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GitState {
    /// A request is being handled, or a commit is being fetched, built and submitted.
    Syncing,
    /// See [`GitView::error`].
    Failed,
    /// A commit waits for approval.
    Pending,
    /// The app was changed manually.
    Drifted,
    /// The newest commit is submitted, but not all of its replicas are ready.
    Progressing,
    /// The newest commit is running.
    Synced,
}

/// Returns the abbreviated id of a commit.
pub fn short_commit(commit: &str) -> &str {
    commit.get(..7).unwrap_or(commit)
}

async fn git_sources(cx: RequestContext) -> Response {
    let all = async {
        let mut all = cx.backend.git_sources().await?;
        all.retain(|git| cx.permissions.sees(&git.app));
        for git in &mut all {
            redact_git(&cx, git).await;
        }
        Ok(all)
    };
    json(all.await)
}

async fn git_source(cx: RequestContext, Path(app): Path<String>) -> Response {
    let view = async {
        let mut view = cx.backend.git_source(&AppName::new(app)).await?;
        redact_git(&cx, &mut view).await;
        Ok(view)
    };
    json(view.await)
}

async fn plan_confined(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request| {
        let mut preview = cx.backend.plan_git(&cx.principal, confined(request)).await?;
        redact::redact_plan(&cx, &mut preview.plan).await;
        Ok(preview)
    })
    .await
}

async fn set_confined(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request| cx.backend.set_git(&cx.principal, confined(request)).await)
        .await
}

async fn remove_git(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |NameRequest { name }| {
        cx.backend.remove_git(&cx.principal, &AppName::new(name)).await
    })
    .await
}

/// Confined sources have routes of their own, so that an older agent refuses them instead of ignoring the setting.
fn source_path(request: &GitRequest, verb: &str) -> String {
    format!("/v1/git/{}{verb}", if request.confined { "confined/" } else { "" })
}

fn confined(request: GitRequest) -> GitRequest {
    GitRequest { confined: true, ..request }
}

impl Client {
    /// [`crate::GitDeploys::plan_git`].
    pub async fn plan_git(&self, request: &GitRequest) -> Result<GitPreview, ClientError> {
        self.post(&source_path(request, "plan"), request, FETCH_TIMEOUT).await
    }

    /// [`crate::GitDeploys::set_git`].
    pub async fn set_git(&self, request: &GitRequest) -> Result<GitAccepted, ClientError> {
        self.post(&source_path(request, "set"), request, CLUSTER_TIMEOUT).await
    }

    /// [`crate::GitDeploys::remove_git`].
    pub async fn remove_git(&self, app: &AppName) -> Result<StoredChanged, ClientError> {
        self.post("/v1/git/remove", &NameRequest { name: app.to_string() }, CLUSTER_TIMEOUT).await
    }
}
