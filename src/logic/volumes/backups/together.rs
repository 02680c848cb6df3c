//! Coordinates hosts that pause or stop replicas of the same app for a backup or restore, so that all copies are from the
//! same moment. Otherwise, members of a clustered database could disagree about acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use crate::deprecated::volume_backup_together::*;
use muster_model::{AppName, HostId, ServiceName, WallSeconds};

/// No service name starts with this character.
const RUN_PREFIX: char = '@';

/// Steps that hosts have completed in the backup of a service. The app's coordinator keeps them in memory.
#[derive(Debug, Default)]
pub struct Barriers(BTreeMap<(AppName, ServiceName), BTreeMap<HostId, Step>>);

impl Barriers {
    /// Returns what stands in for the name of a service when all hosts of an app wait for each other in one backup.
    pub fn whole_app(run: WallSeconds) -> ServiceName {
        ServiceName::new(format!("{RUN_PREFIX}{}", run.0))
    }

    /// Notes that a host has completed a step, or `None` if it has failed. Returns true if all of `hosts` have
    /// completed the step.
    pub fn complete(
        &mut self,
        service: (AppName, ServiceName),
        (host, step): (&HostId, Option<Step>),
        hosts: &BTreeSet<HostId>,
    ) -> bool {
        let is_run = |name: &ServiceName| name.as_str().starts_with(RUN_PREFIX);
        if is_run(&service.1) {
            self.0
                .retain(|(app, name), _| *app != service.0 || !is_run(name) || *name >= service.1);
        }
        let steps = self.0.entry(service).or_default();
        let Some(step) = step else {
            steps.remove(host);
            return false;
        };
        // The other steps are from an earlier backup.
        if steps.get(host).is_some_and(|last| *last > step) {
            steps.clear();
        }
        steps.insert(host.clone(), step);
        hosts.iter().all(|host| steps.get(host).is_some_and(|last| *last >= step))
    }
}

/// A step of a backup or restore that a host has completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Most files are copied, or restored beside the current files.
    Ready,
    /// The services are paused or stopped.
    Stopped,
    /// The last changes are copied, or the volumes have the restored files.
    Done,
}

/// Progress of a restore on several hosts, kept by the host that has started it.
#[derive(Debug, Default)]
pub struct Progress {
    hosts: BTreeMap<HostId, Option<Step>>,
    failure: Option<String>,
}

impl Progress {
    /// Begins to track a restore on these hosts.
    pub fn of(hosts: impl IntoIterator<Item = HostId>) -> Self {
        let hosts = hosts.into_iter().map(|host| (host, None)).collect();
        Self { hosts, failure: None }
    }

    /// Notes that a host has completed a step. Returns true if all hosts have.
    ///
    /// # Errors
    ///
    /// The reason, if another host has failed before.
    pub fn complete(&mut self, host: &HostId, step: Step) -> Result<bool, String> {
        if let Some(last) = self.hosts.get_mut(host) {
            *last = (*last).max(Some(step));
        }
        // If a host fails later, the other hosts continue, because some of them may already have continued.
        if self.hosts.values().all(|last| *last >= Some(step)) {
            return Ok(true);
        }
        self.failure.clone().map_or(Ok(false), Err)
    }

    /// Notes that a host has ended its part, and why it failed, if it did.
    pub fn end(&mut self, host: &HostId, failure: Option<String>) {
        match failure {
            Some(reason) => self.failure = self.failure.take().or(Some(reason)),
            None => {
                self.hosts.insert(host.clone(), Some(Step::Done));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{app, host};

    #[test]
    fn backup_hosts_stop_at_the_same_time() {
        let mut meetings = Barriers::default();
        let mut complete = |n, step, hosts: &[usize]| {
            let hosts = hosts.iter().map(|n| host(*n)).collect();
            meetings.complete((app(), "db".into()), (&host(n), step), &hosts)
        };
        for _ in 0..2 {
            assert!(!complete(1, Some(Step::Ready), &[1, 2]), "also after an earlier backup");
            assert!(complete(2, Some(Step::Ready), &[1, 2]));
            assert!(complete(1, Some(Step::Ready), &[1, 2]));
            assert!(!complete(2, Some(Step::Stopped), &[1, 2]));
            assert!(complete(1, Some(Step::Stopped), &[1, 2]));
            complete(1, Some(Step::Done), &[1, 2]);
            assert!(complete(2, Some(Step::Stopped), &[1, 2]), "host 1 was faster");
        }
        assert!(!complete(1, None, &[1, 2]));
        assert!(!complete(2, Some(Step::Ready), &[1, 2]), "host 1 has failed");
        assert!(complete(2, Some(Step::Ready), &[2]), "host 1 is dead");
    }

    #[test]
    fn restore_hosts_wait_for_each_other() {
        let mut progress = Progress::of([host(1), host(2)]);
        assert_eq!(progress.complete(&host(1), Step::Ready), Ok(false));
        assert_eq!(progress.complete(&host(2), Step::Ready), Ok(true));
        assert_eq!(progress.complete(&host(1), Step::Ready), Ok(true));
        assert_eq!(progress.complete(&host(1), Step::Stopped), Ok(false));
        progress.end(&host(2), Some("the disk is full".to_owned()));
        let failed = Err("the disk is full".to_owned());
        assert_eq!(progress.complete(&host(1), Step::Stopped), failed);
    }

    #[test]
    fn failure_after_the_last_barrier_stops_no_other_host() {
        let mut progress = Progress::of([host(1), host(2), host(3)]);
        for n in 1..=3 {
            let is_last = n == 3;
            assert_eq!(progress.complete(&host(n), Step::Stopped), Ok(is_last));
        }
        progress.end(&host(3), Some("no".to_owned()));
        assert_eq!(progress.complete(&host(1), Step::Stopped), Ok(true));
        progress.end(&host(2), None);
        assert!(progress.complete(&host(1), Step::Done).is_err(), "host 3 never will");
    }
}
