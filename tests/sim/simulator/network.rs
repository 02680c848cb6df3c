//! The seeded network: drops, delays and blocks messages, independently in each direction of a link. Enforces the real
//! transport's limits on message size, bandwidth and queue length.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::{Delta, Message, Rng, Want};
use muster_model::Moment;
use muster_swarm::{MESSAGE_MAX, QUEUE_BYTES_MAX, QUEUE_MAX};

/// Extra delay of a reordered message.
const REORDER_DELAY: Duration = Duration::from_millis(500);

/// Bandwidth of a host in each direction, in bytes per millisecond: 100 Mbit/s.
const BYTES_PER_MS: u64 = 12_500;

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// Network faults and counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct SimNetwork {
    /// Messages dropped per thousand.
    pub(crate) loss: u64,
    /// Messages duplicated per thousand.
    pub(crate) duplicate: u64,
    /// Messages per thousand that are delayed by up to [`REORDER_DELAY`].
    pub(crate) late: u64,
    /// The shortest delay.
    pub(crate) delay: Duration,
    /// Maximum additional delay.
    pub(crate) jitter: Duration,
    /// Blocked directions.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    /// Messages lost so far, by chance or by a cut.
    pub(crate) lost: u64,
    /// Messages that arrived twice so far.
    pub(crate) duplicated: u64,
    /// Messages that were held back so far.
    pub(crate) reordered: u64,
    /// Bytes sent so far.
    pub(crate) bytes: u64,
    /// When the outgoing and incoming lines of a host are free again, in bytes since the start.
    egress: BTreeMap<usize, u64>,
    ingress: BTreeMap<usize, u64>,
    /// Queue between two hosts: departure and size of each message.
    waiting: BTreeMap<(usize, usize), Vec<(u64, usize)>>,
    /// Time of the last sweep for empty queues. There is one queue per pair of hosts.
    swept_at: Moment,
}

impl SimNetwork {
    /// A network without faults, with the delays of a LAN.
    pub(crate) fn lan() -> Self {
        Self {
            delay: Duration::from_millis(1),
            jitter: Duration::from_millis(2),
            ..Self::default()
        }
    }

    /// Returns the transmission time of a message, including the queue before it, or `None` if it is dropped.
    pub(crate) fn transmit(
        &mut self,
        now: Moment,
        (from, to): (usize, usize),
        size: usize,
    ) -> Option<Duration> {
        let at = now.0 * BYTES_PER_MS;
        if now.since(self.swept_at) >= SWEEP_INTERVAL {
            self.swept_at = now;
            self.waiting.retain(|_, queue| queue.last().is_some_and(|(leaves, _)| *leaves > at));
        }
        let waiting = self.waiting.entry((from, to)).or_default();
        waiting.retain(|(leaves, _)| *leaves > at);
        let bytes = waiting.iter().map(|(_, size)| size).sum::<usize>() + size;
        // The real transport drops the oldest message instead of the newest.
        if size > MESSAGE_MAX || waiting.len() > QUEUE_MAX || bytes > QUEUE_BYTES_MAX {
            return None;
        }
        let pass = |line: &mut u64| {
            *line = (*line).max(at) + size as u64;
            *line
        };
        let leaves = pass(self.egress.entry(from).or_default());
        let arrives = pass(self.ingress.entry(to).or_default()).max(leaves);
        waiting.push((leaves, size));
        self.bytes += size as u64;
        Some(Duration::from_millis((arrives - at) / BYTES_PER_MS))
    }

    /// Returns the delay of each delivery of a message, or none if it is lost. A reliable message (a stream) is only
    /// lost to a partition; random loss delays it as a retransmission would.
    pub(crate) fn delivery_delays(
        &mut self,
        from: usize,
        to: usize,
        reliable: bool,
        rng: &mut Rng,
    ) -> Vec<Duration> {
        if self.cut.contains(&(from, to)) || (reliable && self.cut.contains(&(to, from))) {
            self.lost += 1;
            return Vec::new();
        }
        let copies = if rng.below(1000) < self.duplicate { 2 } else { 1 };
        self.duplicated += copies - 1;
        let mut delays = Vec::new();
        for _ in 0..copies {
            let mut delay = self.delay;
            delay += Duration::from_millis(rng.below(self.jitter.as_millis() as u64 + 1));
            if rng.below(1000) < self.late {
                self.reordered += 1;
                delay += Duration::from_millis(rng.below(REORDER_DELAY.as_millis() as u64));
            }
            let mut arrives = true;
            while rng.below(1000) < self.loss {
                self.lost += 1;
                arrives &= reliable;
                delay += Duration::from_millis(50);
            }
            if arrives {
                delays.push(delay);
            }
        }
        delays
    }

    /// Cuts both directions between two groups.
    pub(crate) fn partition(&mut self, a: &[usize], b: &[usize]) {
        for (x, y) in a.iter().flat_map(|x| b.iter().map(move |y| (*x, *y))) {
            self.cut.insert((x, y));
            self.cut.insert((y, x));
        }
    }
}

/// Returns the approximate size of a message as JSON.
pub(crate) fn size(message: &Message) -> usize {
    let want = |want: &Want| want.records.len() * 50 + want.revisions.len() * 90;
    let delta = |delta: &Delta| {
        let records = delta.records.iter().map(|record| record.body.size() + 120).sum::<usize>();
        records + delta.revisions.iter().map(|revision| revision.size() + 1).sum::<usize>()
    };
    let around = 60;
    around
        + match message {
            Message::Probe(probe) => probe.news.len() * 100,
            Message::Summary(summary) => 20 + summary.parts.len() * 10,
            Message::AskApplied(_) | Message::Applied(_) => 20,
            Message::Digest(digest) => {
                (digest.owners.len() + digest.apps.len()) * 40 + digest.news.len() * 100
            }
            Message::Have(have) => {
                let records =
                    have.owners.values().map(|records| 20 + records.len() * 55).sum::<usize>();
                records + have.apps.values().map(|ids| 20 + ids.len() * 67).sum::<usize>()
            }
            Message::Want(names) => want(names),
            Message::Delta(all) => delta(all),
            Message::Fetch(fetch) => want(&fetch.want) + fetch.chunks.len() * 130,
            Message::Page(page) => {
                let chunks = page.chunks.iter().map(|(_, text)| text.len() + 130).sum::<usize>();
                let outlines = page.outlines.iter().map(|outline| outline.chunks.len() * 100 + 100);
                delta(&page.delta) + chunks + outlines.sum::<usize>() + want(&page.rest)
            }
        }
}
