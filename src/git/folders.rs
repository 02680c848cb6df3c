//! The folders of a repository that apps mount as volumes: which apps may share them, and which have missed a commit.

use std::collections::BTreeMap;

use crate::records::{self, TrackedApp};
use crate::steps;
use muster_api::{GitRequest, RepositoryFolder, RepositoryFolders, short_commit};
use muster_logic::state::State;
use muster_model::{AppName, sha256_hex};

/// Returns what the apps that share folders have in common. Each branch has its own data, like a clone of its own. A
/// confined source shares nothing.
pub fn repository_id(settings: &GitRequest, branch: &str) -> Option<String> {
    let url = settings.url.trim_end_matches('/').trim_end_matches(".git").trim_end_matches('/');
    // HTTPS and SSH lead to the same repository.
    let place = match url.split_once("://") {
        Some((_, rest)) => rest.to_owned(),
        None if url.starts_with('/') => url.to_owned(),
        None => url.replacen(':', "/", 1),
    };
    let place = place.strip_prefix("git@").unwrap_or(&place);
    (!settings.confined)
        .then(|| sha256_hex(format!("{place}\n{branch}").as_bytes())[..12].to_owned())
}

/// Returns the folders of an app, and of the apps that follow the repository with this id.
pub fn known(
    state: &State,
    app: Option<&AppName>,
    id: Option<&String>,
) -> BTreeMap<AppName, RepositoryFolders> {
    let is_related = |other: &TrackedApp| {
        let theirs = repository_id(&other.source.settings, &other.source.branch);
        Some(&other.app) == app || id.is_some() && theirs.as_ref() == id
    };
    let related = records::all(state).into_iter().filter(is_related);
    related.filter_map(|one| Some((one.app, one.status.deployed?.folders?))).collect()
}

/// Returns the commit that an older version has deployed, if the app has folders that it did not record.
pub fn unrecorded(state: &State, followed: &TrackedApp) -> Option<String> {
    let deployed = followed.status.deployed.as_ref().filter(|it| it.folders.is_none())?;
    let revision = state.winner(&followed.app)?;
    let has_folders = revision.volumes.keys().any(|key| revision.folder_of_volume(key).is_some());
    has_folders.then(|| deployed.commit.clone())
}

/// Returns the commit that changed files which the app's containers did not get, and the folders of these files.
pub fn outdated(followed: &TrackedApp) -> Option<(&str, Vec<&str>)> {
    let folders = followed.status.deployed.as_ref()?.folders.iter().flatten();
    let places = folders.filter(|(_, folder)| folder.is_outdated());
    let places = Vec::from_iter(
        places.map(|(place, _)| if place.is_empty() { "." } else { place.as_str() }),
    );
    Some((steps::deployed(followed)?, places)).filter(|(_, places)| !places.is_empty())
}

/// Describes the [`outdated`] folders.
pub fn problem(followed: &TrackedApp) -> Option<String> {
    let (commit, places) = outdated(followed)?;
    let (app, commit, places) = (&followed.app, short_commit(commit), places.join("`, `"));
    Some(format!(
        "commit {commit} runs without the changes to `{places}`: a folder that is mounted without `:ro` is a \
         volume, which only the first commit fills\n  hint: if the service only reads it, add `:ro`, and approve that commit; otherwise, \
         copy the files with `muster cp`, and run `muster git approve {app} {commit}`"
    ))
}

/// Counts the files of the deployed commit as delivered, if a new approval is for that commit.
pub fn accept_approved(followed: &mut TrackedApp) {
    let approval = followed.requests.approval.as_ref();
    let approval = approval.filter(|approval| approval.number > followed.status.handled);
    if approval.is_some_and(|approval| Some(approval.commit.as_str()) == steps::deployed(followed))
    {
        let folders = followed.status.deployed.iter_mut().flat_map(|it| &mut it.folders);
        for RepositoryFolder { content, filled, .. } in folders.flat_map(|it| it.values_mut()) {
            filled.clone_from(content);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_shared_within_a_branch_unless_confined() {
        let id = |url: &str, branch, confined: bool| {
            let settings = serde_json::json!({"url": url, "confined": confined});
            repository_id(&serde_json::from_value(settings).unwrap(), branch)
        };
        let lab = id("https://example.org/me/lab.git", "main", false);
        for url in ["https://example.org/me/lab/", "git@example.org:me/lab.git"] {
            assert_eq!(id(url, "main", false), lab);
        }
        assert_ne!(id("https://example.org/me/lab", "staging", false), lab);
        assert_ne!(id("https://example.org/you/lab", "main", false), lab);
        assert_eq!(id("https://example.org/me/lab", "main", true), None);
    }
}
