//! Backoff before a failed operation is retried.

use std::time::Duration;

pub use crate::deprecated::restart::*;
use muster_model::Rng;

/// Initial delay, as in Docker's restart policy.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Maximum delay. Docker's is one minute.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Uptime after which a container no longer counts as crash-looping.
pub const STABLE_PERIOD: Duration = Duration::from_secs(10);

/// Returns how long a replica has to stay ready to count as stable: the time set for its deployment, or longer after a
/// restart.
pub fn stable_period(monitor: Duration, restarts: u32) -> Duration {
    if restarts > 0 { monitor.max(STABLE_PERIOD) } else { monitor }
}

/// Returns the delay after this many consecutive failures: doubles up to a minute, plus up to 10 % jitter, so that the
/// replicas of a deployment do not all start at the same time.
pub fn backoff(failures: u32, rng: &mut Rng) -> Duration {
    let doubled = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)));
    let base = doubled.min(BACKOFF_MAX);
    base + Duration::from_millis(rng.below(base.as_millis() as u64 / 10 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        let mut rng = Rng::new(1);
        let mut within = |failures, least, most| {
            let pause = backoff(failures, &mut rng).as_millis();
            assert!((least..=most).contains(&pause), "{failures} failures: {pause} ms");
        };
        within(1, 100, 110);
        within(2, 200, 220);
        within(5, 1_600, 1_760);
        within(11, 60_000, 66_000);
        within(1_000_000, 60_000, 66_000);
    }
}
