//! The paths to all members: which member a packet belongs to, and where it goes. Pure.

mod heartbeats;

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use data_encoding::HEXLOWER;

use super::heartbeat::{HeartbeatLease, HeartbeatReply, HeartbeatState};
use super::peer::{PathAddress, Peer};
use super::wire::{self, Hop, Kind, LocalKey, Probe, SharedKey, Tag};
use muster_model::{Contact, HostId};

/// Number of relays that one search tries: the nearest relay, and two others in turn.
const RELAYS_PER_SEARCH: usize = 3;
/// Maximum number of announced addresses per member that are tried.
const ANNOUNCED_MAX: usize = 24;

/// How packets reach a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// The packets go to this address.
    Direct(SocketAddr),
    /// This member relays the packets.
    Relayed(HostId),
}

/// What is known about the path to a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    /// `None` while no path works.
    pub route: Option<Route>,
    /// Shortest recent round trip on the last working path.
    pub round_trip: Option<Duration>,
    /// Like `round_trip`, but only set once it is certain whether the member is nearby.
    pub distance: Option<Duration>,
    /// This host's address as the member sees it on a direct path.
    pub seen: Option<SocketAddr>,
}

/// Probes to send.
pub(super) type Outbox = Vec<(Hop, Vec<u8>)>;

struct Member {
    host: HostId,
    tag: Tag,
    /// The member's public key and the shared key. `None` after the member was removed or downgraded; its last path
    /// stays in use.
    keys: Option<(String, SharedKey)>,
    peer: Peer,
    heartbeats: HeartbeatState,
}

/// The paths to all members.
pub(super) struct Table {
    local_tag: Tag,
    key: LocalKey,
    /// Never shrinks, because aliases contain the index.
    members: Vec<Member>,
    by_tag: HashMap<Tag, usize>,
    /// The member that has answered a ping at each address.
    owners: HashMap<SocketAddr, usize>,
    /// Number of the last ping.
    last_ping: u64,
    /// Increases whenever a path or an owner changes.
    changes: u64,
    /// Whether all paths worked at the last tick, and nothing has cast doubt on one since.
    is_quiet: bool,
    pub(super) lease: HeartbeatLease,
    /// Heartbeat replies awaiting delivery to the agent.
    pub(super) replies: Vec<HeartbeatReply>,
}

/// Returns the alias of a member. Addresses in 0.0.0.0/8 belong to no host (RFC 1122, 3.2.1.3).
fn alias(index: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(index as u32 + 1), 1))
}

/// Returns the index in an alias, or `None` for a real address.
pub(super) fn index_of(address: SocketAddr) -> Option<usize> {
    let IpAddr::V4(ip) = address.ip() else { return None };
    (ip.octets()[0] == 0).then(|| u32::from(ip).checked_sub(1)).flatten().map(|n| n as usize)
}

impl Table {
    /// Creates an empty table. Pings are numbered from `last_ping`, which must be random so that old pongs cannot be
    /// replayed.
    pub(super) fn new(me: &HostId, key: LocalKey, last_ping: u64) -> Self {
        let (members, by_tag, owners) = Default::default();
        Self {
            local_tag: Tag::from_host(me),
            key,
            members,
            by_tag,
            owners,
            last_ping,
            changes: 0,
            is_quiet: false,
            lease: HeartbeatLease::default(),
            replies: Vec::new(),
        }
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    pub(super) fn public_key(&self) -> String {
        HEXLOWER.encode(&self.key.public())
    }

    /// Sets the members to maintain paths to.
    pub(super) fn set_contacts(&mut self, now: Instant, contacts: &BTreeMap<HostId, Contact>) {
        for member in self.members.iter_mut().filter(|member| !contacts.contains_key(&member.host))
        {
            member.keys = None;
            member.peer.fail(now);
        }
        for (host, Contact { key, addresses, names: _ }) in contacts {
            let tag = Tag::from_host(host);
            let index = *self.by_tag.entry(tag).or_insert_with(|| {
                let (host, peer) = (host.clone(), Peer::new(now));
                self.members.push(Member {
                    host,
                    tag,
                    keys: None,
                    peer,
                    heartbeats: HeartbeatState::default(),
                });
                self.members.len() - 1
            });
            let member = &mut self.members[index];
            if member.keys.as_ref().is_none_or(|(known, _)| known != key) {
                let public = HEXLOWER.decode(key.as_bytes()).ok().and_then(|k| k.try_into().ok());
                let shared = public.and_then(|public| self.key.shared_key(public));
                member.keys = shared.map(|shared| (key.clone(), shared));
            }
            let real = addresses.iter().copied().filter(|address| index_of(*address).is_none());
            member.peer.set_announced(now, &real.take(ANNOUNCED_MAX).collect::<Vec<_>>());
        }
    }

    /// Adds a candidate address for a member.
    pub(super) fn learn(&mut self, now: Instant, host: &HostId, address: SocketAddr) {
        if let Some(index) = self.index(host) {
            self.members[index].peer.learn(now, address);
            self.is_quiet &= self.members[index].peer.is_quiet();
        }
    }

    /// Searches all paths again.
    pub(super) fn restart_search(&mut self, now: Instant) {
        self.members.iter_mut().for_each(|member| member.peer.restart_search(now));
    }

    /// Returns the paths to all members with a key.
    pub(super) fn paths(&self) -> BTreeMap<HostId, Path> {
        let path = |peer: &Peer| Path {
            route: peer.working().map(|path| match path {
                PathAddress::Direct(address) => Route::Direct(address),
                PathAddress::Relay(relay) => Route::Relayed(self.members[relay].host.clone()),
            }),
            round_trip: peer.round_trip(),
            distance: peer.distance(),
            seen: peer.observed_address(),
        };
        let keyed = self.members.iter().filter(|member| member.keys.is_some());
        keyed.map(|member| (member.host.clone(), path(&member.peer))).collect()
    }

    pub(super) fn uses_ipv6(&self) -> bool {
        let mut paths = self.members.iter().filter_map(|member| member.peer.active());
        paths.any(|path| matches!(path, PathAddress::Direct(SocketAddr::V6(_))))
    }

    /// Returns true if a member has a key but no working path.
    pub(super) fn is_searching(&self, host: &HostId) -> bool {
        let member = self.index(host).map(|index| &self.members[index]);
        member.is_some_and(|member| member.keys.is_some() && member.peer.working().is_none())
    }

    /// Returns the alias of a member that has a working path.
    pub(super) fn working_alias(&self, host: &HostId) -> Option<SocketAddr> {
        self.index(host).filter(|index| self.members[*index].peer.working().is_some()).map(alias)
    }

    /// Returns the address that QUIC has to dial for a host that is believed to be at `hint`. Returns `None` if another
    /// member is there.
    pub(super) fn target(&mut self, host: &HostId, hint: SocketAddr) -> Option<SocketAddr> {
        if let Some(alias) = self.working_alias(host) {
            return Some(alias);
        }
        let index = self.index(host);
        match self.owners.get(&hint).copied() {
            None => Some(hint),
            Some(owner) if Some(owner) == index => {
                self.members[owner].peer.fall_back(hint);
                Some(alias(owner))
            }
            Some(owner)
                if self.members[owner].peer.working() == Some(PathAddress::Direct(hint)) =>
            {
                None
            }
            Some(_) => {
                self.owners.remove(&hint);
                Some(hint)
            }
        }
    }

    /// Returns true if packets from this real address reach QUIC with an alias.
    pub(super) fn is_owned(&self, address: SocketAddr) -> bool {
        self.owners.contains_key(&address)
    }

    /// Returns true if this real address is a possible path to a member with a key.
    pub(super) fn is_candidate(&self, address: SocketAddr) -> bool {
        self.members
            .iter()
            .any(|member| member.keys.is_some() && member.peer.has_candidate(address))
    }

    /// Returns how long the packets for a member have been without a response.
    pub(super) fn unanswered_for(&self, now: Instant, index: usize) -> Duration {
        self.members.get(index).map(|member| member.peer.unanswered_for(now)).unwrap_or_default()
    }

    /// Returns where the packets for a member go, and whether it has an IPv6 address.
    pub(super) fn describe(&self, index: usize) -> Option<(Hop, bool)> {
        let peer = &self.members.get(index)?.peer;
        Some((self.hop(index, peer.active()?)?, peer.has_ipv6()))
    }

    /// Returns where to send a packet for a member.
    pub(super) fn outgoing(&mut self, now: Instant, index: usize) -> Option<Hop> {
        let peer = &mut self.members.get_mut(index)?.peer;
        peer.record_sent(now);
        self.is_quiet &= peer.is_quiet();
        let path = peer.active()?;
        self.hop(index, path)
    }

    /// Returns the address under which QUIC sees a packet from `from`.
    pub(super) fn incoming(&mut self, from: SocketAddr) -> SocketAddr {
        self.sender(from).map_or(from, alias)
    }

    /// Returns where to relay a packet from `from` for the member `target`, and the tag of its sender. Only relays
    /// between members that this host reaches directly, so packets cannot loop.
    pub(super) fn forward(
        &mut self,
        now: Instant,
        from: SocketAddr,
        target: Tag,
    ) -> Option<(Hop, Tag)> {
        let sender = self.sender(from)?;
        let Member { tag, keys: Some(_), .. } = self.members[sender] else { return None };
        let target = *self.by_tag.get(&target)?;
        let PathAddress::Direct(_) = self.members[target].peer.working()? else { return None };
        Some((self.outgoing(now, target)?, tag))
    }

    /// Processes a packet that the member at `from` has relayed for `source`. Returns the address under which QUIC sees
    /// it, or `None` if it is not for QUIC.
    pub(super) fn handle_relayed(
        &mut self,
        now: Instant,
        (from, source): (SocketAddr, Tag),
        packet: &[u8],
        out: &mut Outbox,
    ) -> Option<SocketAddr> {
        let relay = self.sender(from)?;
        if wire::parse(packet).is_some() {
            self.handle_probe(now, (PathAddress::Relay(relay), None), packet, out);
            return None;
        }
        let source = *self.by_tag.get(&source)?;
        self.members[source].peer.record_received();
        Some(alias(source))
    }

    /// Processes a probe that arrived on `way` at the address `local`.
    pub(super) fn handle_probe(
        &mut self,
        now: Instant,
        (way, local): (PathAddress, Option<IpAddr>),
        packet: &[u8],
        out: &mut Outbox,
    ) -> Option<()> {
        let (Kind::Probe, tag) = wire::parse(packet)? else { return None };
        let index = *self.by_tag.get(&tag)?;
        let probe = self.members[index].keys.as_ref()?.1.open(packet)?;
        if self.handle_heartbeat(now, index, (way, local), probe, out).is_some() {
            return Some(());
        }
        let peer = &mut self.members[index].peer;
        let direct = if let PathAddress::Direct(address) = way { Some(address) } else { None };
        match probe {
            Probe::HeartbeatAck { .. } => return None,
            Probe::Ping { number } | Probe::Heartbeat { number } => {
                // Send our ping first, so that we know the path before the member uses it.
                if peer.handle_ping(now, way) {
                    self.ping(now, index, (way, local), out);
                }
                self.send(
                    index,
                    (way, local),
                    Probe::Pong { number, observed_address: direct },
                    out,
                );
            }
            Probe::Pong { number, observed_address } => {
                let before = peer.working();
                peer.handle_pong(now, (way, local), number, observed_address).then_some(())?;
                let is_switch = peer.working() != before;
                let is_new = direct.is_some_and(|at| self.owners.insert(at, index) != Some(index));
                self.changes += u64::from(is_switch || is_new);
                if is_switch {
                    tracing::debug!(host = %self.members[index].host, ?way, "using another path");
                }
            }
        }
        self.is_quiet &= self.members[index].peer.is_quiet();
        Some(())
    }

    /// Sends the pings that are due. Returns true if the next pings are due soon.
    pub(super) fn tick(&mut self, now: Instant, out: &mut Outbox) -> bool {
        let direct = self.members.iter().enumerate().filter_map(|(index, member)| {
            let PathAddress::Direct(_) = member.peer.working()? else { return None };
            Some((member.peer.round_trip(), index))
        });
        let direct: Vec<_> = direct.collect();
        let mut is_busy = false;
        self.is_quiet = true;
        for index in 0..self.members.len() {
            let Member { keys: Some(_), peer, .. } = &mut self.members[index] else { continue };
            let before = peer.working();
            let due = peer.due_pings(now, |rotation| relays(&direct, index, rotation as usize));
            self.changes += u64::from(peer.working() != before);
            is_busy |= peer.is_busy();
            self.is_quiet &= peer.is_quiet();
            for path in due {
                let local = self.members[index].peer.local(path);
                self.ping(now, index, (path, local), out);
            }
        }
        let members = &self.members;
        self.owners.retain(|address, owner| members[*owner].peer.owns(now, *address));
        is_busy
    }

    fn ping(
        &mut self,
        now: Instant,
        index: usize,
        path: (PathAddress, Option<IpAddr>),
        out: &mut Outbox,
    ) {
        self.last_ping = self.last_ping.wrapping_add(1);
        self.members[index].peer.record_ping(now, path.0, self.last_ping);
        self.send(index, path, Probe::Ping { number: self.last_ping }, out);
    }

    fn send(
        &self,
        index: usize,
        path: (PathAddress, Option<IpAddr>),
        probe: Probe,
        out: &mut Outbox,
    ) {
        let (Some(hop), Some((_, key))) = (self.hop(index, path.0), &self.members[index].keys)
        else {
            return;
        };
        let from = if hop.relayed_to.is_some() { hop.from } else { path.1 };
        out.push((Hop { from, ..hop }, key.seal(self.local_tag, probe)));
    }

    fn hop(&self, index: usize, path: PathAddress) -> Option<Hop> {
        let (first, path, relayed_to) = match path {
            PathAddress::Direct(_) => (index, path, None),
            PathAddress::Relay(relay) => {
                (relay, self.members[relay].peer.active()?, Some(self.members[index].tag))
            }
        };
        let PathAddress::Direct(to) = path else { return None };
        Some(Hop { to, from: self.members[first].peer.local(path), relayed_to })
    }

    /// Returns the member that sent a packet from `from`, and notes that it was heard.
    fn sender(&mut self, from: SocketAddr) -> Option<usize> {
        let index = *self.owners.get(&from)?;
        self.members[index].peer.record_received();
        Some(index)
    }

    fn index(&self, host: &HostId) -> Option<usize> {
        self.by_tag.get(&Tag::from_host(host)).copied()
    }
}

/// Returns the members to try as relays to `target`, given the members with a direct path and their round-trip times.
fn relays(direct: &[(Option<Duration>, usize)], target: usize, rotation: usize) -> Vec<usize> {
    let mut all: Vec<_> = direct.iter().filter(|(_, index)| *index != target).collect();
    all.sort_unstable();
    if let [_, others @ ..] = all.as_mut_slice()
        && !others.is_empty()
    {
        others.rotate_left(rotation.wrapping_mul(RELAYS_PER_SEARCH - 1) % others.len());
    }
    all.into_iter().take(RELAYS_PER_SEARCH).map(|(_, index)| *index).collect()
}
