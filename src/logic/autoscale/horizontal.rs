//! Horizontal autoscaling: decides the number of replicas of a service. Based on Kubernetes' `HorizontalPodAutoscaler`
//! (`autoscaling/v2`): the highest result of all rules wins, values within the tolerance change nothing, a
//! stabilization window damps changes, and steps are limited. There are two differences: for the stabilization window,
//! a missing metric counts as a request for the current number, so that the service does not shrink as soon as the
//! metric is back. And a manually chosen number is kept for the duration of the window.
//!
//! Knows no cluster, and does not measure, start or stop anything. `recommendation` evaluates each rule.

use std::time::Duration;

use super::recommendation::{Reading, advise, describe_reading};
use super::window::Window;
use muster_model::{
    Autoscale, Moment, Replicas, Revision, ScaleBehavior, ScaleDecision, ScaleRule, Scaling,
    Select, ServiceName, StepSize, TargetChange, WallSeconds,
};

/// Interval between decisions while requests wait.
const BURST_INTERVAL: Duration = Duration::from_millis(250);

/// An autoscaled deployment, as its coordinator keeps it between decisions.
#[derive(Debug, Clone, PartialEq)]
pub struct Scaler {
    target: u32,
    asked: u32,
    /// Stabilizes scale-downs.
    highest: Window,
    /// Stabilizes scale-ups.
    lowest: Window,
    /// Recent changes of the target, oldest first, for step limits.
    changes: Vec<(Moment, i64)>,
    hold: Option<String>,
    decisions: Vec<ScaleDecision>,
    /// Time of the next decision.
    next: Moment,
    decided_at: Moment,
}

/// The current time on both clocks: the monotonic one for decisions, the wall clock for display.
type Now = (Moment, WallSeconds);

impl Scaler {
    /// Creates a scaler with this initial number of replicas.
    pub fn new(rules: &Autoscale, replicas: u32, now: Moment) -> Self {
        let target = rules.clamp(replicas);
        let mut scaler = Self {
            target,
            asked: rules.asked.map_or(0, |manual| manual.number),
            highest: Window::highest(),
            lowest: Window::lowest(),
            changes: Vec::new(),
            hold: None,
            decisions: Vec::new(),
            next: now + rules.interval(),
            decided_at: now,
        };
        scaler.highest.restart(now, target);
        scaler.lowest.restart(now, target);
        scaler
    }

    /// Continues from the state written by the previous coordinator. Records of other hosts have to be merged first.
    pub fn resume(rules: &Autoscale, scaling: &Scaling, now: Moment) -> Self {
        let Scaling { target, asked, highest, lowest, changes, hold, decisions } = scaling;
        let since = |age_ms: u64| Moment(now.0.saturating_sub(age_ms));
        Self {
            target: *target,
            asked: *asked,
            highest: Window::highest().restore(highest, now),
            lowest: Window::lowest().restore(lowest, now),
            changes: changes.iter().map(|change| (since(change.age_ms), change.by)).collect(),
            hold: hold.clone(),
            decisions: decisions.clone(),
            next: now + rules.interval(),
            decided_at: now,
        }
    }

    /// Returns the desired number of replicas.
    pub fn target(&self) -> u32 {
        self.target
    }

    /// Returns the time of the next [`Scaler::decide`].
    pub fn next(&self) -> Moment {
        self.next
    }

    /// Returns why the last decision was not possible, for users.
    pub fn hold(&self) -> Option<&str> {
        self.hold.as_deref()
    }

    /// Returns the state to store in the plan.
    pub fn scaling(&self, now: Moment) -> Scaling {
        let age = |at: Moment| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        let changes = self.changes.iter();
        Scaling {
            target: self.target,
            asked: self.asked,
            highest: self.highest.recommendations(now),
            lowest: self.lowest.recommendations(now),
            changes: changes.map(|(at, by)| TargetChange { by: *by, age_ms: age(*at) }).collect(),
            hold: self.hold.clone(),
            decisions: self.decisions.clone(),
        }
    }

    /// Applies changes by users immediately: a manual number of replicas, and new bounds.
    pub fn heed(&mut self, rules: &Autoscale, now: Now) {
        if let Some(manual) = rules.asked.filter(|manual| manual.number > self.asked) {
            self.asked = manual.number;
            let to = rules.clamp(manual.replicas);
            self.set_target(to, "set with `muster scale`".to_owned(), now);
            self.highest.restart(now.0, to);
            self.lowest.restart(now.0, to);
        }
        let to = rules.clamp(self.target);
        if to != self.target {
            let (min, max) = (rules.min, rules.max);
            self.set_target(to, format!("`min` is {min} and `max` is {max}"), now);
        }
    }

    /// Reacts to waiting requests: starts a replica of a service without any, and with `concurrency`, decides early.
    pub fn wake(&mut self, rules: &Autoscale, now: Now) {
        if rules.requests_max().is_some() && self.target < rules.max {
            self.next = self.next.min(self.decided_at + BURST_INTERVAL);
        }
        let to = rules.clamp(1);
        if self.target == 0 && to > 0 {
            self.set_target(to, "a request is waiting".to_owned(), now);
            self.highest.restart(now.0, to);
            self.lowest.restart(now.0, to);
        }
    }

    /// Makes a decision based on the current metrics, in the order of the rules.
    pub fn decide(&mut self, rules: &Autoscale, readings: &[Reading], now: Now) {
        self.heed(rules, now);
        (self.next, self.decided_at) = (now.0 + rules.interval(), now.0);
        let current = self.target;
        let (demand, why) = match self.desired_replicas(rules, readings) {
            Ok(demand) => {
                self.hold = None;
                demand
            }
            Err(reason) => {
                self.hold = Some(reason);
                (current, String::new())
            }
        };
        let wanted = if self.hold.is_some() { current } else { rules.clamp(demand) };
        let least = self.lowest.push(now.0, wanted, rules.up.window());
        let most = self.highest.push(now.0, wanted, rules.down.window());
        let steady = current.max(least).min(most);
        self.prune_changes(rules, now.0);
        let to = match steady {
            up if up > current => up.min(self.limit_up(&rules.up, now.0)).max(current),
            down if down < current => down.max(self.limit_down(&rules.down, now.0)).min(current),
            _ => current,
        };
        let to = rules.clamp(to);
        if to != current {
            let needed = if steady == rules.max { demand.max(steady) } else { steady };
            let limited = match to {
                _ if to == needed => String::new(),
                _ if to == steady => format!(", limited to {to} by `max`"),
                _ => format!(", limited to {to} by the step size"),
            };
            self.set_target(to, format!("{why}: {needed} replicas needed{limited}"), now);
            self.changes.push((now.0, i64::from(to) - i64::from(current)));
        }
    }

    /// Returns the highest number that a rule requests, and why. If some rules cannot be evaluated, the others can only
    /// scale up.
    fn desired_replicas(
        &self,
        rules: &Autoscale,
        readings: &[Reading],
    ) -> Result<(u32, String), String> {
        let mut most: Option<(u32, &ScaleRule, &Reading)> = None;
        let mut missing = None;
        // A service scaled to zero only has external metrics.
        let at_rest = self.target == 0;
        let all = rules.rules.iter().zip(readings);
        for (rule, reading) in all.filter(|(r, _)| !at_rest || r.metric.is_from_outside()) {
            match advise(rule, reading, self.target, rules.tolerance) {
                Ok(replicas) if most.is_none_or(|(known, ..)| replicas > known) => {
                    most = Some((replicas, rule, reading));
                }
                Ok(_) => {}
                Err(reason) => missing = missing.or(Some(reason)),
            }
        }
        match (most, missing) {
            (Some((replicas, ..)), Some(reason)) if replicas < self.target => Err(reason),
            (Some((replicas, rule, reading)), _) => Ok((replicas, describe_reading(rule, reading))),
            (None, Some(reason)) => Err(reason),
            (None, None) => Err("no metric is available".to_owned()),
        }
    }

    fn set_target(&mut self, to: u32, reason: String, (_, at): Now) {
        let from = std::mem::replace(&mut self.target, to);
        if from != to {
            self.decisions.push(ScaleDecision { at, from, to, reason });
            let too_many = self.decisions.len().saturating_sub(Scaling::DECISIONS_MAX);
            self.decisions.drain(..too_many);
        }
    }

    /// Removes changes that are too old for any step limit.
    fn prune_changes(&mut self, rules: &Autoscale, now: Moment) {
        let steps = rules.up.steps.iter().chain(&rules.down.steps);
        let longest = Duration::from_millis(steps.map(|step| step.per_ms).max().unwrap_or(0));
        self.changes.retain(|(at, _)| now.since(*at) < longest);
    }

    /// Returns the number of replicas `per_ms` ago.
    fn replicas_before(&self, now: Moment, per_ms: u64) -> i64 {
        let changes = self.changes.iter();
        let within = changes.filter(|(at, _)| now.since(*at) < Duration::from_millis(per_ms));
        i64::from(self.target) - within.map(|(_, by)| by).sum::<i64>()
    }

    fn limit_up(&self, behavior: &ScaleBehavior, now: Moment) -> u32 {
        let limits = behavior.steps.iter().map(|step| {
            let before = self.replicas_before(now, step.per_ms).max(0);
            match step.size {
                StepSize::Replicas(n) => before + i64::from(n),
                // Doubling zero would never start a replica.
                StepSize::Percent(p) => {
                    let more = before.saturating_mul(i64::from(p));
                    before + (more + 99).div_euclid(100).max(i64::from(before == 0))
                }
            }
        });
        let limit = match behavior.select {
            Select::Disabled => Some(i64::from(self.target)),
            Select::Max => limits.max(),
            Select::Min => limits.min(),
        };
        limit.map_or(u32::MAX, |limit| u32::try_from(limit.max(0)).unwrap_or(u32::MAX))
    }

    fn limit_down(&self, behavior: &ScaleBehavior, now: Moment) -> u32 {
        let limits = behavior.steps.iter().map(|step| {
            let before = self.replicas_before(now, step.per_ms).max(0);
            match step.size {
                StepSize::Replicas(n) => before - i64::from(n),
                StepSize::Percent(p) => before.saturating_mul(100 - i64::from(p.min(100))) / 100,
            }
        });
        let limit = match behavior.select {
            Select::Disabled => Some(i64::from(self.target)),
            Select::Max => limits.min(),
            Select::Min => limits.max(),
        };
        limit.map_or(0, |limit| u32::try_from(limit.max(0)).unwrap_or(u32::MAX))
    }
}

/// Returns the autoscaled services of a revision, and their initial number of replicas in the Compose file.
pub fn with_rules(revision: &Revision) -> impl Iterator<Item = (&ServiceName, &Autoscale, u32)> {
    // Services in the same pod have the same number of replicas as the one whose network they share.
    let own = revision.deployments.iter().filter(|(_, deployment)| deployment.joins.is_none());
    own.filter_map(|(service, deployment)| {
        let rules = deployment.autoscale.as_ref()?;
        match deployment.replicas {
            Replicas::Count(replicas) => Some((service, rules, replicas)),
            Replicas::Global => None,
        }
    })
}

/// Creates a scaler that continues from the last plan, if there is one.
pub fn scaler(rules: &Autoscale, replicas: u32, before: Option<&Scaling>, now: Moment) -> Scaler {
    match before {
        Some(before) => Scaler::resume(rules, before, now),
        None => Scaler::new(rules, replicas, now),
    }
}

#[cfg(test)]
mod tests;
