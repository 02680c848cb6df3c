//! What the cluster stores about an app that follows a branch. Operators, deployers and the polling host each write an
//! object of their own, so that none of them overwrites a concurrent change of the others.
//!
//! A monorepo is stored like an app named `ID.all`. Its apps have no source of their own, so older hosts ignore them.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use muster_api::{ApiError, ErrorKind, GitPlan, GitRequest, RepositoryFolders};
use muster_logic::state::State;
use muster_model::{AppName, HostId, RevisionId, StoredKind, StoredName, sha256_hex};

/// Suffix of [`Part::ConfinedSource`], no longer than the other suffixes.
const CONFINED_SUFFIX: &str = ".jail";
/// End of the names of monorepos.
const MONOREPO_SUFFIX: &str = ".all";

/// One of the stored objects of an app.
#[derive(Debug, Clone, Copy)]
pub enum Part {
    /// A [`Source`].
    Source,
    /// Replaces `Source` for a confined source. Older versions do not look for this part, so they cannot run the source
    /// with their own rights.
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

/// The settings. Written by operators, and for a confined source also by admins.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Source {
    /// Number of the request that set the settings.
    pub number: u64,
    /// The host that received the request. This host polls until another host takes over.
    pub host: HostId,
    /// The branch to follow.
    pub branch: String,
    /// The request.
    pub settings: GitRequest,
    /// Whether a member chose the URL, which then must not lead to the polling host itself.
    #[serde(default)]
    pub by_member: bool,
    /// The running apps that the folders of a monorepo may take over.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub take_over: BTreeSet<AppName>,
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
    /// Whether the approval covers the data changes of a commit that failed with [`Failure::needs_approval`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirms_data: bool,
}

/// Results of the polling host. Contains nothing that changes while the branch and the app stay the same.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// [`Source::number`] of the settings that the status refers to.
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
    /// The commit that ran before `deployed`.
    pub previous: Option<Deployed>,
    /// Warnings and notes about the Compose file of `deployed`.
    pub notes: Vec<String>,
    /// The commit that waits for approval.
    pub pending: Option<Pending>,
    /// The last commit that has failed.
    pub failure: Option<Failure>,
    /// The folders of a monorepo.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listing: Option<Listing>,
}

/// What the folders of a monorepo are.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listing {
    /// The commit that the listing describes. `None` after the settings have changed.
    pub commit: Option<String>,
    /// The folders that are apps, by name.
    pub folders: BTreeMap<String, Folder>,
    /// Why other folders are not, by name.
    pub problems: BTreeMap<String, String>,
    /// The folders whose app has another source, by name.
    pub skipped: BTreeMap<String, AppName>,
    /// Apps whose folder is gone. They keep running, and a new folder may take them over.
    pub orphans: BTreeSet<AppName>,
}

/// A folder of a monorepo that is an app.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Folder {
    /// The app.
    pub app: AppName,
    /// See [`muster_api::CheckoutResult::digest`]. `None` if the folder cannot be loaded.
    pub digest: Option<String>,
    /// Apps with lower numbers are deployed first.
    pub stage: usize,
}

/// A commit that was submitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Deployed {
    /// Id of the commit.
    pub commit: String,
    /// First line of the commit's message.
    pub subject: String,
    /// See [`Source::project_hash`].
    pub project: String,
    /// The revision that the commit became.
    pub revision: RevisionId,
    /// The sequence number of that revision.
    pub sequence: u64,
    /// Identifies the content of the revision, even after it has left the history.
    pub fingerprint: String,
    /// See [`Approval::by`].
    pub approved_by: Option<String>,
    /// See [`muster_api::CheckoutResult::digest`].
    #[serde(default)]
    pub digest: String,
    /// The newest commit of a monorepo that would deploy the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchanged_at: Option<String>,
    /// The folders that are volumes. `None` if an older version has deployed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folders: Option<RepositoryFolders>,
}

/// A commit that waits for approval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pending {
    /// Id of the commit.
    pub commit: String,
    /// First line of the commit's message.
    pub subject: String,
    /// What the commit would change.
    pub plan: GitPlan,
}

/// A commit that could not be planned or submitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// Id of the commit.
    pub commit: String,
    /// The error with its hint.
    pub reason: String,
    /// Whether the commit only failed because it would hide or endanger data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_approval: bool,
}

/// An app that follows a branch.
#[derive(Debug, Clone)]
pub struct TrackedApp {
    /// The app.
    pub app: AppName,
    /// The app's settings.
    pub source: Source,
    /// The app's requests.
    pub requests: Requests,
    /// The app's results.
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
                listing: status.listing.map(|listing| Listing { commit: None, ..listing }),
                ..Status::default()
            },
        };
        Self { app, source, requests: Requests { sync, approval }, status }
    }

    /// Returns true if this stands for a monorepo, and not for an app.
    pub fn is_monorepo(&self) -> bool {
        self.app.as_str().ends_with(MONOREPO_SUFFIX)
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
    let content = serde_json::from_slice(&state.stored_bytes(name)?);
    content.inspect_err(|error| tracing::warn!(%error, "cannot read the {name}")).ok()
}

fn read(state: &State, app: AppName) -> Option<TrackedApp> {
    // There are two sources if an older host has written one of them.
    let sources = [Part::Source, Part::ConfinedSource].into_iter();
    let source: Source = sources
        .filter_map(|part| part.read(state, &app))
        .max_by_key(|source: &Source| source.number)?;
    Some(with_source(state, app, source))
}

fn with_source(state: &State, app: AppName, source: Source) -> TrackedApp {
    let requests = Part::Requests.read(state, &app).unwrap_or_default();
    let status = Part::Status.read(state, &app).unwrap_or_default();
    TrackedApp::new(app, source, requests, status)
}

/// Something that a host polls.
#[derive(Debug, Clone)]
pub struct Polled {
    /// An app with a source of its own, or a monorepo.
    pub tracked: TrackedApp,
    /// The apps of a monorepo.
    pub apps: Vec<(Folder, TrackedApp)>,
}

impl Polled {
    /// Returns the source and the apps of a monorepo.
    pub fn parts(&self) -> impl Iterator<Item = &TrackedApp> {
        std::iter::once(&self.tracked).chain(self.apps.iter().map(|(_, app)| app))
    }

    /// Returns true if something has to be retried.
    pub fn has_failure(&self) -> bool {
        let listing = self.tracked.status.listing.as_ref();
        listing.is_some_and(|listing| !listing.problems.is_empty())
            || self.parts().any(|part| part.status.failure.is_some())
    }

    /// Returns the apps. The apps of a monorepo also get what only the monorepo records.
    pub fn into_apps(self) -> Vec<TrackedApp> {
        if !self.tracked.is_monorepo() {
            return vec![self.tracked];
        }
        let shared = &self.tracked.status;
        let complete = |(_, mut app): (Folder, TrackedApp)| {
            let status = &mut app.status;
            status.host = Some(self.tracked.poller().clone());
            status.unreadable.clone_from(&shared.unreadable);
            status.failure = shared.failure.clone().or(status.failure.take());
            status.is_busy = shared.is_busy && status.latest != shared.latest;
            status.latest.clone_from(&shared.latest);
            app
        };
        self.apps.into_iter().map(complete).collect()
    }
}

/// Returns the name under which the monorepo with these settings is stored.
pub fn monorepo_name(settings: &GitRequest) -> AppName {
    let hash = sha256_hex(format!("{}\n{}", settings.url, settings.project.path).as_bytes());
    AppName::new(format!("{}{MONOREPO_SUFFIX}", &hash[..16]))
}

/// Returns the apps with a source of their own, then the monorepos. Each app belongs to the first entry that lists it.
pub fn polled(state: &State) -> Vec<Polled> {
    let names = state.stored().filter(|(name, _)| name.kind == StoredKind::Git);
    let names: BTreeSet<&str> = names
        .map(|(name, _)| name.name.strip_suffix(CONFINED_SUFFIX).unwrap_or(&name.name))
        .collect();
    let own = names.iter().filter(|name| !name.contains('.'));
    let mut taken: BTreeSet<AppName> = own.clone().map(|name| AppName::new(*name)).collect();
    let monorepos = names.iter().filter(|name| name.ends_with(MONOREPO_SUFFIX));
    let with_apps = |tracked: TrackedApp| {
        let folders = tracked.status.listing.iter().flat_map(|listing| &listing.folders);
        let apps =
            folders.filter(|(_, folder)| taken.insert(folder.app.clone())).map(|(name, folder)| {
                let settings =
                    folder_settings(&tracked.source.settings, name, Some(folder.app.clone()));
                let source =
                    Source { settings, take_over: BTreeSet::new(), ..tracked.source.clone() };
                (folder.clone(), with_source(state, folder.app.clone(), source))
            });
        Polled { apps: apps.collect(), tracked }
    };
    own.chain(monorepos)
        .filter_map(|name| read(state, AppName::new(*name)))
        .map(with_apps)
        .collect()
}

/// Returns the settings for a folder of a monorepo.
pub fn folder_settings(shared: &GitRequest, folder: &str, app: Option<AppName>) -> GitRequest {
    let mut settings = GitRequest { app, ..shared.clone() };
    let parent = &shared.project.path;
    settings.project.path =
        if parent.is_empty() { folder.to_owned() } else { format!("{parent}/{folder}") };
    settings
}

/// Returns all apps that follow a branch, by name.
pub fn all(state: &State) -> Vec<TrackedApp> {
    let mut all: Vec<_> = polled(state).into_iter().flat_map(Polled::into_apps).collect();
    all.sort_by(|a, b| a.app.cmp(&b.app));
    all
}

/// Returns all apps that follow a branch, and all monorepos.
pub fn sources(state: &State) -> Vec<TrackedApp> {
    let parts = |polled: Polled| polled.parts().cloned().collect::<Vec<_>>();
    polled(state).into_iter().flat_map(parts).collect()
}

/// Returns an app or a monorepo.
pub fn current(state: &State, name: &AppName) -> Option<TrackedApp> {
    read(state, name.clone()).or_else(|| all(state).into_iter().find(|one| one.app == *name))
}

/// Returns an app that follows a branch.
///
/// # Errors
///
/// If the app follows no branch.
pub fn find(state: &State, app: &AppName) -> Result<TrackedApp, ApiError> {
    let found = (!app.as_str().contains('.')).then(|| current(state, app)).flatten();
    found.ok_or_else(|| {
        let error = ApiError::user(format!("app `{app}` does not follow a Git branch"));
        let error = error.hint("run `muster git ls` to see the apps that do");
        ApiError { kind: ErrorKind::NotFound, ..error }
    })
}

/// Checks that an app has a source of its own.
///
/// # Errors
///
/// If it follows no branch, or is a folder of a monorepo.
pub fn check_removable(state: &State, app: &AppName) -> Result<(), ApiError> {
    let GitRequest { url, project, .. } = find(state, app)?.source.settings;
    if read(state, app.clone()).is_some() {
        return Ok(());
    }
    Err(ApiError::user(format!("app `{app}` is followed with all folders of its repository")).hint(
        format!(
            "delete `{}` there, or stop following them with `muster git rm {url}`",
            project.path
        ),
    ))
}
