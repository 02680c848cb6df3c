//! Decides when requests for existing containers are carried out. Services stop, pause and start in the order of their
//! dependencies, and the replicas of a service restart one after another.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Planner;
use muster_model::{
    Assignment, ContainerRequest, Deployment, Held, Hold, Phase, ReplicaStatus, RequestProgress,
    ServiceName,
};

/// Time for all hosts to learn that a restarted replica is ready, before the next one stops.
const PROPAGATION_DELAY: Duration = Duration::from_millis(500);

impl Planner<'_> {
    /// Determines which services are stopped or paused now. Services stop after their dependents, and start after their
    /// dependencies.
    pub(super) fn apply_holds(&mut self) {
        for (service, deployment) in &self.revision.deployments {
            let before = self.previous.and_then(|plan| plan.held.get(service)).copied();
            let was_stopped = before.is_some_and(|before| before.state.is_stopped());
            let held = match deployment.held {
                hold if self.snapshot_stage().stops_app() => {
                    let stopped = hold.filter(|hold| hold.state.is_stopped());
                    stopped.or(Some(Hold { state: Held::Stopped, timeout: None }))
                }
                Some(hold) => {
                    let is_ordered = matches!(hold.state, Held::Stopped | Held::Removed);
                    let waits = is_ordered && !was_stopped && self.has_running_dependents(service);
                    if waits { before } else { Some(hold) }
                }
                None if was_stopped && self.waits_to_start(service, deployment) => before,
                None if was_stopped && self.awaits_data_services(service) => before,
                None => None,
            };
            self.held.extend(held.map(|held| (service.clone(), held)));
        }
    }

    /// Returns true if a dependent of this service is also to be stopped, and still runs.
    fn has_running_dependents(&self, service: &ServiceName) -> bool {
        let mut dependents = self.revision.deployments.iter().filter(|(_, deployment)| {
            let is_stopped = deployment.held.is_some_and(|hold| hold.state.is_stopped());
            is_stopped && deployment.depends_on.contains_key(service)
        });
        dependents.any(|(dependent, _)| {
            self.copies(dependent, None).iter().any(|copy| {
                let status = self.view.status(copy);
                status.is_some_and(|status| match status.phase {
                    Phase::Running | Phase::Starting | Phase::Stopping => true,
                    Phase::Pending
                    | Phase::Pulling
                    | Phase::Completed
                    | Phase::Failed
                    | Phase::Backoff => false,
                })
            })
        })
    }

    /// Returns true if a service has to wait for its dependencies, and records the reason for users. Ignores
    /// dependencies that stay stopped.
    fn waits_to_start(&mut self, service: &ServiceName, deployment: &Deployment) -> bool {
        let mut depends_on = deployment.depends_on.clone();
        depends_on.retain(|on, _| {
            let on = self.revision.deployments.get(on);
            on.is_some_and(|on| on.held.is_none())
        });
        let Some(waiting) = self.unmet(&depends_on, None) else { return false };
        let copies = self.copies(service, None);
        let names: Vec<String> = copies.iter().map(|copy| copy.replica.to_string()).collect();
        self.waiting.extend(names.into_iter().map(|name| (name, waiting.clone())));
        true
    }

    /// Determines which replicas may carry out the last request to their service now.
    pub(super) fn dispatch_requests(&mut self) {
        for (service, deployment) in &self.revision.deployments {
            if let Some(request) = &deployment.request {
                let progress = self.dispatch_request(service, deployment, request);
                self.requests.insert(service.clone(), progress);
            }
        }
    }

    fn dispatch_request(
        &mut self,
        service: &ServiceName,
        deployment: &Deployment,
        request: &ContainerRequest,
    ) -> RequestProgress {
        let before = self.previous.and_then(|plan| plan.requests.get(service));
        let before = before.filter(|before| before.request == *request).cloned();
        let fresh = RequestProgress { request: request.clone(), due: BTreeSet::new(), done: false };
        let mut progress = before.unwrap_or(fresh);
        if progress.done {
            return progress;
        }
        // Stopped services have no process to restart. `start` starts them.
        if deployment.held.is_some() {
            progress.done = true;
            return progress;
        }
        if self.follows_request(deployment, request) {
            return progress;
        }
        let copies: Vec<Assignment> =
            self.copies(service, None).into_iter().map(|copy| copy.into_owned()).collect();
        let all_at_once = !request.action.restarts() || deployment.gang.is_some();
        let (due, left): (Vec<_>, Vec<_>) =
            copies.iter().partition(|copy| progress.due.contains(&copy.replica.index));
        let under_way = due.iter().filter(|copy| !self.has_executed(copy, request)).count();
        let (up, down): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|copy| !copy.is_over() && self.view.is_up(copy));
        let restarted =
            due.iter().filter(|copy| self.has_executed(copy, request) && self.view.serves(copy));
        let delays =
            restarted.map(|copy| PROPAGATION_DELAY.saturating_sub(self.view.ready_for(copy)));
        let delays: Vec<Duration> = delays.filter(|left| !left.is_zero()).collect();
        if let Some(left) = delays.iter().min().filter(|_| !up.is_empty()) {
            self.replan_after(*left);
        }
        let budget = match deployment.update.parallelism {
            0 => usize::MAX,
            _ if all_at_once => usize::MAX,
            parallelism => {
                (parallelism as usize).saturating_sub(under_way + delays.len() + down.len())
            }
        };
        progress.done = under_way == 0 && up.is_empty() && down.is_empty();
        // Replicas that are not ready do not have to wait for their turn.
        for copy in down.into_iter().chain(up.into_iter().take(budget)) {
            progress.due.insert(copy.replica.index);
            if let Some(own) = self.assignments.get_mut(&copy.replica) {
                (own.done, own.failed) = (false, false);
            }
        }
        progress
    }

    /// Returns true if a dependency with `restart: true` has to carry out the same request first.
    fn follows_request(&self, deployment: &Deployment, request: &ContainerRequest) -> bool {
        let mut followed =
            deployment.depends_on.iter().filter(|(_, dependency)| dependency.restart);
        followed.any(|(on, _)| {
            let on_request = self.revision.deployments.get(on).and_then(|on| on.request.as_ref());
            let is_same = on_request.is_some_and(|on| on.number == request.number);
            let progress = self.previous.and_then(|plan| plan.requests.get(on));
            let progress = progress.filter(|progress| progress.request.number == request.number);
            is_same && progress.is_none_or(|progress| !progress.done)
        })
    }

    /// Returns true if a replica has carried out a request and is ready again.
    fn has_executed(&self, copy: &Assignment, request: &ContainerRequest) -> bool {
        let status = self.view.status(copy).filter(|status| status.request >= request.number);
        status.is_some_and(|status| {
            !request.action.restarts() || status.ready || status.phase == Phase::Completed
        })
    }

    /// Returns true if a replica of a service still has to run again on request, so that its last result is outdated.
    pub(super) fn has_pending_rerun(&self, service: &ServiceName, copy: &Assignment) -> bool {
        let deployment = self.revision.deployments.get(service);
        let request = deployment.and_then(|deployment| deployment.request.as_ref());
        let Some(request) = request.filter(|request| request.action.restarts()) else {
            return false;
        };
        let before = self.previous.and_then(|plan| plan.requests.get(service));
        let is_done = before.is_some_and(|before| before.request == *request && before.done);
        let last = self.view.last_status(copy);
        !is_done && last.is_none_or(|last| last.request < request.number)
    }

    /// Returns true if an exited replica still has to carry out a request to restart.
    pub(super) fn has_pending_restart(
        &self,
        kept: &Assignment,
        last: Option<&ReplicaStatus>,
    ) -> bool {
        let requests = self.previous.map(|plan| &plan.requests);
        let progress = requests.and_then(|requests| requests.get(&kept.replica.service));
        progress.is_some_and(|progress| {
            let is_due = progress.due.contains(&kept.replica.index) && !progress.done;
            let is_old = last.is_none_or(|last| last.request < progress.request.number);
            progress.request.action.restarts() && is_due && is_old
        })
    }
}

#[cfg(test)]
mod tests;
