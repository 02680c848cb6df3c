//! What the cluster stores about updates, as objects of the kind `image`. Older versions only forward them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::services::ImageName;
use muster_api::ImagePolicy;
use muster_logic::state::State;
use muster_model::{AppName, ServiceName, StoredKind, StoredName, WallSeconds, stable_hash};

const CHECK_PREFIX: &str = "check.";
const JOURNAL_PREFIX: &str = "journal.";

/// What a registry has offered for one repository.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Check {
    /// Name of the repository.
    pub repository: String,
    /// Time of the last attempt.
    pub at: WallSeconds,
    /// Why the check failed. The other fields then keep earlier results.
    pub problem: Option<String>,
    /// Until when the registry wants no requests.
    pub retry_at: Option<WallSeconds>,
    /// The images that were compared, as `TAG@DIGEST`, and whether the registry has ever had each.
    pub compared: BTreeMap<String, bool>,
    /// The digest of each tag in use, and since when it is known.
    pub digests: BTreeMap<String, (String, WallSeconds)>,
    /// Newer versions, and since when each is known.
    pub versions: BTreeMap<String, WallSeconds>,
    /// What else is kept of the tag list.
    pub listing: Option<Listing>,
    /// What `latest` refers to. Only known while there are newer versions.
    pub latest: Option<Latest>,
    /// The origin of images that a host had under a tag, by [`Build::key`](crate::origin::Build::key).
    pub origins: BTreeMap<String, Origin>,
}

/// The last reading of a tag list.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listing {
    /// When the list was read.
    pub at: WallSeconds,
    /// When the list was last read from its start.
    pub started: WallSeconds,
    /// The running tags that the list was read for.
    pub of: BTreeSet<String>,
    /// The tags that [`listing`](crate::listing) needs besides the newer versions.
    pub tags: BTreeSet<String>,
    /// How far the list was read.
    pub extent: Extent,
}

/// How far a tag list was read.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Extent {
    /// Whether the list is too long to read with every check.
    pub is_long: bool,
    /// Whether the list was too long to read to its end.
    pub is_cut: bool,
    /// Whether only the list's end was read this time.
    pub is_continued: bool,
    /// If the registry appends new tags: a tag to continue after, and the last tag, which must then come again.
    pub cursor: Option<(String, String)>,
}

/// The image under the tag `latest`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latest {
    /// The image's digest.
    pub digest: String,
    /// The highest version with the same digest.
    pub version: Option<String>,
    /// Since when the image is known.
    pub since: WallSeconds,
}

/// Whether an image on a host is in its registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The image has this digest in the registry.
    Registry(String),
    /// The image's tag had this digest, which is another image, or did not exist.
    Other(Option<String>),
}

/// What a policy has to remember about an app for longer than its history does.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Journal {
    /// Images that the app's services were taken off, newest first.
    pub abandoned: Vec<Abandoned>,
    /// Updates that could not be started.
    pub postponed: BTreeMap<ServiceName, Postponed>,
    /// Newer images that [`vetting`](crate::vetting) has found unfit.
    pub rejected: Vec<Rejected>,
}

/// A newer image that must not replace the one of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejected {
    /// The service.
    pub service: ServiceName,
    /// The digest that the service ran.
    pub from: Option<String>,
    /// The newer image.
    pub target: ImageName,
    /// What is wrong with the image, as a predicate.
    pub reason: String,
    /// When that was found.
    pub at: WallSeconds,
}

/// An image that a service had in an earlier revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abandoned {
    /// The service.
    pub service: ServiceName,
    /// The image.
    pub image: ImageName,
    /// When the image was first submitted.
    pub at: WallSeconds,
}

/// An update that is tried again later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Postponed {
    /// The image that the update would install.
    pub target: ImageName,
    /// Why the update could not be started.
    pub reason: String,
    /// Time of the next attempt.
    pub until: WallSeconds,
    /// Whether the cluster has refused the update, so that a person has to act. Problems of registries pass by
    /// themselves.
    pub is_refused: bool,
}

/// When each channel got its last report.
pub type Reported = BTreeMap<String, WallSeconds>;

fn name(name: &str) -> StoredName {
    StoredName::new(StoredKind::Image, name)
}

/// Returns the name of the cluster's [`ImagePolicy`].
pub fn policy_name() -> StoredName {
    name("updates.policy")
}

/// Returns the name of [`Reported`].
pub fn reported_name() -> StoredName {
    name("updates.reported")
}

/// Returns the name of the [`Check`] of a repository.
pub fn check_name(repository: &str) -> StoredName {
    name(&format!("{CHECK_PREFIX}{:016x}", stable_hash(&[repository])))
}

/// Returns the name of the [`Journal`] of an app.
pub fn journal_name(app: &AppName) -> StoredName {
    name(&format!("{JOURNAL_PREFIX}{:016x}", stable_hash(&[app.as_str()])))
}

/// Returns the cluster's policy.
pub fn policy(state: &State) -> ImagePolicy {
    state.stored_json(&policy_name()).unwrap_or_default()
}

/// Returns the last check of a repository.
pub fn check(state: &State, repository: &str) -> Option<Check> {
    state
        .stored_json(&check_name(repository))
        .filter(|check: &Check| check.repository == repository)
}

/// Returns the journal of an app.
pub fn journal(state: &State, app: &AppName) -> Journal {
    state.stored_json(&journal_name(app)).unwrap_or_default()
}

/// Returns the last checks of all repositories.
pub fn checks(state: &State) -> impl Iterator<Item = Check> {
    with_prefix(state, CHECK_PREFIX).filter_map(|name| state.stored_json(name))
}

/// Returns the journals of apps whose history is deleted.
pub fn orphaned_journals(state: &State) -> Vec<StoredName> {
    let known: Vec<_> = state.apps().map(journal_name).collect();
    with_prefix(state, JOURNAL_PREFIX).filter(|name| !known.contains(name)).cloned().collect()
}

fn with_prefix<'s>(state: &'s State, prefix: &'s str) -> impl Iterator<Item = &'s StoredName> {
    let names = state.stored().map(|(name, _)| name);
    names.filter(move |name| name.kind == StoredKind::Image && name.name.starts_with(prefix))
}
