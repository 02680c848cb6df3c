//! Adds and removes hosts through the provider: decides which requests to make, on which host to run them, and how to
//! react to responses. Does not run the program, and reads no clock.
//!
//! `provider` defines requests and responses, `snapshot` extracts the input from the cluster's state, and `step`
//! continues an operation in progress.

mod snapshot;
mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::snapshot::{ClusterSnapshot, machine};
use self::step::need_key;
pub use crate::autoscale::provider::{FleetAction, ProviderRequest, Reply, Verb};
pub use crate::deprecated::host_autoscaler::*;
use crate::membership::coordinator::weight;
use crate::view::{ClusterView, HostView};
use muster_model::{
    Availability, FLEET_DECISIONS, Fleet, FleetDecision, FleetStage, FleetStep, HostId, HostNeed,
    Liveness, Moment, Provider, WallSeconds,
};

/// Initial pause after a failure; doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_secs(30);
/// Maximum pause, including those requested by the provider.
const BACKOFF_MAX: Duration = Duration::from_secs(1800);
/// Maximum number of machines that may exist without having joined. No more are requested above it.
const PENDING_MACHINES_MAX: usize = 3;
/// Time limit for draining a host. Afterwards, it stays.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Time after which the provider is asked whether a dead host still exists.
const DEAD_HOST_GRACE_PERIOD: Duration = Duration::from_secs(300);
/// Interval between such requests.
const LIST_INTERVAL: Duration = Duration::from_secs(600);

/// Result of a decision.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The new state to store, if it has changed.
    pub fleet: Option<Fleet>,
    /// Actions to execute after storing it, in order.
    pub follow: Vec<FleetAction>,
    /// Time at which the decision may change without any other event.
    pub again: Option<Moment>,
}

/// Returns the host that makes the decisions: the previous one while it is able to, or else the first able one in
/// rendezvous order. When no operation is in progress, a host added by the provider yields to a permanent one,
/// because otherwise it could never be removed.
pub fn decider<'a>(
    view: &ClusterView<'a>,
    provider: &Provider,
    fleet: Option<&Fleet>,
) -> Option<&'a HostId> {
    let command = provider.command.as_ref()?;
    let can = |host: &HostView<'_>| {
        host.liveness != Liveness::Dead
            && host.availability() == Availability::Active
            && host.facts.inventory.provider.as_ref() == Some(command)
    };
    let eligible = view.hosts.iter().filter(|(_, host)| can(host));
    let last = fleet.and_then(|fleet| fleet.by.as_ref());
    let in_progress = fleet.is_some_and(|fleet| fleet.step.is_some());
    let rank = |id: &'a HostId, host: &HostView<'_>| {
        let (was, own) = (Some(id) == last, machine(host).is_none());
        (was && in_progress, own, was, weight("provider", id), id)
    };
    eligible.map(|(id, host)| rank(id, host)).max().map(|(.., id)| id)
}

/// Returns the unschedulable replicas (`app/service/1`) for which the provider is going to add a host.
pub fn awaited(
    view: &ClusterView<'_>,
    provider: Option<&Provider>,
    fleet: Option<&Fleet>,
) -> BTreeSet<String> {
    let provider = provider.filter(|provider| decider(view, provider, fleet).is_some());
    let fleet = fleet.cloned().unwrap_or_default();
    match provider {
        Some(provider) if fleet.problem.is_none() && fleet.failures == 0 => {
            ClusterSnapshot::new(view, provider, &fleet).pending.into_keys().collect()
        }
        _ => BTreeSet::new(),
    }
}

/// State of the deciding host between decisions. Losing it only causes delays.
#[derive(Debug, Clone, Default)]
pub struct HostAutoscaler {
    /// Since when each replica is unschedulable, by app and name.
    pending: BTreeMap<String, Moment>,
    /// Since when each host is empty.
    empty: BTreeMap<HostId, Moment>,
    /// Since when each of the provider's hosts is dead.
    dead: BTreeMap<HostId, Moment>,
    /// Since when there are too few hosts.
    few: Option<Moment>,
    /// Number and writer of the stored state from which this continues.
    follows: Option<(u64, Option<HostId>)>,
    step_since: Moment,
    /// The provider refused to remove the last machine, which therefore still exists.
    kept: bool,
    pause_until: Moment,
    /// Earliest time to request the list of machines.
    list_at: Moment,
    /// The request that is running on this host.
    asked: Option<ProviderRequest>,
    answer: Option<Reply>,
}

impl HostAutoscaler {
    /// Processes a response of the program on this host.
    pub fn answered(&mut self, request: &ProviderRequest, reply: Reply) {
        // Ignore responses to requests that another host has taken over.
        if self.asked.as_ref() == Some(request) {
            self.answer = Some(reply);
        }
    }

    /// Makes pending decisions.
    pub fn look(
        &mut self,
        view: &ClusterView<'_>,
        provider: &Provider,
        fleet: Option<&Fleet>,
        now: (Moment, WallSeconds),
    ) -> Outcome {
        if decider(view, provider, fleet) != Some(view.me) {
            *self = Self::default();
            return Outcome::default();
        }
        let before = fleet.cloned().unwrap_or_default();
        self.resume_from(&before, now.0);
        let snapshot = ClusterSnapshot::new(view, provider, &before);
        self.track_conditions(&snapshot, now.0);
        let mut deciding = DecisionContext {
            autoscaler: self,
            snapshot: &snapshot,
            provider,
            now: now.0,
            wall: now.1,
            fleet: before.clone(),
            actions: Vec::new(),
            wake_at: None,
        };
        deciding.decide();
        let DecisionContext { mut fleet, actions: follow, wake_at: again, .. } = deciding;
        if fleet == before {
            return Outcome { fleet: None, follow, again };
        }
        fleet.number = before.number.saturating_add(1);
        fleet.by = Some(view.me.clone());
        fleet.pause_ms = millis(self.pause_until.since(now.0));
        self.follows = Some((fleet.number, fleet.by.clone()));
        Outcome { fleet: Some(fleet), follow, again }
    }

    /// Another host made decisions in the meantime, so continue from its state.
    fn resume_from(&mut self, fleet: &Fleet, now: Moment) {
        let version = Some((fleet.number, fleet.by.clone()));
        if self.follows == version {
            return;
        }
        self.follows = version;
        (self.asked, self.answer, self.step_since) = (None, None, now);
        self.pause_until = now + Duration::from_millis(fleet.pause_ms).min(BACKOFF_MAX);
    }

    /// Records since when each condition applies.
    fn track_conditions(&mut self, snapshot: &ClusterSnapshot<'_>, now: Moment) {
        track_since(&mut self.pending, snapshot.pending.keys().cloned(), now);
        track_since(&mut self.empty, snapshot.empty.iter().map(|host| (*host).clone()), now);
        track_since(&mut self.dead, snapshot.dead.values().map(|host| (*host).clone()), now);
        self.few = snapshot.too_few.then(|| self.few.unwrap_or(now));
    }
}

fn track_since<K: Ord>(
    since: &mut BTreeMap<K, Moment>,
    current: impl Iterator<Item = K>,
    now: Moment,
) {
    let mut before = std::mem::take(since);
    since.extend(current.map(|key| {
        let start = before.remove(&key).unwrap_or(now);
        (key, start)
    }));
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Data of one decision.
struct DecisionContext<'k, 'v> {
    autoscaler: &'k mut HostAutoscaler,
    snapshot: &'k ClusterSnapshot<'v>,
    provider: &'k Provider,
    now: Moment,
    wall: WallSeconds,
    fleet: Fleet,
    actions: Vec<FleetAction>,
    wake_at: Option<Moment>,
}

impl DecisionContext<'_, '_> {
    fn decide(&mut self) {
        if self.fleet.setting != self.provider.number {
            // After a change of the settings, try again immediately.
            self.fleet.setting = self.provider.number;
            (self.fleet.failures, self.fleet.problem) = (0, None);
            self.fleet.futile.clear();
            self.autoscaler.pause_until = self.now;
        }
        // It exists, whatever the records say.
        let joined = &self.snapshot.machines;
        self.fleet.open.retain(|machine| !joined.contains_key(machine));
        let snapshot = self.snapshot;
        self.fleet.unused.retain(|machine, _| {
            snapshot.machines.get(machine).is_some_and(|host| snapshot.is_empty(host))
        });
        self.fleet.futile.retain(|key, tried| snapshot.revision_of(key) == Some(&*tried));
        if let Some(reply) = self.autoscaler.answer.take() {
            self.autoscaler.asked = None;
            self.handle_reply(reply);
        }
        if self.fleet.step.is_some() {
            self.advance();
        }
        if self.fleet.step.is_none() {
            self.begin();
        }
    }

    /// Decides whether to start an operation.
    fn begin(&mut self) {
        if self.in_cooldown() {
            return;
        }
        // A machine that cannot be removed must not block a new one, and must not be forgotten either.
        let goes_first = !std::mem::take(&mut self.autoscaler.kept);
        let add = self.scale_up_reason();
        if let Some(machine) = self.fleet.open.first().copied()
            && self.snapshot.all_alive
            && (goes_first || !matches!(add, Some(Ok(_))))
        {
            let reason = format!("machine {machine} did not join");
            return self.start(FleetStage::Remove, Some(machine), None, reason);
        }
        match add {
            Some(Ok((need, _))) if !self.snapshot.too_few && self.has_unused() => {
                // A replica that does not fit onto an empty machine would not fit onto another one either.
                let services = need.services.iter().map(need_key).collect();
                self.mark_unsatisfiable(services, "it does not fit even on an empty machine");
            }
            Some(Ok((need, reason))) => {
                let machine = self.fleet.machines.max(self.snapshot.highest).saturating_add(1);
                self.fleet.problem = None;
                self.start(FleetStage::Add, Some(machine), None, reason);
                if let Some(step) = &mut self.fleet.step {
                    step.need = Some(need);
                }
                return self.advance();
            }
            Some(Err(problem)) => self.fleet.problem = Some(problem),
            None if self.fleet.failures == 0 => self.fleet.problem = None,
            None => {}
        }
        if let Some(host) = self.surplus_host() {
            let name = self.snapshot.name(&host);
            let empty = Duration::from_millis(self.provider.empty_ms).as_secs();
            let reason = format!("`{name}` has been empty for {empty} s");
            let machine = self.snapshot.machine_of(&host);
            self.actions.push(FleetAction::Want(host.clone(), Availability::Drain));
            return self.start(FleetStage::Drain, machine, Some(host), reason);
        }
        self.check_dead_hosts();
    }

    /// Returns true if a machine of the provider has not run any replica since it joined.
    fn has_unused(&self) -> bool {
        self.fleet.unused.keys().any(|machine| {
            let host =
                self.snapshot.machines.get(machine).and_then(|host| self.snapshot.host(host));
            host.is_some_and(|host| host.liveness == Liveness::Alive)
        })
    }

    /// Returns true if it is too early for another operation, and schedules the next decision.
    fn in_cooldown(&mut self) -> bool {
        let until = self.autoscaler.pause_until;
        if self.now < until {
            self.wake_at(until);
        }
        self.now < until
    }

    /// Returns why a host should be added, or why it is not possible although it is necessary.
    fn scale_up_reason(&mut self) -> Option<Result<(HostNeed, String), String>> {
        let (provider, snapshot) = (self.provider, self.snapshot);
        let wait = Duration::from_millis(provider.pending_ms);
        let due: Vec<Moment> =
            self.autoscaler.pending.values().map(|since| *since + wait).collect();
        let few = self.autoscaler.few.map(|since| since + wait);
        due.iter().chain(&few).filter(|due| **due > self.now).for_each(|due| {
            self.wake_at = Some(self.wake_at.map_or(*due, |again| again.min(*due)));
        });
        let reason = if due.iter().any(|due| *due <= self.now) {
            let (first, why) = snapshot.pending.first_key_value()?;
            match snapshot.pending.len() {
                1 => format!("`{first}` cannot be scheduled: {why}"),
                n => format!("{n} replicas cannot be scheduled, such as `{first}`: {why}"),
            }
        } else if few.is_some_and(|due| due <= self.now) {
            format!(
                "{} hosts are alive, but at least {} are required",
                snapshot.alive, provider.hosts_min
            )
        } else {
            return None;
        };
        let n_hosts = snapshot.known + self.fleet.open.len();
        let most = provider.hosts_max as usize;
        if n_hosts >= most {
            return Some(Err(format!(
                "{reason}; but there are already {n_hosts} hosts, and the maximum is {most}"
            )));
        }
        if self.fleet.open.len() >= PENDING_MACHINES_MAX {
            let open = self.fleet.open.len();
            return Some(Err(format!("{reason}; but {open} machines have not joined yet")));
        }
        if snapshot.dead_or_suspect * 2 >= snapshot.known && snapshot.dead_or_suspect > 0 {
            let (dead, known) = (snapshot.dead_or_suspect, snapshot.known);
            let message = format!(
                "{dead} of {known} hosts are not responding, possibly because of a network failure"
            );
            return Some(Err(format!("{reason}; but {message}")));
        }
        Some(Ok((snapshot.need.clone(), reason)))
    }

    /// Returns a host that has been empty for long enough while no replica is waiting.
    fn surplus_host(&mut self) -> Option<HostId> {
        let snapshot = self.snapshot;
        let spare = snapshot.alive > self.provider.hosts_min as usize;
        if !snapshot.pending.is_empty() || !snapshot.all_alive || !spare {
            return None;
        }
        let wait = Duration::from_millis(self.provider.empty_ms);
        let due = self.autoscaler.empty.iter().map(|(host, since)| (*since + wait, host.clone()));
        let (first, host) = due.min()?;
        if first > self.now {
            self.wake_at(first);
        }
        (first <= self.now).then_some(host)
    }

    /// Asks whether the provider still has the hosts that are dead.
    fn check_dead_hosts(&mut self) {
        let Some(since) = self.autoscaler.dead.values().min().copied() else { return };
        let due = (since + DEAD_HOST_GRACE_PERIOD).max(self.autoscaler.list_at);
        if due > self.now {
            return self.wake_at(due);
        }
        self.autoscaler.list_at = self.now + LIST_INTERVAL;
        let reason = "a provider-managed host is dead".to_owned();
        self.start(FleetStage::List, None, None, reason);
    }

    fn start(
        &mut self,
        stage: FleetStage,
        machine: Option<u64>,
        host: Option<HostId>,
        reason: String,
    ) {
        if stage != FleetStage::List {
            let subject = match (&host, machine) {
                (Some(host), _) => format!("`{}`", self.snapshot.name(host)),
                (None, Some(machine)) => machine.to_string(),
                (None, None) => String::new(),
            };
            self.log_decision(format!("{stage} {subject}: {reason}"));
        }
        self.autoscaler.step_since = self.now;
        self.fleet.step = Some(FleetStep { stage, machine, host, need: None, reason });
        if stage != FleetStage::Add {
            self.advance();
        }
    }

    fn log_decision(&mut self, what: String) {
        let decisions = &mut self.fleet.decisions;
        decisions.push(FleetDecision { at: self.wall, what });
        let surplus = decisions.len().saturating_sub(FLEET_DECISIONS);
        decisions.drain(..surplus);
    }

    fn wake_at(&mut self, at: Moment) {
        self.wake_at = Some(self.wake_at.map_or(at, |again| again.min(at)));
    }
}

#[cfg(test)]
mod tests;
