//! The state of an export: objects, names, and notes on what differs.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;

use super::disk::Disk;
use super::names::{self, Names};
use super::object::{Body, ConfigMap, Map, Metadata, Object, Secret};
use super::storage::Storage;
use super::unit::Unit;
use super::{Objects, Options, Secrets};
use crate::choices::Choices;
use crate::image::ImageFacts;
use crate::inputs::Inputs;
use crate::migration::Migration;
use crate::network::references::ServiceRefs;
use crate::output::yaml::is_printable;
use muster_compose::project::{Healthcheck, Project};
use muster_translate::secret_detection::SecretValues;
use muster_translate::{LocationIndex, Notes, Verdict};

/// An object and its origin.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) object: Object,
    /// Keys of the services and jobs that need it; empty if all do.
    pub(super) owners: Vec<String>,
    /// Keys of services that replace it while their profile is active.
    pub(super) replaced_by: Vec<String>,
    /// The path in the Compose file.
    pub(super) path: String,
    /// Comments at its head, a line each.
    pub(super) comments: Vec<String>,
    /// Keys of the units that need a container of its pods, by the container's name.
    pub(super) container_owners: BTreeMap<String, Vec<String>>,
}

/// A manual step, with a command if there is one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct ManualStep {
    pub(super) title: &'static str,
    pub(super) description: String,
    pub(super) command: Option<String>,
}

/// The Pod Security level of a workload, and why it is not stricter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SecurityLevel {
    pub(super) name: &'static str,
    pub(super) reasons: Vec<String>,
}

pub(super) struct Draft<'a> {
    pub(super) project: &'a Project,
    pub(super) locations: &'a LocationIndex<'a>,
    pub(super) disk: &'a dyn Disk,
    pub(super) options: &'a Options,
    pub(super) inputs: &'a Inputs,
    /// Those of earlier exports, and of this one so far.
    pub(super) choices: Choices,
    pub(super) migration: Migration,
    /// Units with `build`, by the name of their image.
    pub(super) builders: BTreeMap<String, &'a Unit>,
    /// Names of the Services that Ingresses lead to, by the name of the workload, unless they are the same.
    pub(super) backends: BTreeMap<String, String>,
    pub(super) names: Names,
    pub(super) notes: Notes,
    pub(super) entries: Vec<Entry>,
    /// Indexes into `entries`, by kind and name.
    pub(super) entry_index: BTreeMap<(&'static str, String), usize>,
    pub(super) steps: IndexSet<ManualStep>,
    /// Objects that must exist in the cluster, as `kind/name`.
    pub(super) expected: IndexSet<String>,
    /// Names of omitted Secrets.
    pub(super) omitted: BTreeSet<String>,
    /// Pod Security levels, by workload.
    pub(super) levels: BTreeMap<String, SecurityLevel>,
    pub(super) storage: Storage,
    pub(super) references: ServiceRefs,
    /// Keys of the units that become StatefulSets.
    pub(super) stateful: BTreeSet<String>,
    /// Units whose replicas have an identity.
    pub(super) numbered: BTreeSet<String>,
    /// Services that only resolve while a unit is ready, and the units that wait for it, by its key.
    pub(super) awaited: BTreeMap<String, (String, Vec<String>)>,
    /// Secrets that may be part of other values.
    pub(super) secret_values: SecretValues,
    /// Service names that are invalid on Kubernetes, with their replacements.
    pub(super) renamed: BTreeMap<String, String>,
}

/// Labels of all objects of a unit.
pub(super) fn labels(project: &str, unit: &str) -> Map {
    let pairs = [
        ("app.kubernetes.io/name", unit),
        ("app.kubernetes.io/instance", project),
        ("app.kubernetes.io/part-of", project),
        ("app.kubernetes.io/managed-by", "muster"),
    ];
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Labels that select the pods of a unit. They must stay the same, as a workload cannot change its selector.
pub(super) fn selector(project: &str, unit: &str) -> Map {
    let mut labels = labels(project, unit);
    labels.retain(|key, _| key.ends_with("/name") || key.ends_with("/instance"));
    labels
}

impl<'a> Draft<'a> {
    /// The name of the project as a label value.
    pub(super) fn instance(&self) -> String {
        names::label(&self.project.name)
    }

    /// The unit that builds the image of another, which may be itself.
    pub(super) fn builder<'u>(&self, unit: &'u Unit) -> Option<&'u Unit>
    where
        'a: 'u,
    {
        let other = || {
            self.builders.get(unit.image(&self.project.name).trim_end_matches(":latest")).copied()
        };
        unit.service.build.as_ref().map(|_| unit).or_else(other)
    }

    pub(super) fn image(&self, unit: &Unit) -> ImageFacts {
        let builder = self.builder(unit);
        ImageFacts::of(
            &unit.service,
            builder.and_then(|unit| unit.service.build.as_ref()),
            self.disk,
        )
    }

    /// The health check that Docker would run for a unit.
    pub(super) fn health_check(&self, unit: &Unit) -> Option<Healthcheck> {
        let of_image = self
            .image(unit)
            .check
            .or_else(|| self.inputs.image_health_checks.get(&unit.key).cloned());
        crate::image::merge_checks(
            unit.service.healthcheck.clone().unwrap_or_default(),
            of_image.unwrap_or_default(),
        )
    }

    /// The start of a `kubectl` command for the namespace.
    pub(super) fn kubectl(&self) -> String {
        self.options
            .namespace
            .as_ref()
            .map_or_else(|| "kubectl".to_owned(), |name| format!("kubectl -n {name}"))
    }

    /// The start of a `docker compose` command for the project.
    pub(super) fn docker_compose(&self) -> String {
        let args = self.inputs.compose_args.iter().map(String::as_str);
        shell_words::join(["docker", "compose", "-p", &self.project.name].into_iter().chain(args))
    }

    /// Adds an object of one unit.
    pub(super) fn add(&mut self, unit: &Unit, name: &str, body: Body) {
        let path = unit.path.clone();
        self.add_at(vec![unit.key.clone()], &unit.name, name, body, path);
    }

    /// Adds an object of several units, with the label `app.kubernetes.io/name`.
    pub(super) fn add_at(
        &mut self,
        owners: Vec<String>,
        label: &str,
        name: &str,
        body: Body,
        path: String,
    ) {
        let metadata = Metadata {
            name: name.to_owned(),
            namespace: self.options.namespace.clone(),
            labels: labels(&self.instance(), label),
            annotations: Map::new(),
        };
        let object = Object { metadata, body };
        let key = (object.body.kind().1, name.to_owned());
        // A unit that is folded into several pods is converted for each of them.
        if let Some(entry) = self.entry_index.get(&key).and_then(|at| self.entries.get_mut(*at)) {
            let new = owners.into_iter().filter(|owner| !entry.owners.contains(owner));
            entry.owners.extend(new.collect::<Vec<_>>());
            return;
        }
        self.entry_index.insert(key, self.entries.len());
        let (replaced_by, comments, container_owners) = (Vec::new(), Vec::new(), BTreeMap::new());
        self.entries.push(Entry { object, owners, replaced_by, path, comments, container_owners });
    }

    /// Adds a comment to the last object.
    pub(super) fn comment(&mut self, message: impl Into<String>) {
        if let Some(entry) = self.entries.last_mut() {
            entry.comments.push(message.into());
        }
    }

    /// Adds a ConfigMap or a Secret. Only binary content is encoded.
    pub(super) fn add_content(
        &mut self,
        owners: Vec<String>,
        label: &str,
        name: &str,
        mut content: Vec<(String, Vec<u8>)>,
        (secret, path): (bool, String),
    ) {
        if secret && self.options.secrets != Secrets::Plain {
            let keys: Vec<String> = content.iter().map(|(key, _)| key.clone()).collect();
            if self.options.secrets == Secrets::Omit {
                self.omitted.insert(name.to_owned());
                let reason = format!("omitted: {}", list(&keys));
                let remedy = "inject it into the pods; MIGRATION.md lists where";
                self.notes.add(path, Verdict::Ignored, reason, remedy);
                return;
            }
            self.add_secret_step(name, &keys);
            if self.options.secrets == Secrets::External {
                self.expected.insert(format!("Secret/{name}"));
                return;
            }
            content.iter_mut().for_each(|(_, value)| *value = b"fill-in".to_vec());
        }
        let (mut texts, mut bytes) = (Map::new(), Map::new());
        for (key, content) in content {
            match String::from_utf8(content) {
                // YAML has no way to write other control characters as they are.
                Ok(text) if text.chars().all(is_printable) => {
                    texts.insert(key, text);
                }
                Ok(text) => {
                    bytes.insert(key, data_encoding::BASE64.encode(text.as_bytes()));
                }
                Err(error) => {
                    bytes.insert(key, data_encoding::BASE64.encode(error.as_bytes()));
                }
            }
        }
        let body = if secret {
            let kind = Some("Opaque".to_owned());
            Body::Secret(Secret { kind, string_data: texts, data: bytes })
        } else {
            Body::ConfigMap(ConfigMap { immutable: None, data: texts, binary_data: bytes })
        };
        self.add_at(owners, label, name, body, path);
    }

    fn add_secret_step(&mut self, name: &str, keys: &[String]) {
        let literals: Vec<String> =
            keys.iter().map(|key| format!("--from-literal={key}=…")).collect();
        let namespace = self.options.namespace.as_ref();
        let namespace = namespace.map_or_else(String::new, |name| format!(" -n {name}"));
        self.steps.insert(ManualStep {
            title: "Secrets to create",
            description: format!("`{name}` with {}", list(keys)),
            command: Some(format!(
                "kubectl create secret generic {name}{namespace} {}",
                literals.join(" ")
            )),
        });
    }

    /// A path as it is printed: relative within the project, so that the output does not depend on its location.
    pub(super) fn display_path(&self, path: &str) -> String {
        let folder = self.project.working_dir.to_string_lossy();
        match path.strip_prefix(folder.as_ref()) {
            Some("") => ".".to_owned(),
            Some(rest) if rest.starts_with('/') => format!(".{rest}"),
            Some(_) | None => path.to_owned(),
        }
    }

    /// Returns true if the object was added.
    pub(super) fn contains(&self, kind: &'static str, name: &str) -> bool {
        self.entry_index.contains_key(&(kind, name.to_owned()))
    }

    /// An object that was added, with its origin.
    pub(super) fn entry(&self, kind: &'static str, name: &str) -> Option<&Entry> {
        self.entries.get(*self.entry_index.get(&(kind, name.to_owned()))?)
    }

    /// Adds an owner to the last object.
    pub(super) fn add_owner(&mut self, unit: &Unit) {
        if let Some(entry) = self.entries.last_mut()
            && !entry.owners.contains(&unit.key)
        {
            entry.owners.push(unit.key.clone());
        }
    }

    /// The objects in the order of their files.
    pub(super) fn finish(mut self) -> Objects {
        let name =
            |resource: &str| resource.split_once('/').map_or("", |(_, name)| name).to_owned();
        let mut expected: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, resource) in self.expected.iter().enumerate() {
            expected.entry(name(resource)).or_default().push(index);
        }
        expected.remove("");
        for entry in &mut self.entries {
            entry.owners.sort();
            entry.owners.dedup();
            annotate_external(entry, &self.expected, &expected);
        }
        let order =
            |entry: &Entry| (entry.object.metadata.name.clone(), entry.object.body.kind().1);
        self.entries.sort_by_key(order);
        let colocated_claims = self.storage.colocated_claims();
        let Self {
            entries, notes, steps, expected, levels, choices, backends, mut migration, ..
        } = self;
        migration.expected = expected.iter().cloned().collect();
        let is_needed = |name: &&str| levels.values().any(|level| level.name == *name);
        migration.security_level =
            ["privileged", "baseline"].into_iter().find(is_needed).unwrap_or("restricted");
        Objects {
            entries,
            notes,
            steps,
            expected,
            levels,
            choices,
            backends,
            colocated_claims,
            migration,
        }
    }

    /// Notes that a key is approximated.
    pub(super) fn approximated(
        &mut self,
        unit: &Unit,
        key: &str,
        reason: impl Into<String>,
        remedy: &str,
    ) {
        self.notes.add(format!("{}.{key}", unit.path), Verdict::Approximated, reason, remedy);
    }

    /// Notes that a key is ignored.
    pub(super) fn ignored(
        &mut self,
        unit: &Unit,
        key: &str,
        reason: impl Into<String>,
        remedy: &str,
    ) {
        self.notes.add(format!("{}.{key}", unit.path), Verdict::Ignored, reason, remedy);
    }
}

/// Annotates a workload with the objects that it uses and the export does not contain.
fn annotate_external(
    entry: &mut Entry,
    expected: &IndexSet<String>,
    by_name: &BTreeMap<String, Vec<usize>>,
) {
    if expected.is_empty() {
        return;
    }
    let Some(template) = entry.object.body.template_mut() else { return };
    let text = serde_json::to_string(template).unwrap_or_default();
    // A name has nothing in it that JSON escapes.
    let used = text.split('"').filter_map(|word| by_name.get(word)).flatten();
    let used: BTreeSet<usize> = used.copied().collect();
    let used: Vec<&str> = used.into_iter().map(|index| expected[index].as_str()).collect();
    if !used.is_empty() {
        let annotations = &mut entry.object.metadata.annotations;
        annotations.insert(super::validate::EXPECTS_ANNOTATION.to_owned(), used.join(","));
    }
}

/// `a`, `b`, `c`.
pub(super) fn list(items: &[String]) -> String {
    let items: Vec<String> = items.iter().map(|word| format!("`{word}`")).collect();
    items.join(", ")
}
