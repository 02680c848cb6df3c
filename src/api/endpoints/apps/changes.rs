//! API types for changes of an app, and their effects.

use serde::{Deserialize, Serialize};

use super::RolloutDecision;
use muster_model::{AppName, HostId, RevisionId, SealedRevision};

/// `muster up`, `down`, `scale`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
}

impl SubmitRequest {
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
        }
    }

    /// Like [`Self::new`], but retries updates that were rolled back.
    #[must_use]
    pub fn retrying(self) -> Self {
        Self { retry: true, ..self }
    }
}

/// Query parameters of a plan request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlanQuery {
    /// See [`SubmitRequest::retry`].
    #[serde(default)]
    pub retry: bool,
    /// See [`SubmitRequest::folder`].
    #[serde(default)]
    pub folder: Option<String>,
}

/// Response to a submit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Submitted {
    /// Id of the revision.
    pub revision: RevisionId,
    /// Its sequence number.
    pub sequence: u64,
    /// False if the app was already in this state and nothing was written.
    pub changed: bool,
    /// Number of hosts that have stored the revision on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// Response to `muster plan`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advice {
    /// The message.
    pub message: String,
    /// Hint in case this is not intended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// A change in a plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Refusal {
    /// Error message.
    pub message: String,
    /// Hint for users.
    pub hint: Option<String>,
    /// The missing image, if that is the reason.
    #[serde(default)]
    pub image: Option<String>,
}
