//! Selects the host for a replica: filters reject unsuitable hosts with a reason, then a score ranks the others.
//! Stateless, so the same input always gives the same host.

mod colocation;
#[cfg(test)]
mod device_tests;
mod devices;
mod load;
mod ranking;

use std::collections::BTreeMap;

pub(crate) use self::colocation::place_all;
pub use self::colocation::{Part, place_together};
use self::load::{HostLoad, host_ports, service_key};
pub use self::load::{Load, Refusal};
pub use self::ranking::Ranking;
use super::hardware::{is_on_lan, lacks_device};
use crate::view::{ClusterView, HostView};
use muster_model::{
    Architecture, Availability, Constraint, Deployment, Filter, HostId, Liveness, Protocol,
    ReplicaId, Waiting, ZONE_ATTRIBUTE, architecture_of, platform_fits,
};

/// A scheduling request.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// Id of the replica.
    pub replica: &'a ReplicaId,
    /// The replica's deployment.
    pub deployment: &'a Deployment,
    /// The only host that has the replica's data, if any.
    pub pinned: Option<&'a HostId>,
    /// The replica's current host, which is preferred because it already has the image.
    pub current: Option<&'a HostId>,
}

/// The only attribute that is compared case-insensitively and with aliases.
const ARCHITECTURE: &str = "node.platform.arch";

/// Maximum number of rejected hosts to list by name.
const LISTED_HOSTS_MAX: usize = 3;

/// Hosts rejected by each filter: their number, and their names if there are few.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rejections {
    /// Number of hosts.
    pub counts: BTreeMap<Filter, u32>,
    names: BTreeMap<Filter, Vec<String>>,
}

impl Rejections {
    /// Collects the rejections of all live hosts.
    fn of(request: Request<'_>, view: &ClusterView<'_>, load: &Load) -> Self {
        let mut all = Self::default();
        let service = service_key(request.replica);
        for (host, host_view) in view.hosts.iter().filter(|(_, h)| h.liveness == Liveness::Alive) {
            if let Some(filter) = reject_request(request, &service, host, host_view, load) {
                all.add(filter, &host_view.facts.name);
            }
        }
        all
    }

    /// Creates the result for a filter that rejected every live host.
    pub fn everywhere(filter: Filter, view: &ClusterView<'_>) -> Self {
        let mut all = Self::default();
        for host in view.hosts.values().filter(|host| host.liveness == Liveness::Alive) {
            all.add(filter, &host.facts.name);
        }
        all
    }

    fn add(&mut self, filter: Filter, name: &str) {
        *self.counts.entry(filter).or_default() += 1;
        let names = self.names.entry(filter).or_default();
        // One more than the limit shows that there are too many.
        if names.len() <= LISTED_HOSTS_MAX {
            names.push(name.to_owned());
        }
    }
}

impl From<Rejections> for Waiting {
    fn from(Rejections { counts, mut names }: Rejections) -> Self {
        names.retain(|_, names| names.len() <= LISTED_HOSTS_MAX);
        names.values_mut().for_each(|names| names.sort());
        Self::NoHostFits { rejected: counts, hosts: names }
    }
}

/// Returns the best host, or which hosts each filter rejected.
pub fn place<'a>(
    request: Request<'_>,
    view: &ClusterView<'a>,
    load: &Load,
) -> Result<&'a HostId, Rejections> {
    let refusal = || Rejections::of(request, view, load);
    let service = service_key(request.replica);
    if let Some(rejections) = load.refusal(&service, request.current.is_some()) {
        return Err(rejections.clone());
    }
    if let Some(pinned) = request.pinned {
        let (host, host_view) = view.hosts.get_key_value(pinned).ok_or_else(refusal)?;
        let fits = host_view.liveness == Liveness::Alive
            && (load.has_reservation(host, request.replica)
                || reject_request(request, &service, host, host_view, load).is_none());
        return fits.then_some(*host).ok_or_else(refusal);
    }
    let mut ranking = Ranking::new(view, request.replica, request.deployment, load);
    ranking.best(view, request.deployment, load, request.current).ok_or_else(refusal)
}

/// Returns true if another live host could run a replica for which its own is unsuitable.
pub fn has_room_elsewhere(request: Request<'_>, view: &ClusterView<'_>, load: &Load) -> bool {
    let service = service_key(request.replica);
    view.hosts.iter().any(|(host, host_view)| {
        host_view.liveness == Liveness::Alive
            && !host_view.facts.disk_full
            && request.current != Some(host)
            && reject_request(request, &service, host, host_view, load).is_none()
    })
}

/// Returns true if a host can run one more replica of a deployment.
pub fn fits(request: Request<'_>, host: &HostId, view: &HostView<'_>, load: &Load) -> bool {
    rejection(request, host, view, load).is_none()
}

/// Returns why a host cannot run one more replica of a deployment.
pub fn rejection(
    request: Request<'_>,
    host: &HostId,
    view: &HostView<'_>,
    load: &Load,
) -> Option<Filter> {
    reject_request(request, &service_key(request.replica), host, view, load)
}

/// Returns the first filter that rejects a host.
fn reject_request(
    request: Request<'_>,
    service: &str,
    host: &HostId,
    view: &HostView<'_>,
    load: &Load,
) -> Option<Filter> {
    if request.pinned.is_some_and(|pinned| pinned != host) {
        return Some(Filter::Data);
    }
    // A replica with data on a drained host is replaced there, but no other replica starts there.
    let held = request.pinned.is_some() && request.current == Some(host);
    if !view.is_schedulable() && !held {
        return Some(Filter::Availability);
    }
    reject((request.deployment, service), host, view, load)
}

/// Returns the first filter that rejects a host, except for draining.
fn reject(
    (deployment, service): (&Deployment, &str),
    host: &HostId,
    view: &HostView<'_>,
    load: &Load,
) -> Option<Filter> {
    reject_with_load((deployment, service), host, view, (load.on(host), load.brake))
}

/// Like [`reject`], for a host with the given load, and optionally with the limits after a mass failure.
fn reject_with_load(
    (deployment, service): (&Deployment, &str),
    host: &HostId,
    view: &HostView<'_>,
    (carried, brake): (&HostLoad, bool),
) -> Option<Filter> {
    if let Some(filter) = reject_static(deployment, host, view) {
        return Some(filter);
    }
    let (placement, facts) = (&deployment.placement, view.facts);
    if placement.max_replicas_per_host.is_some_and(|most| carried.of_service(service) >= most) {
        return Some(Filter::MaxReplicasPerHost);
    }
    let braked = brake && carried.assumed_memory(deployment) > facts.capacity.memory;
    if braked || !carried.has_capacity(deployment, facts.capacity) {
        return Some(Filter::Resources);
    }
    if !carried.has_resources(deployment, view) {
        return Some(Filter::GenericResources);
    }
    if carried.has_port_conflict(deployment) || lost_port(deployment, view).is_some() {
        return Some(Filter::Ports);
    }
    carried.grant(deployment, view).is_none().then_some(Filter::Devices)
}

/// Returns the first filter that rejects a host independently of its load.
pub(crate) fn reject_static(
    deployment: &Deployment,
    host: &HostId,
    view: &HostView<'_>,
) -> Option<Filter> {
    let (placement, facts) = (&deployment.placement, view.facts);
    if facts.engine_version.is_empty() {
        return Some(Filter::Engine);
    }
    let is_for = |wanted: &String| platform_fits(wanted, &facts.platform);
    let offered = &placement.offered;
    if !placement.platform.iter().all(is_for) || !(offered.is_empty() || offered.iter().any(is_for))
    {
        return Some(Filter::Platform);
    }
    // Older agents pass templates and references to secrets on as they are. They would not understand a new filter.
    let has_secrets = || deployment.containers().any(|spec| !spec.secret_variables.is_empty());
    let is_too_old = deployment.container.templates.is_some() && !facts.templates
        || !facts.secret_variables && has_secrets();
    if is_too_old
        || !meets_constraints(deployment, host, view)
        || !is_on_lan(deployment, host, facts)
    {
        return Some(Filter::Constraints);
    }
    if lacks_device(deployment, facts) {
        return Some(Filter::Devices);
    }
    if !placement.shared.values().all(|hosts| hosts.contains(host)) {
        return Some(Filter::Data);
    }
    if facts.inventory.no_pids_limit && deployment.container.resources.pids_limit.is_some() {
        return Some(Filter::Pids);
    }
    (cpu_limit(deployment) > Some(facts.capacity.cpu_millis)).then_some(Filter::Resources)
}

/// Returns the highest CPU limit among the containers of a replica, in thousandths. Docker rejects containers with a
/// higher limit than the host's number of CPUs.
fn cpu_limit(deployment: &Deployment) -> Option<u64> {
    deployment.containers().filter_map(|spec| spec.resources.cpu_limit_millis).max()
}

/// Returns a host port of a replica that is used by a program outside of muster.
pub fn lost_port(deployment: &Deployment, view: &HostView<'_>) -> Option<(u16, Protocol)> {
    let taken = &view.facts.inventory.taken_ports;
    host_ports(deployment).find(|port| taken.contains(port))
}

/// Returns true if a host is under high load. Only considered for new replicas, and never a reason to move existing
/// replicas.
pub fn is_strained(view: &HostView<'_>) -> bool {
    crate::host::load::is_strained(view.facts.inventory.busy)
}

/// Returns why a replica has to leave its host: the host is drained, or its labels no longer satisfy the constraints.
/// Missing resources are no reason to move.
pub fn unfit(deployment: &Deployment, host: &HostId, view: &HostView<'_>) -> Option<Filter> {
    if view.availability() == Availability::Drain {
        return Some(Filter::Availability);
    }
    // A host without a working Docker has not reported its properties.
    let is_known = !view.facts.engine_version.is_empty();
    let only = deployment.placement.lan.as_ref().and_then(|lan| lan.host.as_ref());
    let fits = meets_constraints(deployment, host, view) && only.is_none_or(|only| only == host);
    (is_known && !fits).then_some(Filter::Constraints)
}

pub(crate) fn meets_constraints(
    deployment: &Deployment,
    host: &HostId,
    view: &HostView<'_>,
) -> bool {
    let mut constraints = deployment.placement.constraints.iter();
    constraints.all(|constraint| meets_constraint(constraint, host, view))
}

/// Evaluates a constraint in Docker Swarm's syntax with `node.*` attributes.
pub fn meets_constraint(constraint: &Constraint, host: &HostId, view: &HostView<'_>) -> bool {
    let value = attribute(&constraint.attribute, host, view).unwrap_or_default();
    let is_equal = if constraint.attribute == ARCHITECTURE {
        let wanted = Architecture::new(&constraint.value);
        architecture_of(&view.facts.platform).is_some_and(|is| is.is_like(&wanted))
    } else {
        value.eq_ignore_ascii_case(&constraint.value)
    };
    is_equal == constraint.equal
}

/// Returns an attribute of a host for constraints and preferences.
fn attribute<'v>(name: &str, host: &'v HostId, view: &HostView<'v>) -> Option<&'v str> {
    let facts = view.facts;
    let mut platform = facts.platform.split('/');
    match name {
        "node.id" => Some(host.as_str()),
        "node.hostname" => Some(&facts.name),
        // Every muster host has the capabilities of a Swarm manager.
        "node.role" => Some("manager"),
        ZONE_ATTRIBUTE => view.zone,
        "node.platform.os" => platform.next(),
        ARCHITECTURE => platform.nth(1),
        _ => {
            let (labels, key) = match name.strip_prefix("node.labels.") {
                Some(key) => (view.labels(), key),
                None => (&facts.inventory.engine_labels, name.strip_prefix("engine.labels.")?),
            };
            labels.get(key).map(String::as_str)
        }
    }
}

#[cfg(test)]
mod tests;
