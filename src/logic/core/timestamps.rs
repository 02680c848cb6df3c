//! Records since when replicas are ready or moving, and since when hosts have no connection to their engine.

use super::Core;
use crate::network::common::compact;
use crate::view::{Watched, short_hash};
use muster_model::{Fact, HostId, Liveness, Moment};

impl Core {
    /// Records since when each replica is ready.
    pub(super) fn track_ready(&mut self, now: Moment) {
        // As in `ClusterView::statuses`.
        let counts = |owner: &HostId| self.membership.liveness(owner) != Liveness::Dead;
        self.watched.ready.retain(|owner, _| counts(owner));
        let (n_hosts, mut entries) = (self.watched.ready.len(), Vec::new());
        for (owner, written) in self.state.written().filter(|(owner, _)| counts(owner)) {
            let ready = self.watched.ready.entry(owner.clone()).or_default();
            // There may be thousands of replicas, but most changes affect only a few hosts.
            if ready.written == written {
                continue;
            }
            ready.written = written;
            entries.clear();
            for (_, fact) in self.state.facts_of(owner) {
                let Fact::Replicas(statuses) = fact else { continue };
                for status in statuses.iter().filter(|status| status.ready) {
                    let key = short_hash((&status.replica, status.generation));
                    let spec = short_hash(&status.spec_hash);
                    let since = ready.get(key).filter(|(_, known)| *known == spec);
                    let since = since.map_or(now, |(since, _)| *since);
                    entries.push((key, (since, spec)));
                }
            }
            entries.sort_unstable();
            ready.since = entries.as_slice().into();
        }
        if self.watched.ready.len() > n_hosts {
            self.watched.ready = compact(std::mem::take(&mut self.watched.ready));
        }
    }

    /// Records since when replicas are moving to other hosts, and since when moves are blocked.
    pub(super) fn track_moves(&mut self, now: Moment) {
        let before = std::mem::take(&mut self.watched);
        let (ready, engine_away) = (before.ready, before.engine_away);
        let mut after = Watched { ready, engine_away, leases: before.leases, ..Watched::default() };
        for plan in self.state.plans() {
            for (new, _) in plan.moves() {
                let key = (new.replica.clone(), new.generation);
                let since = before.moving.get(&key).copied().unwrap_or(now);
                after.moving.insert(key, since);
            }
            let all = plan.setbacks.iter().flat_map(|(service, hosts)| {
                hosts.iter().map(move |(host, setback)| (service, host, setback.times))
            });
            for (service, host, times) in all {
                let key = (plan.app.clone(), service.clone(), host.clone(), times);
                let since = before.set_back.get(&key).copied().unwrap_or(now);
                after.set_back.insert(key, since);
            }
        }
        self.watched = after;
    }

    /// Records since when hosts have no connection to their engine.
    pub(super) fn track_engines(&mut self, now: Moment) {
        let before = std::mem::take(&mut self.watched.engine_away);
        for (host, facts) in self.state.hosts() {
            if facts.engine_version.is_empty() {
                let since = before.get(host).copied().unwrap_or(now);
                self.watched.engine_away.insert(host.clone(), since);
            }
        }
    }
}
