//! Detects replicas that keep crashing, even if they run long enough in between to look healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_model::{Generation, Moment, ReplicaId, ReplicaStatus};

/// A replica is crash-looping once it crashes this many times within [`CRASH_WINDOW`].
const CRASH_THRESHOLD: usize = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(3600);

/// The recent crashes of all replicas, as seen by this host.
#[derive(Debug, Default)]
pub struct Crashes(BTreeMap<(ReplicaId, Generation), CrashHistory>);

#[derive(Debug)]
struct CrashHistory {
    restarts: u32,
    /// Times of the last [`CRASH_THRESHOLD`] crashes, oldest first.
    crashes: Vec<Moment>,
}

impl Crashes {
    /// Processes the statuses of all replicas that have restarted, and returns those in a crash loop.
    pub fn observe<'s>(
        &mut self,
        now: Moment,
        statuses: &'s [ReplicaStatus],
    ) -> Vec<&'s ReplicaStatus> {
        let mut before = std::mem::take(&mut self.0);
        let mut looping = Vec::new();
        for status in statuses.iter().filter(|status| status.held.is_none()) {
            let key = (status.replica.clone(), status.generation);
            // `muster restart` resets the count.
            let known = before.remove(&key).filter(|known| known.restarts <= status.restarts);
            let mut history = known.unwrap_or(CrashHistory { restarts: 0, crashes: Vec::new() });
            // Some services exit on purpose, and rely on `restart: always`.
            let is_clean = status.past.last_exit.or(status.exit_code) == Some(0);
            if status.restarts > history.restarts && !is_clean {
                history.crashes.push(now);
                history.crashes.drain(..history.crashes.len().saturating_sub(CRASH_THRESHOLD));
            }
            history.restarts = status.restarts;
            looping.extend(history.is_looping(now).then_some(status));
            self.0.insert(key, history);
        }
        looping
    }
}

impl CrashHistory {
    /// The loop ends once the uptime exceeds the time span of the recorded crashes.
    fn is_looping(&self, now: Moment) -> bool {
        let [first, .., last] = self.crashes[..] else { return false };
        let span = last.since(first);
        self.crashes.len() == CRASH_THRESHOLD && span <= CRASH_WINDOW && now.since(last) <= span
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, deployment, revision};

    /// Checks the first and last second of the loop of a replica that exits with `code` at these seconds.
    #[track_caller]
    fn check(exits: &[u64], code: i64, expected: Option<(u64, u64)>) {
        let cluster = Cluster::running(1, revision(1, &[("web", deployment("web", 1))]));
        let mut status = cluster.look(|view| view.statuses().next().unwrap().1.clone());
        status.past.last_exit = Some(code);
        let mut crashes = Crashes::default();
        let looping = (0..8000).filter(|second| {
            status.restarts += u32::from(exits.contains(second));
            !crashes.observe(Moment(second * 1000), std::slice::from_ref(&status)).is_empty()
        });
        let looping: Vec<u64> = looping.collect();
        assert_eq!(looping, expected.map_or(Vec::new(), |(from, to)| (from..=to).collect()));
    }

    #[test]
    fn crashes_every_45_seconds_are_one_loop() {
        check(&[45, 90, 135, 180, 225], 1, Some((135, 315)));
    }

    #[test]
    fn rare_crashes_and_clean_exits_are_not_a_crash_loop() {
        check(&[45, 90], 1, None);
        check(&[10, 2000, 4000, 6000], 1, None);
        check(&[45, 90, 135, 180], 0, None);
    }
}
