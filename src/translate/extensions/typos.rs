//! Warns about misspelt or misplaced `x-` keys, which Compose accepts silently. Each key's own module validates its
//! value.

use super::{backup, egress, schema, standby};
use crate::verdict::{Notes, Verdict};
use muster_compose::nearest;
use muster_compose::project::Project;

/// Where a key is set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Service,
    Deploy,
    Mount,
    Network,
    Volume,
}

/// Adds a note for each misspelt or misplaced key. Skips the top level, where arbitrary `x-` keys hold YAML anchors.
pub(crate) fn add_notes(project: &Project, notes: &mut Notes) {
    for (name, service) in &project.services {
        let path = format!("services.{name}");
        check(&path, Place::Service, service.other.keys(), notes);
        if let Some(deploy) = &service.deploy {
            check(&format!("{path}.deploy"), Place::Deploy, deploy.other.keys(), notes);
            let keys = deploy.placement.other.keys();
            check(&format!("{path}.deploy.placement"), Place::Deploy, keys, notes);
        }
        for (index, mount) in service.volumes.iter().enumerate() {
            check(&format!("{path}.volumes[{index}]"), Place::Mount, mount.other.keys(), notes);
        }
    }
    for (name, job) in &project.jobs {
        let keys = job.as_object().into_iter().flat_map(|job| job.keys());
        check(&format!("jobs.{name}"), Place::Service, keys, notes);
    }
    for (name, network) in &project.networks {
        check(&format!("networks.{name}"), Place::Network, network.other.keys(), notes);
    }
    for (name, volume) in &project.volumes {
        check(&format!("volumes.{name}"), Place::Volume, volume.other.keys(), notes);
    }
}

/// Returns where one of muster's keys has an effect, and the remedy that says so.
fn places(key: &str) -> (&'static [Place], &'static str) {
    match key {
        backup::KEY => (
            &[Place::Service, Place::Volume],
            "set it on the service or the volume; `x-standby: false` leaves a path out",
        ),
        egress::KEY => (&[Place::Network], "set it on a network"),
        standby::KEY => (&[Place::Volume, Place::Mount], "set it on a volume or a bind mount"),
        _ => (&[Place::Service], "set it directly on the service"),
    }
}

fn check<'k>(path: &str, place: Place, keys: impl Iterator<Item = &'k String>, notes: &mut Notes) {
    for key in keys.filter(|key| key.starts_with("x-")) {
        let known = schema::keys().into_iter().map(|(known, _)| known);
        let Some(meant) = nearest(key, known) else { continue };
        let (path, (places, remedy)) = (format!("{path}.{key}"), places(key));
        if meant != *key {
            let reason = "muster does not recognize this key";
            notes.add(path, Verdict::Ignored, reason, &format!("did you mean `{meant}`?"));
        } else if !places.contains(&place) {
            let reason = match place {
                Place::Service => "it is set on a service",
                Place::Deploy => "it is set under `deploy`",
                Place::Mount => "it is set on a mount",
                Place::Network => "it is set on a network",
                Place::Volume => "it is set on a volume",
            };
            notes.add(path, Verdict::Ignored, reason, remedy);
        }
    }
}
