//! Decides which volume a folder of a Git checkout is. A folder of the app itself is named after the app, and any other
//! folder after the repository, so that all apps of the repository get the same volume. An app always keeps the data
//! that it has.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::files::project_files::source;
use muster_compose::project::Project;
use muster_model::{
    AppName, MountSource, REPOSITORY_PREFIX, Revision, clean_path, folder_key, is_within,
    relative_to,
};

/// Files that only make Git keep a folder.
const PLACEHOLDERS: [&str; 4] = [".gitkeep", ".keep", ".gitignore", ".empty"];

/// A folder of a repository that an app mounts as a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryFolder {
    /// Name of the volume in Docker.
    pub volume: String,
    /// Whether this folder is inside the app's folder.
    pub is_own: bool,
    /// Hash of the folder's files in the commit; empty if it has none.
    pub content: String,
    /// Like `content`, for the commit that filled the volume, or whose changes a user has taken care of.
    pub filled: String,
}

impl RepositoryFolder {
    /// Returns true if the commit has other files than the volume got.
    pub fn is_outdated(&self) -> bool {
        !self.content.is_empty() && self.content != self.filled
    }
}

/// The folders of an app, by their path from the top of the repository.
pub type RepositoryFolders = BTreeMap<String, RepositoryFolder>;

/// A commit in a temporary folder, and what the cluster has of its folders.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkout {
    /// The top of the repository.
    pub(crate) root: String,
    /// An otherwise empty folder above the checkout. Paths in this folder are relative paths that leave the repository.
    pub(super) top: String,
    /// Identifies the repository and its branch. `None` if the app may not share folders.
    repository: Option<String>,
    /// The folders of the apps that follow this branch.
    known: BTreeMap<AppName, RepositoryFolders>,
    /// The volumes that stand in for folders of the app.
    volumes: Vec<OwnVolume>,
    /// What the app mounts, by service and target.
    mounts: BTreeMap<(String, String), MountSource>,
    /// The folder in which older versions had their checkouts.
    former: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct OwnVolume {
    key: String,
    name: String,
    /// The path as in the Compose file.
    shown: String,
}

/// Where the data of a folder is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Data {
    Volume {
        key: String,
        name: String,
    },
    /// The host path that an older version has mounted.
    HostPath(String),
}

impl<P: AsRef<Path> + ?Sized> From<&P> for Checkout {
    fn from(root: &P) -> Self {
        let root = clean_path(&root.as_ref().to_string_lossy());
        Self { top: root.clone(), root, ..Self::default() }
    }
}

impl From<&Self> for Checkout {
    fn from(checkout: &Self) -> Self {
        checkout.clone()
    }
}

impl Checkout {
    /// Describes the repository at `root`, below the otherwise empty folder `top`. `former` is where older versions had
    /// their checkouts.
    pub fn new(root: &Path, top: &Path, former: Option<&Path>) -> Self {
        let text = |path: &Path| clean_path(&path.to_string_lossy());
        Self { top: text(top), former: former.map(text), ..Self::from(root) }
    }

    /// Sets the id under which folders are shared, and the folders of the apps that have been deployed.
    pub fn share(
        &mut self,
        repository: Option<String>,
        known: BTreeMap<AppName, RepositoryFolders>,
    ) {
        (self.repository, self.known) = (repository, known);
    }

    /// Notes the data of the last revision of the app. `exists` tells which of its volumes count.
    pub fn remember(&mut self, last: &Revision, exists: impl Fn(&str) -> bool) {
        for (key, spec) in last.volumes.iter().filter(|(_, spec)| exists(&spec.name)) {
            let Some(shown) = last.folder_of_volume(key) else { continue };
            // The revision of `down -v` has names as keys.
            let key = key.rsplit('_').next().unwrap_or(key).to_owned();
            self.volumes.push(OwnVolume { key, name: spec.name.clone(), shown });
        }
        for (service, deployment) in &last.deployments {
            for mount in &deployment.container.mounts {
                let at = (service.to_string(), clean_path(&mount.target));
                self.mounts.insert(at, mount.source.clone());
            }
        }
    }

    /// Returns the path from the top of the repository.
    pub(super) fn place(&self, path: &str) -> String {
        path_from(&self.root, path)
    }

    /// Returns the folders of the other apps, with their paths in this checkout.
    pub(super) fn others(
        &self,
        app: &str,
    ) -> impl Iterator<Item = (&AppName, String, &RepositoryFolder)> {
        let others = self.known.iter().filter(move |(other, _)| other.as_str() != app);
        others.flat_map(move |(other, folders)| {
            let path = |place| clean_path(&format!("{}/{place}", self.root));
            folders.iter().map(move |(place, folder)| (other, path(place), folder))
        })
    }

    pub(super) fn has_volume(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name)
    }

    /// Returns the data of each mounted path. No two paths get the same volume, unless they already have it.
    pub(super) fn assign(&self, project: &Project, home: &str) -> BTreeMap<String, Data> {
        let (mut all, mut open) = (BTreeMap::new(), Vec::new());
        for (service, mount) in project
            .services
            .iter()
            .flat_map(|(name, service)| service.volumes.iter().map(move |mount| (name, mount)))
        {
            let Some(path) = source(mount).filter(|path| is_within(path, &self.top)) else {
                continue;
            };
            let data = match self.mounts.get(&(service.clone(), clean_path(&mount.target))) {
                Some(MountSource::Volume { name: key, .. }) => {
                    let mut own = self.own_volumes(&project.name, &path, home);
                    own.find(|volume| volume.key == *key).map(OwnVolume::data)
                }
                Some(MountSource::Bind { path: old, .. }) if self.was_at(&path, old) => {
                    Some(Data::HostPath(old.clone()))
                }
                Some(_) | None => None,
            };
            match data {
                Some(data) => _ = all.insert(path, data),
                None => open.push(path),
            }
        }
        open.sort_by_key(|path| !is_within(path, home));
        for path in open {
            if !all.contains_key(&path) {
                let data = self.choose(&project.name, &path, home, &all);
                all.insert(path, data);
            }
        }
        all
    }

    /// Returns the data for a path that no service keeps mounting at the same target.
    fn choose(&self, app: &str, path: &str, home: &str, taken: &BTreeMap<String, Data>) -> Data {
        let is_taken = |wanted: &str| {
            taken.values().any(|data| matches!(data, Data::Volume { key, .. } if key == wanted))
        };
        if let Some(own) = self.own_volumes(app, path, home).find(|own| !is_taken(&own.key)) {
            return own.data();
        }
        let is_own = is_within(path, home);
        let mut key = folder_key(&path_from(home, path));
        if is_taken(&key) || self.volumes.iter().any(|volume| volume.key == key) {
            key = folder_key(&format!("./{}", path_from(home, path)));
        }
        // Apps in the same folder are instances of one project, such as staging and production.
        let theirs = Vec::from_iter(self.others(app).filter(|(_, at, _)| at == path));
        let is_instance = is_own && theirs.iter().any(|(_, _, folder)| folder.is_own);
        // The folder's own app has the data that the other apps mean.
        let shared = theirs.iter().min_by_key(|(_, _, folder)| !folder.is_own);
        let name = match (shared.filter(|_| !is_instance), &self.repository) {
            (Some((_, _, theirs)), _) => theirs.volume.clone(),
            (None, Some(id)) if !is_own => {
                format!("{REPOSITORY_PREFIX}{id}_{}", folder_key(&self.place(path)))
            }
            (None, _) => format!("{app}_{key}"),
        };
        Data::Volume { key, name }
    }

    /// Returns the volumes of the app that may have the data of a path.
    fn own_volumes(&self, app: &str, path: &str, home: &str) -> impl Iterator<Item = &OwnVolume> {
        let (place, is_own) = (self.place(path), is_within(path, home));
        let (shown, key) = (shown_from(home, path), folder_key(&path_from(home, path)));
        // Older versions named a path outside the app's folder like one inside, from the top of the repository.
        let old_key = relative_to(path, &self.root).filter(|_| !is_own).map(folder_key);
        let recorded = self.known.get(&AppName::new(app));
        self.volumes.iter().filter(move |volume| {
            let mut records = recorded.into_iter().flatten();
            match records.find(|(_, folder)| folder.volume == volume.name) {
                Some((at, _)) if *at == place => true,
                Some((_, folder)) if folder.is_own != is_own => false,
                Some(_) | None => {
                    volume.shown == shown
                        || volume.key == key
                        || Some(&volume.key) == old_key.as_ref()
                }
            }
        })
    }

    /// Returns true if an older version has resolved a path above the repository to this host path.
    fn was_at(&self, path: &str, old: &str) -> bool {
        let (Some(former), place) = (&self.former, self.place(path)) else { return false };
        // The folder of a checkout had the name of an app, a monorepo or a plan.
        let name = relative_to(old, former).and_then(|rest| rest.split('/').next());
        let resolved = format!("{former}/{}/repository/{place}", name.unwrap_or("app"));
        !is_within(path, &self.root) && clean_path(&resolved) == old
    }
}

impl OwnVolume {
    fn data(&self) -> Data {
        Data::Volume { key: self.key.clone(), name: self.name.clone() }
    }
}

/// Returns the relative path that leads from a folder to a path. Both are clean and absolute.
fn path_from(folder: &str, path: &str) -> String {
    let mut above = Path::new(folder).ancestors().filter_map(Path::to_str).enumerate();
    let found = above.find_map(|(n_up, folder)| Some((n_up, relative_to(path, folder)?)));
    let (n_up, rest) = found.unwrap_or((0, path));
    format!("{}{rest}", "../".repeat(n_up)).trim_end_matches('/').to_owned()
}

/// Returns a path as a Compose file in a folder has it.
pub(super) fn shown_from(folder: &str, path: &str) -> String {
    let start = if is_within(path, folder) { "./" } else { "" };
    format!("{start}{}", path_from(folder, path))
}

/// Returns the files and links in a folder, except for those that only make Git keep a folder.
pub fn committed_files(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let mut waiting = vec![folder.to_owned()];
    std::iter::from_fn(move || {
        while let Some(path) = waiting.pop() {
            let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
            let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
            if metadata.is_dir() {
                waiting.extend(
                    fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()),
                );
            } else if !PLACEHOLDERS.contains(&name) {
                return Some(path);
            }
        }
        None
    })
}
