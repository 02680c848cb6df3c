//! Assigns service addresses.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::targets::Targets;
use crate::addresses::service_address;
use crate::view::ClusterView;
use muster_model::{AppName, EndpointMode, ServiceAddress};

/// Each service has one address per network for the lifetime of the app.
pub(super) fn allocate(
    view: &ClusterView<'_>,
    app: &AppName,
    targets: &Targets<'_>,
    before: &[ServiceAddress],
) -> Vec<ServiceAddress> {
    let mut addresses = Vec::new();
    let mut used: BTreeSet<Ipv4Addr> = BTreeSet::new();
    // Two apps created on different sides of a partition may have the same address: the first by name keeps it.
    let mut lost: BTreeSet<Ipv4Addr> = BTreeSet::new();
    for (other, plan) in &view.plans {
        let theirs = plan.addresses.iter().map(|address| address.address);
        used.extend(theirs.clone());
        if *other < app {
            lost.extend(theirs);
        }
    }
    for (service, target) in targets {
        if target.deployment.endpoint_mode == EndpointMode::Dnsrr {
            continue;
        }
        for network in target.deployment.networks.keys() {
            let known = before.iter().find(|a| a.service == **service && a.network == *network);
            if let Some(known) = known.filter(|known| !lost.contains(&known.address)) {
                addresses.push(known.clone());
                continue;
            }
            let parts = [app.as_str(), network.as_str(), service.as_str()];
            if let Some(address) = service_address(view.pool, &parts, &used) {
                used.insert(address);
                addresses.push(ServiceAddress {
                    network: network.clone(),
                    service: (*service).clone(),
                    address,
                });
            }
        }
    }
    addresses
}
