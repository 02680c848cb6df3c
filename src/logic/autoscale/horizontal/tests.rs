//! The algorithm, stabilization windows, and reactions to different loads.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::autoscale::testing::{cpu, each, jobs, queue, rule, rules};
use crate::autoscale::{Reading, advise};
use muster_model::{Basis, ManualReplicas, ScaleMetric, ScaleStep, ScaleTarget};

fn missing() -> Reading {
    Reading::Missing("nobody answers".to_owned())
}

/// Returns the number that a rule requests, or `None` if it cannot be evaluated.
#[track_caller]
fn recommendation(rule: &ScaleRule, reading: &Reading, current: u32, expected: Option<u32>) {
    let found = advise(rule, reading, current, Autoscale::TOLERANCE).ok();
    assert_eq!(found, expected, "{reading:?} with {current}");
}

#[test]
fn recommendations_match_kubernetes() {
    // Values within the tolerance change nothing. Otherwise, the average over all replicas determines the number.
    recommendation(&cpu(50.0), &each(&[50.0, 50.0], 0, 0), 2, Some(2));
    recommendation(&cpu(50.0), &each(&[54.0, 55.0], 0, 0), 2, Some(2));
    recommendation(&cpu(50.0), &each(&[100.0, 100.0], 0, 0), 2, Some(4));
    recommendation(&cpu(50.0), &each(&[0.0, 60.0], 0, 0), 2, Some(2));
    recommendation(&cpu(50.0), &each(&[20.0, 20.0, 20.0, 20.0], 0, 0), 4, Some(2));
    recommendation(&cpu(50.0), &each(&[0.0, 0.0], 0, 0), 2, Some(0));
    // A replica that is not ready counts as idle when scaling up, and is ignored when scaling down.
    recommendation(&cpu(50.0), &each(&[100.0], 1, 0), 2, Some(2));
    recommendation(&cpu(50.0), &each(&[200.0], 1, 0), 2, Some(4));
    recommendation(&cpu(50.0), &each(&[20.0, 20.0], 2, 0), 4, Some(1));
    // Missing values never amplify a change or reverse its direction.
    recommendation(&cpu(50.0), &each(&[10.0, 10.0], 0, 2), 4, Some(3));
    recommendation(&cpu(50.0), &each(&[60.0, 60.0], 0, 2), 4, Some(4));
    recommendation(&cpu(50.0), &each(&[], 3, 0), 3, None);
    recommendation(&cpu(50.0), &each(&[], 0, 3), 3, None);
    // A single value for the service.
    recommendation(&queue(10.0), &Reading::Total(0.0), 1, Some(0));
    recommendation(&queue(10.0), &Reading::Total(62.0), 2, Some(7));
    recommendation(&queue(10.0), &Reading::Total(21.0), 2, Some(2));
    recommendation(&queue(10.0), &Reading::Total(0.5), 0, Some(1));
    recommendation(&queue(10.0), &Reading::Total(0.0), 0, Some(0));
    recommendation(&queue(0.1), &Reading::Total(0.3), 1, Some(3));
}

#[test]
fn row_53_invalid_values_are_missing_and_huge_values_are_capped() {
    for wrong in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -1.0] {
        recommendation(&queue(10.0), &Reading::Total(wrong), 3, None);
        recommendation(&cpu(50.0), &each(&[50.0, wrong], 0, 0), 3, None);
    }
    recommendation(&queue(10.0), &Reading::Total(1e18), 3, Some(u32::MAX));
    recommendation(&queue(10.0), &Reading::Total(f64::MAX), 0, Some(u32::MAX));
    let rules = rules(1, 20, &[queue(10.0)]);
    let mut run = Harness::new(rules, 3);
    assert_eq!(run.step(Reading::Total(1e18)), 7, "by 4 in 15 s, or to the double");
    assert_eq!(run.step(Reading::Total(1e18)), 14);
    assert_eq!(run.step(Reading::Total(f64::NAN)), 14, "nothing is known");
    assert_eq!(run.scaler.hold(), Some("`jobs` has the invalid value `NaN`"));
    assert_eq!(run.step(Reading::Total(1e18)), 20);
    assert_eq!(run.scaler.hold(), None);
    for _ in 0..19 {
        assert_eq!(run.step(Reading::Total(0.0)), 20, "as long as the window");
    }
    assert_eq!(run.step(Reading::Total(0.0)), 1);
}

/// A scaler with its clock.
struct Harness {
    rules: Autoscale,
    scaler: Scaler,
    now: Moment,
}

impl Harness {
    fn new(rules: Autoscale, replicas: u32) -> Self {
        let scaler = Scaler::new(&rules, replicas, Moment(1_000_000));
        Self { rules, scaler, now: Moment(1_000_000) }
    }

    /// Advances by one period. All rules have the same reading.
    fn step(&mut self, reading: Reading) -> u32 {
        let all = vec![reading; self.rules.rules.len()];
        self.step_each(&all)
    }

    fn step_each(&mut self, readings: &[Reading]) -> u32 {
        self.now = self.now + self.rules.interval();
        assert!(self.scaler.next() <= self.now, "it is due");
        let wall = WallSeconds(self.now.0 / 1000);
        self.scaler.decide(&self.rules, readings, (self.now, wall));
        self.scaler.target()
    }
}

#[test]
fn reason_names_max_when_it_limits_the_replicas() {
    let mut run = Harness::new(rules(1, 4, &[queue(10.0)]), 2);
    assert_eq!(run.step_each(&[Reading::Total(120.0)]), 4);
    let last = run.scaler.scaling(run.now).decisions.pop().expect("it decided");
    assert!(last.reason.ends_with(": 12 replicas needed, limited to 4 by `max`"), "{last:?}");
}

#[test]
fn highest_rule_wins_and_missing_metric_blocks_scale_down() {
    let mut run = Harness::new(rules(1, 20, &[queue(10.0), cpu(50.0)]), 4);
    run.rules.down.window_ms = 0;
    let cpu = |percent: f64, n: usize| each(&vec![percent; n], 0, 0);
    assert_eq!(run.step_each(&[Reading::Total(60.0), cpu(50.0, 4)]), 6);
    assert_eq!(run.step_each(&[Reading::Total(10.0), cpu(100.0, 6)]), 12);
    let last = run.scaler.scaling(run.now).decisions.pop().expect("it decided");
    assert_eq!((last.from, last.to), (6, 12));
    assert_eq!(last.reason, "`cpu` is 100 %, the target is 50 %: 12 replicas needed");
    // The available metric requests fewer replicas, but the missing one might request more.
    assert_eq!(run.step_each(&[Reading::Total(10.0), missing()]), 12);
    assert_eq!(run.scaler.hold(), Some("`cpu` is missing: nobody answers"));
    assert_eq!(run.step_each(&[Reading::Total(140.0), missing()]), 14);
    assert_eq!(run.step_each(&[Reading::Total(10.0), cpu(10.0, 14)]), 3);
    assert_eq!(run.scaler.hold(), None);
}

#[test]
fn row_53_target_holds_during_and_after_a_metrics_outage() {
    let mut run = Harness::new(rules(1, 20, &[queue(10.0)]), 1);
    assert_eq!(run.step(Reading::Total(50.0)), 5);
    for _ in 0..100 {
        assert_eq!(run.step(missing()), 5);
    }
    // The metric was missing for an hour, which is no reason to scale down: the window starts when it is available.
    for _ in 0..19 {
        assert_eq!(run.step(Reading::Total(0.0)), 5);
    }
    assert_eq!(run.step(Reading::Total(0.0)), 1);
}

#[test]
fn scales_to_zero_and_wakes_on_external_metric() {
    let mut run = Harness::new(rules(0, 10, &[queue(10.0), cpu(50.0)]), 1);
    run.rules.down.window_ms = 30_000;
    let idle = [Reading::Total(0.0), each(&[0.0], 0, 0)];
    assert_eq!(run.step_each(&idle), 1);
    assert_eq!(run.step_each(&idle), 0);
    let resting = each(&[], 0, 0);
    assert_eq!(run.step_each(&[Reading::Total(0.0), resting.clone()]), 0);
    assert_eq!(run.scaler.hold(), None, "there is no CPU to look at, and none is missed");
    assert_eq!(run.step_each(&[missing(), resting.clone()]), 0);
    assert_eq!(run.step_each(&[Reading::Total(1.0), resting.clone()]), 1);
    assert_eq!(run.step_each(&[Reading::Total(90.0), each(&[0.0], 0, 0)]), 5);
    // A step limit as a percentage also starts the first replica.
    let mut run = Harness::new(run.rules.clone(), 0);
    run.rules.up.steps.retain(|step| matches!(step.size, StepSize::Percent(_)));
    assert_eq!(run.step_each(&[Reading::Total(90.0), resting]), 1);
}

#[test]
fn steps_limit_the_change_per_period() {
    let step = |size, per_ms| ScaleStep { size, per_ms };
    let mut rules = rules(0, 100, &[queue(1.0)]);
    rules.up.steps = vec![step(StepSize::Replicas(3), 60_000)];
    rules.down = ScaleBehavior { window_ms: 0, ..rules.down };
    rules.down.steps = vec![step(StepSize::Percent(50), 30_000)];
    let mut run = Harness::new(rules.clone(), 10);
    let mut follow = |load: f64, n: usize| -> Vec<u32> {
        (0..n).map(|_| run.step(Reading::Total(load))).collect()
    };
    assert_eq!(follow(100.0, 6), [13, 13, 13, 13, 16, 16]);
    assert_eq!(follow(1.0, 6), [8, 8, 4, 4, 2, 2]);
    let reason =
        |run: &Harness| run.scaler.scaling(run.now).decisions.last().unwrap().reason.clone();
    assert_eq!(
        reason(&run),
        "`jobs` is 1, the target is 1 per replica: 1 replicas needed, limited to 2 by the step size"
    );
    rules.down.select = Select::Disabled;
    let mut run = Harness::new(rules.clone(), 10);
    assert_eq!(run.step(Reading::Total(1.0)), 10);
    rules.down.select = Select::Min;
    rules.down.steps.push(step(StepSize::Replicas(1), 15_000));
    let mut run = Harness::new(rules, 10);
    assert_eq!(run.step(Reading::Total(1.0)), 9);
}

#[test]
fn manual_scale_holds_for_the_window_and_bounds_apply_immediately() {
    let mut run = Harness::new(rules(2, 10, &[queue(10.0)]), 2);
    run.rules.asked = Some(ManualReplicas { replicas: 8, number: 1 });
    run.scaler.heed(&run.rules, (run.now, WallSeconds(7)));
    assert_eq!(run.scaler.target(), 8);
    for _ in 0..19 {
        assert_eq!(run.step(Reading::Total(0.0)), 8);
    }
    assert_eq!(run.step(Reading::Total(0.0)), 2, "then the rules count again");
    assert_eq!(run.step(Reading::Total(0.0)), 2, "and it is not asked for anew");
    run.rules.asked = Some(ManualReplicas { replicas: 99, number: 2 });
    assert_eq!(run.step(Reading::Total(0.0)), 10, "no more than `max`");
    run.rules.max = 4;
    run.scaler.heed(&run.rules, (run.now, WallSeconds(9)));
    assert_eq!(run.scaler.target(), 4);
    let decisions = run.scaler.scaling(run.now).decisions;
    let reasons: Vec<&str> = decisions.iter().map(|decision| decision.reason.as_str()).collect();
    assert_eq!(reasons[0], "set with `muster scale`");
    assert_eq!(reasons.last(), Some(&"`min` is 2 and `max` is 4"));
}

/// Tests passing the state in the plan to the next coordinator.
#[test]
fn new_coordinator_resumes_stabilization_windows() {
    let mut run = Harness::new(rules(1, 20, &[queue(10.0)]), 1);
    assert_eq!(run.step(Reading::Total(50.0)), 5);
    for _ in 0..10 {
        run.step(Reading::Total(10.0));
    }
    let written = run.scaler.scaling(run.now);
    // Its clock has just started.
    let (mut now, mut next) = (Moment(40), Scaler::resume(&run.rules, &written, Moment(40)));
    assert_eq!(next.target(), 5);
    assert_eq!(next.scaling(now).decisions, written.decisions);
    let mut periods = 0;
    while next.target() == 5 {
        now = now + run.rules.interval();
        next.decide(&run.rules, &[Reading::Total(10.0)], (now, WallSeconds(0)));
        periods += 1;
        assert!(periods <= 20, "longer than a window");
    }
    assert_eq!(next.target(), 1);
    // With a clock that has been running for long, it takes as long as with the same coordinator.
    let mut now = Moment(90_000_000);
    let mut next = Scaler::resume(&run.rules, &written, now);
    for _ in 0..9 {
        now = now + run.rules.interval();
        next.decide(&run.rules, &[Reading::Total(10.0)], (now, WallSeconds(0)));
    }
    assert_eq!(next.target(), 5);
    now = now + run.rules.interval();
    next.decide(&run.rules, &[Reading::Total(10.0)], (now, WallSeconds(0)));
    assert_eq!(next.target(), 1);
}

#[test]
fn utilization_target_uses_reservation_then_limit() {
    let resources = muster_model::Resources {
        cpu_limit_millis: Some(2_000),
        cpu_reserved_millis: 500,
        memory_limit: Some(200 << 20),
        ..Default::default()
    };
    let basis = Basis::of(&resources);
    assert_eq!(basis.aim(&cpu(70.0)), Some(0.35));
    let memory = rule(ScaleMetric::Memory, ScaleTarget::Utilization(50.0));
    assert_eq!(basis.aim(&memory), Some(f64::from(100 << 20)));
    assert_eq!(Basis::default().aim(&memory), None);
    assert_eq!(basis.aim(&queue(10.0)), Some(10.0));
}

/// Simulates a load that is distributed evenly among all replicas.
fn simulate_load(
    rules: &Autoscale,
    replicas: u32,
    load: impl Fn(f64) -> f64,
    seconds: u64,
) -> Vec<u32> {
    let mut run = Harness::new(rules.clone(), replicas);
    let periods = seconds * 1000 / rules.interval_ms;
    let mut targets = Vec::new();
    for period in 1..=periods {
        let at = period as f64 * rules.interval_ms as f64 / 1000.0;
        let share = load(at) / f64::from(run.scaler.target());
        targets.push(run.step(each(&vec![share; run.scaler.target() as usize], 0, 0)));
    }
    targets
}

/// Returns how often the direction changed.
pub(super) fn reversals(targets: &[u32]) -> usize {
    let mut signs = targets.windows(2).map(|pair| pair[1].cmp(&pair[0]));
    let mut last = None;
    let mut n = 0;
    for sign in signs.by_ref().filter(|sign| sign.is_ne()) {
        n += usize::from(last.is_some_and(|last| last != sign));
        last = Some(sign);
    }
    n
}

#[test]
fn step_load_converges_in_two_periods() {
    for (from, to) in [(2_u32, 6_u32), (1, 9), (3, 12), (10, 35)] {
        let load = |at: f64| 50.0 * f64::from(if at < 60.0 { from } else { to });
        let targets = simulate_load(&rules(1, 50, &[cpu(50.0)]), from, load, 900);
        // Periods end at 15 s, 30 s and 45 s. The one ending at 60 s is the first to include the change.
        assert_eq!(targets[..3], [from; 3], "{from} to {to}");
        assert_eq!(targets[4..], vec![to; targets.len() - 4], "{from} to {to}: {targets:?}");
        assert_eq!(reversals(&targets), 0);
    }
}

#[test]
fn sine_load_reverses_at_most_twice_per_cycle() {
    let cycle = 1_200.0;
    let load = |at: f64| 500.0 + 400.0 * (at / cycle * std::f64::consts::TAU).sin();
    let rules = rules(1, 50, &[cpu(50.0)]);
    let targets = simulate_load(&rules, 10, load, 4 * 1_200);
    let n_reversals = reversals(&targets);
    assert!(n_reversals <= 8, "{n_reversals} turns in 4 cycles: {targets:?}");
    // There are always enough replicas, except for the period in which the load increases.
    for (period, target) in targets.iter().enumerate() {
        let at = (period + 1) as f64 * 15.0;
        assert!(f64::from(*target) * 50.0 * 1.1 >= load(at), "{target} at {at}");
    }
}

#[test]
fn load_oscillating_within_the_window_scales_to_its_peak() {
    // The load changes every other minute. Without windows, the scaler would reverse its direction each time.
    let load = |at: f64| if ((at / 60.0) as u64).is_multiple_of(2) { 500.0 } else { 100.0 };
    let targets = simulate_load(&rules(1, 50, &[cpu(50.0)]), 10, load, 1_800);
    assert_eq!(targets, vec![10; targets.len()]);
    let window = 300;
    // At most one reversal within a window, regardless of the cycle.
    for cycle in (30..1_500).step_by(45) {
        let load = |at: f64| if (at as u64 / cycle).is_multiple_of(2) { 500.0 } else { 100.0 };
        let targets = simulate_load(&rules(1, 50, &[cpu(50.0)]), 10, load, 4_500);
        for part in targets.windows(window / 15) {
            assert!(reversals(part) <= 1, "cycle of {cycle} s: {part:?}");
        }
    }
}

fn arbitrary_reading() -> impl Strategy<Value = Reading> {
    let number = prop_oneof![
        0.0..200.0_f64,
        Just(f64::NAN),
        Just(f64::INFINITY),
        Just(-5.0),
        Just(1e18),
        Just(f64::MIN_POSITIVE),
        any::<f64>(),
    ];
    prop_oneof![
        number.clone().prop_map(Reading::Total),
        Just(missing()),
        (prop::collection::vec(number, 0..6), 0..4_u32, 0..4_u32)
            .prop_map(|(values, unready, missing)| Reading::Each { values, unready, missing }),
    ]
}

fn arbitrary_behavior() -> impl Strategy<Value = ScaleBehavior> {
    let size = prop_oneof![
        (0..9_u32).prop_map(StepSize::Replicas),
        (0..300_u32).prop_map(StepSize::Percent),
    ];
    let step = (size, 1_000..90_000_u64).prop_map(|(size, per_ms)| ScaleStep { size, per_ms });
    let select = prop_oneof![Just(Select::Max), Just(Select::Min), Just(Select::Disabled)];
    let steps = prop::collection::vec(step, 0..3);
    (0..600_000_u64, steps, select).prop_map(|(window_ms, steps, select)| ScaleBehavior {
        window_ms,
        steps,
        select,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn target_stays_within_bounds_for_any_reading(
        (min, max) in (0..12_u32, 0..12_u32),
        (up, down) in (arbitrary_behavior(), arbitrary_behavior()),
        start in any::<u32>(),
        read in prop::collection::vec((arbitrary_reading(), arbitrary_reading()), 1..60),
    ) {
        let (min, max) = (min.min(max), min.max(max));
        let rules = Autoscale { up, down, ..rules(min, max, &[queue(10.0), cpu(50.0)]) };
        let mut run = Harness::new(rules, start);
        for (reading, other) in read {
            let before = run.scaler.target();
            let target = run.step_each(&[reading.clone(), other.clone()]);
            prop_assert!((min..=max).contains(&target), "{}", target);
            if run.scaler.hold().is_some() {
                prop_assert_eq!(target, before, "nothing is decided while it is held");
            }
            let written = run.scaler.scaling(run.now);
            prop_assert!(written.highest.len() <= 17 && written.lowest.len() <= 17);
            prop_assert!(written.decisions.len() <= Scaling::DECISIONS_MAX);
            // The state in the plan survives serialization, and leads to the same decisions.
            let json = serde_json::to_string(&written).unwrap();
            let read: Scaling = serde_json::from_str(&json).unwrap();
            prop_assert_eq!(&read, &written);
            let mut next = Scaler::resume(&run.rules, &read, run.now);
            let mut same = run.scaler.clone();
            let then = (run.now + run.rules.interval(), WallSeconds(0));
            next.decide(&run.rules, &[reading.clone(), other.clone()], then);
            same.decide(&run.rules, &[reading, other], then);
            prop_assert_eq!(next.target(), same.target());
        }
    }

    #[test]
    fn steady_load_converges(load in 0.0..2_000.0_f64, start in 0..40_u32) {
        let rules = rules(1, 30, &[queue(10.0)]);
        let mut run = Harness::new(rules, start);
        let mut last = 0;
        for _ in 0..60 {
            last = run.step(Reading::Total(load));
        }
        for _ in 0..60 {
            prop_assert_eq!(run.step(Reading::Total(load)), last);
        }
        let enough = f64::from(last) * 10.0 * 1.1 + 1e-6;
        prop_assert!(last == 30 || load <= enough, "{} for {}", last, load);
    }

    #[test]
    fn direction_reverses_at_most_once_per_window(
        loads in prop::collection::vec(0.0..400.0_f64, 40..120),
    ) {
        let mut run = Harness::new(rules(1, 50, &[queue(10.0)]), 10);
        let targets: Vec<u32> =
            loads.iter().map(|load| run.step(Reading::Total(*load))).collect();
        for part in targets.windows(20) {
            prop_assert!(reversals(part) <= 1, "{:?}", part);
        }
    }
}

#[test]
fn fetched_metric_key_covers_all_fields() {
    let keys: BTreeMap<String, ScaleMetric> = [
        jobs(),
        ScaleMetric::Json { url: "http://queue/".to_owned(), path: "other".to_owned() },
        ScaleMetric::Exec { service: "queue".into(), command: vec!["jobs".to_owned()] },
        ScaleMetric::Cpu,
    ]
    .into_iter()
    .map(|metric| (metric.key(), metric))
    .collect();
    assert_eq!(keys.len(), 4);
}
