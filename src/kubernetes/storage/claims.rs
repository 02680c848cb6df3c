//! Volumes and folders that outlive a pod, as claims: in a StatefulSet, or objects of their own.

use std::collections::BTreeSet;

use crate::draft::Draft;
use crate::names;
use crate::object::{
    Body, ClaimSource, ClaimSpec, Map, Metadata, Nfs, PersistentClaim, Resources, Volume,
    VolumeSpec,
};
use crate::service::{is_database, is_global};
use crate::unit::{Unit, Units};
use crate::workloads::replicas;
use crate::workloads::task::Task;
use muster_compose::project::{MountType, Volume as Declared};
use muster_translate::extensions::standby;

/// Volumes that become claim templates. If there are any, the workload is a StatefulSet.
pub(crate) fn templates(draft: &mut Draft<'_>, units: &[&Unit]) -> Vec<String> {
    let Some(leader) = units.first() else { return Vec::new() };
    let is_one = leader.task == Task::LongRunning && !is_global(&leader.service);
    if !is_one {
        return Vec::new();
    }
    let is_database = is_database(&leader.service);
    let mut keys = Vec::new();
    for mount in units.iter().flat_map(|unit| &unit.service.volumes) {
        let Some(key) = mount.source.as_ref().filter(|_| mount.kind == MountType::Volume) else {
            continue;
        };
        let plain = draft
            .project
            .volumes
            .get(key)
            .is_some_and(|volume| !volume.external && nfs(volume).is_none());
        let users = draft.storage.users.get(key).map_or(0, BTreeSet::len);
        let is_own = is_database || replicas::is_per_replica(draft, key);
        if plain && users == 1 && is_own && !keys.contains(key) {
            keys.push(key.clone());
            draft.storage.templates.insert(key.clone());
        }
    }
    keys
}

/// The claim templates of a StatefulSet.
pub(crate) fn claim_templates(
    draft: &Draft<'_>,
    keys: &[String],
    unit: &str,
) -> Vec<PersistentClaim> {
    let claim = |key: &String| PersistentClaim {
        metadata: Metadata {
            name: names::label(key),
            labels: crate::draft::selector(&draft.instance(), unit),
            ..Metadata::default()
        },
        spec: claim_spec(draft, key, &["ReadWriteOnce"]),
    };
    keys.iter().map(claim).collect()
}

fn claim_spec(draft: &Draft<'_>, key: &str, modes: &[&str]) -> ClaimSpec {
    let size = draft.project.volumes.get(key).and_then(|volume| {
        let given = volume.driver_opts.get("size")?;
        muster_compose::project::parse_bytes(given).map(crate::quantity::bytes)
    });
    let size = size.unwrap_or_else(|| draft.options.volume_size.clone());
    ClaimSpec {
        access_modes: modes.iter().map(|mode| (*mode).to_owned()).collect(),
        storage_class_name: draft.options.storage_class.clone(),
        volume_name: None,
        resources: Resources {
            requests: [("storage".to_owned(), size)].into(),
            limits: Map::new(),
        },
    }
}

/// A named volume in a pod.
pub(crate) fn volume(draft: &mut Draft<'_>, key: &str) -> Volume {
    let claim_name = claim_name(draft, key);
    Volume { persistent_volume_claim: Some(ClaimSource { claim_name }), ..Volume::default() }
}

fn claim_name(draft: &mut Draft<'_>, key: &str) -> String {
    let external = draft.project.volumes.get(key).filter(|volume| volume.external);
    let Some(external) = external else {
        let name = draft.names.unique("Claim", key);
        draft.storage.claims.insert(name.clone(), key.to_owned());
        return name;
    };
    let name = names::label(&external.name);
    draft.storage.claims.insert(name.clone(), key.to_owned());
    draft.expected.insert(format!("PersistentVolumeClaim/{name}"));
    name
}

/// Adds the claims of volumes that have no claim template.
pub(crate) fn add_claims(draft: &mut Draft<'_>, units: &Units) {
    let users: Vec<(String, BTreeSet<String>)> =
        draft.storage.users.iter().map(|(key, users)| (key.clone(), users.clone())).collect();
    let mounts = units.iter().flat_map(|unit| &unit.service.volumes);
    let named = mounts.filter(|mount| mount.kind == MountType::Volume);
    let named: BTreeSet<&String> = named.filter_map(|mount| mount.source.as_ref()).collect();
    for (key, users) in users {
        let Some(declared) = draft.project.volumes.get(&key).cloned() else { continue };
        if declared.other.contains_key(standby::KEY) {
            let path = format!("volumes.{key}.{}", standby::KEY);
            let reason = "Kubernetes has no standby copies of volumes";
            let remedy = "choose replicated storage with `--storage-class`";
            draft.notes.add(path, muster_translate::Verdict::Ignored, reason, remedy);
        }
        if declared.external || draft.storage.templates.contains(&key) || !named.contains(&key) {
            continue;
        }
        let mode = access_mode(draft, &key, &format!("volumes.{key}"), &users);
        let name = draft.names.unique("Claim", &key);
        let mut spec = claim_spec(draft, &key, &[mode]);
        let owners = draft.storage.owners(&key);
        let path = format!("volumes.{key}");
        if let Some((nfs, options)) = nfs(&declared) {
            add_nfs(draft, &owners, (&name, &path), (nfs, options), &mut spec);
        }
        report_options(draft, &key, &declared);
        draft.add_at(owners, &name.clone(), &name, Body::PersistentVolumeClaim { spec }, path);
        set_labels(draft, &declared);
    }
}

/// Notes driver options that claims lack.
fn report_options(draft: &mut Draft<'_>, key: &str, declared: &Declared) {
    let is_nfs = nfs(declared).is_some();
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
                format!("claims do not support these options: {}", crate::draft::list(&others))
            }
        };
        let (path, verdict) =
            (format!("volumes.{key}.driver_opts"), muster_translate::Verdict::Ignored);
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

fn access_mode(
    draft: &mut Draft<'_>,
    source: &str,
    path: &str,
    users: &BTreeSet<String>,
) -> &'static str {
    if !draft.storage.is_shared(source) {
        return "ReadWriteOnce";
    }
    let users: Vec<String> = users.iter().cloned().collect();
    let reason = format!(
        "several pods mount it ({}), so it needs a storage class that supports `ReadWriteMany`",
        crate::draft::list(&users)
    );
    let verdict = muster_translate::Verdict::Approximated;
    draft.notes.add(path.to_owned(), verdict, reason, "choose one with `--storage-class`");
    "ReadWriteMany"
}

/// Returns true if the files are on a file server, which pods can mount too.
pub(crate) fn is_remote(volume: &Declared) -> bool {
    nfs(volume).is_some()
}

/// The server and folder of a volume on NFS, and the other options.
fn nfs(volume: &Declared) -> Option<(Nfs, Vec<String>)> {
    let kind = volume.driver_opts.get("type")?;
    if !kind.starts_with("nfs") {
        return None;
    }
    let path = volume.driver_opts.get("device")?.trim_start_matches(':').to_owned();
    let options = volume.driver_opts.get("o").map_or("", String::as_str);
    let (mut server, mut others) = (None, Vec::new());
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("addr", address)) => server = Some(address.to_owned()),
            _ if matches!(option, "rw" | "ro") => {}
            _ => others.push(option.to_owned()),
        }
    }
    if kind == "nfs4" && !others.iter().any(|option| option.contains("vers=")) {
        others.push("nfsvers=4".to_owned());
    }
    Some((Nfs { server: server?, path }, others))
}

fn add_nfs(
    draft: &mut Draft<'_>,
    owners: &[String],
    (name, path): (&str, &str),
    (nfs, mount_options): (Nfs, Vec<String>),
    claim: &mut ClaimSpec,
) {
    // PersistentVolumes have no namespace.
    let volume = names::label(&format!("{}-{name}", draft.project.name));
    let spec = VolumeSpec {
        capacity: claim.resources.requests.clone(),
        access_modes: claim.access_modes.clone(),
        persistent_volume_reclaim_policy: Some("Retain".to_owned()),
        mount_options,
        nfs: Some(nfs),
    };
    // With the default class, the cluster would create another volume.
    claim.storage_class_name = Some(String::new());
    claim.volume_name = Some(volume.clone());
    let body = Body::PersistentVolume { spec };
    draft.add_at(owners.to_vec(), name, &volume, body, path.to_owned());
    if let Some(entry) = draft.entries.last_mut() {
        entry.object.metadata.namespace = None;
    }
}

/// The claim for a folder with data. All services that mount the folder share it.
pub(crate) fn bind_claim(draft: &mut Draft<'_>, unit: &Unit, source: &str) -> String {
    if let Some(name) = draft.storage.binds.get(source) {
        return name.clone();
    }
    let last = source.trim_end_matches('/').rsplit('/').next().unwrap_or(source);
    let last = if last.is_empty() { "data" } else { last };
    let name = draft.names.unique("Claim", &format!("{}-{last}", unit.name));
    draft.storage.binds.insert(source.to_owned(), name.clone());
    draft.storage.claims.insert(name.clone(), source.to_owned());
    let users = draft.storage.users.get(source).cloned().unwrap_or_default();
    let path = format!("{}.volumes", unit.path);
    let mode = access_mode(draft, source, &path, &users);
    let spec = claim_spec(draft, "", &[mode]);
    let owners = draft.storage.owners(source);
    draft.add_at(owners, &unit.name, &name, Body::PersistentVolumeClaim { spec }, path);
    let source = draft.display_path(source);
    draft.comment(format!(
        "Was the folder {source}. It is empty at first: MIGRATION.md says how to"
    ));
    draft.comment("fill it.");
    name
}
