//! One-time init containers (`pre_start` without `per_replica`): one replica runs them before the first start of a
//! deployment, and the others with the same spec wait until it has started.

use super::Planner;
use super::targets::Target;
use muster_model::{Assignment, Phase, ReplicaId, ServiceName, Waiting};

/// State of the one-time init containers for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OneTimeInit {
    /// There are none, or they have completed.
    Done,
    /// This replica runs them.
    Lead,
    /// Another replica is running them.
    Wait,
}

/// Returns why a replica is not placed while another one runs the init containers.
pub(super) fn waiting(service: &ServiceName) -> Waiting {
    let until = "has completed its one-time `pre_start` steps".to_owned();
    Waiting::Dependency { service: service.clone(), until, over_limit: false }
}

impl Planner<'_> {
    /// Returns the state for a replica that is about to be placed with a spec.
    pub(super) fn one_time_init(&self, replica: &ReplicaId, target: &Target<'_>) -> OneTimeInit {
        // Companions run theirs on the same host as their main service.
        let companions = target.revision.companions(&replica.service).iter();
        let mut pod = companions.chain([&replica.service]);
        let has_common_steps = |service: &ServiceName| {
            let deployment = target.revision.deployments.get(service);
            deployment.is_some_and(|deployment| deployment.container.hooks.has_common_steps())
        };
        if !pod.any(has_common_steps) {
            return OneTimeInit::Done;
        }
        let others = self.of_service(&replica.service);
        let others =
            others.filter(|other| other.replica != *replica && other.spec_hash == target.spec_hash);
        let others: Vec<&Assignment> = others.collect();
        let is_led = others.iter().any(|other| other.leads);
        if others.iter().any(|other| self.has_started(other)) {
            OneTimeInit::Done
        } else if is_led {
            OneTimeInit::Wait
        } else {
            OneTimeInit::Lead
        }
    }

    /// Returns true if its main container has started before, so that its init containers have completed.
    fn has_started(&self, assignment: &Assignment) -> bool {
        let status = self.view.last_status(assignment);
        assignment.done
            || status.is_some_and(|status| match status.phase {
                Phase::Running | Phase::Completed | Phase::Backoff | Phase::Stopping => true,
                Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Failed => {
                    status.restarts > 0
                }
            })
    }
}
