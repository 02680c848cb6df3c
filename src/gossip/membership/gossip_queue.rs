//! Tracks which membership updates still have to be sent, and how often.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use muster_model::HostId;

/// Updates to send with probes (SWIM 4.1). Those sent least often come first. Selecting a few must not require sorting
/// all of them.
#[derive(Debug, Clone, Default)]
pub(super) struct GossipQueue {
    /// How often each update still has to be sent.
    transmits_left: BTreeMap<HostId, u32>,
    /// The same in sending order.
    order: BTreeSet<(Reverse<u32>, HostId)>,
}

impl GossipQueue {
    /// Schedules an update about `host` to be sent this many times.
    pub(super) fn insert(&mut self, host: &HostId, transmits: u32) {
        self.remove(host);
        if transmits > 0 {
            self.transmits_left.insert(host.clone(), transmits);
            self.order.insert((Reverse(transmits), host.clone()));
        }
    }

    /// Returns true if there is an update about `host` to send.
    pub(super) fn contains(&self, host: &HostId) -> bool {
        self.transmits_left.contains_key(host)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn remove(&mut self, host: &HostId) {
        if let Some(transmits) = self.transmits_left.remove(host) {
            self.order.remove(&(Reverse(transmits), host.clone()));
        }
    }

    /// Only keeps updates about these hosts.
    pub(super) fn retain(&mut self, keep: impl Fn(&HostId) -> bool) {
        self.transmits_left.retain(|host, _| keep(host));
        self.order.retain(|(_, host)| keep(host));
    }

    /// Returns at most this many updates for a probe, starting with the one about its recipient.
    pub(super) fn take(&mut self, to: &HostId, max: usize) -> Vec<HostId> {
        let first = self
            .transmits_left
            .get_key_value(to)
            .map(|(host, transmits)| (Reverse(*transmits), host.clone()));
        let others = self.order.iter().filter(|(_, host)| host != to);
        let taken: Vec<_> = first.into_iter().chain(others.cloned()).take(max).collect();
        for (Reverse(transmits), host) in &taken {
            self.insert(host, transmits - 1);
        }
        taken.into_iter().map(|(_, host)| host).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(name: &str) -> HostId {
        HostId::new(name)
    }

    #[test]
    fn recipient_comes_first_then_least_sent_updates() {
        let mut spread = GossipQueue::default();
        for (name, transmits) in [("a", 1), ("b", 3), ("c", 2), ("d", 2)] {
            spread.insert(&host(name), transmits);
        }
        let mut take = |to: &str| spread.take(&host(to), 2);
        assert_eq!(take("a"), [host("a"), host("b")]);
        assert_eq!(take("x"), [host("b"), host("c")]);
        assert_eq!(take("c"), [host("c"), host("d")]);
        assert_eq!(take("x"), [host("b"), host("d")]);
        assert_eq!(take("x"), []);
    }

    #[test]
    fn newer_update_resets_the_transmit_count() {
        let mut spread = GossipQueue::default();
        spread.insert(&host("a"), 1);
        spread.insert(&host("a"), 2);
        spread.insert(&host("b"), 2);
        spread.remove(&host("b"));
        let transmits = std::iter::from_fn(|| spread.take(&host("x"), 9).pop());
        assert_eq!(transmits.count(), 2);
    }
}
