//! Configs, secrets and mounted project files. Their content is part of the revision.

pub(crate) mod ciphertext;
pub(crate) mod contents;
pub(crate) mod encrypted;
pub(crate) mod project_files;

use std::path::Path;

use data_encoding::BASE64;

use self::contents::read_for;
use self::project_files::{Entry, source};
use super::scope::Scope;
use super::verdict::{Notes, Verdict};
use crate::used_objects::UsedObjects;
use muster_compose::project::{FileObject, FileReference, Project, VolumeMount};
use muster_model::{FileSpec, StoredKind, StoredName, clean_path};

/// Default permission bits.
const DEFAULT_MODE: u32 = 0o444;

/// Configs or secrets.
#[derive(Clone, Copy)]
struct Kind {
    /// Key in a service and at the top level.
    key: &'static str,
    /// Base of relative targets.
    folder: &'static str,
    secret: bool,
}

const CONFIG: Kind = Kind { key: "configs", folder: "/", secret: false };
const SECRET: Kind = Kind { key: "secrets", folder: "/run/secrets/", secret: true };

/// Returns the files of a service.
pub(super) fn convert(scope: &mut Scope<'_>) -> Vec<FileSpec> {
    let (project, service) = (scope.project, scope.service);
    let configs = service.configs.iter().map(|wanted| (CONFIG, wanted, &project.configs));
    let secrets = service.secrets.iter().map(|wanted| (SECRET, wanted, &project.secrets));
    crate::extensions::sops::check(scope);
    let mut files = Vec::new();
    for (kind, wanted, declared) in configs.chain(secrets) {
        let Some(object) = declared.get(&wanted.source) else {
            let reason = format!("`{}` is not defined", wanted.source);
            scope.refused(kind.key, reason, "define it at the top level");
            continue;
        };
        files.extend(file(scope, kind, wanted, object));
    }
    files
}

/// Returns the files of a bind mount, or `None` if it has to stay a bind mount.
pub(crate) fn for_mount(scope: &mut Scope<'_>, mount: &VolumeMount) -> Option<Vec<FileSpec>> {
    let (source, target) = (source(mount)?, clean_path(&mount.target));
    let entries = scope.project_files.entries(mount)?.to_vec();
    let file = |Entry { name, content, uid, gid, mode }| {
        let below =
            |top: &str| if name.is_empty() { top.to_owned() } else { format!("{top}/{name}") };
        let bytes = BASE64.decode(content.as_bytes()).unwrap_or_default();
        let plain = encrypted::decrypt(scope, "volumes", below(&source).as_ref(), &bytes);
        FileSpec {
            target: below(&target),
            content: plain.map_or(content, |plain| BASE64.encode(&plain)),
            uid,
            gid,
            mode,
            // The files may contain passwords.
            secret: true,
            external: None,
            mount: Some(target.clone()),
        }
    };
    Some(entries.into_iter().map(file).collect())
}

fn file(
    scope: &mut Scope<'_>,
    kind: Kind,
    wanted: &FileReference,
    object: &FileObject,
) -> Option<FileSpec> {
    let external = object.external.then(|| stored_name(kind, &wanted.source, object).name);
    let content = match &external {
        // The agent that accepts the revision adds the content.
        Some(_) => Ok(Vec::new()),
        None => content_of(scope.project, object, |path| read_for(scope.project, path)),
    };
    let content = match content {
        Ok(content) => content,
        Err(reason) => {
            let reason = format!("`{}`: {reason}", wanted.source);
            let remedy = "provide it on this host, or remove it from the service";
            scope.refused(kind.key, reason, remedy);
            return None;
        }
    };
    let path = object.file.as_ref().map(|file| scope.project.working_dir.join(file));
    let plain = path.and_then(|path| encrypted::decrypt(scope, kind.key, &path, &content));
    let target = wanted.target.as_deref().filter(|target| !target.is_empty());
    let target = target.unwrap_or(&wanted.source);
    let target = match target.starts_with('/') {
        true => clean_path(target),
        false => clean_path(&format!("{}{target}", kind.folder)),
    };
    let uid = number(scope, kind, "uid", wanted.uid.as_deref())?;
    let gid = number(scope, kind, "gid", wanted.gid.as_deref())?;
    Some(FileSpec {
        target,
        content: BASE64.encode(plain.as_ref().unwrap_or(&content)),
        uid,
        gid,
        mode: wanted.mode.unwrap_or(DEFAULT_MODE),
        secret: kind.secret || plain.is_some(),
        external,
        mount: None,
    })
}

/// Returns the name of an external config or secret in the cluster.
fn stored_name(kind: Kind, key: &str, object: &FileObject) -> StoredName {
    let name = if object.name.is_empty() { key } else { &object.name };
    let kind = if kind.secret { StoredKind::Secret } else { StoredKind::Config };
    StoredName { kind, name: name.to_owned() }
}

/// Notes which configs and secrets the cluster must have.
pub(super) fn add_notes(project: &Project, notes: &mut Notes) {
    let in_use = UsedObjects::of(project);
    for (kind, objects) in [(CONFIG, &project.configs), (SECRET, &project.secrets)] {
        let external = objects.iter().filter(|(_, object)| object.external);
        for (key, object) in external.filter(|(key, _)| in_use.contains(kind.key, key)) {
            let name = stored_name(kind, key, object);
            let remedy = format!("`{} create {} FILE` creates it", name.kind.command(), name.name);
            let reason = format!("the cluster must have {name}");
            notes.add(format!("{}.{key}.external", kind.key), Verdict::Done, reason, &remedy);
        }
    }
}

/// Returns the content of a config or secret, or the reason why there is none. `read` reads a file.
pub fn content_of(
    project: &Project,
    object: &FileObject,
    read: impl Fn(&Path) -> Result<Vec<u8>, String>,
) -> Result<Vec<u8>, String> {
    if let Some(content) = &object.content {
        return Ok(content.clone().into_bytes());
    }
    if let Some(name) = &object.environment {
        let value = project.environment.get(name);
        return value
            .map(|value| value.clone().into_bytes())
            .ok_or_else(|| format!("the variable `{name}` is not set"));
    }
    let Some(path) = &object.file else { return Err("it has no content".to_owned()) };
    read(&project.working_dir.join(path))
}

fn number(scope: &mut Scope<'_>, kind: Kind, key: &str, text: Option<&str>) -> Option<u32> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Some(0) };
    let number = text.parse().ok();
    if number.is_none() {
        let reason = format!("`{text}` is a name, but files need a numeric id");
        scope.refused(&format!("{}.{key}", kind.key), reason, "use the numeric id");
    }
    number
}
