//! Membership protocol: SWIM with suspicion (Das, Gupta, Motivala 2002), adapted to tolerate packet loss.
//!
//! There are five changes. Every message from a host proves that it is alive, and clears a suspicion here. A suspect is
//! probed repeatedly, directly and through others, before it is declared dead. If another host declares a member dead,
//! this only raises a suspicion here until this host has probed the member itself. Dead hosts are still probed
//! occasionally, so that healed partitions are noticed automatically. And a host whose own timers fire late does not
//! blame the others. Sends nothing itself: it returns the messages in `out`.

pub mod coordinator;
mod gossip_queue;
pub mod location;
mod rtt;
mod timeouts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use self::gossip_queue::GossipQueue;
use self::rtt::RttEstimator;
use self::timeouts::Silence;
use crate::message::{MemberUpdate, Probe, ProbeKind};
use muster_model::{HostId, Liveness, Moment, Rng, stable_hash};

/// Timing. With the defaults, a small cluster detects a dead host in about 3 s.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// Duration of a round. Each round probes up to two members.
    pub interval: Duration,
    /// Timeout for a direct response, after which another member is asked to probe. After half this time again, further
    /// members are asked.
    pub direct_timeout: Duration,
    /// Time for a suspect to prove that it is alive. News spreads more slowly in a larger cluster, so a quarter of this
    /// times `log2(members)` is added.
    pub suspicion: Duration,
    /// Interval between direct probes of a suspect.
    pub retry: Duration,
    /// Interval between probes of a dead member.
    pub revisit: Duration,
    /// Time of silence, from the first suspicion, after which a dead member's replicas move to other hosts. An agent
    /// that is paused for 8 s causes no moves.
    pub eviction: Duration,
    /// The same for a member whose kernel used to respond but no longer does, which indicates a power or cable failure.
    /// A cable that is unplugged for 3 s causes no moves.
    pub silence: Duration,
    /// The same for a member that has not been heard from since this agent started, because hosts return one by one
    /// after a power failure.
    pub first_eviction: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(500),
            direct_timeout: Duration::from_millis(250),
            suspicion: Duration::from_millis(1_500),
            retry: Duration::from_millis(250),
            revisit: Duration::from_millis(1_500),
            eviction: Duration::from_millis(7_600),
            silence: Duration::from_secs(3),
            first_eviction: Duration::from_secs(15),
        }
    }
}

/// Number of members probed per round. With two, one in five is probed by another member within a second, and one in
/// fifty nearly always is.
const PROBES_PER_ROUND: usize = 2;
/// In a small, healthy cluster, members other than the ring successor are probed once in this many rounds.
const ROTATION_ROUNDS: u32 = 4;
/// Number of members asked to probe on our behalf: first one, as a packet was probably lost, then more, as our path may
/// be broken. Asking all at once would double the traffic at 10 % packet loss.
const INDIRECT_PROBES: [usize; 2] = [1, 2];
/// Number of consecutive rounds in which a member answered others but not us, after which our path to it counts as
/// broken. A single one may be a lost packet.
const INDIRECT_ROUNDS_MAX: u8 = 2;
/// Maximum number of member updates per probe, so that the datagram fits into QUIC's initial MTU of 1200 bytes.
const UPDATES_MAX: usize = 6;
/// Number of updates in a message above which they are not forwarded with probes. After a thousand hosts have started,
/// forwarding would take ten minutes.
const BULK_MIN: usize = 32;
/// Number of consecutive members with the same information as we have, after which nearly all others are assumed to
/// have it too.
const AGREEMENTS_MIN: u32 = 3;
/// Delay of a timer that indicates that this host was paused, not the others.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// Maximum number of pending probes on behalf of others. When exceeded, the oldest is dropped.
const RELAYS_MAX: usize = 256;

/// Timeouts are fixed up to this many peers, because false suspicions add little load in a small cluster.
const FIXED_TIMEOUT_PEERS_MAX: usize = 8;

/// Another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Address of its agent.
    pub address: SocketAddr,
    /// Its highest known incarnation.
    pub incarnation: u64,
    /// Its liveness.
    pub liveness: Liveness,
    /// Time of the last change of its liveness.
    pub since: Moment,
    /// Whether it has been dead for so long that its replicas move to other hosts.
    pub gone: bool,
    /// When it last answered a probe of this host, which shows that packets arrive in both directions.
    pub answered: Option<Moment>,
    /// When the current contact with it began. It starts anew after the member was dead, or this host was paused.
    present: Moment,
    /// When its last message arrived. A dead member may have got an answer to it, which lets its services write.
    heard: Moment,
    silence: Silence,
    /// Number of recent consecutive rounds in which it answered others but not us.
    detours: u8,
    next_try: Moment,
    /// Hash of its update.
    hash: u64,
}

/// A message to a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outgoing {
    /// Send a probe.
    Probe {
        /// The recipient.
        to: HostId,
        /// Address of the recipient.
        address: SocketAddr,
        /// The probe.
        probe: Probe,
    },
    /// Test whether its kernel responds, and report with [`Membership::handle_knock`].
    Knock {
        /// The member.
        to: HostId,
        /// Address of its agent.
        address: SocketAddr,
    },
}

#[derive(Debug, Clone)]
struct Round {
    target: HostId,
    /// Of the first probe, which is timed.
    sequence: u64,
    /// Of all further probes, direct or indirect.
    retry_sequence: u64,
    started: Moment,
    /// See [`Membership::timeout_extension`].
    timeout_extension: Duration,
    /// How often others were asked to probe it.
    stage: usize,
}

#[derive(Debug, Clone)]
struct Relay {
    requester: HostId,
    requester_sequence: u64,
}

/// The membership as known to one host.
#[derive(Debug, Clone)]
pub struct Membership {
    me: HostId,
    my_address: SocketAddr,
    my_incarnation: u64,
    timing: Timing,
    members: BTreeMap<HostId, Member>,
    /// XOR of the hashes of all members. Every message needs it.
    sum: u64,
    /// Suspected and dead members: usually few, and checked after every event.
    silent: BTreeSet<HostId>,
    /// Permanently removed members. Information about or from them is ignored.
    removed: BTreeSet<HostId>,
    /// Members whose kernel is tested even if they are gone.
    watched: BTreeSet<HostId>,
    order: Vec<HostId>,
    rounds: Vec<Round>,
    next_round: Moment,
    sequence: u64,
    relays: BTreeMap<u64, Relay>,
    gossip: GossipQueue,
    rtt: RttEstimator,
    /// Hash of the information last confirmed by another member, and the number of consecutive confirmations.
    agreed: (u64, u32),
    changes: u64,
    /// See [`Membership::take_changed`].
    changed: BTreeSet<HostId>,
    rng: Rng,
}

impl Membership {
    /// Creates the membership of a host that knows no others.
    pub fn new(me: HostId, address: SocketAddr, timing: Timing, rng: Rng) -> Self {
        Self {
            me,
            my_address: address,
            my_incarnation: 1,
            timing,
            members: BTreeMap::new(),
            sum: 0,
            silent: BTreeSet::new(),
            removed: BTreeSet::new(),
            watched: BTreeSet::new(),
            order: Vec::new(),
            rounds: Vec::new(),
            next_round: Moment::default(),
            sequence: 0,
            relays: BTreeMap::new(),
            gossip: GossipQueue::default(),
            rtt: RttEstimator::default(),
            agreed: (0, 0),
            changes: 0,
            changed: BTreeSet::new(),
            rng,
        }
    }

    /// Returns the other members, including dead ones.
    pub fn members(&self) -> &BTreeMap<HostId, Member> {
        &self.members
    }

    /// Returns a number that increases whenever a member is added, removed, or changes its liveness.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the members that were removed or changed their liveness since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<HostId> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the liveness of a host. An unknown host is dead, and this host itself is alive.
    pub fn liveness(&self, host: &HostId) -> Liveness {
        if *host == self.me {
            return Liveness::Alive;
        }
        self.members.get(host).map_or(Liveness::Dead, |member| member.liveness)
    }

    /// Returns true if a live member also responds to this host directly. Otherwise, packets to it are lost.
    pub fn reaches(&self, host: &HostId) -> bool {
        self.members.get(host).is_none_or(|member| member.detours < INDIRECT_ROUNDS_MAX)
    }

    /// Returns true if all members are alive and no updates are queued. A member's ping without updates then gets a
    /// bare ack, and affects no decision.
    pub fn is_stable(&self) -> bool {
        self.silent.is_empty() && self.gossip.is_empty()
    }

    /// Returns the address of a member's agent.
    pub fn address(&self, host: &HostId) -> Option<SocketAddr> {
        self.members.get(host).map(|member| member.address)
    }

    /// Returns all membership information, including this host, as sent to others.
    pub fn news(&self) -> Vec<MemberUpdate> {
        let others = self.members.iter().map(|(host, member)| member_update(host, member));
        std::iter::once(self.local_update()).chain(others).collect()
    }

    /// Returns a hash over [`Membership::news`], which is equal on hosts with the same information.
    pub fn summary(&self) -> u64 {
        self.sum ^ hash(self.local_update())
    }

    /// Returns the hash of each of [`Membership::news`], with the name of the member.
    pub fn hashes(&self) -> impl Iterator<Item = (&str, u64)> {
        let others = self.members.iter().map(|(host, member)| (host.as_str(), member.hash));
        std::iter::once((self.me.as_str(), hash(self.local_update()))).chain(others)
    }

    /// Adds a member that joined here or was stored on disk. It starts as dead and is probed immediately, so that only
    /// observed members count as alive.
    pub fn introduce(&mut self, now: Moment, host: HostId, address: SocketAddr) {
        let known = self.members.contains_key(&host) || self.removed.contains(&host);
        if host == self.me || known {
            return;
        }
        let mut member = Member {
            address,
            incarnation: 0,
            liveness: Liveness::Dead,
            since: now,
            gone: false,
            answered: None,
            present: now,
            heard: now,
            silence: Silence::never_seen(now, &self.timing),
            detours: 0,
            next_try: now,
            hash: 0,
        };
        member.hash = hash(member_update(&host, &member));
        self.sum ^= member.hash;
        self.silent.insert(host.clone());
        self.members.insert(host, member);
        self.changes += 1;
    }

    /// Changes the address of this host. A higher incarnation makes the others accept it.
    pub fn set_address(&mut self, address: SocketAddr) {
        if std::mem::replace(&mut self.my_address, address) != address {
            self.my_incarnation = self.my_incarnation.saturating_add(1);
            let me = self.me.clone();
            self.queue_update(&me);
        }
    }

    /// Permanently removes a member. Later information about it is ignored.
    pub fn remove(&mut self, host: &HostId) {
        if !self.removed.insert(host.clone()) {
            return;
        }
        if let Some(member) = self.members.remove(host) {
            self.sum ^= member.hash;
        }
        self.silent.remove(host);
        self.gossip.remove(host);
        self.rounds.retain(|round| round.target != *host);
        self.changed.insert(host.clone());
        self.changes += 1;
    }

    /// Returns true if a member has been dead for so long that its replicas move to other hosts, or is unknown.
    pub fn is_gone(&self, host: &HostId) -> bool {
        *host != self.me && self.members.get(host).is_none_or(|member| member.gone)
    }

    /// Returns since when a dead member has been silent, including its kernel. Returns `None` if it is not dead, or if
    /// nothing can be said about its kernel.
    pub fn lost_since(&self, host: &HostId) -> Option<Moment> {
        let member = self.members.get(host).filter(|member| member.liveness == Liveness::Dead)?;
        Some(member.silence.lost_since()?.max(member.heard))
    }

    /// Returns when the current contact with a member began, or `None` if the member is not alive.
    pub fn present_since(&self, host: &HostId) -> Option<Moment> {
        let member = self.members.get(host).filter(|member| member.liveness == Liveness::Alive)?;
        Some(member.present)
    }

    /// Sets the members whose kernel is tested even if they are gone.
    pub fn watch(&mut self, hosts: BTreeSet<HostId>) {
        self.watched = hosts;
    }

    /// Returns when more than half of some members, including this host, were last known to receive its packets.
    /// Returns `None` if they never were.
    pub fn last_majority(&self, hosts: &BTreeSet<HostId>) -> Option<Moment> {
        let others = hosts.iter().filter_map(|host| self.members.get(host)?.answered);
        let mut others: Vec<Moment> = others.collect();
        others.sort_unstable_by(|a, b| b.cmp(a));
        others.get((hosts.len() / 2).checked_sub(1)?).copied()
    }

    /// Returns the time of the next [`Membership::handle_timer`].
    pub fn next_deadline(&self) -> Moment {
        let direct = self.rounds.iter().filter_map(|round| self.indirect_probe_at(round)).min();
        let suspicion = self.suspicion_timeout();
        let deadline = |member: &Member| match member.liveness {
            Liveness::Suspect => member.next_try.min(member.since + suspicion),
            Liveness::Dead if !member.gone => {
                let due = member.next_try.min(member.silence.gone_at(&self.timing));
                member.silence.next_tcp_probe().map_or(due, |probe_at| probe_at.min(due))
            }
            Liveness::Dead | Liveness::Alive => member.next_try,
        };
        // Called after every event. While a large cluster starts, nearly all members are silent, and iterating over all
        // of them is faster than looking up each one.
        let silent = if self.silent.len() > self.members.len() / 8 {
            let all = self.members.values();
            all.filter(|member| member.liveness != Liveness::Alive).map(deadline).min()
        } else {
            self.silent.iter().filter_map(|host| self.members.get(host)).map(deadline).min()
        };
        [direct, silent].into_iter().flatten().fold(self.next_round, Moment::min)
    }

    /// Advances to `now`: completes a round, starts the next one, and probes suspected and dead members.
    pub fn handle_timer(&mut self, now: Moment, out: &mut Vec<Outgoing>) {
        self.reset_timeouts(now);
        self.send_indirect_probes(now, out);
        if now >= self.next_round {
            self.end_rounds(now);
            self.begin_rounds(now, out);
            self.next_round = now + self.timing.interval;
        }
        self.probe_silent(now, out);
        self.expire_suspects(now);
    }

    /// This host was paused, so responses may have been missed. Restart all timeouts.
    fn reset_timeouts(&mut self, now: Moment) {
        let late = now.since(self.next_round);
        if self.next_round == Moment::default() || late < STALL_THRESHOLD {
            return;
        }
        self.rounds.clear();
        for member in self.members.values_mut() {
            if member.liveness == Liveness::Suspect {
                member.since = now;
                member.next_try = now;
            }
            if !member.gone {
                member.silence.discount_stall(now, late);
            }
        }
        self.restart_contacts(now);
    }

    /// Resets the contact time of every member after this host was paused.
    pub fn restart_contacts(&mut self, now: Moment) {
        self.members.values_mut().for_each(|member| member.present = now);
    }

    /// Processes a probe from the authenticated host `from`, after [`Membership::hear_from`].
    pub fn handle_probe(
        &mut self,
        now: Moment,
        from: &HostId,
        address: SocketAddr,
        probe: &Probe,
        out: &mut Vec<Outgoing>,
    ) {
        if self.removed.contains(from) {
            return;
        }
        for update in &probe.news {
            self.apply_update(now, update);
        }
        // The response to a ping contains it anyway.
        if !matches!(probe.kind, ProbeKind::Ping) {
            self.refute_death(&probe.news, from, address, out);
        }
        match &probe.kind {
            ProbeKind::Ping => {
                let kind = ProbeKind::Ack { subject: self.me.clone() };
                self.send(from, address, kind, probe.sequence, out);
            }
            ProbeKind::PingFor { target, address: target_address } => {
                self.sequence += 1;
                let relay = Relay { requester: from.clone(), requester_sequence: probe.sequence };
                self.relays.insert(self.sequence, relay);
                if self.relays.len() > RELAYS_MAX {
                    self.relays.pop_first();
                }
                self.send(target, *target_address, ProbeKind::Ping, self.sequence, out);
            }
            ProbeKind::Ack { subject } => {
                if let Some(member) = self.members.get_mut(from) {
                    member.answered = Some(now);
                }
                self.handle_ack(now, from, subject, probe.sequence, out);
            }
        }
    }

    /// Processes whether the kernel of a member responded.
    pub fn handle_knock(&mut self, now: Moment, host: &HostId, answered: bool) {
        if let Some(member) = self.members.get_mut(host) {
            let alive = member.liveness == Liveness::Alive;
            member.silence.handle_tcp_probe(now, answered, alive);
        }
    }

    /// Processes another member's information about members, after [`Membership::hear_from`].
    pub fn handle_members(
        &mut self,
        now: Moment,
        from: &HostId,
        address: SocketAddr,
        updates: &[MemberUpdate],
        out: &mut Vec<Outgoing>,
    ) {
        if self.removed.contains(from) {
            return;
        }
        for item in updates {
            let is_spread = self.gossip.contains(&item.host) || item.host == self.me;
            self.apply_update(now, item);
            // In a large cluster, most of it is already known, and the rest is forwarded by those that received it with
            // probes.
            let is_old = updates.len() > BULK_MIN && item.liveness == Liveness::Alive;
            if is_old && !is_spread {
                self.gossip.remove(&item.host);
            }
        }
        self.refute_death(updates, from, address, out);
    }

    /// Records that another member has the same [`Membership::summary`]. After several consecutive ones, updates about
    /// live members are no longer sent with probes. Members that still lack them receive them when they compare
    /// summaries. Otherwise, a thousand hosts would repeat known information for ten minutes.
    pub fn handle_agreement(&mut self, summary: u64) {
        let times = if self.agreed.0 == summary { self.agreed.1.saturating_add(1) } else { 1 };
        self.agreed = (summary, times);
        if times == AGREEMENTS_MIN {
            // Insertions leave the nodes of a map half empty. Rebuild it once the membership has settled.
            self.members = std::mem::take(&mut self.members).into_iter().collect();
        }
        if times >= AGREEMENTS_MIN {
            let members = &self.members;
            let lives = |host: &HostId| {
                members.get(host).is_none_or(|member| member.liveness == Liveness::Alive)
            };
            self.gossip.retain(|host| !lives(host));
        }
    }

    /// A host that considers us dead plans without us, so notify it immediately instead of with the next probe.
    fn refute_death(
        &mut self,
        updates: &[MemberUpdate],
        to: &HostId,
        address: SocketAddr,
        out: &mut Vec<Outgoing>,
    ) {
        let of_me = |update: &&MemberUpdate| update.host == self.me;
        if updates.iter().find(of_me).is_some_and(|update| update.liveness != Liveness::Alive) {
            let me = self.me.clone();
            self.queue_update(&me);
            self.sequence += 1;
            self.send(to, address, ProbeKind::Ping, self.sequence, out);
        }
    }

    fn handle_ack(
        &mut self,
        now: Moment,
        from: &HostId,
        subject: &HostId,
        sequence: u64,
        out: &mut Vec<Outgoing>,
    ) {
        if let Some(relay) = self.relays.remove(&sequence) {
            if let Some(address) = self.address(&relay.requester) {
                let kind = ProbeKind::Ack { subject: from.clone() };
                self.send(&relay.requester, address, kind, relay.requester_sequence, out);
            }
            return;
        }
        self.rtt.record_ack(now, from, sequence);
        let n_rounds = self.rounds.len();
        self.rounds.retain(|round| {
            ![round.sequence, round.retry_sequence].contains(&sequence) || round.target != *subject
        });
        let ends_round = self.rounds.len() < n_rounds;
        // Another member reached it for us: it is alive, but our own path is broken.
        if from != subject {
            self.clear_suspicion(now, subject);
        }
        if from == subject || ends_round {
            self.record_path(subject, from == subject);
        }
    }

    /// Records whether a member responded directly or only to another member.
    fn record_path(&mut self, host: &HostId, is_direct: bool) {
        let before = self.reaches(host);
        if let Some(member) = self.members.get_mut(host) {
            member.detours = if is_direct { 0 } else { member.detours.saturating_add(1) };
        }
        self.changes += u64::from(self.reaches(host) != before);
    }

    /// Any message from a host proves that it is alive.
    pub fn hear_from(&mut self, now: Moment, from: &HostId, address: SocketAddr) {
        if *from == self.me || self.removed.contains(from) {
            return;
        }
        if !self.members.contains_key(from) {
            self.introduce(now, from.clone(), address);
        }
        if let Some(member) = self.members.get_mut(from) {
            member.heard = now;
        }
        self.clear_suspicion(now, from);
        // It is still marked as dead: another member has spread its death. It has to be notified, so that it can refute
        // this.
        if self.liveness(from) == Liveness::Dead {
            let never_alive = self.members.get(from).is_some_and(|member| member.incarnation == 0);
            if never_alive {
                self.set_liveness(now, from, 1, Liveness::Alive);
            }
            self.queue_update(from);
            self.ask_soon(now, from);
        }
    }

    /// A dead member seems to be alive. Probe it immediately, but no more often than a suspect.
    pub fn ask_soon(&mut self, now: Moment, host: &HostId) {
        let just_asked = self.timing.revisit.saturating_sub(self.timing.retry);
        if let Some(member) = self.members.get_mut(host)
            && member.next_try.since(now) <= just_asked
        {
            member.next_try = now;
        }
    }

    fn clear_suspicion(&mut self, now: Moment, host: &HostId) {
        let suspect = self.members.get(host).filter(|m| m.liveness == Liveness::Suspect);
        if let Some(incarnation) = suspect.map(|member| member.incarnation) {
            self.set_liveness(now, host, incarnation, Liveness::Alive);
        }
    }

    fn apply_update(&mut self, now: Moment, update: &MemberUpdate) {
        if update.host == self.me {
            self.refute(update);
            return;
        }
        if self.removed.contains(&update.host) {
            return;
        }
        let limit = self.suspicion_timeout();
        let Some(member) = self.members.get_mut(&update.host) else {
            let known_dead = update.liveness == Liveness::Dead;
            self.introduce(now, update.host.clone(), update.address);
            if !known_dead {
                self.set_liveness(now, &update.host, update.incarnation, update.liveness);
            }
            return;
        };
        let newer = update.incarnation > member.incarnation
            || (update.incarnation == member.incarnation && update.liveness > member.liveness);
        if !newer {
            return;
        }
        member.address = update.address;
        // Another member declared it dead. Treat this as a suspicion until we have probed it ourselves.
        let was_probed = member.liveness == Liveness::Dead
            || (member.liveness == Liveness::Suspect && now.since(member.since) * 2 >= limit);
        let liveness = match update.liveness {
            Liveness::Dead if !was_probed => Liveness::Suspect,
            liveness @ (Liveness::Alive | Liveness::Suspect | Liveness::Dead) => liveness,
        };
        self.set_liveness(now, &update.host, update.incarnation, liveness);
    }

    /// Another member suspects this host or has another address for it: refute this with a higher incarnation.
    fn refute(&mut self, update: &MemberUpdate) {
        let is_wrong = update.liveness != Liveness::Alive || update.address != self.my_address;
        if update.incarnation > self.my_incarnation
            || (update.incarnation == self.my_incarnation && is_wrong)
        {
            self.my_incarnation = update.incarnation.saturating_add(1);
            let me = self.me.clone();
            self.queue_update(&me);
        }
    }

    fn set_liveness(&mut self, now: Moment, host: &HostId, incarnation: u64, liveness: Liveness) {
        let Some(member) = self.members.get_mut(host) else { return };
        debug_assert!(incarnation >= member.incarnation, "an incarnation only increases");
        if member.liveness != liveness {
            match liveness {
                Liveness::Alive => member.gone = false,
                Liveness::Suspect => member.silence.begin(now, &self.timing),
                Liveness::Dead if member.liveness == Liveness::Alive => {
                    member.silence.begin(now, &self.timing);
                }
                Liveness::Dead => {}
            }
            if member.liveness == Liveness::Dead {
                member.present = now;
            }
            member.since = now;
            member.next_try = now;
            self.changes += 1;
            self.changed.insert(host.clone());
            if liveness == Liveness::Alive {
                self.silent.remove(host);
            } else {
                self.silent.insert(host.clone());
            }
        }
        member.incarnation = incarnation;
        member.liveness = liveness;
        self.sum ^= member.hash;
        member.hash = hash(member_update(host, member));
        self.sum ^= member.hash;
        self.queue_update(host);
    }

    fn send_indirect_probes(&mut self, now: Moment, out: &mut Vec<Outgoing>) {
        let mut late = Vec::new();
        for index in 0..self.rounds.len() {
            if self.indirect_probe_at(&self.rounds[index]).is_none_or(|late| now < late) {
                continue;
            }
            let round = &mut self.rounds[index];
            late.push((round.target.clone(), round.retry_sequence, INDIRECT_PROBES[round.stage]));
            round.stage += 1;
        }
        for (target, sequence, n_helpers) in late {
            let Some(address) = self.address(&target) else { continue };
            let mut helpers: Vec<HostId> =
                self.alive().filter(|host| **host != target).cloned().collect();
            self.rng.shuffle(&mut helpers);
            for helper in helpers.into_iter().take(n_helpers) {
                let Some(helper_address) = self.address(&helper) else { continue };
                let kind = ProbeKind::PingFor { target: target.clone(), address };
                self.send(&helper, helper_address, kind, sequence, out);
            }
            // The first response may be late, or a packet was lost: probe it again directly.
            self.send(&target, address, ProbeKind::Ping, sequence, out);
        }
    }

    /// Returns when others are asked to probe the target of a round.
    fn indirect_probe_at(&self, round: &Round) -> Option<Moment> {
        let timeout = self.timing.direct_timeout;
        let stage =
            u32::try_from(round.stage).ok().filter(|_| round.stage < INDIRECT_PROBES.len())?;
        Some(round.started + round.timeout_extension + timeout + timeout / 2 * stage)
    }

    fn end_rounds(&mut self, now: Moment) {
        for round in std::mem::take(&mut self.rounds) {
            if now < round.started + self.timing.interval + round.timeout_extension {
                self.rounds.push(round);
                continue;
            }
            let alive = self.members.get(&round.target).filter(|m| m.liveness == Liveness::Alive);
            if let Some(incarnation) = alive.map(|member| member.incarnation) {
                self.set_liveness(now, &round.target, incarnation, Liveness::Suspect);
            }
        }
    }

    fn begin_rounds(&mut self, now: Moment, out: &mut Vec<Outgoing>) {
        let mut ring = self.ring_targets(now).map(Vec::into_iter);
        for _ in 0..PROBES_PER_ROUND {
            let target = ring.as_mut().map_or_else(|| self.next_target(), Iterator::next);
            let Some(target) = target else { return };
            let Some(address) = self.address(&target) else { return };
            let (sequence, retry_sequence) = (self.sequence + 1, self.sequence + 2);
            self.sequence = retry_sequence;
            let round = Round {
                target: target.clone(),
                sequence,
                retry_sequence,
                started: now,
                timeout_extension: self.timeout_extension(),
                stage: 0,
            };
            self.rounds.push(round);
            self.rtt.record_probe(now, sequence);
            self.send(&target, address, ProbeKind::Ping, sequence, out);
            self.tcp_probe(now, &target, out);
        }
    }

    /// Returns the ring successor, plus the member with the oldest ack if it is due. The ring covers every member in
    /// each round. Returns `None` if the cluster is unhealthy, or too large for this to save packets.
    fn ring_targets(&self, now: Moment) -> Option<Vec<HostId>> {
        if self.members.len() > ROTATION_ROUNDS as usize
            || !self.is_stable()
            || self.members.values().any(|member| member.detours > 0)
        {
            return None;
        }
        let mut hosts = self.members.keys();
        let successor = hosts.clone().find(|host| **host > self.me).or_else(|| hosts.next())?;
        let max_age = self.timing.interval * ROTATION_ROUNDS - self.timing.direct_timeout;
        let others = self.members.iter().filter(|(host, _)| *host != successor);
        let due = others
            .min_by_key(|(_, member)| member.answered)
            .filter(|(_, member)| member.answered.is_none_or(|at| now.since(at) >= max_age));
        Some([successor].into_iter().chain(due.map(|(host, _)| host)).cloned().collect())
    }

    fn tcp_probe(&mut self, now: Moment, host: &HostId, out: &mut Vec<Outgoing>) {
        let Some(member) = self.members.get_mut(host) else { return };
        let is_tested = !member.gone || self.watched.contains(host);
        if is_tested && member.silence.poll_tcp_probe(now, member.liveness == Liveness::Alive) {
            out.push(Outgoing::Knock { to: host.clone(), address: member.address });
        }
    }

    /// Returns members in random order, each once before any is repeated. Returns `None` if all are currently being
    /// probed.
    fn next_target(&mut self) -> Option<HostId> {
        for _ in 0..2 {
            while let Some(host) = self.order.pop() {
                let was_probed = self.rounds.iter().any(|round| round.target == host);
                if !was_probed && self.liveness(&host) == Liveness::Alive {
                    return Some(host);
                }
            }
            self.order = self.alive().cloned().collect();
            self.rng.shuffle(&mut self.order);
        }
        None
    }

    /// Probes suspected members often, and dead ones occasionally. Tests their kernels often until they are gone.
    fn probe_silent(&mut self, now: Moment, out: &mut Vec<Outgoing>) {
        let (retry, revisit) = (self.timing.retry + self.timeout_extension(), self.timing.revisit);
        let mut due = Vec::new();
        for host in &self.silent {
            let Some(member) = self.members.get_mut(host) else { continue };
            let pause = match member.liveness {
                Liveness::Alive => continue,
                Liveness::Suspect => retry,
                Liveness::Dead => revisit,
            };
            if member.next_try <= now {
                member.next_try = now + pause;
                due.push((host.clone(), member.address));
            } else if !member.gone && member.silence.poll_tcp_probe(now, false) {
                out.push(Outgoing::Knock { to: host.clone(), address: member.address });
            }
        }
        for (host, address) in due {
            self.sequence += 1;
            let sequence = self.sequence;
            // The message has to include our information about it, so that it can refute it.
            self.queue_update(&host);
            self.send(&host, address, ProbeKind::Ping, sequence, out);
            self.tcp_probe(now, &host, out);
            if self.liveness(&host) == Liveness::Suspect {
                self.probe_indirectly(&host, address, sequence, out);
            }
        }
    }

    /// Perhaps only our own path to the suspect is broken.
    fn probe_indirectly(
        &mut self,
        host: &HostId,
        address: SocketAddr,
        sequence: u64,
        out: &mut Vec<Outgoing>,
    ) {
        let n_alive = self.alive().count() as u64;
        let chosen = self.rng.below(n_alive) as usize;
        let helper = self.alive().nth(chosen).cloned();
        if let Some((helper, helper_address)) =
            helper.and_then(|helper| self.address(&helper).map(|address| (helper, address)))
        {
            let kind = ProbeKind::PingFor { target: host.clone(), address };
            self.send(&helper, helper_address, kind, sequence, out);
        }
    }

    fn expire_suspects(&mut self, now: Moment) {
        let limit = self.suspicion_timeout();
        let overdue = |member: &Member| {
            member.liveness == Liveness::Suspect && now.since(member.since) >= limit
        };
        let overdue: Vec<(HostId, u64)> = self
            .silent
            .iter()
            .filter_map(|host| self.members.get(host).map(|member| (host, member)))
            .filter(|(_, member)| overdue(member))
            .map(|(host, member)| (host.clone(), member.incarnation))
            .collect();
        for (host, incarnation) in overdue {
            self.set_liveness(now, &host, incarnation, Liveness::Dead);
        }
        for host in &self.silent {
            let Some(member) = self.members.get_mut(host) else { continue };
            let due = now >= member.silence.gone_at(&self.timing);
            if due && member.liveness == Liveness::Dead && !member.gone {
                member.gone = true;
                self.changes += 1;
            }
        }
    }

    fn suspicion_timeout(&self) -> Duration {
        let doublings = (self.members.len() as u32 + 1).ilog2().saturating_sub(1);
        self.timing.suspicion + self.timing.suspicion / 4 * doublings + self.timeout_extension()
    }

    /// Returns how much to extend timeouts, based on recent round trips.
    pub fn timeout_extension(&self) -> Duration {
        if self.members.len() <= FIXED_TIMEOUT_PEERS_MAX {
            return Duration::ZERO;
        }
        self.rtt.timeout().saturating_sub(self.timing.interval)
    }

    fn alive(&self) -> impl Iterator<Item = &HostId> {
        let alive = self.members.iter().filter(|(_, m)| m.liveness == Liveness::Alive);
        alive.map(|(host, _)| host)
    }

    fn local_update(&self) -> MemberUpdate {
        MemberUpdate {
            host: self.me.clone(),
            address: self.my_address,
            incarnation: self.my_incarnation,
            liveness: Liveness::Alive,
        }
    }

    /// Each update is sent with `3 log2(n)` probes, which reaches all members with high probability (SWIM 4.1).
    fn queue_update(&mut self, host: &HostId) {
        let transmits = 3 * ((self.members.len() as u32 + 2).ilog2() + 1);
        self.gossip.insert(host, transmits);
    }

    fn send(
        &mut self,
        to: &HostId,
        address: SocketAddr,
        kind: ProbeKind,
        sequence: u64,
        out: &mut Vec<Outgoing>,
    ) {
        let news = self.pick_updates(to);
        let probe = Probe { kind, sequence, news };
        out.push(Outgoing::Probe { to: to.clone(), address, probe });
    }

    fn pick_updates(&mut self, to: &HostId) -> Vec<MemberUpdate> {
        let hosts = self.gossip.take(to, UPDATES_MAX);
        let updates = hosts.iter().filter_map(|host| {
            if *host == self.me {
                return Some(self.local_update());
            }
            self.members.get(host).map(|member| member_update(host, member))
        });
        updates.collect()
    }
}

fn hash(update: MemberUpdate) -> u64 {
    let MemberUpdate { host, address, incarnation, liveness } = update;
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let rest = [u64::from(address.port()), incarnation, liveness as u64];
    let rest = rest.map(u64::to_be_bytes).concat();
    stable_hash(&[host.as_str().as_bytes(), &ip, &rest])
}

fn member_update(host: &HostId, member: &Member) -> MemberUpdate {
    MemberUpdate {
        host: host.clone(),
        address: member.address,
        incarnation: member.incarnation,
        liveness: member.liveness,
    }
}

#[cfg(test)]
mod tests;
