//! Configs and secrets: one object each, mounted as files.

use crate::disk::Found;
use crate::draft::Draft;
use crate::names;
use crate::names::path;
use crate::object::VolumeMount;
use crate::unit::Unit;
use crate::workloads::pod::{OwnedFile, Pod, content_volume};
use crate::workloads::security;
use muster_compose::project::{FileObject, FileReference};
use muster_translate::content_of;

/// Default permission bits.
const DEFAULT_MODE: u32 = 0o444;

/// The mounts of a unit's configs and secrets.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit, pod: &mut Pod) -> Vec<VolumeMount> {
    let project = draft.project;
    let mut mounts = Vec::new();
    let configs = unit.service.configs.iter().map(|wanted| (false, wanted));
    let secrets = unit.service.secrets.iter().map(|wanted| (true, wanted));
    for (secret, wanted) in configs.chain(secrets) {
        let declared = if secret { &project.secrets } else { &project.configs };
        let Some(object) = declared.get(&wanted.source) else { continue };
        mounts.extend(mount(draft, unit, pod, (wanted, object, secret)));
    }
    mounts
}

fn mount(
    draft: &mut Draft<'_>,
    unit: &Unit,
    pod: &mut Pod,
    (wanted, object, secret): (&FileReference, &FileObject, bool),
) -> Option<VolumeMount> {
    let (section, folder) = if secret { ("secrets", "/run/secrets/") } else { ("configs", "/") };
    let target = wanted.target.as_deref().filter(|target| !target.is_empty());
    let target = target.unwrap_or(&wanted.source);
    let absolute =
        if target.starts_with('/') { target.to_owned() } else { format!("{folder}{target}") };
    let Some(mount_path) = path(&absolute) else {
        let reason = format!("`{target}` is not a valid mount path on Kubernetes");
        draft.ignored(unit, &format!("{section}.target"), reason, "");
        return None;
    };
    let mode = wanted.mode.unwrap_or(DEFAULT_MODE);
    let uid = id(draft, unit, (section, "uid"), wanted.uid.as_deref());
    let gid = id(draft, unit, (section, "gid"), wanted.gid.as_deref());
    if uid > 0 || gid > 0 {
        let (path, target) = (format!("{}.{section}", unit.path), mount_path.clone());
        pod.owned.push(OwnedFile { path, target, uid, gid, mode });
    }
    if mode > 0o777 {
        let reason = format!("only the last three digits of the mode {mode:o} are used");
        draft.approximated(unit, &format!("{section}.mode"), reason, "");
    }
    let default_mode = Some(mode & 0o777);
    let (name, key) = object_of(draft, (&wanted.source, object, secret), unit);
    let volume = pod.volume(&name, content_volume(&name, secret, default_mode, Vec::new()));
    let sub_path = Some(key);
    Some(VolumeMount {
        name: volume,
        mount_path,
        sub_path,
        read_only: true,
        ..VolumeMount::default()
    })
}

/// The id of a user or group. The default is root.
fn id(draft: &mut Draft<'_>, unit: &Unit, (section, key): (&str, &str), text: Option<&str>) -> u64 {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return 0 };
    match text.parse().ok().filter(|id| *id <= security::ID_MAX) {
        Some(id) => id,
        None => {
            let reason = format!("`{text}` is a name, but Kubernetes needs a number");
            draft.ignored(unit, &format!("{section}.{key}"), reason, "use the number");
            0
        }
    }
}

/// The name of the object, and its key.
fn object_of(
    draft: &mut Draft<'_>,
    (source, object, secret): (&str, &FileObject, bool),
    unit: &Unit,
) -> (String, String) {
    let (section, kind) = if secret { ("secrets", "Secret") } else { ("configs", "ConfigMap") };
    let key = names::key(source);
    let path = format!("{section}.{source}");
    if object.external {
        let name = names::label(if object.name.is_empty() { source } else { &object.name });
        if draft.expected.insert(format!("{kind}/{name}")) {
            let reason = format!("the cluster needs a {kind} `{name}` with the key `{key}`");
            let verdict = muster_translate::Verdict::Approximated;
            draft.notes.add(path, verdict, reason, "create it with `kubectl create`");
        }
        return (name, key);
    }
    let content = content(draft, object).unwrap_or_else(|reason| {
        let verdict = muster_translate::Verdict::Ignored;
        let reason = format!("{reason}: the file is empty");
        draft.notes.add(path.clone(), verdict, reason, "provide it and export again");
        Vec::new()
    });
    if !secret && draft.secret_values.are_revealed_by(&String::from_utf8_lossy(&content)) {
        let reason = "it contains a secret, which is written to a ConfigMap";
        let remedy = "move it to `secrets` before you commit the export";
        draft.notes.add(path.clone(), muster_translate::Verdict::Approximated, reason, remedy);
    }
    // The suffix keeps the name apart from those of mounted files.
    let name = draft.names.unique(kind, &format!("{source}-{}", section.trim_end_matches('s')));
    let owners = vec![unit.key.clone()];
    draft.add_content(owners, &unit.name, &name, vec![(key.clone(), content)], (secret, path));
    (name, key)
}

/// Reads the content. The error is a reason for the report.
fn content(draft: &Draft<'_>, object: &FileObject) -> Result<Vec<u8>, String> {
    content_of(draft.project, object, |path| {
        let name = object.file.as_deref().unwrap_or_default();
        match draft.disk.look(path) {
            Found::File(content) => Ok(content),
            Found::LargeFile => Err(format!("`{name}` is too large for a ConfigMap or Secret")),
            Found::Folder(_) | Found::LargeFolder => Err(format!("`{name}` is a folder")),
            Found::Special | Found::Missing => Err(format!("`{name}` cannot be read")),
        }
    })
}
