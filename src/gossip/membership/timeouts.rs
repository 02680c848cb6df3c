//! Timeouts for members that do not respond.
//!
//! A host with a stopped agent and an unplugged one are equally silent, but the kernel of the first still responds to
//! TCP connections, either by accepting or by refusing them. So a silent host is given up earlier if its kernel does
//! not respond, either. A host that never responded to such a test while it was alive, because of a firewall, gets the
//! longer timeout.

use std::time::Duration;

use super::Timing;
use muster_model::Moment;

/// Interval between tests of a silent member's kernel. Short enough to notice a host that returns just before the
/// timeout. A false timeout takes a dozen lost tests in a row.
const TCP_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between tests of a live member: if it responds, and if it is not known to.
const LIVE_PROBE_INTERVALS: (Duration, Duration) =
    (Duration::from_secs(60), Duration::from_secs(10));

/// Silence of one member. While the member is alive, only `answered` is relevant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Silence {
    since: Moment,
    timeout: Duration,
    /// When its kernel last responded; `None` if it is not known to respond.
    last_response: Option<Moment>,
    next_tcp_probe: Moment,
}

impl Silence {
    /// Creates the state for a member that has not been heard from yet.
    pub(super) fn never_seen(now: Moment, timing: &Timing) -> Self {
        Self {
            since: now,
            timeout: timing.first_eviction,
            last_response: None,
            next_tcp_probe: now,
        }
    }

    /// Starts a period of silence.
    pub(super) fn begin(&mut self, now: Moment, timing: &Timing) {
        self.since = now;
        self.timeout = timing.eviction;
        self.next_tcp_probe = now;
    }

    /// This host was paused for this long, which does not count as silence.
    pub(super) fn discount_stall(&mut self, now: Moment, late: Duration) {
        self.since = (self.since + late).min(now);
        self.last_response = self.last_response.map(|answered| (answered + late).min(now));
    }

    /// Processes the result of a test.
    pub(super) fn handle_tcp_probe(&mut self, now: Moment, answered: bool, alive: bool) {
        if answered {
            self.last_response = Some(now);
        } else if alive && self.last_response.take().is_some() {
            // The test may date from before the member returned. Until one succeeds, nothing could take over from it.
            self.next_tcp_probe = now;
        }
    }

    /// Returns since when neither the member nor its kernel has responded. Returns `None` if its kernel is not known to
    /// respond.
    pub(super) fn lost_since(&self) -> Option<Moment> {
        self.last_response.map(|answered| answered.max(self.since))
    }

    /// Returns when the member is given up.
    pub(super) fn gone_at(&self, timing: &Timing) -> Moment {
        let patient = self.since + self.timeout;
        match self.last_response {
            Some(answered) => patient.min(answered.max(self.since) + timing.silence),
            None => patient,
        }
    }

    /// Returns the time of the next test of a silent member, or `None` if its kernel is not known to respond.
    pub(super) fn next_tcp_probe(&self) -> Option<Moment> {
        self.last_response.map(|_| self.next_tcp_probe)
    }

    /// Returns true if a test is due now, and schedules the next one.
    pub(super) fn poll_tcp_probe(&mut self, now: Moment, alive: bool) -> bool {
        // A missing response is only meaningful if the kernel responded before.
        if now < self.next_tcp_probe || (!alive && self.last_response.is_none()) {
            return false;
        }
        let (answers, unknown) = LIVE_PROBE_INTERVALS;
        self.next_tcp_probe = now
            + match (alive, self.last_response) {
                (false, _) => TCP_PROBE_INTERVAL,
                (true, Some(_)) => answers,
                (true, None) => unknown,
            };
        true
    }
}
