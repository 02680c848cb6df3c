//! Volume mounts of a container. Named volumes become claims. A bind mount becomes a ConfigMap or Secret if it has
//! settings, and a claim if it has data. Configs and secrets are in `files`.

use std::path::Path;

use super::binds::{self, BindKind};
use super::{claims, copy, files};
use crate::disk::Found;
use crate::draft::Draft;
use crate::names::path;
use crate::object::{ClaimSource, EmptyDir, HostPath, ImageSource, KeyToPath, Volume, VolumeMount};
use crate::service::is_database;
use crate::unit::Unit;
use crate::workloads::pod::{Pod, content_volume};
use crate::{names, quantity, secret_detection};
use muster_compose::project::{MountType, VolumeMount as Mount, parse_bytes};

/// Permissions of a script.
const SCRIPT_MODE: u32 = 0o755;

/// The mounts of a unit; the volumes behind them go into the pod.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod) -> Vec<VolumeMount> {
    let mut mounts = Vec::new();
    for mount in &unit.service.volumes {
        if let Some(mount) = convert_mount(draft, unit, pod, mount) {
            push(&mut mounts, mount);
        }
    }
    for text in &unit.service.tmpfs {
        if let Some(mount) = tmpfs(draft, unit, pod, text) {
            push(&mut mounts, mount);
        }
    }
    if let Some(size) = unit.service.shm_size.filter(|size| *size > 0) {
        let name = pod.volume("shm", memory_volume(Some(size)));
        let mount_path = "/dev/shm".to_owned();
        push(&mut mounts, VolumeMount { name, mount_path, ..VolumeMount::default() });
    }
    for mount in files::convert(draft, unit, pod) {
        push(&mut mounts, mount);
    }
    mounts
}

/// Replaces a mount at the same path, as Docker does. The API would refuse two.
fn push(mounts: &mut Vec<VolumeMount>, mount: VolumeMount) {
    mounts.retain(|other| other.mount_path != mount.mount_path);
    mounts.push(mount);
}

fn convert_mount(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    mount: &Mount,
) -> Option<VolumeMount> {
    let Some(target) = path(&mount.target) else {
        let reason = format!("`{}` is not a valid mount path on Kubernetes", mount.target);
        draft.ignored(unit, "volumes.target", reason, "use an absolute path");
        return None;
    };
    let base = VolumeMount {
        mount_path: target.clone(),
        read_only: mount.read_only,
        ..VolumeMount::default()
    };
    match (mount.kind, mount.source.as_deref().filter(|source| !source.is_empty())) {
        (MountType::Volume, Some(key)) => Some(named_volume(draft, unit, pod, (mount, key), base)),
        (MountType::Volume, None) => {
            let volume = Volume { empty_dir: Some(EmptyDir::default()), ..Volume::default() };
            let reason =
                format!("the volume at `{target}` has no name: it is empty in every new pod");
            draft.approximated(unit, "volumes", reason, "name the volume");
            Some(VolumeMount { name: pod.volume(&format!("at{target}"), volume), ..base })
        }
        (MountType::Bind, Some(source)) => bind(draft, unit, pod, (mount, source), base),
        (MountType::Bind, None) => {
            draft.ignored(unit, "volumes", format!("the bind at `{target}` has no source"), "");
            None
        }
        (MountType::Tmpfs, _) => {
            let size = mount.tmpfs.as_ref().and_then(|options| options.size);
            let volume = memory_volume(size);
            Some(VolumeMount { name: pod.volume(&format!("tmp{target}"), volume), ..base })
        }
        (MountType::Image, Some(reference)) => {
            let image = ImageSource { reference: reference.to_owned() };
            let volume = Volume { image: Some(image), ..Volume::default() };
            let sub_path = mount.image.as_ref().and_then(|image| image.subpath.clone());
            let name = pod.volume(&format!("image{target}"), volume);
            Some(VolumeMount { name, sub_path, read_only: true, ..base })
        }
        (MountType::Image | MountType::Npipe | MountType::Cluster, _) => {
            let reason = format!("Kubernetes has no equivalent of the mount at `{target}`");
            draft.ignored(unit, "volumes.type", reason, "use a named volume");
            None
        }
    }
}

fn memory_volume(size: Option<u64>) -> Volume {
    let size_limit = size.filter(|size| *size > 0).map(quantity::bytes);
    let empty_dir = Some(EmptyDir { medium: Some("Memory".to_owned()), size_limit });
    Volume { empty_dir, ..Volume::default() }
}

/// `/run:size=64m,mode=1777`.
fn tmpfs(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod, text: &str) -> Option<VolumeMount> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let Some(target) = path(target) else {
        draft.ignored(unit, "tmpfs", format!("`{target}` is not an absolute path"), "");
        return None;
    };
    let (mut size, mut read_only, mut lost) = (None, false, Vec::new());
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("size", value)) if parse_bytes(value).is_some() => size = parse_bytes(value),
            None if option == "ro" => read_only = true,
            None if option == "rw" => {}
            _ => lost.push(option.to_owned()),
        }
    }
    if !lost.is_empty() {
        let reason = format!(
            "in-memory volumes do not support these options: {}",
            crate::draft::list(&lost)
        );
        draft.ignored(unit, "tmpfs", reason, "");
    }
    let volume = memory_volume(size);
    let name = pod.volume(&format!("tmp{target}"), volume);
    Some(VolumeMount { name, mount_path: target, read_only, ..VolumeMount::default() })
}

fn named_volume(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (mount, key): (&Mount, &str),
    base: VolumeMount,
) -> VolumeMount {
    let options = mount.volume.as_ref();
    let sub_path = options.and_then(|options| options.subpath.clone());
    if !options.is_some_and(|options| options.nocopy) && !is_database(&unit.service) {
        let reason = format!(
            "`{key}` starts empty: Docker would copy the files of the image at `{}` into it",
            base.mount_path
        );
        let remedy = "if they are needed, copy them in the entry point";
        draft.approximated(unit, "volumes", reason, remedy);
    }
    let (name, sub_path) = match pod.template(key) {
        // A new file system may contain `lost+found`, but databases need an empty folder.
        Some(name) => (name, sub_path.or_else(|| Some("data".to_owned()))),
        None => (pod.volume(key, claims::volume(draft, key)), sub_path),
    };
    VolumeMount { name, sub_path, ..base }
}

fn bind(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (mount, source): (&Mount, &str),
    base: VolumeMount,
) -> Option<VolumeMount> {
    let kind = binds::bind_kind(draft.disk, mount);
    if propagation(mount).is_some() && !matches!(kind, BindKind::Host(_)) {
        let reason = "only mounts of the node itself can be propagated";
        draft.ignored(unit, "volumes.bind.propagation", reason, "");
    }
    match kind {
        BindKind::Timezone => {
            let reason = format!("the node's `{source}` is not mounted: the time zone is UTC");
            draft.approximated(unit, "volumes", reason, "set `TZ` in `environment`");
            None
        }
        BindKind::Host(kind) => {
            let reason = format!(
                "`{source}` is that of the node a pod runs on, and needs a namespace at Pod \
                 Security level `privileged`"
            );
            let remedy = if source.ends_with(".sock") {
                "use the Kubernetes API with a service account: nodes may not run Docker"
            } else {
                ""
            };
            draft.approximated(unit, "volumes", reason, remedy);
            let path = path(source)?;
            let host_path = Some(HostPath { path, kind: kind.map(str::to_owned) });
            let name = pod.volume(source, Volume { host_path, ..Volume::default() });
            let mount_propagation = propagation(mount);
            Some(VolumeMount { name, mount_propagation, ..base })
        }
        BindKind::File => Some(file(draft, unit, pod, (mount, source), base)),
        BindKind::Config => config_folder(draft, unit, pod, (mount, source), base),
        BindKind::Data => {
            let name = claims::bind_claim(draft, unit, source);
            let reason = format!(
                "`{}` becomes the claim `{name}`, which starts empty",
                draft.display_path(source)
            );
            let remedy = "copy the files into it as in MIGRATION.md";
            draft.approximated(unit, "volumes", reason, remedy);
            copy::add_folder_steps(draft, unit, (source, &name), &base.mount_path);
            let claim = Some(ClaimSource { claim_name: name.clone() });
            let volume = Volume { persistent_volume_claim: claim, ..Volume::default() };
            Some(VolumeMount { name: pod.volume(&name, volume), ..base })
        }
    }
}

fn propagation(mount: &Mount) -> Option<String> {
    match mount.bind.as_ref()?.propagation.as_deref()? {
        "shared" | "rshared" => Some("Bidirectional".to_owned()),
        "slave" | "rslave" => Some("HostToContainer".to_owned()),
        _ => None,
    }
}

/// Mounts a single file from a ConfigMap or Secret. It is empty if the source is missing.
fn file(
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
    let is_secret = secret_detection::is_file(source, &content);
    let mode = content.starts_with(b"#!").then_some(SCRIPT_MODE);
    let key = names::key(source.rsplit('/').next().unwrap_or(source));
    let name = pod.content(draft, unit, (is_secret, mode), (&key, content));
    VolumeMount { name, sub_path: Some(key), read_only: true, ..base }
}

/// Mounts a folder with settings from a ConfigMap or Secret.
fn config_folder(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (mount, source): (&Mount, &str),
    base: VolumeMount,
) -> Option<VolumeMount> {
    let Found::Folder(found) = draft.disk.look(Path::new(source)) else { return None };
    report_read_only(draft, unit, mount, &base);
    let is_secret = found.iter().any(|(path, content)| secret_detection::is_file(path, content));
    let mode = found.iter().any(|(_, content)| content.starts_with(b"#!")).then_some(SCRIPT_MODE);
    let mut items = Vec::new();
    let mut content = Vec::new();
    for (path, bytes) in found {
        let key = names::key(&path.replace('/', "-"));
        let key = if items.iter().any(|item: &KeyToPath| item.key == key) {
            format!("{}-{key}", names::hash(path.as_bytes(), 6))
        } else {
            key
        };
        items.push(KeyToPath { key: key.clone(), path });
        content.push((key, bytes));
    }
    let is_flat = items.iter().all(|item| item.key == item.path);
    let items = if is_flat { Vec::new() } else { items };
    let last = source.trim_end_matches('/').rsplit('/').next().unwrap_or(source);
    let kind = if is_secret { "Secret" } else { "ConfigMap" };
    let name = draft.names.unique(kind, &format!("{}-{last}", unit.name));
    let (owners, path) = (vec![unit.key.clone()], format!("{}.volumes", unit.path));
    draft.add_content(owners, &unit.name, &name, content, (is_secret, path));
    let volume = content_volume(&name, is_secret, mode, items);
    Some(VolumeMount { name: pod.volume(&name, volume), read_only: true, ..base })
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
