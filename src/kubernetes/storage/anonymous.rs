//! Anonymous volumes. Docker Compose keeps them when it recreates a container, so they need claims too.

use muster_compose::project::{MountType, Project};
use muster_model::is_within;
use muster_translate::Verdict;

use crate::draft::Draft;
use crate::names;
use crate::object::VolumeMount;
use crate::unit::{Unit, is_replicated};
use crate::workloads::task::Task;

/// Returns the project with the source `SERVICE:TARGET` on each anonymous volume. Skips replicated services, whose pods
/// must not share one.
pub(crate) fn with_sources(project: &Project) -> Project {
    let mut project = project.clone();
    for (key, service) in &mut project.services {
        if is_replicated(key, service) {
            continue;
        }
        for mount in &mut service.volumes {
            if mount.kind == MountType::Volume && mount.source.as_deref().is_none_or(str::is_empty)
            {
                mount.source = names::path(&mount.target).map(|target| format!("{key}:{target}"));
            }
        }
    }
    project
}

/// Splits such a source into service and target. The key of a named volume has no colon.
pub(super) fn parse(source: &str) -> Option<(&str, &str)> {
    source.split_once(':')
}

/// Notes an anonymous volume that gets no claim.
pub(super) fn report_ephemeral(draft: &mut Draft<'_>, unit: &Unit, target: &str) {
    let mut reason = format!("the volume at `{target}` has no name: its data is lost with the pod");
    if let Some(claim) = draft.choices.claims.get(&format!("{}:{target}", unit.key)) {
        reason += &format!(", and the claim `{}` is only mounted with one replica", claim.name);
    }
    draft.approximated(unit, "volumes", reason, "name the volume");
}

/// Notes each `VOLUME` of the image that has no mount. Kubernetes does not keep these.
pub(super) fn report_image_volumes(draft: &mut Draft<'_>, unit: &Unit, mounts: &[VolumeMount]) {
    // Jobs mostly use the image of a database for its client.
    if unit.task != Task::LongRunning {
        return;
    }
    for path in draft.image(unit).volumes {
        let overlaps = |mount: &VolumeMount| {
            is_within(&path, &mount.mount_path)
                || (!mount.read_only && is_within(&mount.mount_path, &path))
        };
        if !mounts.iter().any(overlaps) {
            let reason = format!(
                "its image keeps data in `{path}`, which is lost when the container restarts"
            );
            let remedy = format!("add `{path}` to its `volumes`");
            draft.notes.add(unit.path.clone(), Verdict::Approximated, reason, &remedy);
        }
    }
}
