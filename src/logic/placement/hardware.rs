//! Whether a host has the device files and the LAN that a service needs. See `schedule::devices` for GPUs, which are
//! assigned to one replica at a time.

use std::net::IpAddr;

use ipnet::Ipv4Net;

use crate::view::ClusterView;
use muster_model::{Deployment, HostFacts, HostId, LanAttachment, clean_path, is_reported_device};

/// Returns the paths in `devices` that not every host has.
pub(crate) fn device_paths(deployment: &Deployment) -> impl Iterator<Item = String> {
    let devices = deployment.containers().flat_map(|container| &container.devices);
    devices.map(|(path, ..)| clean_path(path)).filter(|path| is_reported_device(path))
}

/// Returns a path in `devices` that a host is known not to have.
pub(crate) fn missing_device(deployment: &Deployment, host: &HostFacts) -> Option<String> {
    let present = host.inventory.device_paths.as_ref()?;
    device_paths(deployment).find(|path| !present.contains(path))
}

/// Returns true if a container cannot start on a host for lack of a device. Privileged ones start without it.
pub(crate) fn lacks_device(deployment: &Deployment, host: &HostFacts) -> bool {
    !deployment.container.privileged && missing_device(deployment, host).is_some()
}

/// Returns true if a host can connect a service to all of its `macvlan` and `ipvlan` networks.
pub(crate) fn is_on_lan(deployment: &Deployment, id: &HostId, host: &HostFacts) -> bool {
    let mut placement = deployment.placement.lan.iter();
    deployment.container.lans.values().all(|lan| has_parent(lan, host))
        && placement.all(|placement| {
            placement.host.as_ref().is_none_or(|only| only == id)
                && placement.subnets.iter().all(|subnet| is_in_subnet(*subnet, host))
        })
}

pub(super) fn has_parent(lan: &LanAttachment, host: &HostFacts) -> bool {
    let (parent, inventory) = (lan.network.parent(), &host.inventory);
    // Docker creates the VLAN `eth0.20` itself.
    let trunk = parent.split_once('.').map_or(parent, |(trunk, _)| trunk);
    [parent, trunk].iter().any(|name| inventory.interfaces.contains(*name))
        || lan.external.as_ref().is_some_and(|name| inventory.lans.contains_key(name))
}

/// Returns true if a host has an address in a subnet, or a user has created a network for it there.
pub(super) fn is_in_subnet(subnet: Ipv4Net, host: &HostFacts) -> bool {
    has_address_in(subnet, host)
        || host.inventory.lans.values().any(|lan| lan.subnets().any(|own| own == subnet))
}

pub(super) fn has_address_in(subnet: Ipv4Net, host: &HostFacts) -> bool {
    host.own_addresses.iter().flatten().any(|address| subnet.contains(address))
        || matches!(host.address.ip(), IpAddr::V4(address) if subnet.contains(&address))
}

/// Returns a device of a service if no host has all of them.
pub fn unavailable_device(view: &ClusterView<'_>, deployment: &Deployment) -> Option<String> {
    let missing = view.hosts.values().map(|host| missing_device(deployment, host.facts));
    missing.collect::<Option<Vec<_>>>()?.pop()
}
