//! Vertical scaling: decides the CPU and memory limits of running replicas if the Compose file allows it
//! (`x-autoscale.vertical`). The target is the recommended limit, but at least the current usage of the busiest
//! replica plus a margin. If that replica is close to its limit, the limit grows by 50 %, since capped usage
//! understates demand. Limits are raised immediately, but only lowered once demand has stayed low for a whole window.
//! Changes below 10 % are ignored, and limits change at most once per window.
//!
//! Does not measure, and does not access containers: the plan contains the limits, and hosts apply them.

use std::collections::BTreeMap;

use super::recommender::SAFETY_FACTOR;
use muster_model::{
    Bounds, Deployment, Life, Moment, Revision, ServiceName, Size, SizeDecision, Sizing, Vertical,
    WallSeconds,
};

/// Relative changes below this are ignored.
const TOLERANCE: f64 = 0.1;
/// A replica that uses this fraction of its limit probably needs more.
const PRESSURE_THRESHOLD: f64 = 0.9;
/// Factor for raising the limit in that case.
const GROWTH_FACTOR: f64 = 1.5;
/// CPU limits are multiples of 0.01 CPUs, as in Docker,
const CPU_GRANULARITY: u64 = 10;
/// and memory limits are multiples of 1 MiB.
const MEMORY_GRANULARITY: u64 = 1 << 20;

/// The current time on both clocks: the monotonic one for decisions, the wall clock for display.
type Now = (Moment, WallSeconds);

/// Demand for one resource, in the unit of its limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Need {
    /// Recommended amount based on long-term usage, with a safety margin.
    pub recommended: f64,
    /// Current usage of the busiest replica.
    pub now: f64,
}

/// Demand of a service's replicas.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Needs {
    /// Thousandths of a CPU.
    pub cpu_millis: Need,
    /// Bytes.
    pub memory: Need,
}

/// A vertically scaled deployment, as its coordinator keeps it between decisions.
#[derive(Debug, Clone, PartialEq)]
pub struct Sizer {
    size: Size,
    began: Size,
    changed: Moment,
    pending_cpu_shrink: Option<PendingShrink>,
    pending_memory_shrink: Option<PendingShrink>,
    hold: Option<String>,
    decisions: Vec<SizeDecision>,
    /// Time of the next decision.
    next: Moment,
}

/// When demand dropped below the limit, and its peak since then.
type PendingShrink = (Moment, u64);

impl Sizer {
    /// Starts with the limits in the Compose file.
    pub fn new(began: Size, now: Moment) -> Self {
        Self {
            size: Size::default(),
            began,
            changed: now,
            pending_cpu_shrink: None,
            pending_memory_shrink: None,
            hold: None,
            decisions: Vec::new(),
            next: now,
        }
    }

    /// Resumes from the last plan, or starts over if the limits in the Compose file have changed.
    pub fn resume(began: Size, before: Option<&Sizing>, now: Moment) -> Self {
        let Some(before) = before.filter(|before| before.began == began) else {
            return Self::new(began, now);
        };
        let Sizing { size, began, age_ms, hold, decisions } = before.clone();
        let changed = Moment(now.0.saturating_sub(age_ms));
        Self { size, changed, hold, decisions, ..Self::new(began, now) }
    }

    /// Returns the time of the next [`Sizer::decide`].
    pub fn next(&self) -> Moment {
        self.next
    }

    /// Returns the limits in the Compose file from which it started.
    pub fn began(&self) -> Size {
        self.began
    }

    /// Returns the current limits of a replica.
    pub fn given(&self) -> Size {
        self.size.or(self.began)
    }

    /// Returns the state to store in the plan.
    pub fn sizing(&self, now: Moment) -> Sizing {
        Sizing {
            size: self.size,
            began: self.began,
            age_ms: u64::try_from(now.since(self.changed).as_millis()).unwrap_or(u64::MAX),
            hold: self.hold.clone(),
            decisions: self.decisions.clone(),
        }
    }

    /// Clamps the limits to the configured bounds, without waiting for the window.
    pub fn heed(&mut self, vertical: &Vertical, now: Now) {
        let within = |amount: Option<u64>, bounds: Option<Bounds>| {
            amount.zip(bounds).map(|(amount, bounds)| bounds.clamp(amount))
        };
        let to = Size {
            cpu_millis: within(self.size.cpu_millis, vertical.cpu_millis),
            memory: within(self.size.memory, vertical.memory),
        };
        if to != self.size {
            self.set_size(to, "`min` and `max` in the file were changed".to_owned(), now);
        }
    }

    /// Makes a decision, or records why this is not possible.
    pub fn decide(&mut self, vertical: &Vertical, known: Result<Needs, String>, now: Now) {
        self.heed(vertical, now);
        self.next = now.0 + vertical.interval();
        let needs = match known {
            Ok(needs) => needs,
            Err(reason) => {
                // A gap in the metrics could hide a spike, so restart the window for shrinking.
                (self.pending_cpu_shrink, self.pending_memory_shrink) = (None, None);
                self.hold = Some(reason);
                return;
            }
        };
        self.hold = None;
        let current = self.given();
        let window = vertical.window();
        let one = |need,
                   granularity,
                   given,
                   bounds: Option<Bounds>,
                   pending: &mut Option<PendingShrink>| {
            let target = target_amount(need, granularity, given, bounds?);
            next_limit(given, target, pending, |since| now.0.since(since) >= window, now.0)
        };
        let cpu = one(
            needs.cpu_millis,
            CPU_GRANULARITY,
            current.cpu_millis,
            vertical.cpu_millis,
            &mut self.pending_cpu_shrink,
        );
        let memory = one(
            needs.memory,
            MEMORY_GRANULARITY,
            current.memory,
            vertical.memory,
            &mut self.pending_memory_shrink,
        );
        if (cpu, memory) == (None, None) || now.0.since(self.changed) < window {
            return;
        }
        let why = [
            cpu.map(|_| {
                needs.cpu_millis.describe(|millis| Size { cpu_millis: millis, memory: None })
            }),
            memory.map(|_| needs.memory.describe(|bytes| Size { cpu_millis: None, memory: bytes })),
        ];
        let why: Vec<String> = why.into_iter().flatten().collect();
        let to = Size { cpu_millis: cpu, memory }.or(self.size);
        self.set_size(to, why.join("; "), now);
    }

    fn set_size(&mut self, to: Size, reason: String, (moment, at): Now) {
        let from = self.given();
        (self.size, self.changed) = (to, moment);
        (self.pending_cpu_shrink, self.pending_memory_shrink) = (None, None);
        self.decisions.push(SizeDecision { at, from, to: to.or(self.began), reason });
        let too_many = self.decisions.len().saturating_sub(Sizing::DECISIONS_MAX);
        self.decisions.drain(..too_many);
    }
}

impl Need {
    fn describe(&self, size: impl Fn(Option<u64>) -> Size) -> String {
        let amount = |amount: f64| size(Some(amount as u64));
        format!(
            "the busiest replica uses {}; recommended: {}",
            amount(self.now),
            amount(self.recommended)
        )
    }
}

/// Returns true if `narrowed` has a lower maximum than `vertical`, and leaves no room for a step up from `current`.
pub fn is_capped(vertical: &Vertical, narrowed: &Vertical, current: Size) -> bool {
    let one = |own: Option<Bounds>, narrowed: Option<Bounds>, given: Option<u64>| {
        let both = narrowed.filter(|_| narrowed != own).zip(given);
        both.is_some_and(|(narrowed, given)| !exceeds_tolerance(given, narrowed.max))
    };
    one(vertical.cpu_millis, narrowed.cpu_millis, current.cpu_millis)
        || one(vertical.memory, narrowed.memory, current.memory)
}

/// Returns the target amount within the bounds. Treats NaN as 0, and limits large values.
fn target_amount(need: Need, granularity: u64, current: Option<u64>, bounds: Bounds) -> u64 {
    let Need { recommended, now } = need;
    let is_pressed = |current: &u64| now >= *current as f64 * PRESSURE_THRESHOLD;
    let pressed = current.filter(is_pressed).map_or(0.0, |current| current as f64 * GROWTH_FACTOR);
    let needed = recommended.max(now * SAFETY_FACTOR).max(pressed).ceil() as u64;
    bounds.clamp(needed.div_ceil(granularity).saturating_mul(granularity))
}

/// Returns the next limit if it changes. Tracks how long demand has been below the current one.
fn next_limit(
    current: Option<u64>,
    target: u64,
    pending: &mut Option<PendingShrink>,
    has_window_passed: impl Fn(Moment) -> bool,
    now: Moment,
) -> Option<u64> {
    if let Some(current) = current.filter(|current| target >= *current) {
        *pending = None;
        return exceeds_tolerance(current, target).then_some(target);
    }
    if current.is_some_and(|current| !exceeds_tolerance(current, target)) {
        *pending = None;
        return None;
    }
    let (since, peak) = pending.map_or((now, target), |(since, peak)| (since, peak.max(target)));
    *pending = Some((since, peak));
    has_window_passed(since).then_some(peak)
}

fn exceeds_tolerance(current: u64, target: u64) -> bool {
    target != current && current.abs_diff(target) as f64 >= current as f64 * TOLERANCE
}

/// Returns the vertically scaled services of a revision.
pub fn with_sizes(
    revision: &Revision,
) -> impl Iterator<Item = (&ServiceName, &Vertical, &Deployment)> {
    let lasting = revision.deployments.iter().filter(|(_, d)| d.life == Life::Endless);
    lasting.filter_map(|(service, deployment)| {
        Some((service, deployment.vertical.as_ref()?, deployment))
    })
}

/// Carries the previous limits over to the next plan, clamped to the current bounds.
pub fn carried_on(
    revision: &Revision,
    before: &BTreeMap<ServiceName, Sizing>,
) -> BTreeMap<ServiceName, Sizing> {
    let (moment, wall) = (Moment::default(), WallSeconds::default());
    let all = with_sizes(revision).map(|(service, vertical, deployment)| {
        let start = Size::of(&deployment.container.resources);
        let mut sizer = Sizer::resume(start, before.get(service), moment);
        sizer.heed(vertical, (moment, wall));
        (service.clone(), sizer.sizing(moment))
    });
    all.collect()
}

#[cfg(test)]
mod tests;
