//! Recovery after a panic of the core: the agent restarts in the same process and ignores the data that caused it,
//! which [`muster_logic::state::quarantine`] identifies.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use muster_logic::state::quarantine::Suspect;

/// Pause before a restart if the last panic was recent. Shorter than the service manager's watchdog timeout.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time after which a panic is considered unrelated to the last one.
const RESET_PERIOD: Duration = Duration::from_secs(60);

/// Panics of the core since this process started.
#[derive(Debug, Clone, Default)]
pub(crate) struct Panics {
    n: u32,
    last: Option<Instant>,
    quarantine: BTreeSet<Suspect>,
}

impl Panics {
    /// Records a panic and what the next core has to ignore. Returns the pause before the restart.
    pub(crate) fn record(&mut self, now: Instant, quarantine: BTreeSet<Suspect>) -> Duration {
        let last = self.last.replace(now);
        (self.n, self.quarantine) = (self.n + 1, quarantine);
        let is_steady = last.is_none_or(|last| now.duration_since(last) >= RESET_PERIOD);
        if is_steady { Duration::ZERO } else { RESTART_DELAY }
    }

    pub(crate) fn has_panicked(&self) -> bool {
        self.n > 0
    }

    /// Returns what the core has to ignore.
    pub(crate) fn quarantine(&self) -> &BTreeSet<Suspect> {
        &self.quarantine
    }

    /// Returns a message about panics whose cause was not found.
    pub(crate) fn problem(&self) -> Option<String> {
        let is_unexplained = self.n > 0 && self.quarantine.is_empty();
        is_unexplained.then(|| format!("panicked for an unknown reason; panics so far: {}", self.n))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_51_repeated_panics_delay_restart_and_are_reported() {
        let (mut panics, start) = (Panics::default(), Instant::now());
        assert_eq!(panics.problem(), None);
        for (seconds, expected) in [
            (0, Duration::ZERO),
            (1, RESTART_DELAY),
            (30, RESTART_DELAY),
            (90, Duration::ZERO),
            (91, RESTART_DELAY),
        ] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(panics.record(now, BTreeSet::new()), expected, "after {seconds} s");
        }
        let problem = panics.problem().unwrap();
        assert!(problem.contains("so far: 5"), "{problem}");
        let known = BTreeSet::from([Suspect::Planning("shop".into(), "1".into())]);
        panics.record(start + RESET_PERIOD * 4, known.clone());
        assert_eq!((panics.quarantine(), panics.problem()), (&known, None));
    }
}
