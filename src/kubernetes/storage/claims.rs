//! Claims for volumes and bind mounts. A claim is named after its source alone, and one from an earlier export is kept:
//! any other claim would be empty.

use std::collections::{BTreeMap, BTreeSet};

use super::{Data, DataKind, Storage, anonymous, nfs};
use crate::choices::{AccessMode, Choices, Claim, ClaimTemplate, FILE_SUB_PATH, TEMPLATE_SUB_PATH};
use crate::draft::{self, Draft};
use crate::object::{Body, ClaimSpec, Map, Metadata, PersistentClaim, Resources};
use crate::service::{has_multiple_pods, is_database, is_global};
use crate::unit::{Unit, Units};
use crate::workloads::replicas;
use crate::workloads::task::Task;
use crate::{APPLIED_ANNOTATION, Options, names};
use muster_compose::project::{Volume as Declared, parse_bytes};
use muster_translate::Verdict;
use muster_translate::extensions::standby;

/// Chooses and records the claims of all data.
pub(crate) fn assign(draft: &mut Draft<'_>, units: &Units) {
    let has_claim = |source: &str| draft.choices.claims.contains_key(&draft.display_path(source));
    let mut all = super::collect(units, draft.disk, has_claim);
    let in_use: BTreeSet<String> = all.keys().map(|source| draft.display_path(source)).collect();
    let external = draft.project.volumes.values().filter(|volume| volume.external);
    let recorded =
        draft.choices.claims.values().flat_map(|claim| [claim.name.clone(), claim.object_name(0)]);
    draft.names.exclude("Claim", recorded.chain(external.map(|volume| names::label(&volume.name))));
    draft.names.reserve(
        "Claim",
        in_use.iter().map(String::as_str).filter(|key| !draft.choices.claims.contains_key(*key)),
    );
    let mut new = Vec::new();
    for (source, data) in &mut all {
        let key = draft.display_path(source);
        let declared = draft.project.volumes.get(source);
        let is_remote = declared.and_then(nfs::parse).is_some();
        let external = declared.filter(|volume| volume.external);
        data.is_preexisting = is_remote || external.is_some();
        let pods: Vec<&Unit> = data.pods.iter().filter_map(|key| units.get(key)).collect();
        let earlier = external
            .is_none()
            .then(|| take_earlier(&mut draft.choices, &key, data, &in_use))
            .flatten();
        data.claim = match (external, earlier) {
            (Some(volume), _) => Claim { name: names::label(&volume.name), ..Claim::default() },
            (None, Some(claim)) => claim,
            (None, None) => {
                new.push(source.clone());
                new_claim(draft, &key, data, &pods)
            }
        };
        apply_settings(draft, declared, &mut data.claim);
        if data.kind != DataKind::Volume {
            // The path may not exist on this machine, but the claim's layout is fixed.
            let is_file = data.claim.sub_path.is_some()
                || (data.kind == DataKind::File && !data.is_writable());
            data.kind = if is_file { DataKind::File } else { DataKind::Folder };
            data.claim.sub_path = is_file.then(|| FILE_SUB_PATH.to_owned());
            let mount = mount_ids(data).next().filter(|_| muster_os::path::is_absolute(&key));
            data.claim.mount = mount;
        }
        if external.is_none() {
            draft.choices.claims.insert(key, data.claim.clone());
        }
        report_sharing(draft, source, data, &pods);
    }
    report_replaced(draft, new.iter().map(|source| &all[source]), &in_use);
    report_nested(draft, &all);
    report_joined(draft, all.values());
    draft.storage = Storage::new(all);
}

fn mount_ids(data: &Data) -> impl Iterator<Item = String> {
    data.mounts.iter().map(|(unit, mount)| format!("{unit}:{}", mount.target))
}

/// Removes the recorded claim of a source from the choices. Recovered templates and moved paths have another key.
fn take_earlier(
    choices: &mut Choices,
    key: &str,
    data: &Data,
    in_use: &BTreeSet<String>,
) -> Option<Claim> {
    if let Some(claim) = choices.claims.remove(key) {
        return Some(claim);
    }
    let is_same = |other: &str, claim: &Claim| match data.kind {
        DataKind::Volume => claim.template.is_some() && other == names::label(key),
        DataKind::Folder | DataKind::File => {
            claim.mount.as_ref().is_some_and(|id| mount_ids(data).any(|own| own == *id))
        }
    };
    let (other, _) = choices
        .claims
        .iter()
        .find(|(other, claim)| !in_use.contains(*other) && is_same(other, claim))?;
    choices.claims.remove(&other.clone())
}

fn new_claim(draft: &mut Draft<'_>, key: &str, data: &Data, pods: &[&Unit]) -> Claim {
    let last = key.rsplit('/').find(|part| !matches!(*part, "" | ".")).unwrap_or("project");
    let from_path = format!("{last}-{}", names::hash(key.as_bytes(), 6));
    let name = match (data.kind, anonymous::parse(key)) {
        (DataKind::Volume, None) => key.to_owned(),
        (DataKind::Volume, Some((service, _))) => format!("{service}-{from_path}"),
        (DataKind::Folder | DataKind::File, _) => from_path,
    };
    let mut claim = Claim { name: draft.names.unique("Claim", &name), ..Claim::default() };
    let owner = pods.iter().find(|main| needs_own_claims(draft, key, main));
    if let Some(main) = owner.filter(|_| data.kind == DataKind::Volume && !data.is_preexisting) {
        let first_ordinal = u32::from(draft.numbered.contains(&main.key));
        let position = main
            .service
            .volumes
            .iter()
            .take_while(|mount| mount.source.as_deref() != Some(key))
            .count();
        claim.template =
            Some(ClaimTemplate { stateful_set: main.name.clone(), first_ordinal, position });
        let mut options = data.mounts.iter().map(|(_, mount)| mount.volume.as_ref());
        let mounts_root =
            options.any(|options| options.is_none_or(|options| options.subpath.is_none()));
        claim.sub_path = mounts_root.then(|| TEMPLATE_SUB_PATH.to_owned());
        return claim;
    }
    if data.is_preexisting || pods.iter().any(|main| spans_nodes(main)) {
        claim.access_mode = AccessMode::ReadWriteMany;
    }
    claim.sub_path = (data.kind == DataKind::File).then(|| FILE_SUB_PATH.to_owned());
    claim
}

/// Returns true if the replicas of a pod must not share a volume.
fn needs_own_claims(draft: &Draft<'_>, key: &str, main: &Unit) -> bool {
    let service = &main.service;
    main.task == Task::LongRunning
        && !is_global(service)
        && (replicas::is_per_replica(draft, key)
            || (is_database(service) && has_multiple_pods(service)))
}

/// Returns true if the replicas of a pod cannot all run on one node.
fn spans_nodes(main: &Unit) -> bool {
    let per_node =
        main.service.deploy.as_ref().and_then(|deploy| deploy.placement.max_replicas_per_node);
    let has_host_port = main.service.ports.iter().any(|port| port.mode.as_deref() == Some("host"));
    is_global(&main.service)
        || (has_multiple_pods(&main.service) && (per_node == Some(1) || has_host_port))
}

/// Explicit settings override recorded ones, and defaults do not.
fn apply_settings(draft: &Draft<'_>, declared: Option<&Declared>, claim: &mut Claim) {
    let options = draft.options;
    match declared.and_then(|volume| parse_bytes(volume.driver_opts.get("size")?)) {
        Some(bytes) => claim.size = crate::quantity::bytes(bytes),
        None if claim.size.is_empty() || options.volume_size != Options::default().volume_size => {
            claim.size.clone_from(&options.volume_size);
        }
        None => {}
    }
    claim.storage_class = options.storage_class.clone().or(claim.storage_class.take());
    if draft.inputs.shared_storage && claim.template.is_none() {
        claim.access_mode = AccessMode::ReadWriteMany;
    }
}

fn report_sharing(draft: &mut Draft<'_>, source: &str, data: &Data, pods: &[&Unit]) {
    let users = draft::list(&data.pods.iter().cloned().collect::<Vec<_>>());
    let name = data.claim.object_name(0);
    let mut notes = Vec::new();
    if data.is_preexisting {
        notes.push((
            format!(
                "the claim `{name}` is mounted as it is, without the files and owner from the image"
            ),
            "",
        ));
    }
    if data.needs_one_node() {
        let reason =
            format!("all pods of {users} run on one node, because they share the claim `{name}`");
        notes.push((
            reason,
            "use `--shared-storage` if your storage class supports `ReadWriteMany`",
        ));
    } else if data.is_shared && data.claim.template.is_none() && !draft.inputs.shared_storage {
        let reason =
            format!("several pods mount it ({users}), so its storage must support `ReadWriteMany`");
        notes.push((reason, "choose it with `--storage-class`"));
    }
    for main in pods.iter().filter(|main| has_multiple_pods(&main.service)) {
        let has_template = data.claim.is_template_of(&main.name);
        if has_template && !replicas::is_per_replica(draft, source) {
            notes.push((format!("each replica of `{}` has its own claim", main.key), ""));
        } else if !has_template && data.is_writable() && needs_own_claims(draft, source, main) {
            let reason = format!("all replicas of `{}` write to the claim `{name}`", main.key);
            notes.push((reason, "give it a new volume with `{{.Task.Slot}}` in its name"));
        }
    }
    for (reason, remedy) in notes {
        draft.notes.add(data.path.clone(), Verdict::Approximated, reason, remedy);
    }
}

/// Warns if claims are new while others are no longer mounted, as after a volume or folder was renamed.
fn report_replaced<'a>(
    draft: &mut Draft<'_>,
    new: impl Iterator<Item = &'a Data>,
    in_use: &BTreeSet<String>,
) {
    let unused: Vec<String> =
        draft.choices.claims.keys().filter(|key| !in_use.contains(*key)).cloned().collect();
    for data in new.filter(|_| !unused.is_empty()) {
        let reason = format!(
            "the claim `{}` is new and empty, and the data of {} is no longer mounted",
            data.claim.name,
            draft::list(&unused)
        );
        let remedy = format!(
            "if you renamed it, move its old entry in `{}` to the new key, and export again",
            Choices::FILE
        );
        draft.notes.add(data.path.clone(), Verdict::Approximated, reason, &remedy);
    }
}

/// Warns if a pod ties together claims of different pods, which may be on different nodes.
fn report_joined<'a>(draft: &mut Draft<'_>, all: impl Iterator<Item = &'a Data>) {
    let shared: Vec<&Data> = all.filter(|data| data.needs_one_node()).collect();
    for (index, data) in shared.iter().enumerate() {
        let is_joined =
            |other: &&&Data| other.pods != data.pods && !other.pods.is_disjoint(&data.pods);
        if let Some(other) = shared[..index].iter().find(is_joined) {
            let reason = format!(
                "the claims `{}` and `{}` need the same node: if they exist and are bound to different ones, their pods stay pending",
                other.claim.object_name(0),
                data.claim.object_name(0)
            );
            draft.notes.add(
                data.path.clone(),
                Verdict::Approximated,
                reason,
                "apply with `apply.sh` or Helm, which check this first",
            );
        }
    }
}

fn report_nested(draft: &mut Draft<'_>, all: &BTreeMap<String, Data>) {
    for (source, data) in all.iter().filter(|(_, data)| data.kind != DataKind::Volume) {
        let mut parents = source.rmatch_indices('/').map(|(at, _)| &source[..at]);
        if let Some(parent) = parents.find(|parent| all.contains_key(*parent)) {
            let reason = format!(
                "`{}` and `{}` have separate claims: changes in one do not show in the other",
                draft.display_path(source),
                draft.display_path(parent)
            );
            draft.notes.add(
                data.path.clone(),
                Verdict::Approximated,
                reason,
                "use one named volume with `subpath`",
            );
        }
    }
}

/// The claim templates of a StatefulSet. They are immutable, so those that are no longer mounted stay.
pub(crate) fn templates(draft: &Draft<'_>, workload: &str) -> Vec<PersistentClaim> {
    let mut own: Vec<&Claim> =
        draft.choices.claims.values().filter(|claim| claim.is_template_of(workload)).collect();
    own.sort_by_key(|claim| claim.template.as_ref().map(|template| template.position));
    let template = |claim: &Claim| PersistentClaim {
        metadata: Metadata {
            name: claim.name.clone(),
            labels: draft::selector(&draft.instance(), workload),
            ..Metadata::default()
        },
        spec: spec(claim),
    };
    own.into_iter().map(template).collect()
}

pub(crate) fn spec(claim: &Claim) -> ClaimSpec {
    ClaimSpec {
        access_modes: vec![format!("{:?}", claim.access_mode)],
        storage_class_name: claim.storage_class.clone(),
        volume_name: None,
        resources: Resources {
            requests: [("storage".to_owned(), claim.size.clone())].into(),
            limits: Map::new(),
        },
    }
}

/// Adds the claims that are neither external nor from a template.
pub(crate) fn add(draft: &mut Draft<'_>) {
    for (source, data) in draft.storage.data.clone() {
        let declared = draft.project.volumes.get(&source);
        if declared.is_some_and(|volume| volume.other.contains_key(standby::KEY)) {
            let reason = "Kubernetes has no standby copies of volumes";
            let remedy = "choose replicated storage with `--storage-class`";
            draft.notes.add(
                format!("{}.{}", data.path, standby::KEY),
                Verdict::Ignored,
                reason,
                remedy,
            );
        }
        for key in declared.iter().flat_map(|volume| volume.labels.keys()) {
            let reason = match data.claim.template {
                Some(_) => "claim templates are immutable, so they get no annotations".to_owned(),
                None if names::is_label_key(key) => continue,
                None => format!("`{key}` is not a valid annotation key"),
            };
            draft.notes.add(format!("{}.labels", data.path), Verdict::Ignored, reason, "");
        }
        if declared.is_some_and(|volume| volume.external) || data.claim.template.is_some() {
            continue;
        }
        let (name, mut spec) = (&data.claim.name, spec(&data.claim));
        let owners: Vec<String> = data.pods.into_iter().collect();
        if let Some(server) = declared.and_then(nfs::parse) {
            nfs::add_volume(draft, &owners, (name, &data.path), server, &mut spec);
        }
        draft.add_at(owners, name, name, Body::PersistentVolumeClaim { spec }, data.path);
        if let Some(entry) = draft.entries.last_mut() {
            entry
                .object
                .metadata
                .annotations
                .insert(APPLIED_ANNOTATION.to_owned(), "true".to_owned());
        }
        if let Some(declared) = declared {
            report_options(draft, &source, declared);
            set_labels(draft, declared);
        } else if data.kind != DataKind::Volume || anonymous::parse(&source).is_some() {
            // `choices::recover` reads this line.
            let kind = match data.kind {
                DataKind::Volume => "volume",
                DataKind::Folder => "folder",
                DataKind::File => "file",
            };
            draft.comment(format!(
                "Was the {kind} {}. It is empty at first: see MIGRATION.md.",
                draft.display_path(&source)
            ));
        }
    }
}

/// Notes driver options that claims lack.
fn report_options(draft: &mut Draft<'_>, key: &str, declared: &Declared) {
    let is_nfs = nfs::parse(declared).is_some();
    let others = declared.driver_opts.keys().filter(|name| {
        *name != "size" && !(is_nfs && matches!(name.as_str(), "type" | "device" | "o"))
    });
    let others: Vec<String> = others.cloned().collect();
    if !others.is_empty() {
        let reason = match declared.driver_opts.get("device") {
            Some(device) if !is_nfs => {
                format!("the claim is empty instead of `{device}` on the host")
            }
            Some(_) | None => {
                format!("claims do not support these options: {}", draft::list(&others))
            }
        };
        let (path, verdict) = (format!("volumes.{key}.driver_opts"), Verdict::Ignored);
        draft.notes.add(path, verdict, reason, "use a storage class that supports them");
    }
}

/// Copies the labels of a volume to its claim, as annotations.
fn set_labels(draft: &mut Draft<'_>, declared: &Declared) {
    let Some(entry) = draft.entries.last_mut() else { return };
    for (key, value) in &declared.labels {
        if names::is_label_key(key) {
            entry.object.metadata.annotations.insert(key.clone(), value.clone());
        }
    }
}
