//! Objects as manifests for `kubectl apply`, one per file.

use std::collections::BTreeMap;

use super::yaml::{self, is_printable};
use crate::draft::Entry;
use crate::object::{Body, Metadata, Object};
use crate::report::{self, Report};
use crate::{File, Objects, Options, Secrets, names};
use muster_translate::LocationIndex;

/// Digits of a content's hash in the name of its ConfigMap.
const HASH_LEN: usize = 10;

/// All manifests, and MIGRATION.md.
pub(crate) fn files(
    objects: &Objects,
    locations: &LocationIndex<'_>,
    options: &Options,
    report: &Report,
) -> Vec<File> {
    let mut entries = add_hash_suffixes(&objects.entries);
    if options.secrets == Secrets::Plain {
        encode_env_files(&mut entries);
    }
    let mut files: Vec<File> = entries.iter().map(|entry| file(entry, locations)).collect();
    files.extend(options.namespace.as_ref().map(|name| File {
        // Applied before everything that is in it.
        path: "00-namespace.yaml".to_owned(),
        text: yaml::yaml(&yaml::value(&namespace(name))),
    }));
    if files.iter().any(|file| file.path.starts_with("secrets/")) {
        files.push(File { path: ".gitignore".to_owned(), text: GITIGNORE.to_owned() });
    }
    let apply = "sh apply.sh";
    let page = report::page(objects, report, apply);
    files.push(File { path: "MIGRATION.md".to_owned(), text: page });
    files
}

/// Keeps secrets out of Git.
pub(crate) const GITIGNORE: &str = "# Values that nobody should read.\n/secrets/\n";

/// The namespace itself.
pub(crate) fn namespace(name: &str) -> Object {
    let metadata = Metadata { name: name.to_owned(), ..Metadata::default() };
    Object { metadata, body: Body::Namespace {} }
}

/// Adds a hash of its content to the name of each ConfigMap, so that a change replaces the pods. Nodes need not watch
/// such an immutable ConfigMap.
fn add_hash_suffixes(entries: &[Entry]) -> Vec<Entry> {
    let mut renamed = BTreeMap::new();
    let mut entries = entries.to_vec();
    for entry in &mut entries {
        if let Body::ConfigMap(config) = &mut entry.object.body {
            let content = serde_json::to_vec(&(&config.data, &config.binary_data));
            let hash = names::hash(&content.unwrap_or_default(), HASH_LEN);
            let name = format!("{}-{hash}", entry.object.metadata.name);
            config.immutable = Some(true);
            renamed.insert(std::mem::replace(&mut entry.object.metadata.name, name.clone()), name);
        }
    }
    let rename = |name: &mut String| {
        if let Some(new) = renamed.get(name) {
            name.clone_from(new);
        }
    };
    for entry in &mut entries {
        let Some(template) = entry.object.body.template_mut() else { continue };
        let spec = &mut template.spec;
        for volume in &mut spec.volumes {
            volume.config_map.iter_mut().for_each(|source| rename(&mut source.name));
        }
        for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
            let from = container.env_from.iter_mut();
            from.filter_map(|reference| reference.config_map_ref.as_mut())
                .for_each(|reference| rename(&mut reference.name));
        }
    }
    entries
}

/// Moves the variables of `env_file` from `stringData` to `data`. Otherwise a removed one would stay in its Secret, and
/// pods would still get it.
fn encode_env_files(entries: &mut [Entry]) {
    for entry in entries.iter_mut().filter(|entry| entry.path.ends_with(".env_file")) {
        if let Body::Secret(secret) = &mut entry.object.body {
            let texts = std::mem::take(&mut secret.string_data).into_iter();
            secret.data.extend(
                texts.map(|(key, text)| (key, data_encoding::BASE64.encode(text.as_bytes()))),
            );
        }
    }
}

/// One object as a file.
fn file(entry: &Entry, locations: &LocationIndex<'_>) -> File {
    let text =
        format!("{}{}", header_comment(entry, locations), yaml::yaml(&yaml::value(&entry.object)));
    File { path: path(&entry.object), text }
}

/// The origin of an object, as comments.
pub(crate) fn header_comment(entry: &Entry, locations: &LocationIndex<'_>) -> String {
    let location = locations.find(&entry.path);
    let location = location.map(|at| format!(" ({}:{})", report::base_name(&at.file), at.line));
    let from = format!("From `{}`{}.", entry.path, location.unwrap_or_default());
    std::iter::once(&from).chain(&entry.comments).map(|message| comment(message)).collect()
}

/// A comment in a single line.
fn comment(message: &str) -> String {
    let message = message.replace(|c: char| c == '\n' || !is_printable(c), " ");
    format!("# {message}\n")
}

/// The name of an object's file.
pub(crate) fn path(object: &Object) -> String {
    let (_, kind) = object.body.kind();
    let name = format!("{}-{}.yaml", object.metadata.name, kind.to_ascii_lowercase());
    match &object.body {
        Body::Secret(_) => format!("secrets/{name}"),
        Body::Namespace {}
        | Body::ConfigMap(_)
        | Body::PersistentVolume { .. }
        | Body::PersistentVolumeClaim { .. }
        | Body::Service { .. }
        | Body::Deployment { .. }
        | Body::StatefulSet { .. }
        | Body::DaemonSet { .. }
        | Body::Job { .. }
        | Body::CronJob { .. }
        | Body::PodDisruptionBudget { .. }
        | Body::HorizontalPodAutoscaler { .. }
        | Body::VerticalPodAutoscaler { .. }
        | Body::Ingress { .. }
        | Body::HttpRoute { .. }
        | Body::NetworkPolicy { .. } => name,
    }
}
