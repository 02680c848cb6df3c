//! Detects changes that may affect the network configuration or names. Most do not, such as the creation of a
//! container, and deriving both takes more time than everything else that a host does after a change.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::Core;
use crate::host::load::is_strained;
use crate::view::has_started;
use muster_model::{
    Fact, Health, HostFacts, HostId, Liveness, Location, Phase, RecordKey, ReplicaStatus,
    StoredKind, ZONE_LABEL,
};

impl Core {
    /// Returns a hash of the data that [`network_intent`](crate::network::endpoints::network_intent) and
    /// [`name_table`](crate::network::names::name_table) use.
    pub(super) fn published_hash(&self) -> u64 {
        let mut all = DefaultHasher::new();
        let mut last = None;
        self.facts.subnet.hash(&mut all);
        self.state.revision_hashes().for_each(|one| one.hash(&mut all));
        for record in self.state.records() {
            match record.fact() {
                // Labels may set zones.
                Some(Fact::Plan(_) | Fact::Wanted(_)) => {
                    (&record.owner, &record.key, record.version).hash(&mut all)
                }
                // Middlewares, and who may offer them to other projects.
                Some(Fact::Stored(_) | Fact::Operator(_)) if !is_bookkeeping(&record.key) => {
                    (&record.owner, &record.key, record.version).hash(&mut all)
                }
                Some(Fact::Host(facts)) => {
                    let hash = || hash_with(|hasher| hash_host(facts, hasher));
                    (&record.owner, record.body.published(hash)).hash(&mut all);
                }
                Some(Fact::Replicas(statuses)) => {
                    // The liveness of hosts without replicas is irrelevant. Records are sorted by owner.
                    if last.replace(&record.owner) != Some(&record.owner) {
                        self.reachability(&record.owner).hash(&mut all);
                    }
                    let each = |hasher: &mut DefaultHasher| {
                        statuses.iter().for_each(|status| hash_status(status, hasher));
                    };
                    (&record.owner, record.body.published(|| hash_with(each))).hash(&mut all);
                }
                Some(
                    Fact::Removed
                    | Fact::Operator(_)
                    | Fact::Measured(_)
                    | Fact::Asked(_)
                    | Fact::Provider(_)
                    | Fact::Fleet(_)
                    | Fact::Stored(_)
                    | Fact::Backups(_)
                    | Fact::Standbys(_),
                )
                | None => {}
            }
        }
        all.finish()
    }

    /// Returns what determines whether the replicas of a host receive traffic.
    fn reachability(&self, host: &HostId) -> (Liveness, bool, bool) {
        let members = &self.membership;
        (members.liveness(host), members.reaches(host), members.is_gone(host))
    }
}

fn hash_with(write: impl FnOnce(&mut DefaultHasher)) -> u64 {
    let mut hasher = DefaultHasher::new();
    write(&mut hasher);
    hasher.finish()
}

/// Returns true for stored objects that agents change often, and that configure nothing.
fn is_bookkeeping(key: &RecordKey) -> bool {
    let kinds = [StoredKind::Image, StoredKind::Alert, StoredKind::Certificate];
    matches!(key, RecordKey::Stored(key) if kinds.contains(&key.name.kind))
}

fn hash_host(facts: &HostFacts, all: &mut DefaultHasher) {
    (facts.subnet, facts.address, &facts.own_addresses, facts.blocks.len()).hash(all);
    let Location { contact, anchor, unreachable: _ } = &facts.location;
    let is_strained = is_strained(facts.inventory.busy);
    (contact, anchor, &facts.name, facts.labels.get(ZONE_LABEL), is_strained, facts.ipv6).hash(all);
    facts.boot.shutting_down.hash(all);
    facts.floating.iter().for_each(|(address, status)| (address, status.role).hash(all));
    for block in &facts.blocks {
        (&block.app, &block.network, block.subnet).hash(all);
    }
}

fn hash_status(status: &ReplicaStatus, all: &mut DefaultHasher) {
    let ReplicaStatus {
        replica,
        generation,
        spec_hash: _,
        phase,
        health,
        ready,
        addresses,
        ipv6,
        restarts,
        failures: _,
        reason: _,
        container: _,
        since: _,
        again: _,
        not_resized: _,
        exit_code: _,
        began: _,
        held: _,
        request: _,
        own_data: _,
        past,
    } = status;
    let state = (*phase == Phase::Running, *ready, has_started(status));
    let answers = (*health == Health::Healthy, *restarts == 0);
    (replica, generation, state, answers, addresses, ipv6, past.exposes).hash(all);
}

#[cfg(test)]
mod tests {

    use super::*;
    use muster_model::{Generation, ReplicaId, WallSeconds};

    fn hash_after(change: impl FnOnce(&mut ReplicaStatus)) -> u64 {
        let replica = ReplicaId { app: "shop".into(), service: "web".into(), index: 1 };
        let mut status = crate::testing::ready(replica, Generation(1), "a".to_owned());
        (status.phase, status.ready, status.since) = (Phase::Pulling, false, WallSeconds(1));
        change(&mut status);
        let mut all = DefaultHasher::new();
        hash_status(&status, &mut all);
        all.finish()
    }

    #[test]
    fn container_affects_network_and_dns_once_running() {
        let pulling = hash_after(|_| {});
        let starting = hash_after(|status| {
            (status.phase, status.since) = (Phase::Starting, WallSeconds(2));
            status.container = Some("c".to_owned());
        });
        assert_eq!(pulling, starting);
        for change in [
            (|status| status.phase = Phase::Running) as fn(&mut ReplicaStatus),
            |status| status.ready = true,
            |status| status.failures = 1,
            |status| status.restarts = 1,
            |status| status.health = Health::Healthy,
            |status| status.generation = Generation(2),
            |status| _ = status.addresses.insert("default".into(), [10, 208, 0, 70].into()),
        ] {
            assert_ne!(pulling, hash_after(change));
        }
    }
}
