//! Warns about misspelt or misplaced `x-` keys, which Compose accepts silently. Each key's own module validates its
//! value.

use super::{backup, egress, schema, standby};
use crate::verdict::{Notes, Verdict};
use muster_compose::nearest;
use muster_compose::project::Project;

/// Adds a note for each such key. Skips the top level, where arbitrary `x-` keys hold YAML anchors.
pub(crate) fn add_notes(project: &Project, notes: &mut Notes) {
    for (name, service) in &project.services {
        let path = format!("services.{name}");
        check_spelling(&path, service.other.keys(), notes);
        let misplaced = [
            (egress::KEY, "set it on a network"),
            (standby::KEY, "set it on a volume or a bind mount"),
        ];
        for (key, remedy) in misplaced.iter().filter(|(key, _)| service.other.contains_key(*key)) {
            notes.add(format!("{path}.{key}"), Verdict::Ignored, "it is set on a service", remedy);
        }
        for (index, mount) in service.volumes.iter().enumerate() {
            let path = format!("{path}.volumes[{index}]");
            check_spelling(&path, mount.other.keys(), notes);
            if mount.other.contains_key(backup::KEY) {
                let remedy =
                    "set it on the service or the volume; `x-standby: false` leaves a path out";
                notes.add(
                    format!("{path}.{}", backup::KEY),
                    Verdict::Ignored,
                    "it is set on a mount",
                    remedy,
                );
            }
        }
    }
    for (name, job) in &project.jobs {
        let keys = job.as_object().into_iter().flat_map(|job| job.keys());
        check_spelling(&format!("jobs.{name}"), keys, notes);
    }
    for (name, network) in &project.networks {
        check_spelling(&format!("networks.{name}"), network.other.keys(), notes);
    }
    for (name, volume) in &project.volumes {
        check_spelling(&format!("volumes.{name}"), volume.other.keys(), notes);
    }
}

fn check_spelling<'k>(path: &str, keys: impl Iterator<Item = &'k String>, notes: &mut Notes) {
    for key in keys.filter(|key| key.starts_with("x-")) {
        let known = schema::keys().into_iter().map(|(known, _)| known);
        if let Some(meant) = nearest(key, known).filter(|meant| meant != key) {
            let reason = "muster does not recognize this key";
            let remedy = format!("did you mean `{meant}`?");
            notes.add(format!("{path}.{key}"), Verdict::Ignored, reason, &remedy);
        }
    }
}
