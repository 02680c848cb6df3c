//! Finds the volumes that templates such as `{{.Task.Slot}}` give to single replicas.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use muster_model::{HostId, Plan, Replicas, SealedRevision, VolumeSpec, placeholders};

/// Returns the volumes under a key whose name has templates, as their replicas create them, each with its host.
/// Includes those of replicas that `muster scale` has removed.
pub(super) fn replica_volumes(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    key: &str,
) -> Vec<(VolumeSpec, HostId)> {
    let spec = revision.volumes.get(key).filter(|spec| !placeholders(&spec.name).is_empty());
    let Some(spec) = spec else { return Vec::new() };
    let mut found: BTreeMap<(String, HostId), VolumeSpec> = BTreeMap::new();
    for assignment in plan.assignments.iter().filter(|assignment| !assignment.outgoing) {
        let deployment = spec_of(view.state, plan, assignment);
        let deployment = deployment.filter(|cow| cow.volumes().contains(key));
        let host = view.hosts.get_key_value(&assignment.host).map(|(id, host)| (*id, host.facts));
        let values = deployment
            .and_then(|cow| revision.volume_values(&assignment.replica, &cow, host))
            .filter(|_| host.is_some());
        if let Some(values) = values {
            let spec = values.fill_volume(spec);
            found.insert((spec.name.clone(), assignment.host.clone()), spec);
        }
    }
    let names: BTreeSet<String> = found.keys().map(|(name, _)| name.clone()).collect();
    // Each replica with a volume of its own has an entry there, so none had a higher number.
    let most = u32::try_from(plan.pins.len()).unwrap_or(u32::MAX);
    for (_, deployment) in revision.all_deployments().filter(|(_, it)| it.volumes().contains(key)) {
        if deployment.replicas == Replicas::Global {
            continue;
        }
        for index in 1..=most {
            let Some(values) = deployment.template_values(&revision.app, index, None) else {
                break;
            };
            let spec = values.fill_volume(spec);
            let host = plan.pins.get(&spec.name).filter(|_| !names.contains(&spec.name));
            if let Some(host) = host {
                found.insert((spec.name.clone(), host.clone()), spec);
            }
        }
    }
    found.into_iter().map(|((_, host), spec)| (spec, host)).collect()
}
