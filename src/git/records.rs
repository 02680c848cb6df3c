//! What the cluster stores about an app that follows a branch. Operators, deployers and the polling host each write an
//! object of their own, so that none of them overwrites a concurrent change of the others.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use muster_api::{ApiError, ErrorKind, GitPlan, GitRequest};
use muster_logic::state::State;
use muster_model::{AppName, HostId, RevisionId, StoredKind, StoredName, sha256_hex};

/// Suffix of [`Part::ConfinedSource`], no longer than the others.
const CONFINED_SUFFIX: &str = ".jail";

/// One of the stored objects of an app.
#[derive(Debug, Clone, Copy)]
pub enum Part {
    /// A [`Source`].
    Source,
    /// Instead of `Source`. Older versions do not look for it, so they cannot run it with their own rights.
    ConfinedSource,
    /// The [`Requests`].
    Requests,
    /// The [`Status`].
    Status,
}

impl Part {
    /// All parts.
    pub const ALL: [Self; 4] = [Self::Source, Self::ConfinedSource, Self::Requests, Self::Status];

    /// Returns the name of the object. Names of apps contain no dots.
    pub fn stored_name(self, app: &AppName) -> StoredName {
        let suffix = match self {
            Self::Source => "",
            Self::ConfinedSource => CONFINED_SUFFIX,
            Self::Requests => ".asked",
            Self::Status => ".state",
        };
        StoredName::new(StoredKind::Git, &format!("{app}{suffix}"))
    }

    fn read<T: DeserializeOwned>(self, state: &State, app: &AppName) -> Option<T> {
        read_object(state, &self.stored_name(app))
    }
}

/// The settings, written by operators, or if they are confined also by admins.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Source {
    /// Number of the request that set them.
    pub number: u64,
    /// The host that received that request. It polls until another one takes over.
    pub host: HostId,
    /// The branch to follow.
    pub branch: String,
    /// The request.
    pub settings: GitRequest,
    /// Whether a member chose the URL, which then must not lead to the polling host itself.
    #[serde(default)]
    pub by_member: bool,
}

impl Source {
    /// Returns a hash of the settings that affect what a commit deploys.
    pub fn project_hash(&self) -> String {
        let json = serde_json::to_vec(&self.settings.project).expect("it contains only strings");
        sha256_hex(&json)
    }

    /// Describes the source for the audit log.
    pub fn describe(&self) -> String {
        format!("{}#{}:{}", self.settings.url, self.branch, self.settings.project.path)
    }
}

/// Requests of deployers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Requests {
    /// Number of the last request to sync.
    pub sync: u64,
    /// The last approval.
    pub approval: Option<Approval>,
}

/// The last approval.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Approval {
    /// Number of the request.
    pub number: u64,
    /// Id of the commit.
    pub commit: String,
    /// `None` for a user of a host's socket.
    pub by: Option<String>,
}

/// Results of the polling host. Contains nothing that changes while the branch and the app stay the same.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// [`Source::number`] of the settings that it refers to.
    pub source: u64,
    /// The polling host.
    pub host: Option<HostId>,
    /// Number of the last request that is done.
    pub handled: u64,
    /// The newest commit of the branch.
    pub latest: Option<String>,
    /// Why the repository cannot be read.
    pub unreadable: Option<String>,
    /// Whether a commit is being fetched, built and submitted.
    pub is_busy: bool,
    /// The last commit that was submitted.
    pub deployed: Option<Deployed>,
    /// The commit that ran before it.
    pub previous: Option<Deployed>,
    /// Warnings and notes about the Compose file of `deployed`.
    pub notes: Vec<String>,
    /// The commit that waits for approval.
    pub pending: Option<Pending>,
    /// The last commit that has failed.
    pub failure: Option<Failure>,
}

/// A commit that was submitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Deployed {
    /// Id of the commit.
    pub commit: String,
    /// First line of its message.
    pub subject: String,
    /// See [`Source::project_hash`].
    pub project: String,
    /// The revision that it became.
    pub revision: RevisionId,
    /// The sequence number of that revision.
    pub sequence: u64,
    /// Identifies the content of the revision, even after it has left the history.
    pub fingerprint: String,
    /// See [`Approval::by`].
    pub approved_by: Option<String>,
}

/// A commit that waits for approval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pending {
    /// Id of the commit.
    pub commit: String,
    /// First line of its message.
    pub subject: String,
    /// What it would change.
    pub plan: GitPlan,
}

/// A commit that could not be planned or submitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// Id of the commit.
    pub commit: String,
    /// The error with its hint.
    pub reason: String,
}

/// An app that follows a branch.
#[derive(Debug, Clone)]
pub struct TrackedApp {
    /// The app.
    pub app: AppName,
    /// Its settings.
    pub source: Source,
    /// Its requests.
    pub requests: Requests,
    /// Its results.
    pub status: Status,
}

impl TrackedApp {
    /// Combines the objects. Drops approvals and results that refer to other settings.
    pub fn new(app: AppName, source: Source, requests: Requests, status: Status) -> Self {
        let approval = requests.approval.filter(|approval| approval.number > source.number);
        let sync = if requests.sync > source.number { requests.sync } else { 0 };
        let status = match status.source == source.number {
            true => status,
            false => Status {
                source: source.number,
                deployed: status.deployed,
                previous: status.previous,
                notes: status.notes,
                ..Status::default()
            },
        };
        Self { app, source, requests: Requests { sync, approval }, status }
    }

    /// Returns the host that polls the repository.
    pub fn poller(&self) -> &HostId {
        self.status.host.as_ref().unwrap_or(&self.source.host)
    }

    /// Returns the number of the newest request.
    pub fn last_request(&self) -> u64 {
        let approval = self.requests.approval.as_ref().map_or(0, |approval| approval.number);
        self.source.number.max(self.requests.sync).max(approval)
    }

    /// Returns true if a request is not done yet.
    pub fn has_request(&self) -> bool {
        self.last_request() > self.status.handled
    }

    /// Returns the number for a new request.
    pub fn next_number(&self) -> u64 {
        self.last_request().max(self.status.handled).saturating_add(1)
    }
}

/// Returns the content of a stored object. `None` if it is missing, or from a newer version.
pub(crate) fn read_object<T: DeserializeOwned>(state: &State, name: &StoredName) -> Option<T> {
    let json = BASE64.decode(state.stored_text(name)?.as_bytes()).ok()?;
    let content = serde_json::from_slice(&json);
    content.inspect_err(|error| tracing::warn!(%error, "cannot read the {name}")).ok()
}

fn read(state: &State, app: AppName) -> Option<TrackedApp> {
    // There are two if an older host has written one.
    let sources = [Part::Source, Part::ConfinedSource].into_iter();
    let source: Source = sources
        .filter_map(|part| part.read(state, &app))
        .max_by_key(|source: &Source| source.number)?;
    let requests = Part::Requests.read(state, &app).unwrap_or_default();
    let status = Part::Status.read(state, &app).unwrap_or_default();
    Some(TrackedApp::new(app, source, requests, status))
}

fn names(state: &State) -> BTreeSet<&str> {
    let names = state.stored().filter(|(name, _)| name.kind == StoredKind::Git);
    let names =
        names.map(|(name, _)| name.name.strip_suffix(CONFINED_SUFFIX).unwrap_or(&name.name));
    names.filter(|name| !name.contains('.')).collect()
}

/// Returns all apps that follow a branch, by name.
pub fn all(state: &State) -> Vec<TrackedApp> {
    names(state).into_iter().filter_map(|name| read(state, AppName::new(name))).collect()
}

/// Returns one of them.
///
/// # Errors
///
/// If the app follows no branch.
pub fn find(state: &State, app: &AppName) -> Result<TrackedApp, ApiError> {
    let found = (!app.as_str().contains('.')).then(|| read(state, app.clone())).flatten();
    found.ok_or_else(|| {
        let error = ApiError::user(format!("app `{app}` does not follow a Git branch"));
        let error = error.hint("run `muster deploy ls` to see the apps that do");
        ApiError { kind: ErrorKind::NotFound, ..error }
    })
}
