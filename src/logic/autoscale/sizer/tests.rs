//! Vertical scaling decisions.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::autoscale::testing::{MIB, size, vertical_rules};

const WINDOW: Duration = Duration::from_secs(60);

/// Demand in thousandths of a CPU and MiB: recommended, and current usage.
fn needs(cpu: (f64, f64), memory: (f64, f64)) -> Needs {
    let mib = MIB as f64;
    Needs {
        cpu_millis: Need { recommended: cpu.0, now: cpu.1 },
        memory: Need { recommended: memory.0 * mib, now: memory.1 * mib },
    }
}

struct Harness {
    vertical: Vertical,
    sizer: Sizer,
    now: Moment,
}

impl Harness {
    fn new(start: Size) -> Self {
        let now = Moment(1_000_000);
        Self { vertical: vertical_rules(), sizer: Sizer::new(start, now), now }
    }

    /// Runs the sizer for `time` with constant demand.
    fn run_for(&mut self, time: Duration, needs: Needs) -> Size {
        let end = self.now + time;
        while self.now < end {
            self.now = self.sizer.next().max(self.now + self.vertical.interval());
            self.sizer.decide(&self.vertical, Ok(needs), (self.now, WallSeconds(0)));
        }
        self.sizer.sizing(self.now).size
    }

    fn decisions(&self) -> usize {
        self.sizer.sizing(self.now).decisions.len()
    }
}

#[test]
fn limit_shrinks_after_a_window_of_low_usage() {
    let mut run = Harness::new(size(1_000, 512));
    let idle = needs((200.0, 100.0), (100.0, 80.0));
    assert_eq!(run.run_for(WINDOW - run.vertical.interval(), idle), Size::default());
    assert_eq!(run.run_for(2 * run.vertical.interval(), idle), size(200, 100));
    assert_eq!(run.run_for(20 * WINDOW, idle), size(200, 100));
    assert_eq!(run.decisions(), 1);
    let sizing = run.sizer.sizing(run.now);
    let decision = &sizing.decisions[0];
    assert_eq!((decision.from, decision.to), (size(1_000, 512), size(200, 100)));
    let message = "the busiest replica uses 0.1 CPUs; recommended: 0.2 CPUs; the busiest replica \
                 uses 80 MiB; recommended: 100 MiB";
    assert_eq!(decision.reason, message);
}

#[test]
fn shrinking_uses_the_window_peak() {
    let mut run = Harness::new(size(1_000, 512));
    run.run_for(WINDOW / 2, needs((600.0, 300.0), (300.0, 80.0)));
    assert_eq!(run.run_for(WINDOW, needs((200.0, 100.0), (100.0, 80.0))), size(600, 300));
}

#[test]
fn limit_grows_immediately_but_once_per_window() {
    let mut run = Harness::new(size(200, 100));
    let steady = needs((200.0, 100.0), (100.0, 80.0));
    run.run_for(2 * WINDOW, steady);
    assert_eq!(run.decisions(), 0);
    // It uses its whole limit, so its actual demand is unknown.
    let pressed = needs((210.0, 199.0), (110.0, 95.0));
    assert_eq!(run.run_for(Duration::from_millis(1), pressed), size(300, 150));
    let pressed = needs((330.0, 299.0), (172.0, 149.0));
    assert_eq!(run.run_for(WINDOW - run.vertical.interval(), pressed), size(300, 150));
    assert_eq!(run.run_for(run.vertical.interval(), pressed), size(450, 225));
    assert_eq!(run.run_for(30 * WINDOW, needs((9e9, 9e9), (9e9, 9e9))), size(2_000, 1024));
}

#[test]
fn memory_limit_keeps_headroom_above_usage() {
    let mut run = Harness::new(size(200, 512));
    assert_eq!(
        run.run_for(3 * WINDOW, needs((200.0, 10.0), (64.0, 300.0))).memory,
        Some(345 * MIB)
    );
}

#[test]
fn change_within_tolerance_is_ignored() {
    let mut run = Harness::new(size(1_000, 100));
    let near = needs((910.0, 500.0), (109.0, 80.0));
    assert_eq!(run.run_for(10 * WINDOW, near), Size::default());
    let mut run = Harness::new(size(1_000, 100));
    let other = needs((900.0, 500.0), (110.0, 80.0));
    assert_eq!(run.run_for(10 * WINDOW, other), size(900, 110));
}

#[test]
fn oscillating_usage_is_sized_for_its_peak() {
    let mut run = Harness::new(size(1_000, 512));
    for _ in 0..40 {
        run.run_for(WINDOW / 3, needs((200.0, 600.0), (100.0, 80.0)));
        run.run_for(WINDOW / 3, needs((200.0, 100.0), (100.0, 80.0)));
    }
    assert_eq!(run.sizer.sizing(run.now).size, size(690, 100));
    assert!(run.decisions() <= 2, "{}", run.decisions());
}

#[test]
fn missing_metrics_keep_the_size_and_reset_the_window() {
    let mut run = Harness::new(size(1_000, 512));
    let idle = needs((200.0, 100.0), (100.0, 80.0));
    run.run_for(WINDOW / 2, idle);
    let reason = || Err("gone".to_owned());
    run.now = run.sizer.next();
    run.sizer.decide(&run.vertical, reason(), (run.now, WallSeconds(0)));
    assert_eq!(run.sizer.sizing(run.now).hold.as_deref(), Some("gone"));
    assert_eq!(run.run_for(WINDOW, idle), Size::default());
    assert_eq!(run.sizer.sizing(run.now).hold, None);
    assert_eq!(run.run_for(run.vertical.interval(), idle), size(200, 100));
}

#[test]
fn only_configured_resources_change_and_bounds_apply_immediately() {
    let mut run = Harness::new(size(1_000, 512));
    run.vertical.memory = None;
    let idle = needs((200.0, 100.0), (100.0, 80.0));
    let granted = run.run_for(3 * WINDOW, idle);
    assert_eq!(granted, Size { cpu_millis: Some(200), memory: None });
    run.vertical.cpu_millis = Some(Bounds { min: 400, max: 500 });
    run.sizer.heed(&run.vertical, (run.now, WallSeconds(0)));
    assert_eq!(run.sizer.sizing(run.now).size.cpu_millis, Some(400));
    run.vertical.cpu_millis = None;
    run.sizer.heed(&run.vertical, (run.now, WallSeconds(0)));
    assert_eq!(run.sizer.sizing(run.now).size, Size::default(), "as the file has it");
}

#[test]
fn new_coordinator_resumes_unless_configured_limits_changed() {
    let mut run = Harness::new(size(1_000, 512));
    run.run_for(2 * WINDOW, needs((200.0, 100.0), (100.0, 80.0)));
    let sizing = run.sizer.sizing(run.now);
    let json = serde_json::to_string(&sizing).unwrap();
    let read: Sizing = serde_json::from_str(&json).unwrap();
    assert_eq!(read, sizing);
    let later = Moment(5_000);
    let same = Sizer::resume(size(1_000, 512), Some(&read), later).sizing(later);
    assert_eq!((same.size, same.decisions.len()), (size(200, 100), 1));
    let other = Sizer::resume(size(2_000, 512), Some(&read), later).sizing(later);
    assert_eq!((other.size, other.decisions.len()), (Size::default(), 0));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn size_stays_in_bounds_and_changes_once_per_window(
        told in prop::collection::vec((any::<f64>(), any::<f64>(), any::<f64>(), any::<f64>()), 1..80),
        (cpu, mib) in (prop::option::of(10..9_000_u64), prop::option::of(6..9_000_u64)),
    ) {
        let start = Size { cpu_millis: cpu, memory: mib.map(|mib| mib * MIB) };
        let mut run = Harness::new(start);
        let mut changed: Option<Moment> = None;
        for (a, b, c, d) in told {
            let before = run.sizer.sizing(run.now).size;
            let needs = Needs {
                cpu_millis: Need { recommended: a, now: b },
                memory: Need { recommended: c, now: d },
            };
            let size = run.run_for(Duration::from_millis(1), needs);
            if size != before {
                prop_assert!(changed.is_none_or(|at| run.now.since(at) >= WINDOW));
                changed = Some(run.now);
            }
            let cpu = size.cpu_millis.is_none_or(|millis| (50..=2_000).contains(&millis));
            let memory = size.memory.is_none_or(|m| (32 * MIB..=1024 * MIB).contains(&m));
            prop_assert!(cpu && memory, "{}", size);
        }
    }
}
