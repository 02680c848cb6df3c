//! Polls conditions.

use std::thread;
use std::time::{Duration, Instant};

/// Timeout for operations that take a second on an idle machine.
pub(crate) const SOON: Duration = Duration::from_secs(60);
/// Timeout for operations that start containers sequentially on a busy machine.
pub(crate) const LATER: Duration = Duration::from_secs(180);

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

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
    let began = Instant::now();
    loop {
        let polled = Instant::now();
        if condition() {
            return began.elapsed();
        }
        assert!(began.elapsed() < timeout, "not within {timeout:?}: {what}");
        pause(began, polled);
    }
}

/// Repeats assertions for some time, to show that something does not happen.
pub(crate) fn holds_for(time: Duration, mut assert: impl FnMut()) {
    let began = Instant::now();
    while began.elapsed() < time {
        let polled = Instant::now();
        assert();
        pause(began, polled);
    }
    assert();
}

/// Backs off for long waits and expensive polls, which would otherwise take the CPU from what they wait for.
fn pause(began: Instant, polled: Instant) {
    let pause = (began.elapsed() / 8).max(polled.elapsed() * 2);
    thread::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX));
}
