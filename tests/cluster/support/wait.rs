//! Polls conditions.

use std::thread;
use std::time::{Duration, Instant};

/// Timeout for operations that take a second on an idle machine.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for operations that start containers sequentially on a busy machine.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(180);

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Polls until the condition holds, and returns how long that took.
///
/// # Panics
/// After the timeout.
#[track_caller]
pub(crate) fn wait_for(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> bool,
) -> Duration {
    let start = Instant::now();
    loop {
        let polled = Instant::now();
        if condition() {
            return start.elapsed();
        }
        assert!(start.elapsed() < timeout, "not within {timeout:?}: {what}");
        back_off(start, polled);
    }
}

/// Repeats assertions for some time, to show that something does not happen.
pub(crate) fn holds_for(time: Duration, mut assert: impl FnMut()) {
    let start = Instant::now();
    while start.elapsed() < time {
        let polled = Instant::now();
        assert();
        back_off(start, polled);
    }
    assert();
}

/// Backs off for long waits and expensive polls, which would otherwise take the CPU from what they wait for.
fn back_off(start: Instant, polled: Instant) {
    let pause = (start.elapsed() / 8).max(polled.elapsed() * 2);
    thread::sleep(pause.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
}
