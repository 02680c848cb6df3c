//! Bind-mounted files and folders with settings, as ConfigMaps and Secrets.

use std::path::Path;

use crate::disk::Found;
use crate::draft::Draft;
use crate::object::{EmptyDir, KeyToPath, Volume, VolumeMount};
use crate::unit::Unit;
use crate::workloads::pod::{Pod, content_volume};
use crate::{Secrets, names};
use muster_compose::project::VolumeMount as Mount;
use muster_model::is_within;
use muster_translate::secret_detection;

/// The mode that Kubernetes gives these files by default.
const DEFAULT_MODE: u32 = 0o644;
const SCRIPT_MODE: u32 = 0o755;

/// Mounts a single file from a ConfigMap or Secret. It is empty if the source is missing.
pub(super) fn file(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (mount, source): (&Mount, &str),
    base: VolumeMount,
) -> VolumeMount {
    let content = match draft.disk.look(Path::new(source)) {
        Found::File(content) => content,
        Found::Folder(_)
        | Found::LargeFile
        | Found::LargeFolder
        | Found::Special
        | Found::Missing => {
            let reason = format!(
                "`{}` does not exist: the mounted file is empty",
                draft.display_path(source)
            );
            draft.ignored(unit, "volumes", reason, "create the file and export again");
            Vec::new()
        }
    };
    report_read_only(draft, unit, mount, &base);
    let is_secret = needs_secret(draft, unit, source, &content);
    let mode = mode(draft, unit, source, &content);
    let key = names::key(source.rsplit('/').next().unwrap_or(source));
    let name = pod.content(draft, unit, (is_secret, mode), (&key, content));
    VolumeMount { name, sub_path: Some(key), read_only: true, ..base }
}

/// Mounts a folder with settings from a ConfigMap or Secret.
pub(super) fn folder(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (mount, source): (&Mount, &str),
    base: VolumeMount,
) -> Option<VolumeMount> {
    let Found::Folder(found) = draft.disk.look(Path::new(source)) else { return None };
    report_read_only(draft, unit, mount, &base);
    let is_secret = found.iter().any(|(path, content)| needs_secret(draft, unit, path, content));
    let reason = format!(
        "the files in `{}` come from a ConfigMap or Secret: they are links into a hidden folder",
        base.mount_path
    );
    draft.approximated(unit, "volumes", reason, "mount the files one by one if the program minds");
    let mut items = Vec::new();
    let mut content = Vec::new();
    for (path, bytes) in found {
        let key = names::key(&path.replace('/', "-"));
        let key = if items.iter().any(|item: &KeyToPath| item.key == key) {
            format!("{}-{key}", names::hash(path.as_bytes(), 6))
        } else {
            key
        };
        let mode = mode(draft, unit, &format!("{source}/{path}"), &bytes);
        items.push(KeyToPath { key: key.clone(), path, mode });
        content.push((key, bytes));
    }
    let files = items.iter().map(|item| item.path.clone()).collect();
    // A Secret keeps keys that were removed from its `stringData`, so its files are always listed.
    if !is_secret && items.iter().all(|item| item.key == item.path && item.mode.is_none()) {
        items.clear();
    }
    let last = source.trim_end_matches('/').rsplit('/').next().unwrap_or(source);
    let kind = if is_secret { "Secret" } else { "ConfigMap" };
    let name =
        draft.names.unique_for(kind, &format!("{}-{last}", unit.name), &draft.display_path(source));
    let (owners, path) = (vec![unit.key.clone()], format!("{}.volumes", unit.path));
    draft.add_content(owners, &unit.name, &name, content, (is_secret, path));
    let name = pod.volume(&name, content_volume(&name, is_secret, None, items));
    pod.folders.insert(name.clone(), files);
    Some(VolumeMount { name, read_only: true, ..base })
}

/// Settings that merely contain a password are only moved if the export writes its Secrets. They would be missing otherwise.
fn needs_secret(draft: &mut Draft<'_>, unit: &Unit, path: &str, content: &[u8]) -> bool {
    if secret_detection::is_file(path, content) {
        return true;
    }
    let has_secret = draft.secret_values.are_revealed_by(&String::from_utf8_lossy(content));
    if has_secret && draft.options.secrets != Secrets::Plain {
        let reason = format!(
            "`{}` contains a secret, which is written to a ConfigMap",
            draft.display_path(path)
        );
        draft.approximated(
            unit,
            "volumes",
            reason,
            "list the file under `secrets` before you commit the export",
        );
        return false;
    }
    has_secret
}

/// Notes that a writable mount becomes read-only.
fn report_read_only(draft: &mut Draft<'_>, unit: &Unit, mount: &Mount, base: &VolumeMount) {
    if mount.read_only {
        return;
    }
    let reason = format!("`{}` is read-only, as it comes from a ConfigMap", base.mount_path);
    let remedy = "mount it `:ro`, or use a named volume for writable data";
    draft.approximated(unit, "volumes", reason, remedy);
}

/// The mode of a file, unless it is the default.
fn mode(draft: &mut Draft<'_>, unit: &Unit, path: &str, content: &[u8]) -> Option<u32> {
    let Some(permissions) = draft.disk.permissions(Path::new(path)) else {
        return content.starts_with(b"#!").then_some(SCRIPT_MODE);
    };
    // The other write bits depend on the umask of a checkout, and mean nothing in a read-only mount.
    let mut mode = permissions.mode & SCRIPT_MODE;
    let user = unit.service.user.as_deref().and_then(|user| user.split(':').next());
    let of_owner = (mode >> 6) & 0o5;
    if permissions.uid != 0 && !matches!(user, Some("root" | "0")) && mode & of_owner != of_owner {
        mode |= of_owner << 3 | of_owner;
        let reason = format!(
            "`{}` belongs to root in the pod, so it gets the mode {mode:o} to stay readable",
            draft.display_path(path)
        );
        draft.approximated(unit, "volumes", reason, "set `user: root` to keep the mode");
    }
    (mode != DEFAULT_MODE).then_some(mode)
}

/// Replaces the mount of a folder that has other mounts inside with an empty folder and a mount for each file. A runtime
/// cannot create mount points in a read-only volume.
pub(super) fn split_nested(pod: &mut Pod, mounts: &[VolumeMount]) -> Vec<VolumeMount> {
    let mut split = Vec::new();
    for mount in mounts {
        let paths = mounts.iter().map(|other| &other.mount_path);
        let nested: Vec<&String> = paths
            .filter(|path| **path != mount.mount_path && is_within(path, &mount.mount_path))
            .collect();
        let Some(files) = pod.folders.get(&mount.name).filter(|_| !nested.is_empty()).cloned()
        else {
            split.push(mount.clone());
            continue;
        };
        let empty = Volume { empty_dir: Some(EmptyDir::default()), ..Volume::default() };
        let name = pod.volume(&format!("at{}", mount.mount_path), empty);
        split.push(VolumeMount { name, read_only: false, ..mount.clone() });
        for file in files {
            let mount_path = format!("{}/{file}", mount.mount_path);
            if !nested.iter().any(|path| is_within(&mount_path, path)) {
                split.push(VolumeMount { mount_path, sub_path: Some(file), ..mount.clone() });
            }
        }
    }
    split
}
