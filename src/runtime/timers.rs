//! Timers for periodic work. Waking up costs an idle host more than most checks do, so they fire together.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the next multiple of `period`, counted from a moment that the whole process shares.
pub fn next_tick(period: Duration) -> Instant {
    let (start, now) = (*START, Instant::now());
    let past = (now - start).as_nanos() % period.as_nanos().max(1);
    now + period - Duration::from_nanos(past as u64)
}

/// Sleeps until [`next_tick`].
pub async fn tick(period: Duration) {
    sleep_until(next_tick(period)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_that_start_at_different_times_fire_together() {
        let period = Duration::from_secs(5);
        tick(period).await;
        let first = next_tick(period);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(next_tick(period), first);
    }
}
