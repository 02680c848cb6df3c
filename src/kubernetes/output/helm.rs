//! Objects as a Helm chart: one template each, with the usual settings in `values.yaml`.
//!
//! Names do not depend on the release, as services call each other by them. So a chart can be installed once in a
//! namespace.

mod boilerplate;
mod objects;
mod profiles;
mod schema;
mod template;
mod values;
mod variables;

use std::collections::BTreeMap;

use serde_json::{Map as JsonMap, Value, json};

use super::{manifests, node_guard};
use crate::draft::Entry;
use crate::object::{Body, Container};
use crate::report::{self, Report};
use crate::{File, Objects, Options, names};
use muster_compose::project::Project;
use muster_translate::LocationIndex;
use values::Values;

/// The file in a chart that holds its passwords. Git ignores it.
pub const SECRET_VALUES: &str = "secrets/values.yaml";

/// What a chart is made of.
pub(crate) struct ChartSource<'a> {
    pub(crate) project: &'a Project,
    pub(crate) objects: &'a Objects,
    pub(crate) locations: &'a LocationIndex<'a>,
    /// The file before variables are filled in.
    pub(crate) raw: Option<&'a Value>,
    /// Profiles that are on from the start.
    pub(crate) active: &'a [String],
}

impl ChartSource<'_> {
    /// The Service that routes to a workload lead to.
    fn backend<'a>(&'a self, workload: &'a str) -> &'a str {
        self.objects.backends.get(workload).map_or(workload, String::as_str)
    }

    /// The name under which an object has its values. A backend Service has them under its workload.
    fn values_name<'a>(&self, entry: &'a Entry) -> &'a str {
        let metadata = &entry.object.metadata;
        let workload = metadata.labels.get("app.kubernetes.io/name");
        let is_service = matches!(entry.object.body, Body::Service { .. });
        workload
            .filter(|workload| is_service && self.backend(workload) == metadata.name)
            .unwrap_or(&metadata.name)
    }
}

/// The whole chart.
pub(crate) fn files(source: &ChartSource<'_>, options: &Options, report: &Report) -> Vec<File> {
    let chart = names::label(&source.project.name);
    let mut values = Values::new(source, &chart);
    let mut files = Vec::new();
    for entry in &source.objects.entries {
        let (text, extra) = objects::convert(entry, &mut values, source);
        files.extend(extra);
        let (_, kind) = entry.object.body.kind();
        let name = format!("{}-{}.yaml", entry.object.metadata.name, kind.to_ascii_lowercase());
        let head = manifests::header_comment(entry, source.locations).replace("{{", "{ {");
        let text = format!("{head}{}", values.guarded((&entry.owners, &entry.replaced_by), &text));
        files.push(File { path: format!("templates/{name}"), text });
    }
    files.extend(optional_templates(source, &values));
    let mut add = |path: &str, text: String| {
        files.push(File { path: path.to_owned(), text });
    };
    add("Chart.yaml", boilerplate::chart(&chart, &source.project.name));
    add("templates/_helpers.tpl", boilerplate::helpers(&chart, &source.objects.choices));
    if let Some(text) = node_guard::template(source.objects) {
        add("templates/node-guard.tpl", text);
    }
    add("templates/NOTES.txt", boilerplate::notes(source));
    add("templates/tests/connection.yaml", boilerplate::test(source, &chart, &values));
    add(".helmignore", boilerplate::HELMIGNORE.to_owned());
    add(".gitignore", manifests::GITIGNORE.to_owned());
    add("values.schema.json", schema::generate(&values.plain));
    let secrets = values.secret_text();
    add("values.yaml", values.text());
    let mut apply = format!("helm upgrade --install {chart} .");
    if let Some(namespace) = &options.namespace {
        apply.push_str(&format!(" --namespace {namespace} --create-namespace"));
    }
    if let Some(text) = secrets {
        add(SECRET_VALUES, text);
        apply.push_str(&format!(" -f {SECRET_VALUES}"));
    }
    add("MIGRATION.md", report::page(source.objects, report, &apply));
    files
}

/// Templates that are disabled by default: an autoscaler and a disruption budget for each Deployment, and an Ingress
/// for each published service.
fn optional_templates(source: &ChartSource<'_>, values: &Values) -> Vec<File> {
    let entries = &source.objects.entries;
    let mut files = Vec::new();
    let mut add = |entry: &Entry, kind: &str, text: String| {
        let name = &entry.object.metadata.name;
        let text = values.guarded((&entry.owners, &[]), &text);
        files.push(File { path: format!("templates/{name}-{kind}.yaml"), text });
    };
    for entry in entries.iter().filter(|entry| matches!(entry.object.body, Body::Deployment { .. }))
    {
        let name = &entry.object.metadata.name;
        let key = values::key(name);
        if !has(source, "HorizontalPodAutoscaler", name) {
            let text = boilerplate::autoscaler(&values.chart, name, &key);
            add(entry, "horizontalpodautoscaler", text);
        }
        if !has(source, "PodDisruptionBudget", name) {
            let text = boilerplate::disruption_budget(&values.chart, name, &key);
            add(entry, "poddisruptionbudget", text);
        }
    }
    for (name, _) in reachable(source) {
        let Some(entry) = source.objects.find("Service", name) else { continue };
        let labels = boilerplate::labels(&values.chart, name);
        add(
            entry,
            "ingress",
            boilerplate::ingress((name, source.backend(name)), &values::key(name), &labels),
        );
    }
    files
}

fn has(source: &ChartSource<'_>, kind: &str, name: &str) -> bool {
    source.objects.find(kind, name).is_some()
}

/// Published services without an Ingress, with their first port.
fn reachable<'a>(source: &ChartSource<'a>) -> Vec<(&'a str, u16)> {
    let entries = &source.objects.entries;
    // With a Gateway, routes take the place of Ingresses.
    let has_routes =
        entries.iter().any(|entry| matches!(entry.object.body, Body::HttpRoute { .. }));
    let deployments =
        entries.iter().filter(|entry| matches!(entry.object.body, Body::Deployment { .. }));
    let deployments: BTreeMap<&str, &str> = deployments
        .map(|entry| (entry.path.as_str(), entry.object.metadata.name.as_str()))
        .collect();
    let mut found = Vec::new();
    for (key, service) in source.project.services.iter().filter(|_| !has_routes) {
        let path = format!("services.{key}");
        let Some(name) = deployments.get(path.as_str()).copied() else { continue };
        let mut ports = service.ports.iter().filter(|port| {
            port.published.is_some()
                && port.protocol.as_deref().is_none_or(|protocol| protocol == "tcp")
        });
        if let Some(port) = ports.next()
            && has(source, "Service", name)
            && !has(source, "Ingress", name)
        {
            found.push((name, port.target));
        }
    }
    found
}

/// The parts of an image's name.
pub(crate) fn split_image(text: &str) -> Value {
    let (rest, digest) = text.split_once('@').unwrap_or((text, ""));
    // A colon before the last slash is a registry's port.
    let after = rest.rfind('/').map_or(0, |at| at + 1);
    let (repository, tag) = match rest[after..].rfind(':') {
        Some(at) if after + at + 1 < rest.len() => (&rest[..after + at], &rest[after + at + 1..]),
        Some(_) | None => (rest, ""),
    };
    json!({"repository": repository, "tag": tag, "digest": digest})
}

/// The containers of an object's pods.
pub(crate) fn containers(body: &Body) -> Vec<&Container> {
    let Some(template) = body.template() else { return Vec::new() };
    template.spec.init_containers.iter().chain(&template.spec.containers).collect()
}

/// An object to put keys into.
pub(crate) fn section<'a>(values: &'a mut JsonMap<String, Value>, key: &str) -> &'a mut Value {
    values.entry(key.to_owned()).or_insert_with(|| json!({}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_reference_is_split_losslessly() {
        let cases = [
            ("nginx", "nginx", "", ""),
            ("nginx:1.25", "nginx", "1.25", ""),
            ("r:5000/a/b", "r:5000/a/b", "", ""),
            ("a:", "a:", "", ""),
            ("r:5000/a/b:1@sha256:ab", "r:5000/a/b", "1", "sha256:ab"),
        ];
        for (text, repository, tag, digest) in cases {
            let expected = json!({"repository": repository, "tag": tag, "digest": digest});
            assert_eq!(split_image(text), expected, "{text}");
        }
    }
}
