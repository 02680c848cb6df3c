//! Decides how muster takes over a project of Docker Compose on this host: which replica replaces which container, and
//! whether the old containers have to run again. The old containers can come back until all services are ready.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::{
    Adoption, AdoptionStage, AppName, ComposeContainer, Health, Phase, Predecessor, ReplicaId,
    ReplicaStatus, ServiceName, WallSeconds, clean_path,
};

/// Number of consecutive failures after which a service is not expected to start.
const FAILURES_MAX: u32 = 2;
/// Seconds for which a service has to be ready. Most misconfigured programs exit sooner.
const STABLE_SECS: u64 = 5;

/// The next step of an [`Adoption`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Nothing to do yet.
    Wait,
    /// All services are ready: the old containers are no longer needed.
    Keep,
    /// Stop muster's containers and start the old containers, for this reason.
    Return(String),
    /// Nothing was changed, or the old containers run and nobody else wants to.
    Forget,
}

/// Begins to take over the containers of a project.
pub fn begin(app: &AppName, containers: Vec<ComposeContainer>, until: WallSeconds) -> Adoption {
    let mut services: BTreeMap<String, Vec<ComposeContainer>> = BTreeMap::new();
    let order: Vec<String> = containers.iter().map(|container| container.id.clone()).collect();
    for container in containers {
        services.entry(container.service.clone()).or_default().push(container);
    }
    let mut all = Vec::new();
    for (service, mut containers) in services {
        containers.sort_by_key(|container| (!container.running, container.number));
        let n_running = containers.iter().filter(|container| container.running).count().max(1);
        all.extend(containers.into_iter().enumerate().map(|(position, container)| {
            // Containers that do not run leave with the first replica.
            let index = if position < n_running { position + 1 } else { 1 };
            let index = u32::try_from(index).unwrap_or(u32::MAX);
            let service = ServiceName::new(&service);
            let replica = ReplicaId { app: app.clone(), service, index };
            Predecessor { replica, container, taken: false, volumes: BTreeMap::new() }
        }));
    }
    // The old containers are in dependency order.
    all.sort_by_key(|predecessor| order.iter().position(|id| *id == predecessor.container.id));
    Adoption { stage: AdoptionStage::Trying, until, containers: all }
}

/// Returns the volumes of a replica that get the content of anonymous volumes of its predecessor, with the names of
/// both. `own` has the path and name of the replica's volumes without a name.
pub fn inherited(
    adoption: &Adoption,
    replica: &ReplicaId,
    own: &[(String, String)],
) -> BTreeMap<String, String> {
    let matching = adoption.containers.iter().filter(|predecessor| predecessor.replica == *replica);
    // Only one container can pass on its data: the one that runs.
    let Some(old) = matching.max_by_key(|predecessor| predecessor.container.running) else {
        return BTreeMap::new();
    };
    let volumes = old.container.volumes.iter().filter(|volume| volume.is_anonymous());
    let pairs = volumes.filter_map(|volume| {
        let target = clean_path(&volume.target);
        let (_, name) = own.iter().find(|(path, _)| clean_path(path) == target)?;
        Some((name.clone(), volume.name.clone()))
    });
    pairs.collect()
}

/// Returns the next step. `runs` is whether the app should run in the cluster, and `statuses` are the statuses of its
/// replicas on this host.
pub fn next(adoption: &Adoption, runs: bool, statuses: &[ReplicaStatus], now: WallSeconds) -> Next {
    match &adoption.stage {
        AdoptionStage::Returning(reason) => return Next::Return(reason.clone()),
        AdoptionStage::Returned(_) => return if runs { Next::Wait } else { Next::Forget },
        AdoptionStage::Trying => {}
    }
    let is_late = now >= adoption.until;
    if !runs {
        let is_taken = adoption.containers.iter().any(|predecessor| predecessor.taken);
        return match (is_taken, is_late) {
            (true, _) => Next::Return("the app was removed from the cluster".to_owned()),
            (false, true) => Next::Forget,
            (false, false) => Next::Wait,
        };
    }
    let replicas: BTreeSet<&ReplicaId> =
        adoption.containers.iter().map(|predecessor| &predecessor.replica).collect();
    let mut unready = None;
    for replica in replicas {
        let own = statuses.iter().filter(|status| status.replica == *replica);
        let status = own.max_by_key(|status| status.generation);
        if let Some(reason) = status.and_then(failure) {
            return Next::Return(format!("`{}` {reason}", replica.service));
        }
        if !status.is_some_and(|status| is_up(status, now)) {
            unready = unready.or(Some(&replica.service));
        }
    }
    match unready {
        None => Next::Keep,
        Some(service) if is_late => Next::Return(format!("`{service}` was not ready in time")),
        Some(_) => Next::Wait,
    }
}

fn is_up(status: &ReplicaStatus, now: WallSeconds) -> bool {
    let is_steady = now.0.saturating_sub(status.since.0) >= STABLE_SECS;
    status.phase == Phase::Completed || status.ready && is_steady
}

/// Returns why a replica is not expected to become ready.
fn failure(status: &ReplicaStatus) -> Option<String> {
    let has_ended = status.phase == Phase::Failed && status.exit_code.is_some();
    let is_unhealthy = status.health == Health::Unhealthy && !status.past.in_start_period;
    let fails =
        !status.ready && status.failures >= FAILURES_MAX && status.phase != Phase::Completed;
    let message = if is_unhealthy { "is not healthy" } else { "does not start" };
    let code = status.exit_code.map(|code| format!("exited with code {code}"));
    let reason = status.reason.clone().or(code).map(|reason| format!(": {reason}"));
    let reason = reason.unwrap_or_default();
    (has_ended || is_unhealthy || fails).then(|| format!("{message}{reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::{ComposeVolume, Generation};

    fn container(service: &str, number: u32, running: bool) -> ComposeContainer {
        ComposeContainer {
            id: format!("{service}{number}"),
            service: service.to_owned(),
            number,
            running,
            ..ComposeContainer::default()
        }
    }

    fn adoption(taken: bool) -> Adoption {
        let containers = ["db", "web"].map(|service| container(service, 1, true)).to_vec();
        let mut start = begin(&"shop".into(), containers, WallSeconds(100));
        start.containers.iter_mut().for_each(|predecessor| predecessor.taken = taken);
        start
    }

    fn status(service: &str, phase: Phase, since: u64) -> ReplicaStatus {
        ReplicaStatus {
            replica: ReplicaId { app: "shop".into(), service: service.into(), index: 1 },
            generation: Generation(1),
            spec_hash: String::new(),
            phase,
            health: Health::None,
            ready: phase == Phase::Running,
            addresses: BTreeMap::new(),
            restarts: 0,
            failures: 0,
            reason: None,
            container: None,
            since: WallSeconds(since),
            again: None,
            not_resized: None,
            exit_code: None,
            began: None,
            held: None,
            request: 0,
            own_data: false,
            past: Default::default(),
            pull: None,
            ipv6: BTreeMap::new(),
        }
    }

    #[test]
    fn running_containers_map_to_replicas_and_others_to_the_first() {
        let containers = vec![
            container("web", 1, false),
            container("db", 1, true),
            container("web", 4, true),
            container("web", 3, true),
            container("migrate", 1, false),
        ];
        let start = begin(&"shop".into(), containers, WallSeconds(0));
        let pairs = start
            .containers
            .iter()
            .map(|predecessor| (predecessor.container.id.as_str(), &predecessor.replica));
        let pairs: Vec<(&str, u32)> = pairs.map(|(id, replica)| (id, replica.index)).collect();
        assert_eq!(pairs, [("web1", 1), ("db1", 1), ("web4", 2), ("web3", 1), ("migrate1", 1)]);
    }

    #[test]
    fn anonymous_volumes_are_inherited_by_path() {
        let mut adoption = adoption(false);
        let volume = |name: &str, target: &str| ComposeVolume {
            name: name.to_owned(),
            target: target.to_owned(),
        };
        let unnamed = "0f".repeat(32);
        adoption.containers[0].container.volumes =
            vec![volume("shop_logs", "/logs"), volume(&unnamed, "/data/"), volume("x", "/x")];
        let own = [("/data", "own1"), ("/logs", "own2"), ("/new", "own3")]
            .map(|(path, name)| (path.to_owned(), name.to_owned()));
        let replica = adoption.containers[0].replica.clone();
        let expected = BTreeMap::from([("own1".to_owned(), unnamed)]);
        assert_eq!(inherited(&adoption, &replica, &own), expected);
        let other = ReplicaId { index: 2, ..replica };
        assert_eq!(inherited(&adoption, &other, &own), BTreeMap::new());
    }

    /// Checks the step for a project whose containers were taken.
    #[track_caller]
    fn check(statuses: &[ReplicaStatus], now: u64, expected: &Next) {
        assert_eq!(next(&adoption(true), true, statuses, WallSeconds(now)), *expected);
    }

    #[test]
    fn adoption_completes_once_all_services_are_stable() {
        let ready = |service| status(service, Phase::Running, 10);
        check(&[ready("db"), ready("web")], 14, &Next::Wait);
        check(&[ready("db"), ready("web")], 15, &Next::Keep);
        check(&[ready("db"), status("web", Phase::Completed, 15)], 15, &Next::Keep);
        check(&[ready("db")], 99, &Next::Wait);
        let late = Next::Return("`web` was not ready in time".to_owned());
        check(&[ready("db")], 100, &late);
    }

    #[test]
    fn failed_service_restores_all_old_containers() {
        let ready = status("db", Phase::Running, 10);
        let mut crashed = status("web", Phase::Backoff, 11);
        (crashed.failures, crashed.reason) = (1, Some("exited with code 1".to_owned()));
        check(&[ready.clone(), crashed.clone()], 12, &Next::Wait);
        crashed.failures = 2;
        let reason = "`web` does not start: exited with code 1".to_owned();
        check(&[ready.clone(), crashed], 12, &Next::Return(reason));
        let mut unhealthy = status("web", Phase::Running, 11);
        (unhealthy.ready, unhealthy.health) = (false, Health::Unhealthy);
        check(&[ready, unhealthy], 12, &Next::Return("`web` is not healthy".to_owned()));
    }

    #[test]
    fn app_removal_restores_containers_or_discards_unstarted_adoption() {
        let at = |adoption: &Adoption, runs, now| next(adoption, runs, &[], WallSeconds(now));
        let removed = Next::Return("the app was removed from the cluster".to_owned());
        assert_eq!(at(&adoption(true), false, 1), removed);
        assert_eq!(at(&adoption(false), false, 1), Next::Wait);
        assert_eq!(at(&adoption(false), false, 100), Next::Forget);
        let reason = "broken".to_owned();
        let returning =
            Adoption { stage: AdoptionStage::Returning(reason.clone()), ..adoption(true) };
        assert_eq!(at(&returning, true, 1), Next::Return(reason.clone()));
        let returned = Adoption { stage: AdoptionStage::Returned(reason), ..adoption(true) };
        assert_eq!(at(&returned, true, 1), Next::Wait);
        assert_eq!(at(&returned, false, 1), Next::Forget);
    }
}
