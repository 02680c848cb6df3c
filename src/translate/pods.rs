//! Services that share the network of another one: `network_mode: service:x`.

use std::collections::{BTreeMap, BTreeSet};

use super::scope::Scope;
use super::service::{is_global, replica_count};
use muster_compose::project::{Project, Service};
use muster_model::{Deployment, ServiceName};

/// Maximum length of a chain of services in which each shares the network of the next.
const CHAIN_MAX: usize = 16;

/// Returns the service whose network another service shares. `None` if it has its own network, or
/// if the other one does not exist.
pub(super) fn main_of(project: &Project, key: &str) -> Option<ServiceName> {
    let mut passed = BTreeSet::from([key]);
    let mut joined = joined_service(project, key)?;
    // Follow a chain of services to the one that owns the network.
    while let Some(next) = self::joined_service(project, joined) {
        if !passed.insert(joined) || passed.len() > CHAIN_MAX {
            return None;
        }
        joined = next;
    }
    (joined != key && project.services.contains_key(joined)).then(|| ServiceName::new(joined))
}

/// Returns true if a service joins the network of another, or another joins its network.
pub(super) fn shares_network(project: &Project, key: &str) -> bool {
    let joins = |other: &String| main_of(project, other).is_some_and(|it| it.as_str() == key);
    main_of(project, key).is_some() || project.services.keys().any(joins)
}

/// Returns the service that `network_mode` names.
fn joined_service<'a>(project: &'a Project, key: &str) -> Option<&'a str> {
    let mode = project.services.get(key)?.network_mode.as_deref()?;
    if let Some(service) = mode.strip_prefix("service:") {
        return Some(service);
    }
    let name = mode.strip_prefix("container:")?;
    let mut services = project.services.iter();
    let is_it = |service: &Service| service.container_name.as_deref() == Some(name);
    services.find(|(_, service)| is_it(service)).map(|(key, _)| key.as_str())
}

/// Returns the service that determines the number of replicas: the main service, or the service itself.
pub(super) fn main_or_self<'a>(project: &'a Project, key: &str, own: &'a Service) -> &'a Service {
    main_of(project, key).and_then(|main| project.services.get(main.as_str())).unwrap_or(own)
}

/// Notes keys that conflict with a shared network. Returns false if the service has its own.
pub(super) fn check(scope: &mut Scope<'_>) -> bool {
    let Some(main) = main_of(scope.project, scope.key) else {
        return false;
    };
    let service = scope.service;
    let theirs = format!("it shares the network of `{main}`");
    if !service.ports.is_empty() {
        scope.refused("ports", theirs.clone(), &format!("publish them on `{main}`"));
    }
    let remedy = format!("set it on `{main}`");
    let given = [
        ("hostname", service.hostname.is_some()),
        ("domainname", service.domainname.is_some()),
        ("dns", !service.dns.is_empty()),
        ("dns_opt", !service.dns_opt.is_empty()),
        ("dns_search", !service.dns_search.is_empty()),
        ("extra_hosts", !service.extra_hosts.is_empty()),
        ("links", !service.links.is_empty()),
    ];
    for (key, _) in given.into_iter().filter(|(_, is_given)| *is_given) {
        scope.ignored(key, theirs.clone(), &remedy);
    }
    if service.container_name.as_deref().is_some_and(|name| name != scope.key) {
        let reason = format!("{theirs}, so other services only find it by the names of `{main}`");
        scope.approximated("container_name", reason, "");
    }
    let Some(led) = scope.project.services.get(main.as_str()) else { return true };
    if replica_count(service) != replica_count(led) || is_global(service) != is_global(led) {
        let reason = format!("{theirs}, and so has the same number of replicas");
        scope.approximated("deploy.replicas", reason, &remedy);
    }
    let deploy = service.deploy.as_ref();
    if deploy.is_some_and(|deploy| deploy.update_config.is_some()) {
        let reason = format!("it is replaced together with `{main}`");
        scope.ignored("deploy.update_config", reason, &remedy);
    }
    if led.depends_on.contains_key(scope.key) {
        let reason = format!("{theirs}, but `{main}` depends on it");
        let remedy = format!("remove `{}` from `depends_on` of `{main}`", scope.key);
        scope.refused("network_mode", reason, &remedy);
    }
    true
}

/// Sets the replica count of each service in a pod to that of the pod's main service.
pub(super) fn align_replicas(deployments: &mut BTreeMap<ServiceName, Deployment>) {
    let counts: BTreeMap<ServiceName, _> =
        deployments.iter().map(|(name, deployment)| (name.clone(), deployment.replicas)).collect();
    for deployment in deployments.values_mut() {
        let main = deployment.joins.as_ref();
        if let Some(replicas) = main.and_then(|main| counts.get(main)) {
            deployment.replicas = *replicas;
        }
    }
}

/// Refuses a mode that names an unknown container, or leads back to the service.
pub(super) fn refuse(scope: &mut Scope<'_>, mode: &str) {
    let chain = std::iter::successors(Some(scope.key), |key| joined_service(scope.project, key));
    let is_long = chain.take(CHAIN_MAX + 1).collect::<BTreeSet<_>>().len() > CHAIN_MAX;
    let (reason, remedy) = match mode.strip_prefix("container:") {
        _ if is_long => (
            format!("`{mode}` chains through more than {CHAIN_MAX} services"),
            "name the service that has the network",
        ),
        Some(name) => (
            format!("no service has the container name `{name}`"),
            "add the container to the project as a service, and use `service:NAME`",
        ),
        None => (format!("`{mode}` refers back to the service itself"), "use another service"),
    };
    scope.refused("network_mode", reason, remedy);
}
