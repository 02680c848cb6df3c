//! Folders that services write to, for a command on a machine outside the cluster or a Git checkout. No host has them,
//! so each becomes a volume. A new volume gets the content of the folder, which this module does not copy.

pub(crate) mod checkout;
mod repository;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::io::ErrorKind;

use self::checkout::{Checkout, Data, shown_from};
pub use self::repository::GitFolder;
use self::repository::Repository;
use super::service::is_global;
use super::verdict::{Notes, Verdict};
use crate::files::project_files::{ProjectFiles, source};
use muster_compose::inputs::SealedFiles;
use muster_compose::project::{MountType, Project, Volume, VolumeMount, VolumeOptions};
use muster_model::{
    FOLDER_LABEL, ServiceName, clean_path, folder_key, is_os_path, is_within, relative_to,
};

/// A folder of a machine outside the cluster that became a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Folder {
    /// The folder's path.
    pub path: String,
    /// Key of the volume in the revision.
    pub volume: String,
    /// A service that mounts the folder.
    pub service: ServiceName,
    /// `None` unless the folder is in a Git checkout.
    pub git: Option<GitFolder>,
}

/// What is at a mounted path.
enum PathKind {
    /// A folder, or nothing in the project folder, where Docker would create a folder.
    Folder,
    /// A file that cannot be part of the revision.
    File,
    /// Something that only hosts have.
    HostOnly,
}

/// Why a mount is refused, and the remedy.
type Refusal = (String, &'static str);

/// The state of [`convert`].
struct Converter<'a> {
    project: &'a Project,
    home: &'a str,
    repository: Option<Repository<'a>>,
    files: &'a mut ProjectFiles,
    notes: &'a mut Notes,
    /// By path.
    folders: BTreeMap<String, Folder>,
    /// By key.
    volumes: BTreeMap<String, Volume>,
}

impl Converter<'_> {
    fn shown(&self, path: &str) -> String {
        match self.repository {
            Some(_) => shown_from(self.home, path),
            None => display_path(path, self.home),
        }
    }

    fn convert(&mut self, service: &str, mount: &mut VolumeMount) -> Result<(), Refusal> {
        let repository = self.repository.as_ref();
        let is_ours = |path: &String| {
            repository.map_or(!is_os_path(path), |it| is_within(path, &it.checkout.top))
        };
        let Some(path) = source(mount).filter(is_ours) else { return Ok(()) };
        let (setting, shown) = (format!("services.{service}.volumes"), self.shown(&path));
        let data = repository.and_then(|it| it.data.get(&path)).cloned();
        let (key, name) = match data {
            Some(Data::HostPath(old)) => {
                let reason = format!("`{shown}` stays at `{old}`, where its host has the data");
                self.notes.add(setting, Verdict::Approximated, reason, "");
                mount.source = Some(old);
                return Ok(());
            }
            Some(Data::Volume { key, name }) => (key, name),
            None => (key(&path, self.home), String::new()),
        };
        let is_global = self.project.services.get(service).is_some_and(is_global);
        let awaits_data = !is_global && repository.is_some_and(|it| it.awaits_data(&path));
        if !awaits_data && self.files.size_of(mount).is_some() {
            repository.inspect(|it| it.note_sharing(&setting, &path, None, self.notes));
            return Ok(());
        }
        if !awaits_data && !self.is_folder(mount, &path, is_global)? {
            return Ok(());
        }
        let overlaps = |other: &&String| {
            **other != path && (is_within(&path, other) || is_within(other, &path))
        };
        if let Some(other) = self.folders.keys().find(overlaps) {
            let other = self.shown(other);
            let reason = format!("`{shown}` overlaps with `{other}`, but each becomes a volume");
            return Err((reason, "mount only the outer folder, or use a named volume"));
        }
        if repository.is_none() {
            let reason = format!("`{shown}` becomes a volume, which only the first `up` fills");
            let remedy = "copy later changes with `muster cp`";
            self.notes.add(setting.clone(), Verdict::Done, reason, remedy);
        }
        replace_with_volume(mount, &key);
        if let Entry::Vacant(entry) = self.folders.entry(path.clone()) {
            repository.inspect(|it| it.note_sharing(&setting, &path, Some(&name), self.notes));
            let git = repository.map(|it| it.folder(&path, &name, self.files, self.notes));
            let labels = [(FOLDER_LABEL.to_owned(), shown)].into();
            self.volumes.insert(key.clone(), Volume { name, labels, ..Volume::default() });
            entry.insert(Folder { path, volume: key, service: ServiceName::new(service), git });
        }
        Ok(())
    }

    /// Returns true if a path that is not part of the revision becomes a volume, and false if it is one of the hosts.
    fn is_folder(&self, mount: &VolumeMount, path: &str, is_global: bool) -> Result<bool, Refusal> {
        let (repository, shown) = (self.repository.as_ref(), self.shown(path));
        // A volume would keep the files of the first commit.
        let is_content = repository.is_some()
            && !self.files.is_writable(path)
            && fs::exists(path).unwrap_or(false);
        let kind = match self.project.is_sealed {
            true => sealed_path_kind(&self.project.sealed_files, mount, path, self.home),
            false => path_kind(mount, path, repository.map_or(self.home, |it| &it.checkout.top)),
        };
        Err(match kind {
            PathKind::HostOnly => return Ok(false),
            PathKind::File if self.files.is_in_written_folder(path) && mount.read_only => (
                format!("`{shown}` is data in a folder that becomes a volume"),
                "mount that folder instead",
            ),
            PathKind::File | PathKind::Folder if is_content => (
                format!("`{shown}` is too large to be part of the app, or has links"),
                "copy it into an image with `build`",
            ),
            PathKind::File => (
                format!("no host has the file `{shown}`, which the service may write to"),
                "mount the folder that contains it, or mount it read-only",
            ),
            PathKind::Folder if is_global => (
                format!("no host has the folder `{shown}`, and each needs a copy"),
                "use a named volume, or copy the folder to all hosts",
            ),
            PathKind::Folder if repository.is_some_and(|it| it.is_missing_file(mount, path)) => (
                format!("the file `{shown}` is not in the repository"),
                "commit it, use `configs` or `secrets`, or mount it by its absolute path on a host",
            ),
            PathKind::Folder => return Ok(true),
        })
    }
}

/// Replaces the bind mounts of such folders by volumes, and refuses what cannot become a volume. With the `checkout` of
/// a repository, only converts relative paths.
pub(super) fn convert<'p>(
    project: &'p Project,
    checkout: Option<&Checkout>,
    files: &mut ProjectFiles,
    notes: &mut Notes,
) -> (Cow<'p, Project>, Vec<Folder>) {
    let home = clean_path(&project.working_dir.to_string_lossy());
    let repository = checkout.map(|checkout| Repository::new(checkout, project, &home));
    let (folders, volumes) = Default::default();
    let mut converter =
        Converter { project, home: &home, repository, files, notes, folders, volumes };
    let mut changed = project.clone();
    for (name, service) in &mut changed.services {
        for mount in &mut service.volumes {
            if let Err((reason, remedy)) = converter.convert(name, mount) {
                let setting = format!("services.{name}.volumes");
                converter.notes.add(setting, Verdict::Refused, reason, remedy);
            }
        }
    }
    let Converter { folders, volumes, .. } = converter;
    changed.volumes.extend(volumes);
    if folders.is_empty() && checkout.is_none() {
        return (Cow::Borrowed(project), Vec::new());
    }
    for (name, service) in &changed.services {
        for path in
            service.volumes.iter().filter(|it| files.size_of(it).is_some()).filter_map(source)
        {
            let Some(outer) = folders.keys().find(|it| **it != home && is_within(&path, it)) else {
                continue;
            };
            let shown = |path: &str| match checkout {
                Some(_) => shown_from(&home, path),
                None => display_path(path, &home),
            };
            let (path, outer) = (shown(&path), shown(outer));
            let reason = format!(
                "`{path}` is sent with each `up`, and lacks what services write to `{outer}`"
            );
            let remedy = format!("if a service changes the file, mount `{outer}` instead");
            notes.add(format!("services.{name}.volumes"), Verdict::Approximated, reason, &remedy);
        }
    }
    (Cow::Owned(changed), folders.into_values().collect())
}

/// Returns a path as in the Compose file.
fn display_path(path: &str, home: &str) -> String {
    relative_to(path, home).map_or_else(|| path.to_owned(), |inside| format!("./{inside}"))
}

fn path_kind(mount: &VolumeMount, path: &str, home: &str) -> PathKind {
    let creates = mount.bind.as_ref().and_then(|bind| bind.create_host_path).unwrap_or(true);
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => PathKind::Folder,
        Ok(found) if found.is_file() => PathKind::File,
        Err(error) if error.kind() == ErrorKind::NotFound && creates && is_within(path, home) => {
            PathKind::Folder
        }
        Ok(_) | Err(_) => PathKind::HostOnly,
    }
}

/// Without a disk, a new path only counts as a folder if nothing suggests that the service expects content there.
fn sealed_path_kind(files: &SealedFiles, mount: &VolumeMount, path: &str, home: &str) -> PathKind {
    let looks_like_file = |path: &str| {
        path.rsplit('/').next().is_some_and(|name| name.contains('.') || name.ends_with("file"))
    };
    // A pasted file has no home folder, so `~` stays in the path.
    let is_relative = is_within(path, home) && !path.contains("/~");
    let is_empty = !files.contents.keys().any(|file| is_within(file, path));
    let is_new = is_relative && is_empty && !mount.read_only && !looks_like_file(path);
    if files.folders.contains(path) || is_new { PathKind::Folder } else { PathKind::HostOnly }
}

fn replace_with_volume(mount: &mut VolumeMount, volume: &str) {
    mount.kind = MountType::Volume;
    mount.source = Some(volume.to_owned());
    mount.bind = None;
    // Like a folder, the volume hides the files of the image.
    mount.volume = Some(VolumeOptions { nocopy: true, ..VolumeOptions::default() });
}

/// Returns the key of the volume for a folder. It is the same on each machine with a copy of the project.
fn key(path: &str, home: &str) -> String {
    folder_key(&muster_os::path::portable(relative_to(path, home).unwrap_or(path)))
}
