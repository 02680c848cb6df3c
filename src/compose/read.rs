//! Converts the merged tree to the typed [`Project`].

mod command;
mod convert;
mod spans;

use indexmap::IndexMap;
use serde::de::DeserializeOwned;
use serde_json::{Map as JsonMap, Value as Json};

use super::project::Project;
use super::schema::PROJECT;
use super::source::{Report, Span};
use crate::syntax::tree::{KeyPath, Node};

pub(crate) use self::spans::SpanIndex;
pub(crate) use command::split;

/// Maximum number of services in a project.
const SERVICES_MAX: usize = 10_000;

/// Reads the model. Invalid parts have default values, and the report has the errors.
pub(crate) fn read(tree: Node, spans: &SpanIndex, report: &mut Report) -> Project {
    let mut project = Project::default();
    if !check_service_count(&tree, report) {
        return project;
    }
    let errors_before = report.n_errors();
    let mut sink = convert::Sink { report, complete: true };
    let value = convert::convert(&tree, &PROJECT, &mut KeyPath::default(), &mut sink);
    // The tree is larger than the project. Freeing it here lowers the peak memory usage.
    drop(tree);
    if report.n_errors() > errors_before {
        return project;
    }
    let Json::Object(mut sections) = value else { return project };
    project.services = section(&mut sections, "services", spans, report);
    project.networks = section(&mut sections, "networks", spans, report);
    project.volumes = section(&mut sections, "volumes", spans, report);
    project.configs = section(&mut sections, "configs", spans, report);
    project.secrets = section(&mut sections, "secrets", spans, report);
    project.models = take(&mut sections, "models").into_iter().collect();
    project.jobs = take(&mut sections, "jobs").into_iter().collect();
    project.extensions = sections.into_iter().filter(|(key, _)| key.starts_with("x-")).collect();
    project
}

/// Rejects a project with too many services before the expensive checks.
pub(crate) fn check_service_count(tree: &Node, report: &mut Report) -> bool {
    let services = tree.as_map().and_then(|map| map.get("services"));
    let n_services = services.and_then(|entry| entry.value.as_map()).map_or(0, |map| map.len());
    if let Some(entry) = services.filter(|_| n_services > SERVICES_MAX) {
        let message =
            format!("the project has {n_services} services; the maximum is {SERVICES_MAX}");
        drop(report.error(entry.key, message).hint("split the project"));
    }
    n_services <= SERVICES_MAX
}

/// Reports values of one file that cannot be cast. Used for files with other errors, so that all
/// errors are shown at once.
pub(crate) fn check_values(document: &Node, report: &mut Report) {
    let mut sink = convert::Sink { report, complete: false };
    convert::convert(document, &PROJECT, &mut KeyPath::default(), &mut sink);
}

fn take(sections: &mut JsonMap<String, Json>, key: &str) -> JsonMap<String, Json> {
    match sections.shift_remove(key) {
        Some(Json::Object(map)) => map,
        _ => JsonMap::new(),
    }
}

/// Takes a section and reads its entries. An entry without a value has nothing set.
fn section<T: DeserializeOwned + Default>(
    sections: &mut JsonMap<String, Json>,
    name: &str,
    spans: &SpanIndex,
    report: &mut Report,
) -> IndexMap<String, T> {
    let entries = take(sections, name).into_iter().map(|(key, value)| {
        let value = if value.is_null() { Json::Object(JsonMap::new()) } else { value };
        let read = serde_json::from_value(value).unwrap_or_else(|error| {
            let at: Span = spans.span(&format!("{name}.{key}"));
            // Tests keep schema and types consistent, but there may be a gap.
            drop(report.error(at, format!("`{name}.{key}` cannot be read: {error}")));
            T::default()
        });
        (key, read)
    });
    entries.collect()
}
