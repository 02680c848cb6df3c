//! Removes the networks of removed apps, and reports those that Docker keeps.

use std::collections::BTreeMap;

use super::operation::{Operation, OperationId};
use super::{HostMachine, KnownApp, Target};
use muster_model::{AppName, Intent, Moment};

/// Number of failed removals after which a network counts as stuck. With backoff, they take about 3 s.
const STUCK_THRESHOLD: u32 = 6;

impl HostMachine {
    /// Removes the networks of removed apps, once their containers are gone.
    pub(super) fn remove_networks(
        &mut self,
        now: Moment,
        known: &BTreeMap<AppName, KnownApp>,
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        for (name, app) in self.seen.networks.clone() {
            let is_removed = known.get(&app).is_some_and(|known| known.intent != Intent::Run);
            if is_removed && !self.has_containers(&app) {
                self.remove_object(now, key(&name), Operation::RemoveNetwork { name }, out);
            } else {
                self.refused.remove(&Target::Object(key(&name)));
            }
        }
    }

    /// Returns the networks whose removal keeps failing. Either a container outside of muster is attached, or Docker
    /// counts an endpoint that no longer exists, which lasts until it restarts.
    pub fn stuck_networks(&self) -> BTreeMap<String, AppName> {
        let is_stuck = |name: &str| {
            let refused = self.refused.get(&Target::Object(key(name)));
            refused.is_some_and(|(failures, _)| *failures >= STUCK_THRESHOLD)
        };
        self.seen.networks.iter().filter(|(name, _)| is_stuck(name)).cloned().collect()
    }
}

fn key(network: &str) -> String {
    format!("n/{network}")
}
