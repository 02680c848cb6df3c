//! Derives what Docker sockets show of the cluster (`x-docker-api`). Knows nothing of Docker's JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use muster_model::catalog::{Catalog, EngineLocation, Entry, EntryState};
use muster_model::{
    Assignment, Deployment, DockerSocket, Health, Held, Phase, Plan, ReplicaId, ReplicaStatus,
    sha256_hex,
};

/// Draining time behind a proxy that reads a socket. Traefik applies at most one change every 2 s.
const PROXY_DRAIN: Duration = Duration::from_secs(3);
/// Maximum number of ports to show per container. More are a range.
const PORTS_MAX: usize = 64;

/// Returns how long any container keeps running after it has left the catalog.
pub(crate) fn drain_min(view: &ClusterView<'_>) -> Duration {
    let mut revisions = view.plans.keys().filter_map(|app| view.state.winner(app));
    let has_reader = revisions.any(|revision| {
        revision.deployments.values().any(|it| it.container.docker_socket(&revision.app).is_some())
    });
    if has_reader { PROXY_DRAIN } else { Duration::ZERO }
}

/// Returns the sockets that replicas on this host need.
pub fn sockets(view: &ClusterView<'_>) -> BTreeSet<DockerSocket> {
    view.plans
        .values()
        .flat_map(|plan| local_sockets(view, plan))
        .map(|(_, socket)| socket)
        .collect()
}

/// Returns true if a replica on this host mounts one of the [`sockets`].
pub fn needs_socket(view: &ClusterView<'_>, replica: &ReplicaId) -> bool {
    let plan = view.plans.get(&replica.app);
    plan.is_some_and(|plan| local_sockets(view, plan).iter().any(|(user, _)| *user == replica))
}

fn local_sockets<'p>(view: &ClusterView<'_>, plan: &'p Plan) -> Vec<(&'p ReplicaId, DockerSocket)> {
    let mut sockets = Vec::new();
    for assignment in plan.assignments.iter().chain(&plan.away).filter(|it| it.host == *view.me) {
        let Some(deployment) = spec_of(view.state, plan, assignment) else { continue };
        let mounted = deployment.containers().filter_map(|it| it.docker_socket(&plan.app));
        sockets.extend(mounted.map(|socket| (&assignment.replica, socket)));
    }
    sockets
}

/// Returns the catalog of this host. Callers cache it until the state or the membership changes.
pub fn catalog(view: &ClusterView<'_>) -> Catalog {
    let replicas = view.plans.values().flat_map(|plan| {
        let present = plan.assignments.iter().filter(|assignment| !view.is_gone(&assignment.host));
        present.filter_map(|assignment| entry(view, plan, assignment))
    });
    Catalog { sockets: sockets(view), replicas: replicas.collect() }
}

fn entry(view: &ClusterView<'_>, plan: &Plan, assignment: &Assignment) -> Option<(String, Entry)> {
    let (status, host) = (view.last_status(assignment)?, view.hosts.get(&assignment.host)?.facts);
    let (name, deployment) = (status.container.clone()?, spec_of(view.state, plan, assignment)?);
    // The oldest release reports no ids.
    let id = status.past.id.clone().unwrap_or_else(|| sha256_hex(name.as_bytes()));
    let ports: Vec<_> = deployment.ports.iter().take(PORTS_MAX).cloned().collect();
    let exposed = (ports.iter().map(|port| format!("{}/{}", port.target, port.protocol.as_str())))
        .chain(deployment.container.expose.iter().take(PORTS_MAX).cloned())
        .chain(status.past.exposes.map(|port| format!("{port}/tcp")));
    let entry = Entry {
        app: plan.app.clone(),
        name,
        engine: match assignment.host == *view.me {
            true => EngineLocation::Local,
            false if host.docker_api => EngineLocation::Remote(assignment.host.clone()),
            false => EngineLocation::Unsupported,
        },
        image: deployment.container.image.clone(),
        labels: labels(view, plan, assignment, &deployment),
        public_labels: None,
        state: state(status, view.serves(assignment) && !view.accepts_connections(assignment)),
        health: health(view, plan, assignment, status),
        networks: networks(view, assignment, &deployment, status)?,
        exposed: exposed.collect(),
        ports,
        restarts: status.restarts,
        created: status.past.created,
        started: status.began.or((status.phase == Phase::Running).then_some(status.since)),
        ended: status.past.ended,
    };
    Some((id, entry))
}

fn state(status: &ReplicaStatus, is_superseded: bool) -> EntryState {
    match (status.phase, status.exit_code) {
        _ if status.held == Some(Held::Paused) => EntryState::Paused,
        (Phase::Running, _) if !is_superseded => EntryState::Running,
        (Phase::Running | Phase::Stopping, _) => EntryState::Removing,
        (Phase::Pending | Phase::Pulling | Phase::Starting, None) => EntryState::Created,
        (_, code) => EntryState::Exited(code.unwrap_or_default()),
    }
}

/// Proxies skip containers that are not healthy, so readiness is reported as health.
fn health(
    view: &ClusterView<'_>,
    plan: &Plan,
    assignment: &Assignment,
    status: &ReplicaStatus,
) -> Health {
    // As with service addresses, a replica on a suspected host is better than none.
    let mut siblings = plan.of_service(&assignment.replica.service).iter();
    let serves =
        view.serves(assignment) || view.served(assignment) && !siblings.any(|it| view.serves(it));
    match status.health {
        Health::None if serves => Health::None,
        _ if serves => Health::Healthy,
        _ if view.served(assignment) => Health::Unhealthy,
        Health::Unhealthy => Health::Unhealthy,
        Health::None | Health::Starting | Health::Healthy => Health::Starting,
    }
}

fn labels(
    view: &ClusterView<'_>,
    plan: &Plan,
    assignment: &Assignment,
    deployment: &Deployment,
) -> BTreeMap<String, String> {
    let (replica, mut labels) = (&assignment.replica, deployment.container.labels.clone());
    let host = view.hosts.get(&assignment.host).map(|host| (&assignment.host, host.facts));
    if let Some(values) = deployment.template_values(&plan.app, replica.index, host) {
        labels.values_mut().for_each(|value| *value = values.fill(value).into_owned());
    }
    let run = plan.run(replica);
    let own = [
        ("com.docker.compose.project", plan.app.to_string()),
        ("com.docker.compose.service", run.map_or(&replica.service, |run| &run.of).to_string()),
        ("com.docker.compose.container-number", replica.index.to_string()),
        ("com.docker.compose.oneoff", if run.is_some() { "True" } else { "False" }.to_owned()),
        ("muster.host", view.host_name(&assignment.host)),
    ];
    labels.extend(own.map(|(key, value)| (key.to_owned(), value)));
    labels
}

fn networks(
    view: &ClusterView<'_>,
    assignment: &Assignment,
    deployment: &Deployment,
    status: &ReplicaStatus,
) -> Option<BTreeMap<String, Option<Ipv4Addr>>> {
    if deployment.container.uses_host_network() {
        let address = match view.hosts.get(&assignment.host)?.facts.address.ip() {
            IpAddr::V4(address) if assignment.host != *view.me => Some(address),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        };
        return Some(BTreeMap::from([("host".to_owned(), address)]));
    }
    let revision = view.state.revision(&assignment.replica.app, &assignment.revision)?;
    let networks = deployment.networks.keys().filter_map(|key| {
        Some((
            revision.networks.get(key)?.common_name().to_owned(),
            status.addresses.get(key).copied(),
        ))
    });
    Some(networks.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, bind, deployment, mounting, revision};

    #[test]
    fn only_replicas_that_mount_a_socket_need_one() {
        let mut proxy = mounting(&[bind("/run/docker.sock")]);
        proxy.container.set_docker_socket(&DockerSocket::Cluster);
        let cluster =
            Cluster::running(1, revision(1, &[("proxy", proxy), ("web", deployment("web", 1))]));
        let needs = |it: &Assignment| cluster.look(|view| needs_socket(view, &it.replica));
        assert_eq!(Vec::from_iter(cluster.current().assignments.iter().map(needs)), [true, false]);
    }
}
