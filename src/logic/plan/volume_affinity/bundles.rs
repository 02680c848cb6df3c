//! Keeps the data of an app on one host, where it can be copied at one moment. This is only a preference: constraints
//! and capacity come first, and existing data never moves for this preference.

use std::collections::BTreeSet;

use super::{DataUsers, Locations};
use crate::placement::groups::Group;
use crate::placement::peers::are_peers;
use crate::placement::schedule::place_all;
use crate::plan::Planner;
use crate::volumes::protection::is_host_path;
use muster_model::{DataOrigin, HostId, LocalData, ServiceName};

/// The work grows with the square of the number of groups, and an app with more than these needs several hosts anyway.
const GROUPS_MAX: usize = 32;

/// Groups of services that go to the same host.
struct Bundle<'m> {
    services: Vec<&'m ServiceName>,
    /// The host of the bundle's existing data.
    bound: Option<HostId>,
    /// The host that was chosen once a group had joined.
    chosen: Option<HostId>,
}

impl Planner<'_> {
    /// Assigns a host to the new data that fits beside other data of the app.
    pub(super) fn place_bundles(
        &mut self,
        all: Vec<Group<'_>>,
        data_users: &DataUsers<'_>,
        places: &mut Locations,
    ) {
        if all.len() > GROUPS_MAX {
            return;
        }
        let (mut bundles, mut new): (Vec<Bundle<'_>>, _) = (Vec::new(), Vec::new());
        for group in all {
            let hosts: BTreeSet<&HostId> =
                group.data.iter().filter_map(|data| places.get(&data.name)).collect();
            let bound = hosts.first().map(|host| (*host).clone());
            match (hosts.len(), bundles.iter_mut().find(|bundle| bundle.bound == bound)) {
                (0, _) => new.push(group.services),
                (1, Some(bundle)) => bundle.services.extend(group.services),
                (1, None) => bundles.push(Bundle { services: group.services, bound, chosen: None }),
                _ => {}
            }
        }
        for services in new {
            if !bundles.iter_mut().any(|bundle| self.join(bundle, &services, data_users)) {
                bundles.push(Bundle { services, bound: None, chosen: None });
            }
        }
        for Bundle { services, chosen, .. } in bundles {
            let Some(host) = chosen else { continue };
            for data in services.iter().flat_map(|service| &data_users[*service].data) {
                places.entry(data.name.clone()).or_insert_with(|| host.clone());
            }
        }
    }

    /// Adds services to a bundle if one host has room for all of them. Returns true if they were added.
    fn join<'m>(
        &mut self,
        bundle: &mut Bundle<'m>,
        services: &[&'m ServiceName],
        data_users: &DataUsers<'_>,
    ) -> bool {
        let has_peer = |new: &&ServiceName| {
            bundle.services.iter().any(|service| are_peers(self.revision, service, new))
        };
        if services.iter().any(has_peer) {
            return false;
        }
        let (all, view) = ([&bundle.services, services].concat(), self.view);
        let host = self.try_placing(&all, data_users, |parts, running, load| {
            let host = place_all(parts, bundle.bound.as_ref(), running, view, load);
            host.filter(|host| view.hosts[host].is_schedulable()).cloned()
        });
        // The services of a bound bundle stay with their data, whichever host they prefer.
        let placed = if bundle.bound.is_some() { services } else { &all };
        let mut named =
            placed.iter().filter_map(|it| self.named_host(&data_users[*it].target.deployment));
        let fits = host.as_ref().is_some_and(|host| named.all(|named| named == host));
        if fits {
            (bundle.services, bundle.chosen) = (all, host);
        }
        fits
    }
}

/// Returns the groups with data that is worth keeping together.
pub(super) fn persistent_groups<'m>(all: &[Group<'m>]) -> Vec<Group<'m>> {
    all.iter().filter(|group| group.data.iter().any(is_persistent)).cloned().collect()
}

fn is_persistent(data: &LocalData) -> bool {
    data.begins != DataOrigin::InMemory && !data.path.as_deref().is_some_and(is_host_path)
}
