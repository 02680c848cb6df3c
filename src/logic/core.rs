//! The complete decision logic of one host: combines membership, state, planning and the host machine.
//!
//! Takes events with the current time, and returns [`Effect`]s in the order in which they must be executed: data is
//! written to disk before other hosts learn about it. Performs no I/O.
//!
//! `event` defines input and output, and `change` the changes by users. `exchange` handles messages between hosts, and
//! `anti_entropy` finds what one of them lacks. `derive` computes operations and names, and `planning` plans.
//! `network_changes` detects changes to the network configuration and names, and `acknowledgements` tracks whether all
//! hosts have applied them. `scale` handles autoscaling, and `host_autoscaler` adds and removes hosts. `subnets`
//! resolves conflicts between subnets, and `stored` keeps configs and secrets.
//!
//! `access` decides whether a replica may run on its data. It asks `fence` about leases, `handover` and `moves` about
//! data that changes hosts, `shares` about other writers on a file server, and `missing`, `snapshots` and `freeze` about
//! data that is unavailable. `standby` notes what this host does for copies, and `votes` takes part in the votes on
//! automatic takeovers.

mod access;
mod acknowledgements;
mod anti_entropy;
mod change;
mod derive;
mod dispatch;
mod event;
mod exchange;
mod fence;
mod freeze;
mod gossip;
mod handover;
mod host_autoscaler;
mod late_removals;
mod missing;
mod moves;
mod network_changes;
mod planning;
mod prepare;
mod read;
mod removal;
mod requests;
mod scale;
mod shares;
mod snapshots;
mod standby;
mod start;
mod stored;
mod subnets;
mod sync;
mod timestamps;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;

use self::access::NotOwned;
use self::acknowledgements::Acknowledgements;
pub use self::event::{Effect, Event, Now, SLOW_WRITE_THRESHOLD, Wait};
use self::fence::Fence;
pub use self::freeze::Freeze;
use self::late_removals::LateRemovals;
use self::missing::MissingData;
use self::moves::Moves;
use self::network_changes::Fingerprint;
use self::scale::Scalers;
pub use self::standby::StandbyEvent;
pub use self::start::Start;
pub use self::sync::SyncEvent;
use super::addresses::resolver_address;
use super::host::HostMachine;
use super::membership::Membership;
use super::state::State;
use super::view::{AnnouncedSince, FailoverRequest, Watched};
use super::{Rng, Want};
use crate::autoscale::hosts::HostAutoscaler;
pub use crate::deprecated::logic_core::*;
use crate::state::chunks::ChunkCache;
use crate::state::transfers::Transfers;
use muster_gossip::repair::Repair;
use muster_gossip::tree::Tree;
use muster_model::{AppName, HostFacts, HostId, Moment, NameTable, NetworkIntent, NetworkName};

/// After a start or a reconnect, nothing is planned or started until digests were exchanged, or for this long.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A gap between two events that indicates that this agent was paused, as timers alone fire several times per second.
/// The agent then synchronizes before it makes decisions.
const STALL_THRESHOLD: Duration = Duration::from_secs(3);
/// In a large cluster, a host processes and forwards updates in batches. The interval is this duration times the number
/// of hosts. While a thousand hosts start containers, updates never stop, and each batch takes milliseconds of CPU time.
const BATCH_INTERVAL_PER_HOST: Duration = Duration::from_millis(1);

/// Changes whenever the input of decisions changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InputVersion {
    state: u64,
    membership: u64,
    settled: bool,
    acknowledged: u64,
    containers: u64,
}

/// The input for choosing coordinators: the version of the membership, and hosts that step aside.
type ElectionInput = (u64, BTreeSet<HostId>);

/// The state of one host.
#[derive(Debug, Clone)]
pub struct Core {
    me: HostId,
    pool: Ipv4Net,
    facts: HostFacts,
    membership: Membership,
    state: State,
    machine: HostMachine,
    blocks: BTreeMap<(AppName, NetworkName), Ipv4Net>,
    /// Addresses of former subnets, which older containers still use for DNS.
    former_resolvers: BTreeSet<Ipv4Addr>,
    tree: Tree,
    repair: Repair,
    /// Earliest time at which `outbox` is sent.
    next_push: Moment,
    /// See [`Core::received`].
    received: (u64, u64),
    /// Until then, the rules of the previous agent stay while hosts have not been heard from.
    keep_rules_until: Option<Moment>,
    /// Time of the last event.
    last: Moment,
    /// Hosts that were not completely synchronized since they joined or returned, with the deadline for that.
    unsettled: BTreeMap<HostId, Moment>,
    /// Data that this host is fetching from other hosts.
    transfers: Transfers,
    /// The large revision that other hosts are fetching from this host.
    cutter: ChunkCache,
    /// End of the initial synchronization.
    settle_until: Moment,
    observed: bool,
    /// Counts events about the containers of this host. They wait for the next batch, like updates from peers.
    container_changes: u64,
    /// Members that are not dead.
    live: BTreeSet<HostId>,
    /// Membership version at the last update of `live`.
    noticed: Option<u64>,
    /// Whether this host is the coordinator of each app, with the input from which this was determined.
    coordinators: Option<(ElectionInput, BTreeMap<AppName, bool>)>,
    /// Data to send at the end of an event, with the host that already has it.
    outbox: Vec<(Option<HostId>, Want)>,
    watched: Watched,
    announced_since: AnnouncedSince,
    /// Time at which the last plan of another host arrived, by app.
    plans_heard: BTreeMap<AppName, Moment>,
    /// Time at which a plan may change without any other event.
    plan_again: Option<Moment>,
    /// Input of the last derived plans, operations and names.
    derived_from: Option<InputVersion>,
    /// The input when network configuration and names were last derived.
    published_from: Option<Fingerprint>,
    /// Whether network configuration and names may be outdated.
    publish_waits: bool,
    /// Time at which network configuration and names are derived again.
    next_publish: Moment,
    /// Time of the next batch of updates.
    next_batch: Moment,
    /// Whether any updates are pending.
    batch_waits: bool,
    network: Option<Arc<NetworkIntent>>,
    /// The network configurations that were sent to the kernel and are not known to be applied, oldest first.
    unconfirmed: Vec<Arc<NetworkIntent>>,
    /// See [`HostFacts::own_addresses`].
    own_addresses: Option<BTreeSet<Ipv4Addr>>,
    floating: muster_model::FloatingStatuses,
    /// See [`HostFacts::ingress_problems`].
    ingress_problems: Vec<String>,
    /// The disk rejects writes, so this host does not act as coordinator.
    steps_aside: bool,
    acknowledgements: Acknowledgements,
    scalers: Scalers,
    keeper: HostAutoscaler,
    /// The provider's program, if it is installed here.
    provides: Option<String>,
    /// Volumes that services may not use at the moment.
    frozen: BTreeMap<String, Freeze>,
    /// Volumes whose services are paused at the moment.
    paused: BTreeSet<String>,
    fence: Fence,
    not_owned: NotOwned,
    missing: MissingData,
    moves: Moves,
    late_removals: LateRemovals,
    /// Whether the previous agent knew nothing of handovers, until they are dropped.
    follows_older_version: bool,
    /// Volumes that users want to continue from a standby copy.
    promoted: BTreeMap<String, FailoverRequest>,
    /// Number of changes to this host's votes, and how many of them are on disk.
    vote_writes: (u64, u64),
    names: Option<Arc<NameTable>>,
    refused: BTreeSet<HostId>,
    members: BTreeSet<HostId>,
    rng: Rng,
}

impl Core {
    /// Creates the core of a starting host. The state of its engine is unknown.
    pub fn new(now: Now, start: Start) -> Self {
        let Start {
            me,
            pool,
            subnets,
            facts,
            epoch,
            records,
            revisions,
            quarantine,
            blocks,
            peers,
            seed,
            timing,
        } = start;
        let mut rng = Rng::new(seed);
        let state = State::without(quarantine, me.clone(), epoch, records, revisions);
        let mut membership =
            Membership::new(me.clone(), facts.address, timing, Rng::new(rng.next_u64()));
        for host in state.removed() {
            membership.remove(host);
        }
        // Other hosts ignore a removed host.
        let peers = peers.into_iter().filter(|_| !state.is_removed(&me));
        for (host, address) in peers {
            membership.introduce(now.moment, host, address);
        }
        let mut machine = HostMachine::new(Rng::new(rng.next_u64()));
        machine.restore_status(state.facts_of(&me).filter_map(|(_, fact)| fact.as_replicas()));
        // The rules of the previous agent are still applied, so other hosts need not change theirs.
        let own_facts = state.facts_of(&me).find_map(|(_, fact)| fact.as_host());
        let own_addresses = own_facts.and_then(|facts| facts.own_addresses.clone());
        let floating = own_facts.map(|facts| facts.floating.clone()).unwrap_or_default();
        let follows_older_version = own_facts.is_some_and(|facts| !facts.completes_moves);
        let has_run = own_facts.is_some();
        let late_removals = LateRemovals::new(&state);
        let settle = if membership.members().is_empty() { Duration::ZERO } else { SETTLE_TIMEOUT };
        Self {
            state,
            machine,
            blocks: blocks
                .into_iter()
                .map(|b| ((b.app, b.network), subnets.place(b.subnet)))
                .collect(),
            former_resolvers: subnets.former.iter().copied().map(resolver_address).collect(),
            tree: Tree::default(),
            repair: Repair::default(),
            next_push: now.moment,
            received: (0, 0),
            keep_rules_until: has_run.then(|| now.moment + settle),
            last: now.moment,
            unsettled: BTreeMap::new(),
            transfers: Transfers::default(),
            cutter: ChunkCache::default(),
            derived_from: None,
            published_from: None,
            publish_waits: false,
            next_publish: now.moment,
            next_batch: now.moment,
            batch_waits: false,
            settle_until: now.moment + settle,
            observed: false,
            container_changes: 0,
            live: BTreeSet::new(),
            noticed: None,
            coordinators: None,
            outbox: Vec::new(),
            watched: Watched::default(),
            announced_since: AnnouncedSince::new(),
            plans_heard: BTreeMap::new(),
            plan_again: None,
            network: None,
            unconfirmed: Vec::new(),
            own_addresses,
            floating,
            ingress_problems: Vec::new(),
            steps_aside: false,
            acknowledgements: Acknowledgements::default(),
            scalers: Scalers::default(),
            keeper: HostAutoscaler::default(),
            provides: None,
            frozen: BTreeMap::new(),
            paused: BTreeSet::new(),
            fence: Fence::new(now.moment),
            not_owned: NotOwned::default(),
            follows_older_version,
            promoted: BTreeMap::new(),
            vote_writes: (0, 0),
            missing: MissingData::default(),
            moves: Moves::default(),
            late_removals,
            names: None,
            refused: BTreeSet::new(),
            members: BTreeSet::new(),
            me,
            pool,
            facts,
            membership,
            rng,
        }
    }

    /// Returns when the next [`Event::Timer`] is due.
    pub fn next_deadline(&self) -> Moment {
        let settle = [self.settle_until].into_iter().chain(self.unsettled.values().copied());
        let settle = settle.filter(|moment| *moment > self.last).min();
        let batch = self.batch_waits.then_some(self.next_batch);
        let push = (!self.outbox.is_empty()).then_some(self.next_push);
        let fence = self.fence.next_deadline();
        let publish = self.publish_waits.then_some(self.next_publish);
        let machine = [self.batched_deadline(), self.machine.next_probe(), fence];
        let all = [self.repair.next_check(), settle, self.transfers.next_deadline()];
        let all =
            all.into_iter().chain(machine).chain([batch, publish, push, self.keep_rules_until]);
        all.flatten().fold(self.membership.next_deadline(), Moment::min)
    }

    /// Processes an event, and appends the resulting effects to `out` in order.
    pub fn handle(&mut self, now: Now, event: Event, out: &mut Vec<Effect>) {
        let paused = now.moment.since(self.last) >= STALL_THRESHOLD;
        self.last = now.moment;
        if paused {
            self.catch_up(now, out);
        }
        let mut local = self.changes_state(&event);
        if matches!(event, Event::Observed(_) | Event::Progress(..) | Event::Finished(..)) {
            self.container_changes += u64::from(std::mem::take(&mut local));
        }
        self.dispatch(now, event, out);
        self.sync_new_members(now, out);
        let due = [self.batched_deadline(), self.fence.next_deadline()];
        if local || due.into_iter().flatten().any(|deadline| deadline <= now.moment) {
            self.derived_from = None;
        }
        let is_new = self.derived_from != Some(self.input_version(now));
        self.batch_waits = is_new && self.derived_from.is_some() && now.moment < self.next_batch;
        let n = if self.is_large() { self.membership.members().len() as u32 } else { 0 };
        let next = now.moment + BATCH_INTERVAL_PER_HOST * n;
        if is_new && !self.batch_waits {
            self.next_batch = next;
            self.derive_all(now, out);
        }
        self.release_rules(now);
        // Requests of users are processed at once, but deriving all names for each of them would take too long.
        if self.publish_waits && now.moment >= self.next_publish {
            self.next_publish = next;
            self.publish_waits = false;
            self.update_network(out);
        }
        let is_published = !self.batch_waits && !self.publish_waits;
        // The network configuration that was applied is only known now.
        if is_published && self.record_local_ack() {
            self.derive(now, out);
            self.derived_from = Some(self.input_version(now));
        }
        let probes = self.machine.probes(now.moment);
        out.extend(probes.into_iter().map(Effect::Probe));
        self.fetch(now, out);
        self.request_acks(now, out);
        // Otherwise, the kernel may not have applied the latest plan yet.
        if is_published {
            self.send_acks(out);
        }
        for write in self.state.take_forgotten() {
            out.push(Effect::Persist { write, durable: false });
        }
        self.flush_gossip(now, out);
    }

    /// Returns the next timeout of a container or a plan. Unlike fencing, these can wait for the next batch.
    fn batched_deadline(&self) -> Option<Moment> {
        let earliest = self.machine.next_deadline().into_iter().chain(self.plan_again).min()?;
        Some(earliest.max(self.next_batch))
    }

    fn input_version(&self, now: Now) -> InputVersion {
        InputVersion {
            state: self.state.changes(),
            membership: self.membership.changes(),
            settled: self.is_settled(now),
            acknowledged: self.acknowledgements.changes(),
            containers: self.container_changes,
        }
    }

    fn is_settled(&self, now: Now) -> bool {
        self.observed && now.moment >= self.settle_until && self.unsettled.is_empty()
    }
}

#[cfg(test)]
mod tests;
