//! Subnets reserved for joining hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use ipnet::Ipv4Net;

use muster_model::HostId;
use muster_model::addresses::subnet_from;

/// Subnets assigned to hosts that joined here, until their own record arrives.
#[derive(Debug, Default)]
pub(crate) struct ReservedSubnets(Mutex<BTreeMap<HostId, Ipv4Net>>);

impl ReservedSubnets {
    /// Reserves a subnet for `host` that is neither in `used` nor reserved for another host. See [`subnet_from`].
    pub(super) fn reserve(
        &self,
        (giver, members): (&HostId, &[HostId]),
        pool: Ipv4Net,
        host: &HostId,
        used: &BTreeSet<Ipv4Net>,
    ) -> Option<Ipv4Net> {
        let mut allocated = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        allocated.retain(|_, subnet| !used.contains(subnet));
        let others =
            allocated.iter().filter(|(other, _)| *other != host).map(|(_, subnet)| *subnet);
        let used = used.iter().copied().chain(others).collect();
        let members: Vec<&HostId> = members.iter().collect();
        let subnet = subnet_from(giver, &members, pool, host, &used)?;
        allocated.insert(host.clone(), subnet);
        Some(subnet)
    }
}
