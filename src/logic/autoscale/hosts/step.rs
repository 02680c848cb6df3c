//! Continues an operation in progress: processes responses of the provider, joining machines, and draining hosts. Does
//! not start operations.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::snapshot::exceeds;
use super::{
    BACKOFF_MAX, BACKOFF_MIN, DRAIN_TIMEOUT, DecisionContext, FleetAction, ProviderRequest, Reply,
    Verb,
};
use muster_model::{
    Availability, FleetStage, FleetStep, HostId, Liveness, RevisionId, ServiceNeed,
};

pub(super) fn need_key((name, need): (&String, &ServiceNeed)) -> (String, RevisionId) {
    (name.clone(), need.revision.clone())
}

impl DecisionContext<'_, '_> {
    /// Processes the result of this host's request.
    pub(super) fn handle_reply(&mut self, reply: Reply) {
        let Some(step) = self.fleet.step.clone() else { return };
        let machine = step.machine.unwrap_or_default();
        match (step.stage, reply) {
            (FleetStage::Add, Reply::Accepted(_)) => {
                self.fleet.machines = self.fleet.machines.max(machine);
                self.fleet.open.insert(machine);
                self.autoscaler.step_since = self.now;
                self.fleet.step = Some(FleetStep { stage: FleetStage::Join, ..step });
            }
            (FleetStage::Remove, Reply::Accepted(_)) => self.handle_released(&step),
            (FleetStage::List, Reply::Accepted(machines)) => self.remove_lost_hosts(&machines),
            (stage, Reply::Refused { reason, retry_after }) => {
                self.fail(format!("the provider refused: {reason}"), retry_after);
                self.autoscaler.kept = stage == FleetStage::Remove;
                // Reactivate a drained host.
                if step.host.is_none() {
                    self.fleet.step = None;
                }
            }
            (FleetStage::Remove, Reply::Unclear(reason)) => self.fail(reason, None),
            (stage, Reply::Unclear(reason)) => {
                if stage == FleetStage::Add {
                    // A machine may have been created. It is deleted unless it joins.
                    self.fleet.machines = self.fleet.machines.max(machine);
                    self.fleet.open.insert(machine);
                }
                self.fleet.step = None;
                self.fail(reason, None);
            }
            // No such request is possible in this state.
            (FleetStage::Join | FleetStage::Drain, Reply::Accepted(_)) => {}
        }
    }

    pub(super) fn advance(&mut self) {
        let Some(step) = self.fleet.step.clone() else { return };
        match step.stage {
            FleetStage::Add => self.advance_adding(&step),
            FleetStage::Join => self.advance_joining(&step),
            FleetStage::Drain => self.advance_draining(&step),
            FleetStage::Remove => self.advance_removing(&step),
            FleetStage::List => self.call_provider(Verb::List, &step),
        }
    }

    fn advance_adding(&mut self, step: &FleetStep) {
        if step.machine.is_some_and(|machine| self.snapshot.machines.contains_key(&machine)) {
            // The previous deciding host did not receive the response.
            return self.advance_joining(step);
        }
        self.call_provider(Verb::Add, step);
    }

    fn advance_joining(&mut self, step: &FleetStep) {
        let machine = step.machine.unwrap_or_default();
        if let Some(host) = self.snapshot.machines.get(&machine).map(|host| (*host).clone())
            && let Some(view) = self.snapshot.host(&host)
            && view.liveness == Liveness::Alive
            && !view.facts.engine_version.is_empty()
        {
            let capacity = view.facts.capacity;
            let services = || step.need.iter().flat_map(|need| &need.services);
            let futile = services().filter(|(_, one)| exceeds(&one.reserves, &capacity));
            let futile: BTreeMap<String, RevisionId> = futile.map(need_key).collect();
            let name = self.snapshot.name(&host);
            self.fleet.machines = self.fleet.machines.max(machine);
            self.fleet.unused.insert(machine, services().map(need_key).collect());
            self.complete(format!("`{name}` joined as machine {machine}"));
            return self
                .mark_unsatisfiable(futile, &format!("`{name}` does not have enough resources"));
        }
        let limit = Duration::from_millis(self.provider.join_ms);
        let until = self.autoscaler.step_since + limit;
        if self.now < until {
            return self.wake_at(until);
        }
        self.fleet.step = None;
        let seconds = limit.as_secs();
        self.fail(format!("machine {machine} did not join within {seconds} s"), None);
    }

    /// Marks services for which another machine of this kind would be useless.
    pub(super) fn mark_unsatisfiable(&mut self, services: BTreeMap<String, RevisionId>, why: &str) {
        if services.is_empty() {
            return;
        }
        let names: Vec<&str> = services.keys().map(String::as_str).collect();
        let message = format!("{why} for {}: not adding another machine", names.join(", "));
        self.log_decision(message.clone());
        self.fleet.problem = Some(message);
        self.fleet.futile.extend(services);
    }

    fn advance_draining(&mut self, step: &FleetStep) {
        let Some(host) = &step.host else { return self.fleet.step = None };
        let name = self.snapshot.name(host);
        let Some(view) = self.snapshot.host(host) else {
            return self.complete(format!("`{name}` was removed by a user"));
        };
        // The request is recent, and the view does not include it yet.
        let asked_now =
            self.actions.iter().any(|f| matches!(f, FleetAction::Want(of, _) if of == host));
        if view.availability() == Availability::Active && !asked_now {
            return self.complete(format!("`{name}` was reactivated by a user and stays"));
        }
        if view.liveness == Liveness::Dead {
            self.actions.push(FleetAction::Want(host.clone(), Availability::Active));
            self.fleet.step = None;
            return self.fail(format!("`{name}` died while it was being drained"), None);
        }
        if !self.snapshot.pending.is_empty() {
            self.actions.push(FleetAction::Want(host.clone(), Availability::Active));
            return self.complete(format!("`{name}` is needed again and will be kept"));
        }
        if !asked_now && self.snapshot.is_drained(host) {
            self.autoscaler.step_since = self.now;
            let step = FleetStep { stage: FleetStage::Remove, ..step.clone() };
            self.fleet.step = Some(step.clone());
            return self.advance_removing(&step);
        }
        let until = self.autoscaler.step_since + DRAIN_TIMEOUT;
        if self.now < until {
            return self.wake_at(until);
        }
        self.actions.push(FleetAction::Want(host.clone(), Availability::Active));
        self.fleet.step = None;
        let seconds = DRAIN_TIMEOUT.as_secs();
        self.fail(format!("`{name}` did not drain within {seconds} s"), None);
    }

    fn advance_removing(&mut self, step: &FleetStep) {
        if self.autoscaler.asked.is_none() {
            if let Some(host) = &step.host {
                let name = self.snapshot.name(host);
                let view = self.snapshot.host(host);
                if view.is_none() {
                    return self.complete(format!("`{name}` was removed by a user"));
                }
                if view.is_some_and(|view| view.availability() == Availability::Active) {
                    return self.complete(format!("`{name}` was reactivated by a user and stays"));
                }
                if self.autoscaler.kept && !self.snapshot.pending.is_empty() {
                    self.actions.push(FleetAction::Want(host.clone(), Availability::Active));
                    return self.complete(format!("`{name}` is needed again and will be kept"));
                }
            } else if step.machine.is_some_and(|one| self.snapshot.machines.contains_key(&one)) {
                return self.complete("it joined late".to_owned());
            }
        }
        self.call_provider(Verb::Remove, step);
    }

    fn handle_released(&mut self, step: &FleetStep) {
        if let Some(machine) = step.machine {
            self.fleet.open.remove(&machine);
        }
        let Some(host) = &step.host else {
            // Keep the number of failures; otherwise, attempts would repeat forever without a pause.
            let machine = step.machine.unwrap_or_default();
            self.log_decision(format!("machine {machine} was removed"));
            self.fleet.step = None;
            self.autoscaler.pause_until = self.now + backoff_after(self.fleet.failures);
            return self.wake_at(self.autoscaler.pause_until);
        };
        self.actions.push(FleetAction::Remove(host.clone()));
        self.complete(format!("`{}` was removed", self.snapshot.name(host)));
        let unused = step.machine.and_then(|machine| self.fleet.unused.remove(&machine));
        self.mark_unsatisfiable(unused.unwrap_or_default(), "it was not useful");
    }

    /// Removes dead hosts that the provider no longer has.
    fn remove_lost_hosts(&mut self, existing: &BTreeSet<u64>) {
        self.fleet.step = None;
        let lost = self.snapshot.dead.iter().filter(|(machine, _)| !existing.contains(machine));
        let lost: Vec<HostId> = lost.map(|(_, host)| (*host).clone()).collect();
        for host in lost {
            let name = self.snapshot.name(&host);
            self.log_decision(format!("`{name}` is dead and no longer exists at the provider"));
            self.actions.push(FleetAction::Remove(host));
        }
    }

    /// Runs the program, unless it is already running or not due yet.
    fn call_provider(&mut self, verb: Verb, step: &FleetStep) {
        if self.autoscaler.asked.is_some() || self.in_cooldown() {
            return;
        }
        let Some(command) = self.provider.command.clone() else { return };
        let request = ProviderRequest {
            verb,
            machine: step.machine,
            host: step.host.as_ref().map(|host| (host.clone(), self.snapshot.name(host))),
            need: step.need.clone(),
            reason: step.reason.clone(),
            command,
            limit: Duration::from_millis(self.provider.answer_ms),
            join_within: Duration::from_millis(self.provider.join_ms),
        };
        self.autoscaler.asked = Some(request.clone());
        self.actions.push(FleetAction::Ask(Box::new(request)));
    }

    /// Completes the operation successfully.
    fn complete(&mut self, message: String) {
        self.log_decision(message);
        self.fleet.step = None;
        (self.fleet.failures, self.fleet.problem) = (0, None);
        self.autoscaler.pause_until = self.now + Duration::from_millis(self.provider.pause_ms);
        self.wake_at(self.autoscaler.pause_until);
    }

    /// Ends the operation as failed. The pause before the next attempt increases with the number of failures.
    fn fail(&mut self, why: String, retry_after: Option<Duration>) {
        self.fleet.failures = self.fleet.failures.saturating_add(1);
        let pause = backoff_after(self.fleet.failures).max(retry_after.unwrap_or_default());
        self.autoscaler.pause_until = self.now + pause.min(BACKOFF_MAX);
        self.wake_at(self.autoscaler.pause_until);
        self.log_decision(why.clone());
        self.fleet.problem = Some(why);
    }
}

/// Returns the pause after this many consecutive failures.
fn backoff_after(failures: u32) -> Duration {
    let doublings = failures.saturating_sub(1).min(10);
    (BACKOFF_MIN * 2_u32.pow(doublings)).min(BACKOFF_MAX)
}
