//! Pods: a service and the services that share its network (`network_mode: service:x`). They have the same host and
//! generation, and are replaced together.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::deployment::container_hash;
use crate::{Deployment, Revision, ServiceName, sha256_hex};

/// Services that share the network of another one, by that main service.
pub(crate) type Companions = BTreeMap<ServiceName, Vec<ServiceName>>;

/// Returns the companions of each main service. Ignores services whose main service does not exist or is a companion
/// itself.
pub(crate) fn companions(revision: &Revision) -> Companions {
    let mut all = Companions::new();
    for (service, deployment) in &revision.deployments {
        let main = deployment.joins.as_ref();
        let leads = |main: &&ServiceName| {
            revision.deployments.get(*main).is_some_and(|main| main.joins.is_none())
        };
        if let Some(main) = main.filter(leads) {
            all.entry(main.clone()).or_default().push(service.clone());
        }
    }
    all
}

/// Combines a main service with its companions for placement: all their mounts, reservations and requirements.
pub(crate) fn merge_pod<'a>(
    revision: &Revision,
    main: &'a Deployment,
    companions: &[ServiceName],
) -> Cow<'a, Deployment> {
    if companions.is_empty() {
        return Cow::Borrowed(main);
    }
    let mut whole = main.clone();
    for deployment in companions.iter().filter_map(|service| revision.deployments.get(service)) {
        whole.container.mounts.extend(deployment.mounts().cloned());
        let templates = &mut whole.container.templates;
        *templates = templates.take().or_else(|| deployment.container.templates.clone());
        let (all, more) = (&mut whole.container.resources, &deployment.container.resources);
        all.cpu_reserved_millis = all.cpu_reserved_millis.saturating_add(more.cpu_reserved_millis);
        all.memory_reserved = all.memory_reserved.saturating_add(more.memory_reserved);
        all.pids_limit = all.pids_limit.or(more.pids_limit);
        all.cpu_limit_millis = all.cpu_limit_millis.max(more.cpu_limit_millis);
        let requests = deployment.container.device_requests.iter().cloned();
        whole.container.device_requests.extend(requests);
        whole.container.devices.extend(deployment.container.devices.iter().cloned());
        whole.container.privileged |= deployment.container.privileged;
        let (all, more) = (&mut whole.placement, &deployment.placement);
        for (kind, amount) in &more.resources {
            let sum = all.resources.entry(kind.clone()).or_default();
            *sum = sum.saturating_add(*amount);
        }
        // An unknown platform means any. If there is no common platform, the containers will report the error.
        let both: BTreeSet<String> = all.offered.intersection(&more.offered).cloned().collect();
        match (all.offered.is_empty(), both.is_empty()) {
            (true, _) => all.offered.clone_from(&more.offered),
            (false, false) => all.offered = both,
            (false, true) => {}
        }
        all.constraints.extend(more.constraints.iter().cloned());
        all.max_replicas_per_host = match (all.max_replicas_per_host, more.max_replicas_per_host) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        all.preferred_host = all.preferred_host.take().or_else(|| more.preferred_host.clone());
        all.platform = all.platform.take().or_else(|| more.platform.clone());
    }
    Cow::Owned(whole)
}

/// Returns `Deployment::container_hash` for every deployment and job. All services of a pod have the same hash, so that
/// a change of one replaces all.
pub(crate) fn container_hashes(
    revision: &Revision,
    companions: &Companions,
    own: impl Fn(&ServiceName, &Deployment) -> String,
) -> BTreeMap<ServiceName, String> {
    let deployments = revision.all_deployments();
    let mut hashes: BTreeMap<ServiceName, String> =
        deployments.map(|(name, deployment)| (name.clone(), own(name, deployment))).collect();
    for (main, companions) in companions {
        let pod_services = || std::iter::once(main).chain(companions);
        let lines =
            pod_services().map(|pod_service| format!("{pod_service} {}\n", hashes[pod_service]));
        let hash = sha256_hex(lines.collect::<String>().as_bytes());
        let all: Vec<ServiceName> = pod_services().cloned().collect();
        hashes.extend(all.into_iter().map(|pod_service| (pod_service, hash.clone())));
    }
    hashes
}

impl Revision {
    /// Returns the devices of one service from those assigned to the whole pod, which are sorted by the requests of the
    /// main service and then of its companions. Returns `None` if their number does not match.
    pub fn own_devices<'d>(
        &self,
        service: &ServiceName,
        companions: &[ServiceName],
        granted: &'d [Vec<String>],
    ) -> Option<&'d [Vec<String>]> {
        let requests = |service: &ServiceName| {
            let deployment = self.deployments.get(service);
            deployment.map_or(0, |deployment| deployment.container.device_requests.len())
        };
        let main = self.deployments.get(service).and_then(|own| own.joins.as_ref());
        let main = main.filter(|_| companions.contains(service)).unwrap_or(service);
        let pod_services = || std::iter::once(main).chain(companions);
        let all: usize = pod_services().map(requests).sum();
        let before: usize =
            pod_services().take_while(|pod_service| *pod_service != service).map(requests).sum();
        (granted.len() == all).then(|| &granted[before..before + requests(service)])
    }

    /// Returns [`SealedRevision::container_hash`](crate::SealedRevision::container_hash) for every deployment.
    pub fn container_hashes(&self) -> BTreeMap<ServiceName, String> {
        let own = |_: &ServiceName, deployment: &Deployment| {
            container_hash(&deployment.container, &deployment.networks)
        };
        container_hashes(self, &companions(self), own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{bind, deployment, revision};
    use crate::{Constraint, DeviceRequest, DeviceShare, SealedRevision};

    fn joining(main: &str) -> Deployment {
        let joins = Some(ServiceName::from(main));
        Deployment { joins, networks: BTreeMap::new(), ..deployment("app", 1) }
    }

    fn sealed(app: Deployment) -> SealedRevision {
        SealedRevision::new(revision(1, &[("vpn", deployment("vpn", 1)), ("app", app)]))
    }

    #[test]
    fn changing_one_service_changes_all_hashes() {
        let (vpn, app) = (ServiceName::from("vpn"), ServiceName::from("app"));
        let before = sealed(joining("vpn"));
        assert_eq!(before.companions(&vpn), std::slice::from_ref(&app));
        assert_eq!(before.container_hash(&vpn), before.container_hash(&app));
        let mut other = joining("vpn");
        other.container.image = "app:2".to_owned();
        let after = sealed(other);
        assert_ne!(before.container_hash(&vpn), after.container_hash(&vpn));
        assert_eq!(Revision::container_hashes(&after), after.0.container_hashes);
        let alone = sealed(deployment("app", 1));
        assert_ne!(alone.container_hash(&vpn), alone.container_hash(&app));
        let own = alone.deployments[&vpn].container_hash();
        assert_eq!(alone.container_hash(&vpn), Some(&own));
    }

    #[test]
    fn missing_or_chained_main_is_ignored() {
        let lost = sealed(joining("gone"));
        assert!(lost.companions(&ServiceName::from("gone")).is_empty());
        let mut chain = revision(1, &[("vpn", joining("app")), ("app", joining("vpn"))]);
        assert!(companions(&chain).is_empty());
        chain.deployments.remove(&ServiceName::from("app"));
        assert!(companions(&chain).is_empty());
    }

    #[test]
    fn pod_devices_are_split_among_services() {
        let gpu = |n| DeviceRequest {
            share: DeviceShare::Count(n),
            capabilities: BTreeSet::new(),
            driver: None,
            options: BTreeMap::new(),
        };
        let (mut vpn, mut app) = (deployment("vpn", 1), joining("vpn"));
        vpn.container.device_requests = vec![gpu(1)];
        app.container.device_requests = vec![gpu(1), gpu(2)];
        let all = revision(1, &[("vpn", vpn.clone()), ("app", app), ("b", joining("vpn"))]);
        let names: Vec<ServiceName> = ["app", "b"].map(ServiceName::from).into();
        assert_eq!(merge_pod(&all, &vpn, &names).container.device_requests.len(), 3);
        let granted: Vec<Vec<String>> = ["0", "1", "2"].map(|id| vec![id.to_owned()]).into();
        let own = |service: &str| all.own_devices(&ServiceName::from(service), &names, &granted);
        assert_eq!(own("vpn"), Some(&granted[..1]));
        assert_eq!(own("app"), Some(&granted[1..]));
        assert_eq!(own("b"), Some(&granted[3..]));
        assert_eq!(all.own_devices(&ServiceName::from("vpn"), &names, &granted[..1]), None);
    }

    #[test]
    fn pod_placement_combines_service_requirements() {
        let mut app = joining("vpn");
        app.container.mounts = vec![bind("/srv")];
        app.container.resources.memory_reserved = 100;
        app.placement.constraints = vec![Constraint {
            attribute: "node.labels.disk".to_owned(),
            equal: true,
            value: "ssd".to_owned(),
        }];
        let mut vpn = deployment("vpn", 1);
        vpn.container.resources.memory_reserved = 28;
        let all = revision(1, &[("vpn", vpn.clone()), ("app", app.clone())]);
        let pod = merge_pod(&all, &vpn, &[ServiceName::from("app")]);
        assert_eq!(pod.container.resources.memory_reserved, 128);
        assert_eq!(pod.container.mounts, app.container.mounts);
        assert_eq!(pod.placement.constraints, app.placement.constraints);
        assert!(matches!(merge_pod(&all, &vpn, &[]), Cow::Borrowed(_)));
    }
}
