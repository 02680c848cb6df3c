//! Fetches the images of a replica's successor while the replica keeps running. The coordinator replaces the replica
//! once this host reports the images.

use super::backoff::backoff;
use super::operation::{Failure, Operation, OperationId};
use super::{Desired, HostMachine, Target};
use muster_model::{ContainerSpec, Moment, PullStatus, RevisionId, ServiceName};

/// The images to fetch for a successor.
#[derive(Debug, Clone)]
pub struct NextImages<'a> {
    /// The successor's revision.
    pub revision: &'a RevisionId,
    /// All containers of the replica's pod.
    pub containers: Vec<&'a ContainerSpec>,
}

/// Replicas of a service share their pull.
pub(super) type PullKey = (RevisionId, ServiceName);

/// A pull that a plan asks for.
#[derive(Debug, Clone)]
pub(super) struct Pull {
    status: PullStatus,
    next_try: Moment,
}

fn key_of(desired: &Desired<'_>) -> Option<PullKey> {
    Some((desired.next.as_ref()?.revision.clone(), desired.assignment.replica.service.clone()))
}

impl HostMachine {
    /// Starts the pulls that are due, and forgets the pulls that no plan asks for.
    pub(super) fn pull_next_images(
        &mut self,
        now: Moment,
        desired: &[Desired<'_>],
        out: &mut Vec<(OperationId, Operation)>,
    ) {
        let wanted = desired.iter().filter_map(|item| Some((key_of(item)?, item.next.as_ref()?)));
        let wanted: Vec<(PullKey, &NextImages<'_>)> = wanted.collect();
        self.pulls.retain(|key, _| wanted.iter().any(|(wanted, _)| wanted == key));
        for (key, next) in wanted {
            let revision = next.revision.clone();
            let status = PullStatus { revision, done: false, failures: 0, reason: None };
            let pull = self.pulls.entry(key.clone()).or_insert(Pull { status, next_try: now });
            let (done, next_try, target) = (pull.status.done, pull.next_try, Target::Images(key));
            if done || self.is_busy(&target) {
                continue;
            }
            if next_try > now {
                self.wake_at(next_try);
                continue;
            }
            let containers = next.containers.iter().copied().cloned().collect();
            self.begin(target, false, Operation::Pull { containers }, out);
        }
    }

    pub(super) fn handle_pulled(
        &mut self,
        now: Moment,
        key: &PullKey,
        result: Result<(), Failure>,
    ) {
        let Some(Pull { status, next_try }) = self.pulls.get_mut(key) else { return };
        status.done = result.is_ok();
        status.failures += u32::from(result.is_err());
        status.reason = result.err().map(|failure| failure.reason);
        *next_try = now + backoff(status.failures, &mut self.rng);
    }

    pub(super) fn pull_status(&self, desired: &Desired<'_>) -> Option<Box<PullStatus>> {
        Some(Box::new(self.pulls.get(&key_of(desired)?)?.status.clone()))
    }
}
