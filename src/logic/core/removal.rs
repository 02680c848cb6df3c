//! Hosts that were permanently removed from the cluster.

use super::{Core, Effect};
use muster_model::{Fact, HostId, RecordKey, StoreWrite};

impl Core {
    /// Returns the state that this host would have if another one were removed from the cluster.
    #[must_use]
    pub fn without(&self, host: &HostId) -> Self {
        let mut after = self.clone();
        after.state.write(RecordKey::Removed(host.clone()), &Fact::Removed);
        after.membership.remove(host);
        after
    }

    /// Removes all data about a removed host.
    pub(super) fn purge_host(&mut self, host: &HostId, out: &mut Vec<Effect>) {
        self.membership.remove(host);
        if *host == self.me {
            // It is this host, which the others now ignore.
            let others: Vec<HostId> = self.membership.members().keys().cloned().collect();
            for other in others {
                self.membership.remove(&other);
            }
        }
        let write = StoreWrite::ForgetPeer { host: host.clone() };
        out.push(Effect::Persist { write, durable: false });
    }
}
