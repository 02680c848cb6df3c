//! Limits of existing containers: changed once without a stop, and without repetition if the engine rejects them.

use super::*;

const MIB: u64 = 1 << 20;

fn limited(cpu_millis: u64, mib: u64) -> Container {
    let limits = Limits { cpu_millis: Some(cpu_millis), memory: Some(mib * MIB) };
    Container { limits, ..container(1, 1, RUNNING) }
}

/// A replica with the limits in the file, which should get other ones.
fn setup() -> Harness {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let resources = &mut bench.deployment.container.resources;
    (resources.cpu_limit_millis, resources.memory_limit) = (Some(500), Some(100 * MIB));
    bench.size = Size { cpu_millis: Some(250), memory: Some(64 * MIB) };
    bench
}

#[test]
fn running_container_is_resized_once_and_stays_ready() {
    let mut bench = setup();
    let operations = bench.observe(&[limited(500, 100)]);
    let expected = "resize c1.1 Some(250) Some((67108864, 134217728))";
    assert_eq!(describe(&operations), [expected]);
    assert!(bench.status().ready, "it goes on meanwhile");
    assert_eq!(bench.status().phase, Phase::Running);
    assert_eq!(describe(&bench.step()), NOTHING, "it is under way");
    bench.observe(&[limited(250, 64)]);
    bench.finish(operations[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(bench.status().not_resized, None);
    // Without a size, the limits in the file apply again.
    bench.size = Size::default();
    let expected = "resize c1.1 Some(500) Some((104857600, 209715200))";
    assert_eq!(describe(&bench.step()), [expected]);
}

#[test]
fn exited_container_is_resized_before_restart() {
    let mut bench = setup();
    let exited = Container { state: EXITED, ..limited(500, 100) };
    let operations = describe(&bench.observe(&[exited]));
    assert!(operations[0].starts_with("resize c1.1"), "{operations:?}");
}

#[test]
fn row_53_failed_resize_is_reported_and_retried_with_backoff() {
    let mut bench = setup();
    let mut tries = 0;
    let mut operations = bench.observe(&[limited(500, 100)]);
    for second in 0..600 {
        for (id, _) in std::mem::take(&mut operations) {
            tries += 1;
            bench.finish(id, Err("the cgroup does not take it"));
        }
        let status = bench.status();
        assert_eq!(status.not_resized.as_deref(), Some("the cgroup does not take it"));
        assert!(status.ready && status.restarts == 0, "after {second} s: {status:?}");
        bench.wait(1_000);
        operations = bench.step();
        // An attempt in progress does not hide the problem.
        assert!(bench.status().not_resized.is_some());
    }
    assert!((5..20).contains(&tries), "{tries} tries in ten minutes");
    bench.observe(&[limited(250, 64)]);
    assert_eq!(bench.status().not_resized, None, "somebody did it by hand");
}

#[test]
fn silently_ignored_resize_backs_off() {
    let mut bench = setup();
    let operations = bench.observe(&[limited(500, 100)]);
    bench.finish(operations[0].0, Ok(()));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert_eq!(
        bench.status().not_resized.as_deref(),
        Some("the engine did not apply the new limits")
    );
    // The desired limits have changed in the meantime.
    bench.size.cpu_millis = Some(300);
    assert_eq!(describe(&bench.step()).len(), 1);
}

#[test]
fn container_without_a_size_is_not_resized() {
    let mut bench = setup();
    bench.size = Size::default();
    let kept = Container { limits: Limits::default(), ..limited(1, 1) };
    assert_eq!(describe(&bench.observe(&[kept])), NOTHING);
    assert_eq!(describe(&bench.observe(&[limited(500, 100)])), NOTHING);
}
