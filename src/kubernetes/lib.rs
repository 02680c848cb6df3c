//! Exports a Compose project to Kubernetes: as manifests, a Kustomize tree or a Helm chart, with a report on what
//! differs. Reads the files that services mount, but writes none, and needs no cluster.
//!
//! `Objects` calls the modules in the order of the work:
//!
//! - `unit` lists what is exported and what shares a pod; `task` tells what ends; `references` finds who calls whom.
//! - `choices` has the decisions of earlier exports, which `claims`, `workload` and `services` follow and extend.
//! - `workload` makes each pod and what runs it, with `container`, `env`, `mounts`, `files`, `settings`, `security`,
//!   `init_containers` and `placement`; `claims` makes the volumes; `replicas` gives pods numbers and names.
//! - `services`, `routes` with `filters`, and `policies` make what leads to the pods.
//! - `report` lists what was lost. `manifests`, `kustomize` and `helm` write the files.
//!
//! All of them add to a `draft`, and use `names`, `object`, `service`, `storage` and `yaml`, which need none of them.
//! `validate` checks manifests as the API would.

mod build;
mod choices;
mod deprecated;
mod disk;
mod draft;
mod image;
mod inputs;
mod migration;
mod names;
mod network;
mod object;
mod output;
mod quantity;
mod report;
mod service;
mod storage;
mod unit;
mod validate;
mod workloads;

use self::network::{policies, references, rename, routes, services};
use self::output::node_guard::NodeGuard;
use self::output::{apply, helm, kustomize, manifests, revisions};
use self::storage::{anonymous, claims, copy};
use self::workloads::{replicas, workload};
use std::collections::{BTreeMap, BTreeSet};

pub use self::network::gateway::Gateway;
pub use self::network::routes::RouteArg;
pub use self::output::helm::SECRET_VALUES;
pub use choices::Choices;
pub use disk::{CONTENT_MAX, Disk, Found, Permissions, RealDisk};
pub use inputs::{Format, Inputs};
pub use migration::{
    APPLIED_ANNOTATION, BuiltImage, COPIED_ANNOTATION, DataCopy, DataSource, HELPER_IMAGE,
    Migration,
};
pub use names::label;
pub use quantity::parse as parse_quantity;
pub use report::Report;
pub use validate::{Finding, validate};
#[doc(hidden)]
#[deprecated = "moved"]
pub use {
    muster_compose::dockerfile_instructions,
    muster_translate::secret_detection::is_variable as is_secret_variable,
};

pub use crate::deprecated::*;
use draft::{Draft, Entry};
use indexmap::IndexSet;
use muster_compose::Loaded;
use muster_compose::project::Project;
use muster_translate::extensions::ingress::Reader;
use muster_translate::secret_detection::SecretValues;
use muster_translate::{LocationIndex, Notes};
use storage::Storage;
use unit::{Profiles, Units};

/// Options of an export.
#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    /// The namespace of all objects. `None` leaves it to `kubectl`.
    pub namespace: Option<String>,
    /// The storage class of claims. `None` is the default of the cluster.
    pub storage_class: Option<String>,
    /// The size of claims whose volume has none, such as `10Gi`.
    pub volume_size: String,
    /// How secrets are exported.
    pub secrets: Secrets,
    /// How published ports can be reached.
    pub publish: Publish,
    /// Routes in addition to those of the file.
    pub ingress: Vec<RouteArg>,
    /// The class of Ingresses. `None` is the default of the cluster.
    pub ingress_class: Option<String>,
    /// The Gateway for routes, which replace Ingresses.
    pub gateway: Option<Gateway>,
    /// Whether and when the requests of pods are adjusted to their usage.
    pub vpa: Option<Vpa>,
    /// Whether networks become NetworkPolicies.
    pub network_policies: bool,
    /// Registry and path of images that are built.
    pub image_prefix: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            namespace: None,
            storage_class: None,
            volume_size: "10Gi".to_owned(),
            secrets: Secrets::Plain,
            publish: Publish::Inside,
            ingress: Vec::new(),
            ingress_class: None,
            gateway: None,
            vpa: None,
            network_policies: false,
            image_prefix: None,
        }
    }
}

/// How secrets are exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secrets {
    /// Written to separate files, which Git ignores.
    Plain,
    /// Only referred to. They must exist in the cluster.
    External,
    /// Written without their values, to be filled in and sealed.
    Stub,
    /// Omitted, with all references to them. Another program injects them into the pods.
    Omit,
}

/// What a VerticalPodAutoscaler does with its recommendations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vpa {
    /// It only shows them.
    Recommend,
    /// It applies them to new pods.
    Initial,
    /// It replaces pods to apply them.
    Recreate,
    /// It applies them to running pods, if the cluster supports it.
    InPlace,
}

/// How published ports can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Publish {
    /// Only within the cluster.
    Inside,
    /// On a port of every node.
    NodePort,
    /// On an external address.
    LoadBalancer,
}

/// A file of the output: its path in the folder, and its text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// With `/` between folders.
    pub path: String,
    /// All of it.
    pub text: String,
}

/// The result of an export.
#[derive(Debug, Clone)]
pub struct Export {
    /// The files, sorted by path.
    pub files: Vec<File>,
    /// What differs from the Compose file.
    pub report: Report,
}

/// Reads the name of a namespace.
///
/// # Errors
/// If it is invalid.
pub fn namespace(text: &str) -> Result<String, String> {
    if names::is_label(text) {
        return Ok(text.to_owned());
    }
    Err("invalid namespace: use a-z, 0-9 and `-`, a letter first, and at most 52 characters"
        .to_owned())
}

/// Reads a size such as `10Gi`.
///
/// # Errors
/// If it is invalid.
pub fn size(text: &str) -> Result<String, String> {
    let is_size = quantity::parse(text).is_some_and(|bytes| bytes >= 1.0);
    is_size
        .then(|| text.to_owned())
        .ok_or_else(|| format!("invalid size `{text}`: use a number with a unit, such as `10Gi`"))
}

/// Exports a project, and lists the work that is left.
pub fn convert(
    loaded: &Loaded,
    format: Format<'_>,
    disk: &dyn Disk,
    options: &Options,
    inputs: &Inputs,
) -> (Export, Migration) {
    let (project, locations) = (&loaded.project, LocationIndex::of(loaded));
    let is_chart = matches!(format, Format::Helm { .. });
    let profiles = if is_chart { Profiles::Switchable } else { Profiles::Fixed };
    let mut objects = Objects::new(project, &locations, disk, (options, inputs, profiles));
    let report = report::from_objects(loaded, &objects, options);
    let is_tree = matches!(format, Format::Kustomize(_));
    let mut node_guard = NodeGuard::default();
    node_guard.add(is_tree.then_some("base"), &objects);
    let mut files = match format {
        Format::Manifests | Format::Stream => {
            revisions::stamp(&mut objects, matches!(format, Format::Manifests).then_some(""));
            manifests::files(&objects, &locations, options, &report)
        }
        Format::Kustomize(overlays) => {
            revisions::stamp(&mut objects, Some(""));
            let mut variants = Vec::new();
            for (name, loaded) in overlays {
                let (name, locations) = (names::label(name), LocationIndex::of(loaded));
                let inputs = Inputs { earlier: objects.choices.clone(), ..inputs.clone() };
                let mut own =
                    Objects::new(&loaded.project, &locations, disk, (options, &inputs, profiles));
                revisions::stamp(&mut own, Some(&format!("{name}/")));
                objects.choices = own.choices.clone();
                build::add_overlay_steps(&mut objects, &own, project, (&name, &loaded.project));
                node_guard.add(Some(&format!("overlays/{name}")), &own);
                let is_selected = loaded.project.compose_files != project.compose_files;
                variants.push(kustomize::Variant { name, is_selected, objects: own, locations });
            }
            kustomize::files(&objects, &locations, &variants, (options, &report))
        }
        Format::Helm { raw, active } => {
            let source = helm::ChartSource {
                project,
                objects: &objects,
                locations: &locations,
                raw,
                active,
            };
            helm::files(&source, options, &report)
        }
    };
    if !files.iter().any(|file| file.path == ".gitignore") {
        objects.choices.secret_digests.clear();
    }
    files.extend(objects.choices.files(if is_tree { "base/" } else { "" }));
    files.extend(
        (!is_chart).then(|| apply::script(&project.name, &objects, options, &node_guard, is_tree)),
    );
    files.sort_by(|a, b| a.path.cmp(&b.path));
    (Export { files, report }, objects.migration)
}

/// Exports a project for the first time, as manifests.
pub fn export(loaded: &Loaded, disk: &dyn Disk, options: &Options) -> Export {
    convert(loaded, Format::Manifests, disk, options, &Inputs::default()).0
}

/// Only returns the report of an export.
pub fn report(loaded: &Loaded, disk: &dyn Disk, options: &Options) -> Report {
    let locations = LocationIndex::of(loaded);
    let objects = Objects::from_project(&loaded.project, &locations, disk, options);
    report::from_objects(loaded, &objects, options)
}

/// Exports a project for the first time, as [`Format::Kustomize`].
pub fn kustomize(
    loaded: &Loaded,
    variants: &[(String, Loaded)],
    disk: &dyn Disk,
    options: &Options,
) -> Export {
    convert(loaded, Format::Kustomize(variants), disk, options, &Inputs::default()).0
}

/// Exports a project for the first time, as [`Format::Helm`].
pub fn helm(
    loaded: &Loaded,
    (raw, active): (Option<&serde_json::Value>, &[String]),
    disk: &dyn Disk,
    options: &Options,
) -> Export {
    convert(loaded, Format::Helm { raw, active }, disk, options, &Inputs::default()).0
}

/// All objects, and the notes and steps for the report.
pub(crate) struct Objects {
    entries: Vec<Entry>,
    notes: Notes,
    steps: IndexSet<draft::ManualStep>,
    expected: IndexSet<String>,
    levels: BTreeMap<String, draft::SecurityLevel>,
    choices: Choices,
    backends: BTreeMap<String, String>,
    colocated_claims: Vec<Vec<String>>,
    migration: Migration,
}

impl Objects {
    /// Finds an object. Entries are sorted by name and kind.
    fn find(&self, kind: &str, name: &str) -> Option<&Entry> {
        let order = |entry: &Entry| {
            (entry.object.metadata.name.as_str(), entry.object.body.kind().1).cmp(&(name, kind))
        };
        let at = self.entries.binary_search_by(order).ok()?;
        self.entries.get(at)
    }

    /// Converts a project.
    fn from_project(
        project: &Project,
        locations: &LocationIndex<'_>,
        disk: &dyn Disk,
        options: &Options,
    ) -> Self {
        Self::new(project, locations, disk, (options, &Inputs::default(), Profiles::Fixed))
    }

    fn new(
        project: &Project,
        locations: &LocationIndex<'_>,
        disk: &dyn Disk,
        (options, inputs, profiles): (&Options, &Inputs, Profiles),
    ) -> Self {
        let mut names = names::Names::default();
        let units = Units::from_project(&anonymous::with_sources(project), &mut names, profiles);
        let mut choices = inputs.earlier.clone();
        choices.pull_secret = inputs.pull_secret.clone().or(choices.pull_secret);
        let builders = units.iter().filter(|unit| unit.service.build.is_some());
        let builders = builders
            .map(|unit| (unit.image(&project.name).trim_end_matches(":latest").to_owned(), unit));
        let mut draft = Draft {
            project,
            locations,
            disk,
            options,
            inputs,
            choices,
            migration: Migration::default(),
            builders: builders.collect(),
            backends: BTreeMap::new(),
            names,
            notes: Notes::default(),
            entries: Vec::new(),
            entry_index: BTreeMap::new(),
            steps: IndexSet::new(),
            expected: IndexSet::new(),
            omitted: BTreeSet::new(),
            levels: BTreeMap::new(),
            storage: Storage::default(),
            references: references::find(project, &units, disk),
            stateful: BTreeSet::new(),
            numbered: BTreeSet::new(),
            awaited: BTreeMap::new(),
            secret_values: SecretValues::collect(project),
            renamed: rename::replacements(&units),
        };
        let pods = units.pods();
        let numbered = pods.iter().filter(|own| replicas::need_ordinals(&draft, own));
        draft.numbered = numbered.map(|own| own[0].key.clone()).collect();
        claims::assign(&mut draft, &units);
        for own in &pods {
            workload::choose_kind(&mut draft, own[0]);
            workload::add(&mut draft, &units, own);
        }
        let reader = Reader::of(project);
        for own in &pods {
            services::choose_addressing(&mut draft, &units, own[0]);
            routes::add(&mut draft, own[0], &reader);
            services::add(&mut draft, &units, own);
        }
        rename::report_files(&mut draft, &units);
        policies::add(&mut draft, &units);
        policies::report_unisolated(&mut draft, &units);
        claims::add(&mut draft);
        copy::add(&mut draft, &units);
        draft.finish()
    }
}

#[cfg(test)]
mod tests;
