//! Volume mounts of a container. Named volumes become claims. A bind mount becomes a ConfigMap or Secret if it has
//! settings, and a claim if it has data. Configs and secrets are in `files`.

use super::binds::{self, BindKind};

use super::{Data, DataKind, anonymous, content, files};
use crate::draft::Draft;
use crate::names::path;
use crate::object::{ClaimSource, EmptyDir, HostPath, ImageSource, Volume, VolumeMount};
use crate::quantity;
use crate::unit::Unit;
use crate::workloads::pod::{Initial, Pod};
use muster_compose::project::{MountType, VolumeMount as Mount, parse_bytes};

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
    anonymous::report_image_volumes(draft, unit, &mounts);
    content::split_nested(pod, &mounts)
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
        (MountType::Volume, Some(key)) => claim(draft, pod, (mount, key), base),
        (MountType::Volume, None) => {
            let volume = Volume { empty_dir: Some(EmptyDir::default()), ..Volume::default() };
            anonymous::report_ephemeral(draft, unit, &target);
            let converted =
                VolumeMount { name: pod.volume(&format!("at{target}"), volume), ..base };
            pod.unprepared.push((converted.clone(), Initial::of_volume(mount)));
            Some(converted)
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
            let reason = "nodes need the feature `ImageVolume`, and a runtime that supports it; otherwise the mount is missing";
            draft.approximated(unit, "volumes.type", reason, "");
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

/// Mounts the claim of a volume or path.
fn claim(
    draft: &mut Draft<'_>,
    pod: &mut Pod,
    (mount, source): (&Mount, &str),
    base: VolumeMount,
) -> Option<VolumeMount> {
    let Data { kind, claim, is_preexisting, .. } = draft.storage.data.get(source)?;
    let wanted = mount.volume.as_ref().and_then(|options| options.subpath.clone());
    let (name, sub_path) = if claim.template.is_some() && pod.templates.contains(&claim.name) {
        (claim.name.clone(), wanted.or_else(|| claim.sub_path.clone()))
    } else {
        let claim_name = claim.object_name(0);
        let is_external = draft.project.volumes.get(source).is_some_and(|volume| volume.external);
        if is_external || claim.template.is_some() {
            draft.expected.insert(format!("PersistentVolumeClaim/{claim_name}"));
        }
        let volume = Volume {
            persistent_volume_claim: Some(ClaimSource { claim_name }),
            ..Volume::default()
        };
        let sub_path = claim
            .sub_path
            .clone()
            .into_iter()
            .chain(wanted)
            .reduce(|root, inner| format!("{root}/{inner}"));
        (pod.volume(&claim.name, volume), sub_path)
    };
    let converted = VolumeMount { name, sub_path, ..base };
    let initial = match kind {
        DataKind::Volume => Initial::of_volume(mount),
        DataKind::Folder => Initial::Empty,
        DataKind::File => Initial::of_file(draft.disk, source),
    };
    pod.unprepared.extend((!is_preexisting).then(|| (converted.clone(), initial)));
    pod.writes_claim |= !mount.read_only;
    Some(converted)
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
    if let Some(data) = draft.storage.data.get(source) {
        let reason = format!(
            "`{}` becomes the claim `{}`, which starts empty",
            draft.display_path(source),
            data.claim.name
        );
        draft.approximated(
            unit,
            "volumes",
            reason,
            "copy the data as in MIGRATION.md, or with `muster migrate`",
        );
        return claim(draft, pod, (mount, source), base);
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
            let mut mount_propagation = propagation(mount);
            if mount_propagation.as_deref() == Some("Bidirectional") && !unit.service.privileged {
                let reason = "only a privileged container can propagate its mounts to the node";
                draft.approximated(unit, "volumes.bind.propagation", reason, "");
                mount_propagation = Some("HostToContainer".to_owned());
            }
            Some(VolumeMount { name, mount_propagation, ..base })
        }
        BindKind::File | BindKind::DataFile => {
            Some(content::file(draft, unit, pod, (mount, source), base))
        }
        BindKind::Config | BindKind::Data => {
            content::folder(draft, unit, pod, (mount, source), base)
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
