//! Templates such as `{{.Task.Slot}}`, which Docker Swarm fills in for each replica. Finds out whether a service has
//! some, and notes those that stay as they are.

use super::scope::Scope;
use super::service::is_global;
use super::verdict::Verdict;
use super::volumes;
use muster_model::{
    AppName, Deployment, MountSource, Replicas, ServiceName, TemplateValues, Templates, VolumeSpec,
    placeholders,
};

/// Returns the templates of a converted service, or `None` if all its texts are literal.
pub(super) fn convert(scope: &mut Scope<'_>, deployment: &Deployment) -> Option<Templates> {
    note_literal(scope);
    let values = values(scope, 1);
    let mut has_some = false;
    let mut uses_labels = false;
    for (key, text) in template_fields(deployment) {
        match values.read(text) {
            Some(Ok(_)) => {
                has_some = true;
                uses_labels |= text.contains("Labels");
            }
            Some(Err(reason)) => {
                let templates = quoted(text);
                let reason = format!(
                    "{templates} stays as it is, and is no template of Docker Swarm: {reason}"
                );
                scope.approximated(key, reason, "");
            }
            None => {}
        }
    }
    for key in deployment.volumes() {
        let Some(spec) = volumes::spec(scope.project, key) else { continue };
        let all = [&spec.name].into_iter().chain(spec.driver_opts.values());
        for text in all.chain(spec.labels.values()) {
            has_some |= matches!(values.read(text), Some(Ok(_)));
            uses_labels |= text.contains("Labels");
        }
        refuse_volume(scope, key, &spec);
    }
    let Templates { service, slot, labels } = template_inputs(scope);
    has_some.then(|| Templates {
        service,
        slot,
        labels: if uses_labels { labels } else { Default::default() },
    })
}

/// Returns the texts of a service that may have templates, with their keys. [`convert`] adds those of its volumes.
fn template_fields(deployment: &Deployment) -> Vec<(&'static str, &String)> {
    let mut texts = Vec::new();
    for container in deployment.containers() {
        texts.extend(container.environment.values().map(|text| ("environment", text)));
        texts.extend(container.hostname.iter().map(|text| ("hostname", text)));
        for mount in &container.mounts {
            texts.push(("volumes", &mount.target));
            if let MountSource::Bind { path, .. } = &mount.source {
                texts.push(("volumes", path));
            }
        }
    }
    let aliases = deployment.networks.values().flat_map(|attachment| &attachment.aliases);
    texts.extend(aliases.map(|text| ("networks", text)));
    texts
}

/// Returns everything that the templates of the service can use.
fn template_inputs(scope: &Scope<'_>) -> Templates {
    let deploy = scope.service.deploy.as_ref();
    let labels = deploy.into_iter().flat_map(|deploy| &deploy.labels);
    Templates {
        service: ServiceName::new(scope.key),
        // Every run of a job uses the same data.
        slot: (scope.section == "jobs").then_some(1),
        labels: labels.map(|(key, value)| (key.clone(), value.clone())).collect(),
    }
}

fn values(scope: &Scope<'_>, index: u32) -> TemplateValues {
    let replicas = match is_global(scope.service) {
        true => Replicas::Global,
        false => Replicas::Count(index),
    };
    template_inputs(scope).values(&AppName::new(&scope.project.name), (index, replicas), None)
}

/// Returns true if a text is not the same for all replicas of the service.
pub(super) fn varies_by_replica(scope: &Scope<'_>, text: &str) -> bool {
    !placeholders(text).is_empty() && values(scope, 1).fill(text) != values(scope, 2).fill(text)
}

/// Refuses volumes that Docker would not create, or that replicas would share by mistake.
fn refuse_volume(scope: &mut Scope<'_>, key: &str, spec: &VolumeSpec) {
    if let Some(Err(reason)) = values(scope, 1).read(&spec.name) {
        let reason = format!("{} cannot be filled in: {reason}", quoted(&spec.name));
        let remedy = "use something like `{{.Task.Slot}}`, the number of the replica";
        scope.notes.add(format!("volumes.{key}.name"), Verdict::Refused, reason, remedy);
    }
    let has_own = spec.driver_opts.values().any(|text| varies_by_replica(scope, text));
    if has_own && !spec.external && !varies_by_replica(scope, &spec.name) {
        let reason = format!(
            "they differ between replicas, but all replicas on a host use the same volume `{}`",
            spec.name
        );
        let remedy = format!("add for example `name: {key}-{{{{.Task.Slot}}}}`");
        scope.notes.add(format!("volumes.{key}.driver_opts"), Verdict::Refused, reason, &remedy);
    }
}

/// Notes templates in texts that Docker Swarm does not fill in either.
fn note_literal(scope: &mut Scope<'_>) {
    let service = scope.service;
    let remedy = "use a variable in `environment`, which a shell or the program can read";
    let literal = [
        ("command", service.command.iter().flatten().collect::<Vec<_>>(), remedy),
        ("entrypoint", service.entrypoint.iter().flatten().collect(), remedy),
        ("labels", service.labels.values().collect(), ""),
    ];
    for (key, texts, remedy) in literal {
        let found: Vec<String> =
            texts.into_iter().map(|text| quoted(text)).filter(|found| !found.is_empty()).collect();
        if !found.is_empty() {
            let reason = format!("{} is left unchanged, as in Docker Swarm", found.join(", "));
            scope.approximated(key, reason, remedy);
        }
    }
}

/// Returns the templates in a text, for messages.
fn quoted(text: &str) -> String {
    let found = placeholders(text).into_iter().map(|one| format!("`{one}`"));
    found.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;
    use crate::samples::project;
    use crate::tests::context;
    use crate::{Note, Translation, translate};

    fn translated(service: &Value, volumes: &Value) -> Translation {
        let file = json!({"services": {"db": service}, "volumes": volumes});
        translate(&project(file), &context())
    }

    fn templates(service: &Value, volumes: &Value) -> Option<Templates> {
        let revision = translated(service, volumes).revision;
        revision.deployments[&ServiceName::new("db")].container.templates.clone()
    }

    fn messages(notes: &[Note]) -> Vec<(&str, &str)> {
        notes.iter().map(|note| (note.path.as_str(), note.reason.as_str())).collect()
    }

    #[test]
    fn templates_apply_to_the_same_fields_as_in_swarm() {
        let slot = "{{.Task.Slot}}";
        let mount = |source: &str, target: &str| {
            let kind = if source.starts_with('/') { "bind" } else { "volume" };
            json!([{"type": kind, "source": source, "target": target}])
        };
        let plain = json!({"data": {}});
        for (key, value, volumes) in [
            ("hostname", json!(slot), &plain),
            ("environment", json!({"ID": slot}), &plain),
            ("volumes", mount("data", "/{{.Task.Slot}}"), &plain),
            ("volumes", mount("/srv/{{.Task.Slot}}", "/data"), &plain),
            ("volumes", mount("data", "/data"), &json!({"data": {"name": slot}})),
            ("networks", json!({"default": {"aliases": [slot]}}), &plain),
        ] {
            let mut service = json!({"image": "db"});
            service[key] = value;
            let found = templates(&service, volumes);
            let expected = Templates { service: "db".into(), slot: None, labels: BTreeMap::new() };
            assert_eq!(found, Some(expected), "{service}");
        }
        let literal = json!({
            "image": "db",
            "environment": {"RULE": "Host(`{{ .Name }}`)"},
            "command": ["--name", slot],
            "labels": {"id": slot},
        });
        assert_eq!(templates(&literal, &plain), None);
        let reason = "`{{.Task.Slot}}` is left unchanged, as in Docker Swarm";
        let translation = translated(&literal, &plain);
        let expected = [("services.db.command", reason), ("services.db.labels", reason)];
        assert_eq!(messages(&translation.notes), expected);
    }

    #[test]
    fn service_labels_matter_only_if_a_template_uses_them() {
        let with = |text: &str| {
            let deploy = json!({"labels": {"tier": "back"}});
            let service = json!({"image": "db", "environment": {"A": text}, "deploy": deploy});
            templates(&service, &json!({})).expect("it has templates").labels.len()
        };
        assert_eq!(with("{{.Task.Slot}}"), 0);
        assert_eq!(with("{{.Service.Labels.tier}}"), 1);
    }

    #[test]
    fn invalid_template_stays_literal_but_is_refused_in_a_volume() {
        let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        let service =
            json!({"image": "db", "environment": {"A": "{{.Task.Port}}"}, "volumes": mount});
        let translation = translated(&service, &json!({"data": {}}));
        let [(path, reason)] = messages(&translation.notes)[..] else { panic!("{translation:?}") };
        assert_eq!(path, "services.db.environment");
        assert!(reason.starts_with("`{{.Task.Port}}` stays as it is"), "{reason}");
        let options = json!({"device": "/srv/{{.Task.Slot}}", "type": "none", "o": "bind"});
        for (volume, expected) in [
            (json!({"name": "{{.Task.Port}}"}), "volumes.data.name"),
            (json!({"driver_opts": options}), "volumes.data.driver_opts"),
        ] {
            let translation = translated(&service, &json!({"data": volume}));
            let refused: Vec<&str> =
                messages(&translation.refusals).iter().map(|one| one.0).collect();
            assert_eq!(refused, [expected]);
        }
    }

    #[test]
    fn per_replica_volumes_get_no_colocation_note() {
        let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        let service = json!({"image": "db", "volumes": mount, "deploy": {"replicas": 3}});
        let own = translated(&service, &json!({"data": {"name": "data-{{.Task.Slot}}"}}));
        assert_eq!(own.notes, []);
        assert_eq!(translated(&service, &json!({"data": {}})).notes.len(), 1);
    }
}
