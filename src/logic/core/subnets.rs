//! Resolves conflicts between two hosts with the same subnet: decides which one moves, and where. Two members can admit
//! hosts at the same moment without knowing about each other, for example during a partition. Does not move the host
//! itself.

use std::collections::BTreeSet;

use ipnet::Ipv4Net;

use super::Core;
use crate::addresses::subnet_from;
use muster_model::{HostFacts, HostId, Liveness};

impl Core {
    /// Returns the subnet to which this host has to move, because another live host has the same one and keeps it. The
    /// host with the higher id keeps it: packets of all other hosts already go there.
    pub fn next_subnet(&self) -> Option<Ipv4Net> {
        let own_subnet = self.facts.subnet;
        let others = || self.state.hosts().filter(|(host, _)| **host != self.me);
        let keeps = |(host, facts): (&HostId, &HostFacts)| {
            facts.subnet == own_subnet
                && self.membership.liveness(host) == Liveness::Alive
                && (!facts.yields_subnet || *host > self.me)
        };
        if !self.unsettled.is_empty() || !others().any(keeps) {
            return None;
        }
        let used: BTreeSet<Ipv4Net> = others().map(|(_, facts)| facts.subnet).collect();
        let members: Vec<&HostId> = self.alive().chain([&self.me]).collect();
        subnet_from(&self.me, &members, self.pool, &self.me, &used)
    }
}
