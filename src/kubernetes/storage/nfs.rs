//! Volumes on an NFS server, which pods mount through a PersistentVolume.

use crate::draft::Draft;
use crate::names;
use crate::object::{Body, ClaimSpec, Nfs, VolumeSpec};
use muster_compose::project::Volume as Declared;

/// The server and folder of a volume on NFS, and the other options.
pub(crate) fn parse(volume: &Declared) -> Option<(Nfs, Vec<String>)> {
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

/// Adds the PersistentVolume, and binds the claim to it.
pub(crate) fn add_volume(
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
