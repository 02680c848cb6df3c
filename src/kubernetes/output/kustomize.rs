//! Objects as a Kustomize tree: a base, and an overlay for each profile and override file. Kustomize generates
//! ConfigMaps and Secrets from files.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::yaml::{self, is_printable};
use super::{manifests, patch};
use crate::draft::Entry;
use crate::object::{Body, Map, Object};
use crate::report::{self, Report};
use crate::{File, Objects, Options};
use muster_translate::LocationIndex;

/// Keeps values that nobody should read out of repositories.
const GITIGNORE: &str = "# Values that nobody should read.\n/base/secrets/\n/overlays/*/secrets/\n";
/// Kustomize reads no longer lines of variables than 64 KiB.
const LINE_MAX: usize = 60_000;

/// An overlay: its name, and the objects as they are with it.
pub(crate) struct Variant<'a> {
    pub(crate) name: String,
    /// Whether it has all Compose files of the project, unlike the base.
    pub(crate) is_selected: bool,
    pub(crate) objects: Objects,
    pub(crate) locations: LocationIndex<'a>,
}

/// The whole tree.
pub(crate) fn files(
    objects: &Objects,
    locations: &LocationIndex<'_>,
    variants: &[Variant<'_>],
    (options, report): (&Options, &Report),
) -> Vec<File> {
    let mut folder = Folder::new("base/");
    for entry in &objects.entries {
        folder.add(entry, locations, None);
    }
    if let Some(name) = &options.namespace {
        folder.namespace = Some(name.clone());
        folder.resource("namespace.yaml", yaml::yaml(&yaml::value(&manifests::namespace(name))));
    }
    let mut files = folder.finish();
    for variant in variants {
        files.extend(overlay(objects, variant, options));
    }
    if files.iter().any(|file| file.path.contains("/secrets/")) {
        let text = GITIGNORE.to_owned();
        files.push(File { path: ".gitignore".to_owned(), text });
    }
    let mut folders = vec!["base".to_owned()];
    for variant in variants {
        folders.insert(
            if variant.is_selected { 0 } else { folders.len() },
            format!("overlays/{}", variant.name),
        );
    }
    let apply = format!("sh apply.sh {}", folders.join("\n# or: sh apply.sh "));
    let text = report::page(objects, report, &apply);
    files.push(File { path: "MIGRATION.md".to_owned(), text });
    files
}

/// The changes of an overlay.
fn overlay(base: &Objects, variant: &Variant<'_>, options: &Options) -> Vec<File> {
    let mut folder = Folder::new(&format!("overlays/{}/", variant.name));
    folder.namespace.clone_from(&options.namespace);
    folder.resources.push("../../base".to_owned());
    let key = |entry: &Entry| (entry.object.body.kind().1, entry.object.metadata.name.clone());
    let old: BTreeMap<_, &Entry> = base.entries.iter().map(|entry| (key(entry), entry)).collect();
    let new: BTreeMap<_, &Entry> =
        variant.objects.entries.iter().map(|entry| (key(entry), entry)).collect();
    for (key, entry) in &new {
        match old.get(key) {
            None => folder.add(entry, &variant.locations, None),
            Some(before) if before.object == entry.object => {}
            Some(before) => folder.add(entry, &variant.locations, Some(before)),
        }
    }
    for ((kind, name), entry) in &old {
        if !new.contains_key(&(*kind, name.clone())) {
            let ((version, _), name) = (entry.object.body.kind(), yaml::text(name));
            folder.patches.push(json!({"patch": format!(
                "$patch: delete\napiVersion: {version}\nkind: {kind}\nmetadata:\n  name: {name}\n"
            )}));
        }
    }
    folder.finish()
}

/// One folder with its kustomization.
#[derive(Default)]
struct Folder {
    path: String,
    files: Vec<File>,
    namespace: Option<String>,
    resources: Vec<String>,
    patches: Vec<Value>,
    config_maps: Vec<Value>,
    secrets: Vec<Value>,
}

impl Folder {
    fn new(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }

    fn file(&mut self, path: &str, text: String) {
        self.files.push(File { path: format!("{}{path}", self.path), text });
    }

    fn resource(&mut self, path: &str, text: String) {
        self.file(path, text);
        self.resources.push(path.to_owned());
    }

    /// Adds an object, or a patch if it was in the base.
    fn add(&mut self, entry: &Entry, locations: &LocationIndex<'_>, before: Option<&Entry>) {
        let mut object = entry.object.clone();
        object.metadata.namespace = None;
        let replaces = before.is_some();
        match &object.body {
            Body::ConfigMap(config)
                if config.binary_data.is_empty()
                    && config.data.values().all(|text| can_generate(text)) =>
            {
                let generator = self.generator(&object, &config.data, false, replaces);
                self.config_maps.push(generator);
            }
            Body::Secret(secret) if secret.data.is_empty() => {
                let generator = self.generator(&object, &secret.string_data, true, replaces);
                self.secrets.push(generator);
            }
            _ => match before {
                Some(before) => self.patch(&object, &before.object),
                None => {
                    let path = manifests::path(&object);
                    let text = yaml::yaml(&yaml::value(&object));
                    let header = manifests::header_comment(entry, locations);
                    self.resource(&path, format!("{header}{text}"));
                }
            },
        }
    }

    fn patch(&mut self, object: &Object, before: &Object) {
        let mut before = before.clone();
        before.metadata.namespace = None;
        let operations = patch::diff(&yaml::value(&before), &yaml::value(object));
        let (_, kind) = object.body.kind();
        let path = format!("{}-{}-patch.yaml", object.metadata.name, kind.to_ascii_lowercase());
        self.file(&path, yaml::yaml(&Value::Array(operations)));
        let target = json!({"kind": kind, "name": object.metadata.name});
        self.patches.push(json!({"path": path, "target": target}));
    }

    /// The generator of a ConfigMap or Secret.
    fn generator(&mut self, object: &Object, data: &Map, secret: bool, replaces: bool) -> Value {
        let name = &object.metadata.name;
        let folder = if secret { "secrets" } else { "config" };
        let mut generator = json!({"name": name});
        if replaces {
            generator["behavior"] = json!("replace");
        }
        if secret {
            generator["type"] = json!("Opaque");
        }
        if !data.is_empty() && data.iter().all(|(key, value)| fits_env_line(key, value)) {
            let path = format!("{folder}/{name}.env");
            let lines = data.iter().map(|(key, value)| format!("{key}={value}\n"));
            self.file(&path, lines.collect());
            generator["envs"] = json!([path]);
        } else {
            let mut files = Vec::new();
            for (key, value) in data {
                let path = format!("{folder}/{name}/{key}");
                self.file(&path, value.clone());
                files.push(format!("{key}={path}"));
            }
            generator["files"] = json!(files);
        }
        let labels = &object.metadata.labels;
        generator["options"] = match secret {
            // It may be passed to something that knows nothing of the hash.
            true => json!({"disableNameSuffixHash": true, "labels": labels}),
            false => json!({"immutable": true, "labels": labels}),
        };
        generator
    }

    fn finish(mut self) -> Vec<File> {
        let mut text = json!({
            "apiVersion": "kustomize.config.k8s.io/v1beta1",
            "kind": "Kustomization",
        });
        if let Some(namespace) = &self.namespace {
            text["namespace"] = json!(namespace);
        }
        self.resources.sort_by_key(|path| (!path.starts_with(".."), path.clone()));
        let sections = [
            ("resources", json!(self.resources)),
            ("configMapGenerator", json!(self.config_maps)),
            ("secretGenerator", json!(self.secrets)),
            ("patches", json!(self.patches)),
        ];
        for (key, value) in sections {
            if value.as_array().is_some_and(|all| !all.is_empty()) {
                text[key] = value;
            }
        }
        let text = yaml::yaml(&text);
        self.file("kustomization.yaml", text);
        self.files
    }
}

/// Whether Kustomize can make a ConfigMap of a text. Of lines that begin with a tab it makes YAML that
/// it cannot read itself.
fn can_generate(text: &str) -> bool {
    !(text.starts_with('\t') && text.contains('\n'))
}

/// Returns true if Kustomize reads `key=value` back unchanged.
fn fits_env_line(key: &str, value: &str) -> bool {
    let is_name = key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let is_short = key.len() + value.len() <= LINE_MAX;
    is_name
        && is_short
        && value.trim() == value
        && !value.contains('\n')
        && value.chars().all(is_printable)
}
