//! Keeps services away from volumes that this host is copying or replacing. The containers are stopped as by
//! `muster stop`, and start again afterwards, also if the agent dies in the meantime. Only affects this host, and no
//! plan.

use std::collections::BTreeMap;

use crate::host::Desired;
use crate::host::operation::Observation;
use crate::view::ClusterView;
use crate::volumes::missing::mounts;
use muster_model::{ContainerState, is_within};

/// Which containers have to stay away from a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Freeze {
    /// The containers that write to the volume.
    Writers,
    /// All containers that mount the volume.
    Everyone,
    /// The containers that do not run yet. Running containers are paused.
    Starts,
}

/// Returns true if a replica has to stay away from frozen data. A program that runs to its end only does until it
/// starts, because it would begin again.
pub(super) fn is_frozen(
    view: &ClusterView<'_>,
    seen: &Observation,
    item: &Desired<'_>,
    frozen: &BTreeMap<String, Freeze>,
) -> bool {
    if frozen.is_empty() {
        return false;
    }
    let replica = &item.assignment.replica;
    let revision = view.state.revision(&replica.app, &item.assignment.revision);
    let Some(revision) = revision else { return false };
    let runs = seen.containers.iter().any(|container| {
        container.replica == *replica && container.state == ContainerState::Running
    });
    let applies = |freeze: &Freeze, writes: bool| match freeze {
        Freeze::Writers => writes,
        Freeze::Everyone => true,
        Freeze::Starts => writes && !runs,
    };
    let mounted = mounts(view, item.assignment, (revision, &item.deployment)).into_iter();
    let anonymous = seen
        .own_volumes
        .iter()
        .filter(|(_, owner)| owner == replica)
        .map(|(name, _)| (name.clone(), true));
    let is_affected = mounted.chain(anonymous).any(|(name, writes)| {
        frozen.iter().any(|(data, freeze)| is_within(&name, data) && applies(freeze, writes))
    });
    let is_run = view.plans.get(&replica.app).is_some_and(|plan| plan.run(replica).is_some());
    let exits = is_run || item.deployment.is_one_shot();
    let has_begun = seen.containers.iter().any(|container| {
        let is_retried =
            matches!(container.state, ContainerState::Exited { code, .. } if code != 0);
        container.replica == *replica && !is_retried
    });
    is_affected && !(exits && has_begun)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::prepare::desired;
    use crate::testing::{Cluster, mounting, revision, running, templates, volume};
    use muster_model::{Deployment, Mount, Replicas, RestartPolicy};

    /// Returns the replicas that are stopped while a volume is frozen, such as `db/1`. `name` is the name of `data` in
    /// the revision.
    fn stopped(
        freeze_as: Freeze,
        (name, volume): (&str, &str),
        services: &[(&str, Deployment)],
    ) -> Vec<String> {
        let mut cluster = Cluster::new(1);
        let mut revision = revision(1, services);
        revision.volumes.get_mut("data").expect("it is mounted").name = name.to_owned();
        let plan = cluster.deploy(revision);
        let frozen = BTreeMap::from([(volume.to_owned(), freeze_as)]);
        let running = plan.assignments.iter().map(running);
        let mut seen = Observation::default();
        seen.set_containers(running.collect());
        cluster.look(|view| {
            let all = desired(view);
            let held = all.iter().filter(|one| is_frozen(view, &seen, one, &frozen));
            let replicas = held.map(|one| &one.assignment.replica);
            replicas.map(|id| format!("{}/{}", id.service, id.index)).collect()
        })
    }

    #[test]
    fn freeze_stops_only_affected_services() {
        let reads = Mount { read_only: true, ..volume("data") };
        let job = Deployment { restart: RestartPolicy::Never, ..mounting(&[volume("data")]) };
        let services = [
            ("db", mounting(&[volume("data")])),
            ("job", job),
            ("other", mounting(&[volume("logs")])),
            ("web", mounting(&[reads])),
        ];
        let stopped = |freeze_as| stopped(freeze_as, ("shop_data", "shop_data"), &services);
        assert_eq!(stopped(Freeze::Writers), ["db/1"]);
        assert_eq!(stopped(Freeze::Everyone), ["db/1", "web/1"]);
        assert_eq!(stopped(Freeze::Starts), [""; 0], "they run");
    }

    #[test]
    fn only_the_replica_with_the_volume_stops() {
        let mut db = Deployment { replicas: Replicas::Count(3), ..mounting(&[volume("data")]) };
        db.container.templates = Some(templates("db"));
        for freeze_as in [Freeze::Writers, Freeze::Everyone] {
            let names = ("data-{{.Task.Slot}}", "data-2");
            assert_eq!(stopped(freeze_as, names, &[("db", db.clone())]), ["db/2"]);
        }
    }
}
