//! Folders that services write to, for a command on a machine outside the cluster. No host has them, so each becomes a
//! volume. A new volume gets the content of the folder, which this module does not copy.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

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
    /// Its path.
    pub path: String,
    /// Key of the volume in the revision.
    pub volume: String,
    /// A service that mounts it.
    pub service: ServiceName,
}

/// What is at a mounted path.
enum PathKind {
    /// A folder, or nothing in the project folder, where Docker would create one.
    Folder,
    /// A file that cannot be part of the revision.
    File,
    /// Something that only hosts have.
    HostOnly,
}

/// Replaces the bind mounts of such folders by volumes, and refuses what cannot become one. With the `checkout` of a
/// repository, only converts paths in it.
pub(super) fn convert<'p>(
    project: &'p Project,
    checkout: Option<&str>,
    files: &mut ProjectFiles,
    notes: &mut Notes,
) -> (Cow<'p, Project>, Vec<Folder>) {
    let home = clean_path(&project.working_dir.to_string_lossy());
    let is_ours = |path: &String| checkout.map_or(!is_os_path(path), |root| is_within(path, root));
    let mut folders: BTreeMap<String, Folder> = BTreeMap::new();
    let mut changed = project.clone();
    for (name, service) in &mut changed.services {
        let is_global = is_global(service);
        for mount in &mut service.volumes {
            let Some(path) = source(mount).filter(is_ours) else { continue };
            if files.size_of(mount).is_some() {
                continue;
            }
            // The location of a checkout differs between hosts.
            let home = checkout.filter(|_| !is_within(&path, &home)).unwrap_or(&home);
            let shown = display_path(&path, home);
            let mut refuse = |reason: String, remedy: &str| {
                notes.add(format!("services.{name}.volumes"), Verdict::Refused, reason, remedy);
            };
            // A volume would keep the files of the first commit.
            let is_content = checkout.is_some()
                && !files.is_writable(&path)
                && fs::exists(&path).unwrap_or(false);
            let kind = match project.is_sealed {
                true => sealed_path_kind(&project.sealed_files, mount, &path, home),
                false => path_kind(mount, &path, home),
            };
            match kind {
                PathKind::HostOnly => continue,
                PathKind::File if files.is_in_written_folder(&path) && mount.read_only => {
                    let reason = format!("`{shown}` is data in a folder that becomes a volume");
                    refuse(reason, "mount that folder instead");
                    continue;
                }
                PathKind::File | PathKind::Folder if is_content => {
                    let reason =
                        format!("`{shown}` is too large to be part of the app, or has links");
                    refuse(reason, "copy it into an image with `build`");
                    continue;
                }
                PathKind::File => {
                    let reason =
                        format!("no host has the file `{shown}`, which the service may write to");
                    refuse(reason, "mount the folder that contains it, or mount it read-only");
                    continue;
                }
                PathKind::Folder if is_global => {
                    let reason = format!("no host has the folder `{shown}`, and each needs a copy");
                    refuse(reason, "use a named volume, or copy the folder to all hosts");
                    continue;
                }
                PathKind::Folder => {}
            }
            let other = folders.keys().find(|other| {
                **other != path && (is_within(&path, other) || is_within(other, &path))
            });
            if let Some(other) = other {
                let other = self::display_path(other, home);
                let reason =
                    format!("`{shown}` overlaps with `{other}`, but each becomes a volume");
                refuse(reason, "mount only the outer folder, or use a named volume");
                continue;
            }
            if checkout.is_none() {
                let reason = format!("`{shown}` becomes a volume, which only the first `up` fills");
                let remedy = "copy later changes with `muster cp`";
                notes.add(format!("services.{name}.volumes"), Verdict::Done, reason, remedy);
            }
            let volume = key(&path, home);
            replace_with_volume(mount, &volume);
            let labels = [(FOLDER_LABEL.to_owned(), shown)].into();
            changed.volumes.insert(volume.clone(), Volume { labels, ..Volume::default() });
            let service = ServiceName::new(name);
            folders.entry(path.clone()).or_insert(Folder { path, volume, service });
        }
    }
    if folders.is_empty() {
        return (Cow::Borrowed(project), Vec::new());
    }
    for (name, service) in &changed.services {
        for path in
            service.volumes.iter().filter(|it| files.size_of(it).is_some()).filter_map(source)
        {
            let Some(outer) = folders.keys().find(|it| **it != home && is_within(&path, it)) else {
                continue;
            };
            let (path, outer) = (display_path(&path, &home), display_path(outer, &home));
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
    // Like a folder, it hides the files of the image.
    mount.volume = Some(VolumeOptions { nocopy: true, ..VolumeOptions::default() });
}

/// Returns the key of the volume for a folder. It is the same on each machine with a copy of the project.
fn key(path: &str, home: &str) -> String {
    folder_key(&muster_os::path::portable(relative_to(path, home).unwrap_or(path)))
}
