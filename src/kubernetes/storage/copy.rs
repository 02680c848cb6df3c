//! Commands that copy the data of volumes and folders into new claims.
//!
//! They first stop what writes there, on both sides, as a database breaks if its files change. Then a pod unpacks an
//! archive. It deletes what a database created at its first start.

use std::collections::BTreeSet;

use super::claims;
use crate::draft::{Draft, ManualStep};
use crate::names;
use crate::output::yaml;
use crate::service::{is_global, namespace_owner, replicas};
use crate::unit::{Unit, Units};
use crate::workloads::replicas::volume_names;
use crate::workloads::task::Task;
use muster_compose::project::MountType;

/// Image of the pod that receives the files.
const IMAGE: &str = "busybox:1.37";

/// Where that pod has the files of a StatefulSet's claim.
const CLAIM_MOUNT_PATH: &str = "/to/data";

/// Adds the commands for a folder.
pub(crate) fn add_folder_steps(
    draft: &mut Draft<'_>,
    unit: &Unit,
    (source, claim): (&str, &str),
    target: &str,
) {
    let source = draft.display_path(source);
    let from = format!("tar -C {} -c .", shell_words::quote(&source));
    let message = format!("`{source}` into the claim `{claim}`, `{target}` of `{}`", unit.name);
    let leader = leader(draft, unit);
    add(draft, (message, &from), (unit, &leader), (claim, "/to"));
}

/// Adds the commands for named volumes.
pub(crate) fn add_volume_steps(draft: &mut Draft<'_>, units: &Units) {
    let mut seen = BTreeSet::new();
    for unit in units.iter().filter(|unit| unit.task == Task::LongRunning) {
        for mount in &unit.service.volumes {
            let Some(key) = mount.source.as_ref().filter(|_| mount.kind == MountType::Volume)
            else {
                continue;
            };
            let Some(declared) = draft.project.volumes.get(key) else { continue };
            if declared.external || claims::is_remote(declared) || !seen.insert(key.clone()) {
                continue;
            }
            let leader = units.get(units.leader(&unit.key)).unwrap_or(unit);
            let is_own = draft.templates.get(&leader.key).is_some_and(|keys| keys.contains(key));
            // StatefulSets mount this folder of a claim, unless the file has a `subpath`.
            let has_path = mount.volume.as_ref().is_some_and(|options| options.subpath.is_some());
            let to = if is_own && !has_path { CLAIM_MOUNT_PATH } else { "/to" };
            let target = &mount.target;
            let n_claims = if is_own { replicas(&leader.service).max(1) } else { 1 };
            let first = u32::from(draft.numbered.contains(&leader.key));
            for (ordinal, volume) in
                (first..).zip(volume_names(draft, unit, &declared.name, n_claims))
            {
                let claim = if is_own {
                    format!("{}-{}-{ordinal}", names::label(key), leader.name)
                } else {
                    draft.names.unique("Claim", key)
                };
                let message = format!(
                    "the volume `{volume}` into the claim `{claim}`, `{target}` of `{}`",
                    unit.name
                );
                let from =
                    format!("docker run --rm -v {volume}:/from:ro busybox tar -C /from -c .");
                add(draft, (message, &from), (leader, &leader.name), (&claim, to));
            }
        }
    }
}

/// The name of the workload that runs a unit.
fn leader(draft: &mut Draft<'_>, unit: &Unit) -> String {
    let (mut key, mut service) = (unit.key.as_str(), &unit.service);
    // The loader has refused circles; the bound is for values that were not loaded.
    for _ in 0..draft.project.services.len() {
        let next =
            namespace_owner(service).and_then(|key| draft.project.services.get_key_value(key));
        let Some((next, of_next)) = next else { break };
        (key, service) = (next, of_next);
    }
    draft.names.unique("pod", key)
}

fn add(
    draft: &mut Draft<'_>,
    (description, from): (String, &str),
    (unit, leader): (&Unit, &str),
    (claim, to): (&str, &str),
) {
    let kubectl = match &draft.options.namespace {
        Some(namespace) => format!("kubectl -n {namespace}"),
        None => "kubectl".to_owned(),
    };
    let (name, claim) = (names::label(&format!("copy-{claim}")), yaml::text(claim));
    // A DaemonSet cannot be scaled, and a job ends by itself.
    let can_stop = unit.task == Task::LongRunning && !is_global(&unit.service);
    let scale = |replicas: u32| {
        let which = format!("deployment,statefulset -l app.kubernetes.io/name={leader}");
        can_stop.then(|| format!("{kubectl} scale {which} --replicas={replicas}"))
    };
    let pod = format!(
        "{kubectl} apply -f - <<'EOF'\n\
         apiVersion: v1\n\
         kind: Pod\n\
         metadata: {{name: {name}}}\n\
         spec:\n  \
           restartPolicy: Never\n  \
           containers:\n  \
           - {{name: copy, image: {IMAGE}, command: [sleep, \"86400\"], volumeMounts: [{{name: to, \
         mountPath: /to}}]}}\n  \
           volumes: [{{name: to, persistentVolumeClaim: {{claimName: {claim}}}}}]\n\
         EOF"
    );
    let clean = if to == CLAIM_MOUNT_PATH {
        format!("find {to} -mindepth 1 -delete && ")
    } else {
        String::new()
    };
    let take = format!("mkdir -p {to} && {clean}tar -C {to} -x");
    let lines = [
        Some(format!("docker compose stop {}", shell_words::quote(&unit.key))),
        scale(0),
        Some(pod),
        Some(format!("{kubectl} wait --for=condition=Ready pod/{name} --timeout=5m")),
        Some(format!("{from} | {kubectl} exec -i {name} -- sh -c '{take}'")),
        Some(format!("{kubectl} delete pod {name}")),
        scale(replicas(&unit.service)),
    ];
    let command = Some(lines.into_iter().flatten().collect::<Vec<_>>().join("\n"));
    let step = ManualStep { title: "Data to copy", description, command };
    draft.steps.insert(step);
}
