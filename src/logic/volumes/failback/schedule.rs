//! When a move back is due: the time for which its host has been healthy, and the backoff after failures. Reads no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Failback, Obstacle};
use crate::state::State;
use muster_model::{HostId, Moment, StoredKind, StoredName, stable_hash};

/// Each attempt can stop the services, and pushes a revision out of the history.
const ATTEMPTS_MAX: u32 = 5;
/// Minimum delay after the first failure. Each further one quadruples it.
const BACKOFF_MIN: Duration = Duration::from_secs(60);
/// Maximum length of a stored reason in characters.
const REASON_MAX: usize = 500;

/// The failed attempts to undo one failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setback {
    pub(super) takeover: u64,
    n_failures: u32,
    /// Why the last attempt failed.
    pub reason: String,
}

/// The setbacks of one preferred host, by [`Failback::volume`]. Only that host writes them.
pub type Setbacks = BTreeMap<String, Setback>;

/// Returns the name under which a host stores its [`Setbacks`].
pub fn setbacks_name(host: &HostId) -> StoredName {
    StoredName::new(StoredKind::Backup, &format!("failback.{:016x}", stable_hash(&[host.as_str()])))
}

/// Returns what a host has stored.
pub fn setbacks(state: &State, host: &HostId) -> Setbacks {
    state.stored_json(&setbacks_name(host)).unwrap_or_default()
}

impl Setback {
    /// Returns true if there are no more attempts.
    pub fn is_final(&self) -> bool {
        self.n_failures >= ATTEMPTS_MAX
    }
}

impl Failback {
    /// Returns true if both undo the same failover.
    pub fn is_same(&self, other: &Self) -> bool {
        self.key() == other.key()
    }

    /// Returns true if a copy that has begun may go on, and stop the services when it is complete.
    pub fn may_continue(&self) -> bool {
        matches!(self.obstacle, None | Some(Obstacle::Busy | Obstacle::Moving(_)))
    }

    /// Returns what to store about the failback. The history forgets a user's order, so the order counts as the last
    /// attempt.
    pub fn setback(&self) -> Option<Setback> {
        match (&self.obstacle, &self.setback) {
            (_, Some(setback)) if setback.is_final() => Some(setback.clone()),
            (Some(Obstacle::Overruled), _) => Some(self.cancelled()),
            (_, setback) => setback.clone(),
        }
    }

    /// Returns the setback after one more failure.
    pub fn failed(&self, reason: &str) -> Setback {
        let before = self.setback.as_ref().map_or(0, |setback| setback.n_failures);
        let reason = reason.chars().take(REASON_MAX).collect();
        Setback { takeover: self.takeover, n_failures: before.saturating_add(1), reason }
    }

    /// Returns the setback after a user has intervened.
    pub fn cancelled(&self) -> Setback {
        Setback { n_failures: ATTEMPTS_MAX, ..self.failed("a user has decided otherwise") }
    }

    /// Returns for how long the host has to be healthy before the next attempt.
    pub fn delay(&self) -> Duration {
        let backoff = self.setback.as_ref().map_or(Duration::ZERO, |setback| {
            BACKOFF_MIN * 4_u32.pow(setback.n_failures.clamp(1, ATTEMPTS_MAX) - 1)
        });
        self.after.max(backoff)
    }

    fn key(&self) -> (String, u64) {
        (self.volume.clone(), self.takeover)
    }
}

/// Since when this host has been healthy for each move back to it. Only in memory: a restart begins anew.
#[derive(Debug, Default)]
pub struct Schedule(BTreeMap<(String, u64), Moment>);

impl Schedule {
    /// Takes note of the current state, and returns a move that is due.
    pub fn due<'f>(&mut self, all: &'f [Failback], now: Moment) -> Option<&'f Failback> {
        let healthy = all.iter().filter(|one| {
            matches!(one.obstacle, None | Some(Obstacle::Busy | Obstacle::Closed(_)))
        });
        let since = healthy.map(|one| (one.key(), self.0.get(&one.key()).copied().unwrap_or(now)));
        self.0 = since.collect();
        all.iter().find(|one| {
            one.obstacle.is_none()
                && !one.setback.as_ref().is_some_and(Setback::is_final)
                && now.since(self.0[&one.key()]) >= one.delay()
        })
    }

    /// Begins the delay again, after an attempt.
    pub fn restart(&mut self, one: &Failback) {
        self.0.remove(&one.key());
    }
}
