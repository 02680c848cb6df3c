//! Rate limiting: a token bucket and a connection count per source address.
//!
//! The tables have a maximum size. Time is a parameter, and nothing here sends or refuses anything.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Maximum number of unknown sources with their own bucket. A host has at most a few hundred containers, so only an
/// attack reaches this limit; further unknown sources share one bucket.
pub const SOURCES_MAX: usize = 4096;

/// Minimum interval between searches of a full table for idle sources. Each search takes about 50 µs.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Decision about a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allowed,
    /// Over the limit for the first time since the source's bucket was full. A source that continuously exceeds the
    /// limit is only reported once.
    NewlyLimited,
    /// Still over the limit.
    Limited,
}

/// Token buckets by source address.
#[derive(Debug)]
pub(crate) struct Limiter {
    rate: f64,
    burst: f64,
    buckets: HashMap<IpAddr, Bucket>,
    /// Shared by all sources that do not fit into the table.
    shared: Option<Bucket>,
    last_sweep: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    updated_at: Instant,
    limited: bool,
}

impl Limiter {
    /// Allows `rate` queries per second on average, and bursts of `burst`.
    pub(crate) fn new(rate: u32, burst: u32) -> Self {
        let (rate, burst) = (f64::from(rate), f64::from(burst));
        Self { rate, burst, buckets: HashMap::new(), shared: None, last_sweep: None }
    }

    /// Counts a query of `source` at `now`. A source that `is_known` always has its own bucket, however many unknown
    /// ones there are, as their addresses may be forged.
    pub(crate) fn take(
        &mut self,
        source: IpAddr,
        now: Instant,
        is_known: impl FnOnce() -> bool,
    ) -> Verdict {
        let (rate, burst) = (self.rate, self.burst);
        let fresh = Bucket { tokens: burst, updated_at: now, limited: false };
        let bucket = if self.has_bucket(source, now, is_known) {
            self.buckets.entry(source).or_insert(fresh)
        } else {
            self.shared.get_or_insert(fresh)
        };
        bucket.tokens = bucket.tokens_at(rate, burst, now);
        bucket.updated_at = now;
        // With a burst of 0, no query ever passes, and none counts as the first.
        bucket.limited &= bucket.tokens < burst.max(1.0);
        if bucket.tokens >= 1.0 {
            bucket.tokens -= 1.0;
            return Verdict::Allowed;
        }
        if std::mem::replace(&mut bucket.limited, true) {
            Verdict::Limited
        } else {
            Verdict::NewlyLimited
        }
    }

    /// Returns the number of sources with their own bucket.
    pub(crate) fn n_sources(&self) -> usize {
        self.buckets.len()
    }

    fn has_bucket(
        &mut self,
        source: IpAddr,
        now: Instant,
        is_known: impl FnOnce() -> bool,
    ) -> bool {
        if self.buckets.len() < SOURCES_MAX || self.buckets.contains_key(&source) {
            return true;
        }
        self.sweep(now);
        self.buckets.len() < SOURCES_MAX || is_known()
    }

    /// Removes sources with a full bucket, which are equivalent to new ones.
    fn sweep(&mut self, now: Instant) {
        let due = self.last_sweep.is_none_or(|swept| now.duration_since(swept) >= SWEEP_INTERVAL);
        if due {
            self.last_sweep = Some(now);
            let (rate, burst) = (self.rate, self.burst);
            self.buckets.retain(|_, bucket| bucket.tokens_at(rate, burst, now) < burst);
        }
    }
}

impl Bucket {
    fn tokens_at(&self, rate: f64, burst: f64, now: Instant) -> f64 {
        (self.tokens + now.duration_since(self.updated_at).as_secs_f64() * rate).min(burst)
    }
}

/// Counts concurrent operations per source, up to `each_max` per source and `total_max` in total. Unknown sources can
/// use at most half of the total, so that they cannot block known ones.
#[derive(Debug)]
pub(crate) struct ConcurrencyLimiter {
    per_source_max: usize,
    total_max: usize,
    total: usize,
    sources: HashMap<IpAddr, usize>,
}

impl ConcurrencyLimiter {
    pub(crate) fn new(per_source_max: usize, total_max: usize) -> Self {
        Self { per_source_max, total_max, total: 0, sources: HashMap::new() }
    }

    /// Reserves a slot for `source`, which must be released with [`release`](Self::release).
    pub(crate) fn acquire(&mut self, source: IpAddr, is_known: bool) -> bool {
        let count = self.sources.get(&source).copied().unwrap_or(0);
        let total_max = if is_known { self.total_max } else { self.total_max.div_ceil(2) };
        if self.total >= total_max || count >= self.per_source_max {
            return false;
        }
        self.sources.insert(source, count + 1);
        self.total += 1;
        true
    }

    pub(crate) fn release(&mut self, source: IpAddr) {
        debug_assert!(self.sources.contains_key(&source), "each slot is released once");
        if let Some(count) = self.sources.get_mut(&source) {
            *count -= 1;
            self.total -= 1;
            if *count == 0 {
                self.sources.remove(&source);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(n: u32) -> IpAddr {
        IpAddr::V4((0x0a00_0000 + n).into())
    }

    /// Sends queries at the given milliseconds. Returns the results: passed (`.`), first rejected (`!`), still rejected
    /// (`x`).
    #[track_caller]
    fn check(rate: u32, burst: u32, at_ms: &[u64], expected: &str) {
        let start = Instant::now();
        let mut limiter = Limiter::new(rate, burst);
        let seen: String = at_ms
            .iter()
            .map(|ms| match limiter.take(source(1), start + Duration::from_millis(*ms), || false) {
                Verdict::Allowed => '.',
                Verdict::NewlyLimited => '!',
                Verdict::Limited => 'x',
            })
            .collect();
        assert_eq!(seen, expected);
    }

    #[test]
    fn limiter_allows_a_burst_then_enforces_the_rate() {
        check(10, 3, &[0, 0, 0, 0, 0], "...!x");
        check(10, 3, &[0, 0, 0, 0, 100, 100, 200], "...!.x.");
        check(10, 3, &[0, 0, 0, 0, 10_000, 10_000, 10_000, 10_000], "...!...!");
    }

    #[test]
    fn sources_do_not_share_a_bucket() {
        let now = Instant::now();
        let mut limiter = Limiter::new(1, 1);
        assert_eq!(limiter.take(source(1), now, || false), Verdict::Allowed);
        assert_eq!(limiter.take(source(1), now, || false), Verdict::NewlyLimited);
        assert_eq!(limiter.take(source(2), now, || false), Verdict::Allowed);
    }

    #[test]
    fn table_is_bounded_and_evicts_idle_sources() {
        let start = Instant::now();
        let mut limiter = Limiter::new(1, 2);
        let n_sources = u32::try_from(SOURCES_MAX).unwrap();
        for n in 0..n_sources {
            assert_eq!(limiter.take(source(n), start, || false), Verdict::Allowed);
        }
        for (n, expected) in
            [Verdict::Allowed, Verdict::Allowed, Verdict::NewlyLimited].into_iter().enumerate()
        {
            let late = source(n_sources + u32::try_from(n).unwrap());
            assert_eq!(limiter.take(late, start, || false), expected, "strangers share one bucket");
        }
        assert_eq!(limiter.n_sources(), SOURCES_MAX);
        for expected in [Verdict::Allowed, Verdict::Allowed, Verdict::NewlyLimited] {
            assert_eq!(limiter.take(source(n_sources + 7), start, || true), expected, "known");
        }
        assert_eq!(limiter.n_sources(), SOURCES_MAX + 1);
        let later = start + Duration::from_secs(5);
        assert_eq!(limiter.take(source(n_sources + 9), later, || false), Verdict::Allowed);
        assert_eq!(limiter.n_sources(), 1, "idle sources are forgotten");
    }

    #[test]
    fn sustained_flood_is_reported_once() {
        let start = Instant::now();
        let mut limiter = Limiter::new(1000, 2000);
        let take =
            |n: u64| limiter.take(source(1), start + Duration::from_micros(n * 100), || false);
        let verdicts: Vec<Verdict> = (0..100_000).map(take).collect();
        let n_of = |wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count();
        assert_eq!(n_of(Verdict::NewlyLimited), 1);
        // The burst, plus the rate for ten seconds.
        assert!((11_900..=12_000).contains(&n_of(Verdict::Allowed)), "{}", n_of(Verdict::Allowed));
    }

    #[test]
    fn concurrency_is_limited_per_source_and_in_total() {
        let mut limiter = ConcurrencyLimiter::new(2, 3);
        assert!(limiter.acquire(source(1), true));
        assert!(limiter.acquire(source(1), true));
        assert!(!limiter.acquire(source(1), true), "third place of one source");
        assert!(!limiter.acquire(source(2), false), "third place of all, for a stranger");
        assert!(limiter.acquire(source(2), true));
        assert!(!limiter.acquire(source(3), true), "fourth place of all");
        limiter.release(source(1));
        assert!(limiter.acquire(source(3), true));
        for gone in [1, 2, 3] {
            limiter.release(source(gone));
        }
        assert_eq!((limiter.total, limiter.sources.len()), (0, 0));
    }
}
