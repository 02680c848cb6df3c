//! Groups hosts into zones, by their label or else by measured round trips. Pure.

use std::collections::BTreeMap;

use crate::host::load::is_strained;
use crate::view::{ClusterView, HostView};
use muster_model::{HostId, ZONE_LABEL};

/// Returns the zone of each host that has one. Hosts without a label take that of a nearby host. If none has a label,
/// the zone is named after the nearby host with the lowest id.
pub(crate) fn zones<'a>(
    hosts: &BTreeMap<&'a HostId, HostView<'a>>,
) -> BTreeMap<&'a HostId, &'a str> {
    let mut roots: BTreeMap<&HostId, &HostId> = BTreeMap::new();
    let mut labelled: BTreeMap<&HostId, &str> = BTreeMap::new();
    let mut zones = BTreeMap::new();
    // An anchor has a lower id, so it comes first.
    for (&id, host) in hosts {
        let label = host.labels().get(ZONE_LABEL).map(String::as_str);
        zones.extend(label.map(|label| (id, label)));
        let Some(anchor) = &host.facts.location.anchor else { continue };
        let root = roots.get(anchor).copied().unwrap_or(anchor);
        roots.insert(id, root);
        if let Some(label) = label {
            labelled.entry(root).or_insert(label);
        }
    }
    for (id, root) in roots {
        let name = || hosts.get(root).map(|root| root.facts.name.as_str());
        if let Some(zone) = labelled.get(root).copied().or_else(name) {
            zones.entry(id).or_insert(zone);
        }
    }
    zones
}

/// Returns the endpoints in this host's zone. Returns all of them if the zone has none, or if all their hosts are
/// overloaded and a host elsewhere is not.
pub(crate) fn prefer_nearby<T>(
    view: &ClusterView<'_>,
    mut endpoints: Vec<T>,
    host: impl Fn(&T) -> &HostId,
) -> Vec<T> {
    let Some(zone) = view.hosts.get(view.me).and_then(|me| me.zone) else { return endpoints };
    let host_view_of = |endpoint: &T| view.hosts.get(host(endpoint));
    // A host without a zone has just joined or runs an older version. Its replicas must not be left idle.
    let is_near =
        |one: &T| host_view_of(one).is_none_or(|host| host.zone.is_none_or(|other| other == zone));
    let has_room =
        |one: &T| host_view_of(one).is_some_and(|host| !is_strained(host.facts.inventory.busy));
    let near = || endpoints.iter().filter(|one| is_near(one));
    if near().any(has_room) || near().next().is_some() && !endpoints.iter().any(has_room) {
        endpoints.retain(is_near);
    }
    endpoints
}

#[cfg(test)]
mod tests;
