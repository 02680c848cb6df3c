//! Networks after the host has received another subnet.

use std::net::Ipv4Addr;

use super::FakeHost;
use crate::EngineError;
use muster_model::Subnets;

impl FakeHost {
    /// Like [`Engine::adapt_networks`](crate::Engine::adapt_networks). Its networks work with every version.
    pub fn adapt_networks(&mut self, subnets: &Subnets) -> Result<(), EngineError> {
        self.check()?;
        for (name, network) in &mut self.networks {
            let (before, after) = (network.subnet, subnets.place(network.subnet));
            network.subnet = after;
            let held = self.containers.values_mut().filter_map(|c| c.addresses.get_mut(name));
            for address in held {
                let offset = u32::from(*address) - u32::from(before.network());
                *address = Ipv4Addr::from(u32::from(after.network()) + offset);
            }
        }
        Ok(())
    }
}
