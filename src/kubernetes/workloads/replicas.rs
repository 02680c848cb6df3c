//! Replicas with an identity: those of services with templates such as `{{.Task.Slot}}`. They become the pods of a
//! StatefulSet, numbered from 1, with the same names and values as in Docker Swarm.

use std::collections::BTreeMap;

use super::task::Task;
use crate::draft::{self, Draft};
use crate::object::{Body, EnvSource, EnvVar, FieldRef, ServiceSpec};
use crate::service::{is_global, replicas};
use crate::unit::Unit;
use crate::validate::POD_NAME;
use muster_compose::project::{MountType, Service};
use muster_model::{AppName, Replicas, TemplateValues, Templates, placeholders};

/// Variables that a pod gets for templates, with the field that has the value.
const FIELDS: [(&str, &str); 4] = [
    ("MUSTER_TASK_SLOT", "metadata.labels['apps.kubernetes.io/pod-index']"),
    ("MUSTER_TASK_NAME", "metadata.name"),
    ("MUSTER_TASK_ID", "metadata.uid"),
    ("MUSTER_NODE_NAME", "spec.nodeName"),
];

/// Returns true if a pod has a unit whose texts or volumes depend on the number of the replica.
pub(crate) fn need_ordinals(draft: &Draft<'_>, units: &[&Unit]) -> bool {
    let Some(main) = units.first() else { return false };
    let is_numbered = |unit: &&Unit| {
        let mut texts = unit.service.environment.values().flatten().chain(&unit.service.hostname);
        texts.any(|text| uses_ordinal(text))
            || named_volumes(&unit.service).any(|key| is_per_replica(draft, key))
    };
    main.task == Task::LongRunning && !is_global(&main.service) && units.iter().any(is_numbered)
}

fn named_volumes(service: &Service) -> impl Iterator<Item = &String> {
    let named = service.volumes.iter().filter(|mount| mount.kind == MountType::Volume);
    named.filter_map(|mount| mount.source.as_ref())
}

fn uses_ordinal(text: &str) -> bool {
    placeholders(text).iter().any(|template| template.contains(".Task"))
}

/// Returns true if each replica has a volume of its own.
pub(crate) fn is_per_replica(draft: &Draft<'_>, key: &str) -> bool {
    draft.project.volumes.get(key).is_some_and(|volume| uses_ordinal(&volume.name))
}

/// Returns the Docker volumes that a name stands for: one per replica if it depends on the replica.
pub(crate) fn volume_names(
    draft: &Draft<'_>,
    unit: &Unit,
    name: &str,
    n_replicas: u32,
) -> Vec<String> {
    let (templates, app) = (templates(unit), AppName::new(&draft.project.name));
    let expand = |index| {
        let values = templates.values(&app, (index, Replicas::Count(n_replicas)), None);
        values.read(name).and_then(Result::ok).unwrap_or_else(|| name.to_owned())
    };
    (1..=if uses_ordinal(name) { n_replicas } else { 1 }).map(expand).collect()
}

fn templates(unit: &Unit) -> Templates {
    let deploy = unit.service.deploy.as_ref();
    let labels = deploy.into_iter().flat_map(|deploy| &deploy.labels);
    let labels = labels.map(|(key, value)| (key.clone(), value.clone())).collect();
    Templates { service: unit.key.as_str().into(), slot: None, labels }
}

/// Returns the value of a variable with references to [`FIELDS`] instead of templates, or `None` if it has none.
pub(crate) fn value(draft: &mut Draft<'_>, unit: &Unit, name: &str, text: &str) -> Option<String> {
    let templates = templates(unit);
    let app = AppName::new(&draft.project.name);
    let values = |index| templates.values(&app, (index, Replicas::Count(index)), None);
    let mark = |index: usize| format!("\u{1}{index}\u{2}");
    let marked = TemplateValues {
        task_slot: mark(0),
        task_name: mark(1),
        task_id: mark(2),
        node_id: mark(3),
        node_hostname: mark(3),
        ..values(1)
    };
    // Docker Swarm would not fill in an invalid template either.
    let filled = marked.read(text)?.ok()?;
    // A template may also compare values, which a reference cannot do.
    let is_plain = [1, 2].into_iter().all(|index| {
        let real = values(index);
        let parts = [&real.task_slot, &real.task_name, &real.task_id, &real.node_id];
        let pairs = parts.into_iter().enumerate();
        let expected = pairs.fold(filled.clone(), |text, (n, part)| text.replace(&mark(n), part));
        real.fill(text) == expected
    });
    if !is_plain || filled.contains("<host>") {
        let reason = "Kubernetes cannot evaluate expressions on a pod's ordinal or host";
        draft.ignored(unit, &format!("environment.{name}"), reason, "let the program do this");
        return None;
    }
    let added = FIELDS.iter().enumerate().filter(|(index, _)| filled.contains(&mark(*index)));
    let added: String = added.map(|(_, (field, _))| format!("; it adds `{field}`")).collect();
    let reason = format!(
        "the template in `{name}` is filled in as in Docker Swarm, unlike in Docker Compose{added}"
    );
    draft.approximated(unit, "environment", &reason, "");
    let escaped = filled.replace('$', "$$");
    let fields = FIELDS.iter().enumerate();
    Some(
        fields
            .fold(escaped, |text, (n, (field, _))| text.replace(&mark(n), &format!("$({field})"))),
    )
}

/// Returns the variables that others refer to.
pub(crate) fn fields(variables: &[EnvVar]) -> Vec<EnvVar> {
    let is_used = |name: &str| {
        let reference = format!("$({name})");
        let mut values = variables.iter().filter_map(|variable| variable.value.as_ref());
        values.any(|value| value.contains(&reference))
    };
    let used = FIELDS.iter().filter(|(name, _)| is_used(name));
    let fields = used.map(|(name, path)| {
        let field_ref = Some(FieldRef { field_path: (*path).to_owned() });
        let value_from = Some(EnvSource { field_ref, ..EnvSource::default() });
        EnvVar { name: (*name).to_owned(), value: None, value_from }
    });
    fields.collect()
}

/// Adds a Service for each pod, so that the members of a cluster find one another before they are ready.
pub(crate) fn add_pod_services(draft: &mut Draft<'_>, unit: &Unit) {
    for index in 1..=replicas(&unit.service) {
        let name = format!("{}-{index}", unit.name);
        if draft.contains("Service", &name) {
            continue;
        }
        let mut selector: BTreeMap<String, String> = draft::selector(&draft.instance(), &unit.name);
        selector.insert(POD_NAME.to_owned(), name.clone());
        let spec = ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector,
            ..ServiceSpec::default()
        };
        draft.add(unit, &name, Body::Service { spec });
        draft.comment("Finds a single pod, ready or not.".to_owned());
    }
}
