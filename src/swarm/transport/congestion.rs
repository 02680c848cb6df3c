//! Congestion control for the connections between agents, which carry images and volumes.
//!
//! CUBIC alone fills the queue of a slow link, so all other traffic waits behind a transfer. This controller also
//! shrinks the window when the round trip grows, like LEDBAT (RFC 6817). Transfers then use the capacity that other
//! traffic leaves.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// Queueing delay above which the window shrinks.
const TARGET_DELAY: Duration = Duration::from_millis(40);
/// Smallest window in bytes. Probes and state still get through.
const WINDOW_MIN: u64 = 16 * 1024;
/// Time at the smallest window after which the delay counts as normal. The path may have become longer, and other
/// traffic must not stop a transfer for good.
const BASELINE_RESET_PERIOD: Duration = Duration::from_secs(5);

/// Creates the controllers.
#[derive(Debug)]
pub(crate) struct LowDelay;

impl ControllerFactory for LowDelay {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let cubic = Arc::new(CubicConfig::default()).build(now, mtu);
        Box::new(LowDelayController { cubic, limit: WindowLimit::new(now) })
    }
}

/// Upper bound for the window, derived from the delay.
#[derive(Debug, Clone, Copy)]
struct WindowLimit {
    bytes: u64,
    /// Round trip with empty queues.
    base_rtt: Duration,
    next_change: Instant,
    at_floor_since: Option<Instant>,
}

impl WindowLimit {
    fn new(now: Instant) -> Self {
        Self { bytes: u64::MAX, base_rtt: Duration::MAX, next_change: now, at_floor_since: None }
    }

    /// Processes the round trip of one packet and the smoothed one. Changes the limit once per round trip.
    fn update(&mut self, now: Instant, (sample, smoothed): (Duration, Duration), window: u64) {
        self.base_rtt = self.base_rtt.min(sample);
        if now < self.next_change {
            return;
        }
        self.next_change = now + smoothed;
        let allowed = self.base_rtt + TARGET_DELAY;
        if smoothed <= allowed || sample <= allowed {
            self.bytes = self.bytes.saturating_add(self.bytes / 8);
            self.at_floor_since = None;
            return;
        }
        let share = allowed.div_duration_f64(smoothed).min(0.875);
        self.bytes = WINDOW_MIN.max((self.bytes.min(window) as f64 * share) as u64);
        if self.bytes == WINDOW_MIN
            && now - *self.at_floor_since.get_or_insert(now) >= BASELINE_RESET_PERIOD
        {
            self.base_rtt = smoothed;
        }
    }
}

struct LowDelayController {
    cubic: Box<dyn Controller>,
    limit: WindowLimit,
}

impl Controller for LowDelayController {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, idle: bool, rtt: &RttEstimator) {
        // CUBIC must not grow a window that is not being used.
        let is_limited = self.limit.bytes < self.cubic.window();
        self.cubic.on_ack(now, sent, bytes, idle || is_limited, rtt);
        self.limit.update(now, (now - sent, rtt.get()), self.cubic.window());
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, persistent: bool, lost: u64) {
        self.cubic.on_congestion_event(now, sent, persistent, lost);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window().min(self.limit.bytes)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), limit: self.limit })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes per second.
    const RATE: f64 = 2_500_000.0;
    /// A window that would fill a queue of more than a second.
    const WINDOW: u64 = 4_000_000;

    /// Sends over a line with an unlimited queue for a minute. Returns the last round trip, and the share of the line
    /// that is used then.
    fn transfer(limit: &mut WindowLimit, now: &mut Instant, base: Duration) -> (Duration, f64) {
        let end = *now + Duration::from_secs(60);
        let mut found = (base, 0.0);
        while *now < end {
            limit.update(*now, (found.0, found.0), WINDOW);
            let window = limit.bytes.min(WINDOW) as f64;
            let round_trip = base.max(Duration::from_secs_f64(window / RATE));
            found = (round_trip, window / round_trip.as_secs_f64() / RATE);
            *now += round_trip;
        }
        found
    }

    #[test]
    fn transfer_saturates_the_link_without_bufferbloat_after_rtt_rises() {
        let mut now = Instant::now();
        let mut limit = WindowLimit::new(now);
        for base in [20, 200].map(Duration::from_millis) {
            let (round_trip, share) = transfer(&mut limit, &mut now, base);
            assert!(round_trip < base + TARGET_DELAY * 2, "{round_trip:?} instead of {base:?}");
            assert!(share > 0.95, "{share} of the line with {base:?}");
        }
    }
}
