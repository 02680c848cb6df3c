//! Detects changes that may affect the network configuration or names. Most do not, such as the creation of a
//! container, and deriving both takes more time than everything else that a host does after a change.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::{Core, Effect, Now};
use crate::host::load::is_strained;
use crate::network::common::Previous;
use crate::network::endpoints::update_intent;
use crate::network::names::update_names;
use crate::view::{ClusterView, has_started, short_hash};
use muster_model::{
    AppName, Fact, Health, HostFacts, HostId, Liveness, Location, NameTable, NetworkIntent, Phase,
    RecordKey, ReplicaStatus, StoredKind, ZONE_LABEL,
};

/// Number of changes after which debug builds check that [`Fingerprint`] misses nothing.
const CHECK_STRIDE: u64 = 64;
/// Maximum number of superseded configurations that await confirmation.
const UNCONFIRMED_MAX: usize = 8;

/// Hashes of the data that the network configuration and names are derived from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// What may affect the endpoints and names of any app.
    shared: u64,
    /// Address blocks, which affect neither.
    blocks: u64,
    /// Plans and replicas.
    apps: BTreeMap<AppName, u64>,
}

impl Core {
    /// A new agent knows no replicas of other hosts at first, so its rules would cut them off.
    pub(super) fn release_rules(&mut self, now: Now) {
        let Some(until) = self.keep_rules_until else { return };
        let has_heard_all = self.alive().count() == self.membership.members().len();
        if now.moment >= until || has_heard_all && self.is_settled(now) {
            (self.keep_rules_until, self.published_from, self.publish_waits) = (None, None, true);
        }
    }

    /// Notes that the kernel has applied a configuration, and has thereby skipped or replaced all earlier ones.
    pub(super) fn confirm_network(&mut self, applied: &NetworkIntent, out: &mut Vec<Effect>) {
        if let Some(index) = self.unconfirmed.iter().position(|sent| **sent == *applied) {
            self.unconfirmed.drain(..=index);
            // The same rules were sent twice, so this confirmation is ambiguous. Resend them to get a new one.
            if self.unconfirmed.last().is_some_and(|wanted| **wanted == *applied) {
                out.push(Effect::Network(applied.clone()));
            }
        }
    }

    /// Updates the network configuration and DNS names. Keeps the endpoints and names of apps that have not changed.
    pub(super) fn update_network(&mut self, out: &mut Vec<Effect>) {
        let (before, input) = (self.published_from.take(), self.fingerprint());
        if before.as_ref() != Some(&input) {
            let apps = before
                .iter()
                .filter(|before| before.shared == input.shared)
                .flat_map(|it| &it.apps);
            let unchanged = apps.filter(|(app, hash)| input.apps.get(*app) == Some(hash));
            let (network, names) = self.derive_network(&unchanged.map(|(app, _)| app).collect());
            if self.network.as_deref() != Some(&network) && self.keep_rules_until.is_none() {
                self.unconfirmed.drain(..self.unconfirmed.len().saturating_sub(UNCONFIRMED_MAX));
                self.unconfirmed.push(Arc::clone(self.network.insert(Arc::new(network.clone()))));
                out.push(Effect::Network(network));
            }
            if self.names.as_deref() != Some(&names) {
                out.push(Effect::Names(Arc::clone(self.names.insert(Arc::new(names)))));
            }
        }
        self.published_from = Some(input);
        if cfg!(debug_assertions) && self.state.changes().is_multiple_of(CHECK_STRIDE) {
            let (network, names) = self.derive_network(&BTreeSet::new());
            assert_eq!(
                self.network.as_deref().unwrap_or(&network),
                &network,
                "a change was missed"
            );
            assert_eq!(self.names.as_deref(), Some(&names), "a change was missed");
        }
    }

    fn derive_network(&self, unchanged: &BTreeSet<&AppName>) -> (NetworkIntent, NameTable) {
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        let previous = Previous(self.network.as_deref().zip(Some(unchanged)));
        let mut network = update_intent(&view, self.facts.subnet, &previous);
        network.former_resolvers.clone_from(&self.former_resolvers);
        if self.state.is_removed(&self.me) {
            // A removed host would never learn that a site is gone, or has a new password.
            network.sites = <_>::default();
        }
        let previous = Previous(self.names.as_deref().zip(Some(unchanged)));
        let names = update_names(&view, network.ipv6.clone(), &previous);
        (network, names)
    }

    fn fingerprint(&self) -> Fingerprint {
        let (mut all, mut blocks) = (DefaultHasher::new(), DefaultHasher::new());
        let mut apps: BTreeMap<&AppName, u64> = BTreeMap::new();
        let mut add = |app, hash: u64| {
            let sum = apps.entry(app).or_default();
            *sum = (sum.rotate_left(5) ^ hash).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        };
        let mut last = (None, 0);
        self.facts.subnet.hash(&mut all);
        self.state.revision_hashes().for_each(|one| one.hash(&mut all));
        self.state.plans().for_each(|plan| plan.revision.hash(&mut all));
        for record in self.state.records() {
            match record.fact() {
                Some(Fact::Plan(plan)) => {
                    add(&plan.app, short_hash((&record.owner, record.version)))
                }
                // Labels may set zones.
                Some(Fact::Wanted(_)) => {
                    (&record.owner, &record.key, record.version).hash(&mut all)
                }
                // Middlewares, and who may offer them to other projects.
                Some(Fact::Stored(_) | Fact::Operator(_)) if !is_bookkeeping(&record.key) => {
                    (&record.owner, &record.key, record.version).hash(&mut all)
                }
                Some(Fact::Host(facts)) => {
                    let hash = || hash_with(|hasher| hash_host(facts, hasher));
                    (&record.owner, record.body.published(hash)).hash(&mut all);
                    facts
                        .blocks
                        .iter()
                        .for_each(|it| (&it.app, &it.network, it.subnet).hash(&mut blocks));
                }
                Some(Fact::Replicas(statuses)) => {
                    // The liveness of hosts without replicas is irrelevant. Records are sorted by owner.
                    if last.0.replace(&record.owner) != Some(&record.owner) {
                        last.1 = short_hash((&record.owner, self.reachability(&record.owner)));
                    }
                    let each = |hasher: &mut DefaultHasher| {
                        statuses.iter().for_each(|status| hash_status(status, hasher));
                    };
                    let hash = record.body.published(|| hash_with(each));
                    record.key.app().into_iter().for_each(|app| add(app, hash ^ last.1));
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
        let apps = apps.into_iter().map(|(app, hash)| (app.clone(), hash)).collect();
        Fingerprint { shared: all.finish(), blocks: blocks.finish(), apps }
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
    (facts.subnet, facts.address, &facts.own_addresses).hash(all);
    let Location { contact, anchor, unreachable: _ } = &facts.location;
    let is_strained = is_strained(facts.inventory.busy);
    (contact, anchor, &facts.name, facts.labels.get(ZONE_LABEL), is_strained, facts.ipv6).hash(all);
    facts.boot.shutting_down.hash(all);
    facts.floating.iter().for_each(|(address, status)| (address, status.role).hash(all));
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
        pull: _,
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
