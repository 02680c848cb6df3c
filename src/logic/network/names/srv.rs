//! SRV records for the ports of services.

use std::collections::{BTreeMap, BTreeSet};

use super::{Deployments, forms, replica_name, shared_networks};
use crate::network::endpoints::ready;
use crate::view::ClusterView;
use muster_model::hostnames::dns_safe_name;
use muster_model::{Deployment, Protocol, Scope};

/// Maximum number of named ports of a service. Compose files with more usually expose a range.
const PORTS_MAX: usize = 64;

/// Adds SRV records with the names of the ready replicas under `_PORT._PROTOCOL.SERVICE`. Ports have no names in
/// Compose files, so their numbers are used (RFC 2782).
pub(super) fn add_srv_records(
    view: &ClusterView<'_>,
    scope: &Scope,
    deployments: &Deployments<'_>,
) -> BTreeMap<String, BTreeSet<(String, u16)>> {
    let mut all: BTreeMap<String, BTreeSet<(String, u16)>> = BTreeMap::new();
    let app = &scope.app;
    for (service, deployment) in deployments {
        let Some((network, _)) = shared_networks(scope, deployment).next() else { continue };
        let replicas = ready(view, app, service, network);
        // One-off containers have no numbered names.
        let replicas = replicas.filter(|(a, _)| a.replica.service == **service);
        let replicas: Vec<String> =
            replicas.map(|(a, _)| replica_name(app, service, a.replica.index)).collect();
        let service = dns_safe_name(service);
        for (port, protocol) in ports(deployment).into_iter().take(PORTS_MAX) {
            let replicas: BTreeSet<(String, u16)> =
                replicas.iter().map(|replica| (replica.clone(), port)).collect();
            for full in forms(&format!("_{port}._{}.{service}", protocol.as_str()), app) {
                all.insert(full, replicas.clone());
            }
        }
    }
    all
}

/// Returns the ports on which a deployment's containers listen, according to the Compose file.
fn ports(deployment: &Deployment) -> BTreeSet<(u16, Protocol)> {
    let published = deployment.ports.iter().map(|port| (port.target, port.protocol));
    let exposed = deployment.container.expose.iter().filter_map(|text| {
        let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol = Protocol::ALL.into_iter().find(|p| p.as_str() == protocol)?;
        Some((port.parse().ok()?, protocol))
    });
    published.chain(exposed).collect()
}
