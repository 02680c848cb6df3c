//! API for changes of an app, and their effects.

use axum::body::Body;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admission::require_project;
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, escape};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, parse, read_with_revision};
use crate::redact::{alias, are_hidden_from, without_guesses};
use crate::{ApiError, RolloutDecision};
use muster_model::{
    AppName, AppSource, CommandKind, HostId, ProjectRole, Revision, RevisionId, SealedRevision,
    SnapshotRequest,
};

endpoints! {
    impl Backend {
        /// Returns what submitting this revision would change, without applying it.
        fn plan(principal: &Principal, revision: SealedRevision, query: PlanQuery) -> PlanPreview {
            POST "/v1/plan", Any, handler: plan, request: [Json(SealedRevision), Query(PlanQuery)];
        }
        /// Makes this the app's current revision: sets its parents and sequence, plans, and stores it durably on min(2,
        /// live) hosts.
        fn submit(principal: &Principal, request: SubmitRequest) -> Submitted {
            POST "/v1/submit", ChangeNamed, timeout: CLUSTER_TIMEOUT, handler: submit;
        }
    }
}

/// `muster up`, `down`, `scale`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmitRequest {
    /// The revision. The agent sets its parents, sequence and origin.
    pub revision: SealedRevision,
    /// The revision on which the user's decision is based. If the app has changed since, the request fails with
    /// `conflict`. `None` accepts any.
    pub expected: Option<RevisionId>,
    /// The command, for the history.
    pub command: String,
    /// Retry updates that were rolled back or paused, even if the container spec is the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retry: bool,
    /// A decision about a rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<RolloutDecision>,
    /// Name of the remote operator. The agent overwrites it with the authenticated client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The host that received the request. Set by the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<HostId>,
    /// Whether the receiving host has searched all hosts for the app's data. Set by the agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub located: bool,
    /// Folder of the project on the receiving host. Files mounted from there are sent with the project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Take or restore a snapshot of the app's data before its containers start. Not for members. Agents that have no
    /// `POST /v1/apps/{app}/snapshot` ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotRequest>,
    /// The files that the revision was made from. Older agents ignore them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Box<AppSource>>,
}

impl PlanPreview {
    /// Returns true if the plan lists a replica of this service.
    pub fn changes_replicas_of(&self, service: &muster_model::ServiceName) -> bool {
        let is_own = |(name, _): (&str, &str)| name == service.as_str();
        self.changes.iter().any(|change| change.subject.split_once('/').is_some_and(is_own))
    }
}

impl SubmitRequest {
    /// Returns true if a command may continue without the data of a removed host.
    pub fn may_discard_lost_data(command: &str) -> bool {
        CommandKind::of(command).may_discard_lost_data()
    }

    /// Creates a request that submits this revision for a command.
    pub fn new(
        revision: impl Into<SealedRevision>,
        expected: Option<RevisionId>,
        command: impl Into<String>,
    ) -> Self {
        let (revision, command) = (revision.into(), command.into());
        Self {
            revision,
            expected,
            command,
            retry: false,
            order: None,
            by: None,
            asked: None,
            located: false,
            folder: None,
            snapshot: None,
            source: None,
        }
    }

    /// Like [`Self::new`], but retries updates that were rolled back.
    #[must_use]
    pub fn retrying(self) -> Self {
        Self { retry: true, ..self }
    }
}

/// Query parameters of a plan request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanQuery {
    /// See [`SubmitRequest::retry`].
    #[serde(default)]
    pub retry: bool,
    /// See [`SubmitRequest::folder`].
    #[serde(default)]
    pub folder: Option<String>,
}

/// Response to a submit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Submitted {
    /// Id of the revision.
    pub revision: RevisionId,
    /// The revision's sequence number.
    pub sequence: u64,
    /// False if the app was already in this state and nothing was written.
    pub changed: bool,
    /// Number of hosts that have stored the revision on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// Response to `muster plan`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlanPreview {
    /// App name.
    pub app: AppName,
    /// The current revision.
    pub from: Option<RevisionId>,
    /// The changes.
    pub changes: Vec<Change>,
    /// Reasons why a submit would be rejected, such as a port that is in use.
    pub refusals: Vec<Refusal>,
    /// Additional information for users, such as data that stays behind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<Advice>,
}

/// Information for users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Advice {
    /// The message.
    pub message: String,
    /// Hint in case this is not intended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// A change in a plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// Type of the change.
    pub action: Action,
    /// What is changed: describes a replica, network or volume.
    pub subject: String,
    /// Name of the host; empty if none is involved.
    pub host: String,
    /// The reason, for users.
    pub reason: String,
    /// With [`Action::Replace`]: whether only secrets and configs are replaced, without restarting the container
    /// (`x-reload`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reload: bool,
}

/// Type of a [`Change`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Is created.
    Create,
    /// Is recreated with another spec.
    Replace,
    /// Moves to another host.
    Move,
    /// Is removed.
    Remove,
    /// Stays on a host that it should leave.
    Stay,
    /// Cannot be placed yet.
    Wait,
}

/// Why a submit is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// Error message.
    pub message: String,
    /// Hint for users.
    pub hint: Option<String>,
    /// The missing image, if that is the reason.
    #[serde(default)]
    pub image: Option<String>,
}

async fn plan(
    cx: RequestContext,
    query: Result<Query<PlanQuery>, QueryRejection>,
    body: Body,
) -> Response {
    let query = query.map(|Query(query)| query).unwrap_or_default();
    let plan = async {
        require_project(&cx.permissions)?;
        let revision: SealedRevision = read_with_revision(body, parse).await?;
        cx.permissions.require(&revision.app, ProjectRole::Viewer)?;
        if !are_hidden_from(&cx.permissions, &revision.app) {
            return cx.backend.plan(&cx.principal, revision, query).await;
        }
        let current = cx.backend.revision(&revision.app).await.ok();
        let revision = without_guesses(&revision, current.as_ref());
        let plan = cx.backend.plan(&cx.principal, revision, query).await?;
        Ok(redact_plan(plan, current.as_ref()))
    };
    json(plan.await)
}

async fn submit(cx: RequestContext, body: Body) -> Response {
    let submit = async {
        cx.permissions.require_deployer()?;
        let request: SubmitRequest = read_with_revision(body, revision_in).await?;
        cx.permissions.require_submit(&request.revision)?;
        cx.backend.submit(&cx.principal, request).await
    };
    json(submit.await)
}

/// Returns the field `revision` of a request, which is the part that has limits.
pub(crate) fn revision_in(bytes: &[u8]) -> Result<Revision, ApiError> {
    #[derive(Deserialize)]
    struct Unsealed {
        revision: Revision,
    }
    Ok(parse::<Unsealed>(bytes)?.revision)
}

/// Returns the plan of [`without_guesses`] for its viewer.
fn redact_plan(mut plan: PlanPreview, current: Option<&SealedRevision>) -> PlanPreview {
    let sequence = current.map_or(0, SealedRevision::sequence);
    plan.from = plan.from.map(|_| alias(&plan.app, sequence));
    if current.is_some_and(|current| current.files().any(|file| file.secret)) {
        let message = "secrets and project files are not compared for viewers".to_owned();
        plan.notes.push(Advice { message, hint: None });
    }
    plan
}

impl Client {
    /// [`crate::Backend::plan`].
    pub async fn plan(
        &self,
        revision: &SealedRevision,
        retry: bool,
    ) -> Result<PlanPreview, ClientError> {
        let path = if retry { "/v1/plan?retry=true" } else { "/v1/plan" };
        self.post(path, revision, CLUSTER_TIMEOUT).await
    }

    /// Like [`Self::plan`], for a project in a local folder, and with a retry of rollouts that were rolled back.
    pub async fn plan_project(
        &self,
        revision: &SealedRevision,
        folder: &str,
    ) -> Result<PlanPreview, ClientError> {
        let path = format!("/v1/plan?retry=true&folder={}", escape(folder));
        self.post(&path, revision, CLUSTER_TIMEOUT).await
    }
}
