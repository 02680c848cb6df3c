//! Chooses the path to one member. Pure: takes the time, and returns which paths to ping.
//!
//! A working path is pinged only occasionally, or when packets on it get no response. Without a direct path, both hosts
//! keep pinging all addresses of the other one. Each ping also opens the sender's router for the pings of the other
//! side (UDP hole punching).

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use muster_model::NEARBY;

/// Ping interval on a working path. Keeps NAT mappings alive; they can expire after 30 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// Retry interval for unanswered pings.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Response timeout, on top of two round trips. When it expires, the path is pinged; after twice as long, it is marked
/// down.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(300);
/// Number of packets without a response that count as silence. Each of the two connections may end an exchange with an
/// acknowledgement, which is never answered.
const UNANSWERED_MIN: u32 = 3;
/// Maximum interval between searches: without a path, with a relayed one, and with a direct one.
const DOWN_SEARCH_INTERVAL: Duration = Duration::from_secs(2);
const RELAYED_SEARCH_INTERVAL: Duration = Duration::from_secs(10);
const DIRECT_SEARCH_INTERVAL: Duration = Duration::from_secs(120);
/// Number of searches in quick succession after a change, even if a direct path is found. One lost packet must not hide
/// a faster path.
const SEARCHES_MIN: u32 = 3;
/// How long an unused path stays associated with the member.
const PATH_TTL: Duration = Duration::from_secs(90);
/// Rate limit for checks that the member's pings trigger. Without it, two hosts on different paths would ping each
/// other in a loop.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of round-trip samples kept. The minimum is used, because queueing and CPU load only add delay.
const SAMPLES_MAX: usize = 16;
/// Number of round trips before a member counts as distant.
const SAMPLES_MIN: usize = 8;
/// Maximum number of outstanding pings per path.
const PENDING_MAX: usize = 16;
/// Maximum number of paths besides the addresses that the member announces.
const LEARNED_MAX: usize = 8;
/// Number of failed searches before a learned path is dropped. Its address may have been reassigned.
const MISSED_MAX: u32 = 8;

/// One way to reach a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathAddress {
    Direct(SocketAddr),
    /// Through the member with this index.
    Relay(usize),
}

#[derive(Debug)]
struct Candidate {
    address: PathAddress,
    /// Whether the member announces this address.
    is_advertised: bool,
    /// The address of this host that the member uses. Its firewall may reject packets from another one.
    local: Option<IpAddr>,
    pending: VecDeque<(u64, Instant)>,
    samples: VecDeque<Duration>,
    last_response: Option<Instant>,
    /// Number of searches in a row without a response.
    n_missed: u32,
}

impl Candidate {
    fn round_trip(&self) -> Option<Duration> {
        self.samples.iter().min().copied()
    }

    /// Returns the round-trip time once it is certain whether the member is nearby.
    fn distance(&self) -> Option<Duration> {
        self.round_trip().filter(|time| *time < NEARBY || self.samples.len() >= SAMPLES_MIN)
    }

    fn has_answered(&self, now: Instant, within: Duration) -> bool {
        self.last_response.is_some_and(|at| now - at < within)
    }
}

/// The paths to one member.
#[derive(Debug)]
pub(super) struct Peer {
    candidates: Vec<Candidate>,
    /// Where packets go. It stays when the path fails, because that path is the most likely to return.
    active: Option<PathAddress>,
    is_up: bool,
    /// Number of packets sent since the last one arrived, and the time at which there were [`UNANSWERED_MIN`].
    unanswered: (u32, Instant),
    /// When the current check of the active path started.
    checking: Option<Instant>,
    next_ping: Instant,
    next_search: Instant,
    n_searches: u32,
    /// This host's address as the member sees it.
    observed_address: Option<SocketAddr>,
}

impl Peer {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            candidates: Vec::new(),
            active: None,
            is_up: false,
            unanswered: (0, now),
            checking: None,
            next_ping: now,
            next_search: now,
            n_searches: 0,
            observed_address: None,
        }
    }

    /// Returns the path for packets, even if it has failed.
    pub(super) fn active(&self) -> Option<PathAddress> {
        self.active
    }

    /// Returns the path for packets if it works.
    pub(super) fn working(&self) -> Option<PathAddress> {
        self.active.filter(|_| self.is_up)
    }

    pub(super) fn observed_address(&self) -> Option<SocketAddr> {
        self.observed_address.filter(|_| matches!(self.working(), Some(PathAddress::Direct(_))))
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.find(self.active?)?.round_trip()
    }

    /// See [`Path::distance`](super::Path::distance).
    pub(super) fn distance(&self) -> Option<Duration> {
        self.find(self.active?)?.distance()
    }

    /// Returns the source address for packets on a path, or `None` to let the kernel choose.
    pub(super) fn local(&self, path: PathAddress) -> Option<IpAddr> {
        self.find(path)?.local
    }

    /// Returns true if packets from `address` belong to this member.
    pub(super) fn owns(&self, now: Instant, address: SocketAddr) -> bool {
        let path = PathAddress::Direct(address);
        self.active == Some(path)
            || self.find(path).is_some_and(|candidate| candidate.has_answered(now, PATH_TTL))
    }

    pub(super) fn has_candidate(&self, address: SocketAddr) -> bool {
        self.find(PathAddress::Direct(address)).is_some()
    }

    pub(super) fn has_ipv6(&self) -> bool {
        self.candidates
            .iter()
            .any(|candidate| matches!(candidate.address, PathAddress::Direct(SocketAddr::V6(_))))
    }

    /// Sets the addresses that the member announces.
    pub(super) fn set_announced(&mut self, now: Instant, addresses: &[SocketAddr]) {
        let paths: Vec<PathAddress> = addresses.iter().copied().map(PathAddress::Direct).collect();
        let is_new = paths
            .iter()
            .any(|path| self.find(*path).is_none_or(|candidate| !candidate.is_advertised));
        let active = self.active;
        self.candidates.retain_mut(|candidate| {
            let was_listed =
                std::mem::replace(&mut candidate.is_advertised, paths.contains(&candidate.address));
            candidate.is_advertised || !was_listed || Some(candidate.address) == active
        });
        for path in paths {
            self.entry(path).is_advertised = true;
        }
        if is_new {
            self.restart_search(now);
        }
    }

    /// Adds an address from which the member has connected.
    pub(super) fn learn(&mut self, now: Instant, address: SocketAddr) {
        if !self.has_candidate(address) {
            self.entry(PathAddress::Direct(address));
            self.restart_search(now);
        }
    }

    /// Searches at once, and restarts the backoff.
    pub(super) fn restart_search(&mut self, now: Instant) {
        (self.next_search, self.n_searches) = (now, 0);
    }

    /// Uses `address` as the active path while no path works.
    pub(super) fn fall_back(&mut self, address: SocketAddr) {
        if !self.is_up {
            self.entry(PathAddress::Direct(address));
            self.active = Some(PathAddress::Direct(address));
        }
    }

    /// Marks the active path as down.
    pub(super) fn fail(&mut self, now: Instant) {
        (self.is_up, self.checking) = (false, None);
        // This host may have lost the address.
        self.candidates.iter_mut().for_each(|candidate| candidate.local = None);
        self.restart_search(now);
    }

    /// Records a packet sent to the member.
    pub(super) fn record_sent(&mut self, now: Instant) {
        let (n, since) = self.unanswered;
        self.unanswered = (n.saturating_add(1), if n < UNANSWERED_MIN { now } else { since });
    }

    /// Records a packet received from the member.
    pub(super) fn record_received(&mut self) {
        self.unanswered.0 = 0;
    }

    /// Returns how long packets have been without a response.
    pub(super) fn unanswered_for(&self, now: Instant) -> Duration {
        let (n_unanswered, since) = self.unanswered;
        if n_unanswered >= UNANSWERED_MIN { now - since } else { Duration::ZERO }
    }

    /// Returns true if the next heartbeat should double as the keep-alive ping.
    pub(super) fn needs_keep_alive_soon(&self, now: Instant) -> bool {
        let active = self.active.and_then(|active| self.find(active));
        active.is_some_and(|active| !active.has_answered(now, KEEP_ALIVE_INTERVAL * 3 / 4))
    }

    /// Records an outgoing ping.
    pub(super) fn record_ping(&mut self, now: Instant, path: PathAddress, number: u64) {
        let pending = &mut self.entry(path).pending;
        pending.truncate(PENDING_MAX - 1);
        pending.push_front((number, now));
    }

    /// Processes a ping. Returns true if its path has to be pinged too: anybody could have replayed the ping, so only a
    /// response proves that the member is there.
    pub(super) fn handle_ping(&mut self, now: Instant, path: PathAddress) -> bool {
        let is_recent = self.active.and_then(|active| self.find(active));
        let is_recent = is_recent.is_some_and(|active| active.has_answered(now, RECHECK_INTERVAL));
        // The member is probing another path, so our packets may not be arriving.
        if self.is_up && self.active != Some(path) && !is_recent {
            self.check(now);
        }
        let is_up = self.is_up;
        let candidate = self.entry(path);
        let is_proven = is_up && candidate.has_answered(now, PATH_TTL / 2);
        !is_proven
            && candidate.pending.front().is_none_or(|(_, at)| now - *at >= RETRY_INTERVAL / 4)
    }

    /// Processes a pong that arrived at the address `local`. Returns false if it answers no pending ping.
    pub(super) fn handle_pong(
        &mut self,
        now: Instant,
        (way, local): (PathAddress, Option<IpAddr>),
        number: u64,
        seen: Option<SocketAddr>,
    ) -> bool {
        let Some(candidate) = self.candidates.iter_mut().find(|candidate| candidate.address == way)
        else {
            return false;
        };
        let Some(at) = candidate.pending.iter().position(|(sent, _)| *sent == number) else {
            return false;
        };
        candidate.samples.truncate(SAMPLES_MAX - 1);
        candidate.samples.push_front(now - candidate.pending[at].1);
        // Older pings were lost.
        candidate.pending.truncate(at);
        (candidate.last_response, candidate.local, candidate.n_missed) = (Some(now), local, 0);
        if !self.is_up || self.active == Some(way) || self.is_better(way) {
            (self.active, self.is_up, self.checking, self.observed_address) =
                (Some(way), true, None, seen);
            self.record_received();
        }
        true
    }

    /// Returns the paths to ping now. `relays` returns members that might relay, given the number of searches so far.
    pub(super) fn due_pings(
        &mut self,
        now: Instant,
        relays: impl FnOnce(u32) -> Vec<usize>,
    ) -> Vec<PathAddress> {
        let mut due: Vec<PathAddress> = self.poll_active(now).into_iter().collect();
        if now < self.next_search {
            return due;
        }
        let pause_max = match self.working() {
            None => DOWN_SEARCH_INTERVAL,
            Some(PathAddress::Relay(_)) => RELAYED_SEARCH_INTERVAL,
            Some(PathAddress::Direct(_)) => DIRECT_SEARCH_INTERVAL,
        };
        let backoff = RETRY_INTERVAL.saturating_mul(1 << self.n_searches.min(16));
        let is_settled = pause_max == DIRECT_SEARCH_INTERVAL && self.n_searches >= SEARCHES_MIN;
        self.next_search = now + if is_settled { pause_max } else { backoff.min(pause_max) };
        let active = self.active;
        self.candidates.retain_mut(|candidate| {
            candidate.n_missed = candidate.n_missed.saturating_add(1);
            candidate.is_advertised
                || Some(candidate.address) == active
                || candidate.n_missed <= MISSED_MAX
        });
        let direct = self.candidates.iter().map(|candidate| candidate.address);
        let mut paths: Vec<PathAddress> =
            direct.filter(|path| matches!(path, PathAddress::Direct(_))).collect();
        // The member may just be starting, so direct paths get a head start.
        let is_first = self.active.is_none() && self.n_searches == 0;
        if pause_max != DIRECT_SEARCH_INTERVAL && !is_first {
            paths.extend(relays(self.n_searches).into_iter().map(PathAddress::Relay));
        }
        self.n_searches = self.n_searches.saturating_add(1);
        paths.retain(|path| !due.contains(path));
        due.extend(paths);
        due
    }

    /// Returns true while [`Peer::due_pings`] should be called more often than usual.
    pub(super) fn is_busy(&self) -> bool {
        self.checking.is_some() || self.n_searches <= SEARCHES_MIN
    }

    /// Returns true if only the keep-alive of a working path is pending.
    pub(super) fn is_quiet(&self) -> bool {
        self.is_up
            && !self.is_busy()
            && self.unanswered.0 < UNANSWERED_MIN
            && self.distance().is_some()
    }

    /// Returns the active path if a ping is due. Marks it down if the check has timed out.
    fn poll_active(&mut self, now: Instant) -> Option<PathAddress> {
        let active = self.find(self.working()?)?;
        let timeout = RESPONSE_TIMEOUT + active.round_trip().unwrap_or_default() * 2;
        let is_silent = self.unanswered_for(now) >= timeout;
        if is_silent
            || !active.has_answered(now, KEEP_ALIVE_INTERVAL)
            || active.distance().is_none()
        {
            self.check(now);
        }
        if now - self.checking? >= timeout * 2 {
            self.fail(now);
            return None;
        }
        if now < self.next_ping {
            return None;
        }
        self.next_ping = now + RETRY_INTERVAL;
        self.active
    }

    fn check(&mut self, now: Instant) {
        self.checking.get_or_insert(now);
    }

    /// A direct path beats a relayed one. Among equals, a path must be clearly faster, so that noise causes no switch.
    fn is_better(&self, path: PathAddress) -> bool {
        let time = |path| self.find(path).and_then(Candidate::round_trip);
        match (path, self.active) {
            (PathAddress::Direct(_), Some(PathAddress::Relay(_))) | (_, None) => true,
            (PathAddress::Relay(_), Some(PathAddress::Direct(_))) => false,
            (_, Some(active)) => time(path)
                .zip(time(active))
                .is_some_and(|(new, old)| new * 4 / 3 + Duration::from_millis(1) < old),
        }
    }

    fn find(&self, path: PathAddress) -> Option<&Candidate> {
        self.candidates.iter().find(|candidate| candidate.address == path)
    }

    /// Returns the candidate for `address`, inserting it if missing. At [`LEARNED_MAX`], evicts the learned path with
    /// the oldest response.
    fn entry(&mut self, address: PathAddress) -> &mut Candidate {
        if let Some(at) = self.candidates.iter().position(|candidate| candidate.address == address)
        {
            return &mut self.candidates[at];
        }
        let learned = self.candidates.iter().enumerate();
        let learned = learned.filter(|(_, candidate)| {
            !candidate.is_advertised && Some(candidate.address) != self.active
        });
        if learned.clone().count() >= LEARNED_MAX
            && let Some((at, _)) = learned.min_by_key(|(_, candidate)| candidate.last_response)
        {
            self.candidates.remove(at);
        }
        let at = self.candidates.len();
        self.candidates.push(Candidate {
            address,
            is_advertised: false,
            local: None,
            pending: VecDeque::new(),
            samples: VecDeque::new(),
            last_response: None,
            n_missed: 0,
        });
        &mut self.candidates[at]
    }
}
