//! Whole exports: golden files of the examples, and rules that span several modules.

mod escaping;
mod examples;
mod options;
mod reexport;
mod rules;
mod table_conformance;
mod validation;

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::*;
use muster_compose::project::Project;
use muster_translate::Note;
use muster_translate::check::add_kubernetes_notes;

/// In-memory files.
#[derive(Debug, Default)]
struct FakeDisk(BTreeMap<&'static str, Found>);

impl Disk for FakeDisk {
    fn look(&self, path: &Path) -> Found {
        let text = path.to_string_lossy();
        self.0.get(text.as_ref()).cloned().unwrap_or(Found::Missing)
    }
}

/// A project as if it had been loaded, without locations.
fn loaded(project: &Project) -> Loaded {
    Loaded { project: project.clone(), warnings: Vec::new(), locations: BTreeMap::new() }
}

/// The objects of a project by kind and name, and all notes.
fn objects(project: &Project) -> (BTreeMap<String, Value>, Vec<Note>) {
    objects_with(project, &FakeDisk::default(), &Options::default())
}

fn objects_with(
    project: &Project,
    files: &FakeDisk,
    options: &Options,
) -> (BTreeMap<String, Value>, Vec<Note>) {
    let loaded = loaded(project);
    let locations = LocationIndex::of(&loaded);
    let objects = Objects::from_project(project, &locations, files, options);
    let mut notes = Notes::default();
    add_kubernetes_notes(project, &[], &mut notes);
    let notes = objects.notes.all().iter().chain(notes.all()).cloned().collect();
    let named = objects.entries.iter().map(|entry| {
        let value = output::yaml::value(&entry.object);
        let kind = value["kind"].as_str().unwrap_or_default().to_owned();
        (format!("{kind}/{}", entry.object.metadata.name), value)
    });
    (named.collect(), notes)
}

/// The reason of the first note on a path, or an empty string.
fn reason_at<'a>(notes: &'a [Note], path: &str) -> &'a str {
    notes.iter().find(|note| note.path == path).map_or("", |note| note.reason.as_str())
}

/// The files of a chart, by path.
fn chart(project: &Project, options: &Options) -> BTreeMap<String, String> {
    let export = helm(&loaded(project), (None, &[]), &FakeDisk::default(), options);
    export.files.into_iter().map(|file| (file.path, file.text)).collect()
}

/// A project `app` of canonical JSON.
#[track_caller]
fn project(mut value: Value) -> Project {
    value["name"] = json!("app");
    let mut project = Project::from_canonical(value).unwrap();
    project.working_dir = "/src".into();
    project
}

/// Fails when the API would not take the objects of a project.
#[track_caller]
fn assert_valid(project: &Project, files: &FakeDisk, options: &Options) {
    assert_eq!(validate(&manifests(export(&loaded(project), files, options))), []);
}

/// The files of an export that hold objects.
fn manifests(export: Export) -> Vec<(String, String)> {
    let yaml = export.files.into_iter().filter(|file| file.path.ends_with(".yaml"));
    yaml.map(|file| (file.path, file.text)).collect()
}
