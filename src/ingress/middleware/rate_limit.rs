//! Limits the rate of requests from each client, with the generic cell rate algorithm. All workers share the state.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use muster_model::RateLimit;

/// Maximum number of clients that one limit tracks. Further ones share a bucket, so a flood of addresses neither
/// exhausts memory nor resets the buckets of others.
const CLIENTS_MAX: usize = 50_000;
/// Interval between removals of the clients whose bucket is full again.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The limiters in use. They keep their state when routes or replicas change.
#[derive(Debug, Default)]
pub(crate) struct Limiters(Mutex<BTreeMap<(String, RateLimit), Weak<Limiter>>>);

impl Limiters {
    /// Returns the limiter that all routes with this key share.
    pub(crate) fn get(&self, key: String, limit: RateLimit) -> Arc<Limiter> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (key, limit);
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, limiter| limiter.strong_count() > 0);
            let new = Arc::new(Limiter { limit, start: Instant::now(), buckets: Mutex::default() });
            all.insert(key, Arc::downgrade(&new));
            new
        })
    }
}

/// The state of one limit.
#[derive(Debug)]
pub(crate) struct Limiter {
    limit: RateLimit,
    start: Instant,
    buckets: Mutex<Buckets>,
}

#[derive(Debug, Default)]
struct Buckets {
    /// When the bucket of each client is full again. `None` stands for the clients beyond [`CLIENTS_MAX`].
    full_at: HashMap<Option<IpAddr>, Duration>,
    swept_at: Duration,
}

impl Limiter {
    /// Counts a request.
    ///
    /// # Errors
    ///
    /// How long the client has to wait.
    pub(crate) fn admit(&self, client: IpAddr) -> Result<(), Duration> {
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        buckets.take(self.limit, client, self.start.elapsed())
    }
}

impl Buckets {
    fn take(&mut self, limit: RateLimit, client: IpAddr, now: Duration) -> Result<(), Duration> {
        if now >= self.swept_at + SWEEP_INTERVAL {
            self.full_at.retain(|_, at| *at > now);
            self.swept_at = now;
        }
        // An IPv6 client can choose any address in its /64.
        let key = Some(match client.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        });
        let has_room = self.full_at.len() < CLIENTS_MAX || self.full_at.contains_key(&key);
        let full_at = self.full_at.entry(key.filter(|_| has_room)).or_default();
        let cost = Duration::from_millis(limit.period_ms) / limit.requests.max(1);
        let next = now.max(*full_at).saturating_add(cost);
        let wait = next.saturating_sub(now).saturating_sub(cost.saturating_mul(limit.burst));
        if !wait.is_zero() {
            return Err(wait);
        }
        *full_at = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: RateLimit = RateLimit { requests: 10, period_ms: 1000, burst: 2 };

    #[test]
    fn each_client_gets_a_burst_and_then_the_average() {
        let mut buckets = Buckets::default();
        for (client, at, wait) in [
            ("fd00::1", 0, None),
            ("fd00::2", 0, None),
            ("fd00::3", 30, Some(70)),
            ("fd00:1::1", 30, None),
            ("fd00::1", 100, None),
            ("fd00::1", 100, Some(100)),
        ] {
            let found = buckets.take(LIMIT, client.parse().unwrap(), Duration::from_millis(at));
            assert_eq!(found.err(), wait.map(Duration::from_millis), "{client} at {at}");
        }
    }

    #[test]
    fn number_of_buckets_is_bounded() {
        let mut buckets = Buckets::default();
        let clients = (0u32..).take(CLIENTS_MAX + 100).map(|n| IpAddr::V4(n.into()));
        let admitted =
            clients.filter(|client| buckets.take(LIMIT, *client, Duration::ZERO).is_ok());
        assert_eq!(admitted.count(), CLIENTS_MAX + 2);
        assert_eq!(buckets.take(LIMIT, [10, 0, 0, 1].into(), SWEEP_INTERVAL), Ok(()));
        assert_eq!(buckets.full_at.len(), 1);
    }
}
