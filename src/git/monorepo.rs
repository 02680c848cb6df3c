//! Decides which folder of a monorepo is which app. A folder never displaces another folder, and never takes over an
//! app that somebody else runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::records::{self, Folder, Listing};
use crate::settings::check_app;
use muster_api::ApiError;
use muster_compose::has_project;
use muster_logic::state::State;
use muster_model::{AppName, Intent, SharedNetworks, start_order};

/// Maximum number of folders. Their listing has to fit into one stored object.
const FOLDERS_MAX: usize = 150;
/// Maximum size of the texts of all problems in bytes, so that the listing fits into one stored object.
const PROBLEMS_BYTES_MAX: usize = 12_000;

/// A folder that could be loaded.
#[derive(Debug, Clone)]
pub struct Inspected {
    /// The name of the project.
    pub app: AppName,
    /// See [`muster_api::CheckoutResult::digest`].
    pub digest: String,
    /// The project's networks.
    pub networks: SharedNetworks,
    /// Whether the project mounts data outside of its folder.
    pub shares_folders: bool,
}

/// The apps that the folders of a monorepo must leave alone.
#[derive(Debug, Clone, Default)]
pub struct Neighbors {
    /// Apps that follow another source.
    followed: BTreeSet<AppName>,
    running: BTreeSet<AppName>,
}

impl Neighbors {
    /// Returns the neighbors of the monorepo with this name.
    pub fn of(state: &State, monorepo: &AppName) -> Self {
        let others = records::polled(state).into_iter().filter(|one| one.tracked.app != *monorepo);
        Self {
            followed: others.flat_map(|other| other.into_apps()).map(|one| one.app).collect(),
            running: state.apps().filter(|app| is_running(state, app)).cloned().collect(),
        }
    }
}

pub(crate) fn is_running(state: &State, app: &AppName) -> bool {
    state.winner(app).is_some_and(|revision| revision.intent == Intent::Run)
}

/// Returns the names of the folders in `path` that have a Compose file, except for hidden ones and links.
///
/// # Errors
///
/// If there are none, or too many.
pub fn folders(root: &Path, path: &str) -> Result<Vec<String>, ApiError> {
    let entries = fs::read_dir(root.join(path)).into_iter().flatten().flatten();
    let projects = entries
        .filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()) && has_project(&it.path()));
    let names = projects.filter_map(|entry| entry.file_name().into_string().ok());
    let names: Vec<String> = names.filter(|name| !name.starts_with('.')).collect();
    let place = if path.is_empty() { "at the top".to_owned() } else { format!("in `{path}`") };
    match names.len() {
        0 => Err(ApiError::user(format!("no folder {place} of the repository has a Compose file"))
            .hint("give each app a folder, such as `photos/compose.yaml`, and name their parent with `--path`")),
        1..=FOLDERS_MAX => Ok(names),
        n => Err(ApiError::user(format!("the repository has {n} apps {place}, but the limit is {FOLDERS_MAX}"))
            .hint("divide them among several parent folders, and follow each with `--path`")),
    }
}

/// Returns the listing that follows `old`, without its commit. `found` has each folder, or why it cannot be loaded.
pub fn assign(
    old: &Listing,
    found: &BTreeMap<String, Result<Inspected, String>>,
    take_over: &BTreeSet<AppName>,
    neighbors: &Neighbors,
) -> Listing {
    let old_app = |name: &str| old.folders.get(name).map(|folder| &folder.app);
    let ours: BTreeSet<&AppName> =
        old.folders.values().map(|it| &it.app).chain(&old.orphans).collect();
    let mut new = Listing::default();
    let mut claims = Vec::new();
    for (name, result) in found {
        match (result, old_app(name)) {
            // The app of a broken folder reports the error itself.
            (Ok(Inspected { app, .. }), _) | (Err(_), Some(app)) => claims.push((name, app)),
            (Err(reason), None) => _ = new.problems.insert(name.clone(), reason.clone()),
        }
    }
    claims.sort_by_key(|(name, app)| old_app(name) != Some(app));
    for (name, app) in claims {
        let rival = new.folders.iter().find(|(_, folder)| folder.app == *app);
        let problem = if neighbors.followed.contains(app) {
            new.skipped.insert(name.clone(), app.clone());
            continue;
        } else if let Err(ApiError { message, .. }) = check_app(app) {
            format!("{message}\n  hint: set a shorter `name` that ends with a letter or digit")
        } else if let Some((rival, _)) = rival {
            format!(
                "folder `{rival}` is app `{app}` already\n  hint: set `name` in one of the Compose files"
            )
        } else if neighbors.running.contains(app) && !ours.contains(app) && !take_over.contains(app)
        {
            format!(
                "app `{app}` is running, but not from this repository\n  hint: run `muster git \
                 git --all` again to take it over, or set another `name`"
            )
        } else {
            let digest = found[name].as_ref().ok().map(|inspected| inspected.digest.clone());
            new.folders.insert(name.clone(), Folder { app: app.clone(), digest, stage: 0 });
            continue;
        };
        new.problems.insert(name.clone(), problem);
    }
    set_stages(&mut new.folders, found);
    let is_orphan = |app: &&AppName| {
        let has_source =
            neighbors.followed.contains(*app) || new.folders.values().any(|it| it.app == **app);
        neighbors.running.contains(*app) && !has_source
    };
    new.orphans = ours.into_iter().filter(is_orphan).take(FOLDERS_MAX).cloned().collect();
    let share = PROBLEMS_BYTES_MAX / new.problems.len().max(1);
    for reason in new.problems.values_mut() {
        let end = (0..=share).rev().find(|end| reason.is_char_boundary(*end));
        reason.truncate(end.unwrap_or_default());
    }
    new
}

fn set_stages(
    folders: &mut BTreeMap<String, Folder>,
    found: &BTreeMap<String, Result<Inspected, String>>,
) {
    let networks = folders.keys().map(|name| found[name].as_ref().map(|it| it.networks.clone()));
    let networks: Vec<_> = networks.map(Result::unwrap_or_default).collect();
    let mut order = vec![(0, 0); folders.len()];
    for (stage, indexes) in start_order(&networks).into_iter().enumerate() {
        indexes.into_iter().for_each(|index| order[index].0 = stage);
    }
    // Apps that share data go first and one by one, so that later apps find the data's volume and host.
    for (index, name) in folders.keys().enumerate() {
        let shares = found[name].as_ref().is_ok_and(|it| it.shares_folders);
        order[index].1 = if shares { index } else { usize::MAX };
    }
    let stages = BTreeSet::from_iter(&order);
    for (folder, own) in folders.values_mut().zip(&order) {
        folder.stage = stages.iter().take_while(|other| **other < own).count();
    }
}

/// Describes the folders that are left out on purpose.
pub fn skipped_notes(listing: &Listing) -> impl Iterator<Item = String> {
    let note =
        |(folder, app)| format!("folder `{folder}` is skipped: app `{app}` follows another source");
    listing.skipped.iter().map(note)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes folders as `FOLDER=APP`, without an app if they are broken. `manual` and `own` are running, and `own` has
    /// its own source. Returns the apps, the folders with problems, and the orphans.
    #[track_caller]
    fn check(before: &str, after: &str, expected: [&str; 3]) {
        let found = |text: &str| {
            let folders = text.split_whitespace().filter_map(|one| one.split_once('='));
            let inspect = |app: &str| match app {
                "" => Err("broken".to_owned()),
                app => Ok(Inspected {
                    app: app.into(),
                    digest: String::new(),
                    networks: Default::default(),
                    shares_folders: false,
                }),
            };
            folders.map(|(name, app)| (name.to_owned(), inspect(app))).collect()
        };
        let (none, mut neighbors) = (BTreeSet::new(), Neighbors::default());
        let old = assign(&Listing::default(), &found(before), &none, &neighbors);
        neighbors.followed.insert("own".into());
        neighbors.running = old.folders.values().map(|it| it.app.clone()).collect();
        neighbors.running.extend(["manual".into(), "own".into()]);
        let new = assign(&old, &found(after), &none, &neighbors);
        let apps = new.folders.iter().map(|(name, it)| format!("{name}={}", it.app)).collect();
        let orphans = new.orphans.iter().map(AppName::to_string).collect();
        let lists: [Vec<String>; 3] = [apps, new.problems.into_keys().collect(), orphans];
        assert_eq!(lists.map(|list| list.join(" ")), expected);
    }

    #[test]
    fn folders_keep_their_apps_and_take_no_others() {
        check("a=a", "a=a b=b", ["a=a b=b", "", ""]);
        check("a=x", "a= b=", ["a=x", "b", ""]);
        check("a=a b=b", "b=b", ["b=b", "", "a"]);
        check("a=x", "moved=x", ["moved=x", "", ""]);
        check("a=x", "a=y", ["a=y", "", "x"]);
        check("b=x", "a=x b=x", ["b=x", "a", ""]);
        check("b=x", "a=x b=", ["b=x", "a", ""]);
        check("", "a=manual b=own c=bad_", ["", "a c", ""]);
        check("a=own", "a=own", ["", "", ""]);
    }
}
