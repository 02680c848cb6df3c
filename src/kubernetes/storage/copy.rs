//! The data that belongs in claims, and a script that copies it.
//!
//! The script stops every user on both sides before it copies anything, so that related volumes stay consistent.

use std::collections::BTreeSet;

use serde_json::json;

use super::{DataKind, anonymous, claims};
use crate::draft::{self, Draft, ManualStep};
use crate::migration::{COPIED_ANNOTATION, DataCopy, DataSource, HELPER_IMAGE};
use crate::object::{Body, Metadata, Object};
use crate::output::yaml;
use crate::service::replicas;
use crate::unit::Units;
use crate::workloads::replicas::volume_names;

/// Lists the data to copy, and adds the script to MIGRATION.md.
pub(crate) fn add(draft: &mut Draft<'_>, units: &Units) {
    let (mut copies, mut workloads) = (Vec::new(), BTreeSet::new());
    for (source, data) in &draft.storage.data {
        let declared = draft.project.volumes.get(source);
        let is_external = declared.is_some_and(|volume| volume.external);
        let is_tmpfs = declared.is_some_and(|volume| {
            volume.driver_opts.get("type").is_some_and(|kind| kind == "tmpfs")
        });
        if is_tmpfs || (data.is_preexisting && !is_external) {
            continue;
        }
        let pods: Vec<_> = data.pods.iter().filter_map(|key| units.get(key)).collect();
        let owner = pods.iter().find(|main| data.claim.is_template_of(&main.name));
        let sources = match (data.kind, declared.zip(owner.or(pods.first()))) {
            (DataKind::Folder, _) => vec![DataSource::Folder(source.into())],
            (DataKind::File, _) => vec![DataSource::File(source.into())],
            (DataKind::Volume, Some((declared, unit))) => {
                let n_claims = owner.map_or(1, |main| replicas(&main.service).max(1));
                volume_names(draft, unit, &declared.name, n_claims)
                    .into_iter()
                    .map(DataSource::Volume)
                    .collect()
            }
            (DataKind::Volume, None) => {
                let Some((service, target)) = anonymous::parse(source) else { continue };
                vec![DataSource::Anonymous {
                    service: service.to_owned(),
                    target: target.to_owned(),
                }]
            }
        };
        let services: BTreeSet<&String> = data.mounts.iter().map(|(unit, _)| unit).collect();
        for (replica, source) in (0..).zip(sources) {
            let claim = data.claim.object_name(replica);
            let metadata = Metadata {
                name: claim.clone(),
                namespace: draft.options.namespace.clone(),
                ..Metadata::default()
            };
            let implied = Object {
                metadata,
                body: Body::PersistentVolumeClaim { spec: claims::spec(&data.claim) },
            };
            let object = draft
                .entry("PersistentVolumeClaim", &claim)
                .map_or(&implied, |entry| &entry.object);
            copies.push(DataCopy {
                source,
                claim,
                sub_path: data.claim.sub_path.clone().unwrap_or_default(),
                manifest: yaml::value(object),
                services: services.iter().map(|key| (*key).clone()).collect(),
                is_writable: data.is_writable(),
                is_external,
            });
        }
        workloads.extend(pods.iter().filter(|_| !is_external).map(|main| main.name.as_str()));
    }
    let own: Vec<&DataCopy> = copies.iter().filter(|copy| !copy.is_external).collect();
    if !own.is_empty() {
        let claims: Vec<String> = own.iter().map(|copy| copy.claim.clone()).collect();
        let description = format!(
            "For a project under Docker Compose, run this after the first apply, from the folder where you ran `muster export`. It stops the services with data on both sides, and **replaces** the content of {}. The old content is saved on this machine first, and writable claims are only filled once. The stopped containers lose their restart policy. `muster migrate` does the same with less downtime, verifies the copy, and also works for an app on muster.",
            draft::list(&claims)
        );
        let command = Some(script(draft, &own, &workloads.into_iter().collect::<Vec<_>>()));
        draft.steps.insert(ManualStep { title: "Data to copy", description, command });
    }
    draft.migration.data = copies;
}

fn script(draft: &Draft<'_>, copies: &[&DataCopy], workloads: &[&str]) -> String {
    let services = copies.iter().flat_map(|copy| &copy.services);
    let services: BTreeSet<&String> =
        services.filter(|key| draft.project.services.contains_key(*key)).collect();
    let line = |copy: &&DataCopy| {
        let (kind, source) = match &copy.source {
            DataSource::Volume(name) => ("volume", name.clone()),
            DataSource::Anonymous { service, target } => {
                ("anonymous", format!("{service}:{target}"))
            }
            DataSource::Folder(path) => ("folder", draft.display_path(&path.to_string_lossy())),
            DataSource::File(path) => ("file", draft.display_path(&path.to_string_lossy())),
        };
        let sub_path = if copy.sub_path.is_empty() { "." } else { &copy.sub_path };
        let repeat = if copy.is_writable { "once" } else { "always" };
        shell_words::join([kind, &source, &copy.claim, sub_path, repeat])
    };
    let pod = json!({"spec": {
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": "copy", "image": HELPER_IMAGE, "command": ["sleep", "2147483647"],
            "resources": {"limits": {"cpu": "1", "memory": "128Mi"}, "requests": {"cpu": "10m"}},
            "volumeMounts": [{"name": "to", "mountPath": "/to"}],
        }],
        "volumes": [{"name": "to", "persistentVolumeClaim": {"claimName": "CLAIM"}}],
    }});
    let selector = format!(
        "app.kubernetes.io/part-of={},app.kubernetes.io/name in ({})",
        draft.instance(),
        workloads.join(",")
    );
    let lines = [
        "(\nset -eu".to_owned(),
        format!("kube() {{ {} \"$@\"; }}", draft.kubectl()),
        format!("project={} users='{selector}'", shell_words::quote(&draft.project.name)),
        format!("image={HELPER_IMAGE} copied={COPIED_ANNOTATION} pod='{pod}'"),
        // Without the two lines for shellcheck.
        include_str!("copy.sh").lines().skip(2).collect::<Vec<_>>().join("\n"),
        format!(
            "{0} stop {1}\n{0} ps -aq {1} | xargs -r docker update --restart=no",
            draft.docker_compose(),
            shell_words::join(services)
        ),
        format!("cd {}", shell_words::quote(project_folder(&draft.inputs.compose_args))),
        "for step in refuse_writers copy; do\n  [ $step != copy ] || stop_pods".to_owned(),
        copies.iter().map(|copy| format!("  $step {}", line(copy))).collect::<Vec<_>>().join("\n"),
        "done\nstart_pods\nexit $status\n)".to_owned(),
    ];
    lines.join("\n")
}

/// The folder that paths in the Compose file are relative to, given the options of `docker compose`.
fn project_folder(args: &[String]) -> &str {
    let value =
        |option: &str| args.iter().skip_while(|arg| *arg != option).nth(1).map(String::as_str);
    let of_file = || value("-f").and_then(|file| file.get(..=file.rfind('/')?));
    value("--project-directory").or_else(of_file).unwrap_or(".")
}
