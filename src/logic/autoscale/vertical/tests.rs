//! The input of vertical scaling, and the resulting limits of containers.

use super::*;
use crate::autoscale::testing::{MIB, size, vertical_rules};
use crate::testing::{Cluster, app, deployment, host, host_number, revision};
use muster_model::{
    Capacity, ContainerSpec, Limits, Measured, MeasuredReplica, MemoryLimit, Resize, Resources,
    Size, Usage,
};

mod of_a_cluster {
    use super::*;

    /// A cluster with one more host than replicas of `web`, which is scaled vertically.
    fn cluster() -> Cluster {
        let mut web = deployment("web", 2);
        web.vertical = Some(vertical_rules());
        Cluster::running(3, revision(1, &[("web", web)]))
    }

    fn measure(cluster: &mut Cluster, cpus: f64, memory: Option<f64>) {
        let plan = cluster.settle();
        for assignment in plan.assignments {
            let index = host_number(&assignment.host);
            let replica = MeasuredReplica {
                replica: assignment.replica,
                generation: assignment.generation,
                cpus: Some(cpus),
                memory,
            };
            let peaks = [("web".into(), Peak { cpus: 0.5, memory: 100e6 })].into();
            let all = Measured { replicas: vec![replica], peaks, ..Measured::default() };
            cluster.measured(index, &all);
        }
    }

    fn known(cluster: &Cluster) -> Result<Needs, String> {
        cluster.look(|view| needs(view, &app(), &"web".into()))
    }

    #[test]
    fn sizing_needs_complete_metrics_from_every_ready_replica() {
        let mut cluster = cluster();
        assert_eq!(known(&cluster), Err("`web/1` has not been measured yet".to_owned()));
        measure(&mut cluster, 0.25, None);
        assert_eq!(known(&cluster), Err("`web/1` has not been measured yet".to_owned()));
        measure(&mut cluster, f64::NAN, Some(1.0));
        assert_eq!(known(&cluster), Err("`web/1` has not been measured yet".to_owned()));
        measure(&mut cluster, 0.25, Some(50e6));
        let needs = known(&cluster).expect("all is known");
        assert_eq!((needs.cpu_millis.now, needs.memory.now), (250.0, 50e6));
        assert!((needs.cpu_millis.recommended - 575.0).abs() < 1e-6, "{needs:?}");
        cluster.report(|status| status.ready = false);
        assert_eq!(known(&cluster), Err("no replica is ready".to_owned()));
    }

    #[test]
    fn new_size_is_reserved_without_replacing_replicas() {
        let mut cluster = cluster();
        let before = cluster.settle();
        let mut next = before.clone();
        next.number += 1;
        next.sizes.get_mut(&"web".into()).expect("it may change").size = size(700, 256);
        cluster.planned_by(1, next);
        let plan = cluster.settle();
        assert_eq!(plan.size(&"web".into()), size(700, 256));
        assert_eq!(plan.assignments, before.assignments, "nothing moves and nothing is replaced");
        let load = cluster.look(|view| crate::plan::load_of_others(view, None));
        let reserved: Vec<Capacity> = (1..=3).map(|n| load.reserved(&host(n))).collect();
        let capacity = Capacity { cpu_millis: 700, memory: 256 * MIB };
        assert_eq!(reserved.iter().filter(|on| **on == capacity).count(), 2, "{reserved:?}");
        // Without the option, the limits in the file apply again.
        let web = deployment("web", 2);
        let plan = cluster.deploy(revision(2, &[("web", web)]));
        assert_eq!((plan.sizes.len(), plan.size(&"web".into())), (0, Size::default()));
        let generations = |plan: &muster_model::Plan| {
            plan.assignments.iter().map(|a| a.generation).collect::<Vec<_>>()
        };
        assert_eq!(generations(&plan), generations(&before));
    }
}

const HOST: Capacity = Capacity { cpu_millis: 4_000, memory: 8 << 30 };

fn spec(cpu: Option<u64>, mib: Option<u64>, swap_mib: Option<i64>) -> ContainerSpec {
    let resources = Resources {
        cpu_limit_millis: cpu,
        memory_limit: mib.map(|mib| mib * MIB),
        ..Resources::default()
    };
    let mut spec = ContainerSpec { resources, ..ContainerSpec::default() };
    spec.tuning.memory_swap = swap_mib.map(|mib| if mib < 0 { mib } else { mib * MIB as i64 });
    spec
}

fn limits(cpu_millis: Option<u64>, mib: Option<u64>) -> Limits {
    Limits { cpu_millis, memory: mib.map(|mib| mib * MIB) }
}

fn memory(mib: u64, with_swap_mib: i64) -> Option<MemoryLimit> {
    let mib_of = |mib: i64| if mib < 0 { mib } else { mib * MIB as i64 };
    Some(MemoryLimit { limit: mib * MIB, with_swap: mib_of(with_swap_mib), reserved: 0 })
}

#[test]
fn container_limits_come_from_the_size_or_the_spec() {
    let file = spec(Some(500), Some(100), None);
    let none = Size::default();
    let check = |spec: &ContainerSpec, size: Size, seen: Limits, cpu, memory| {
        let expected = Some(Resize { cpu_millis: cpu, memory });
        let expected = expected.filter(|resize| *resize != Resize::default());
        assert_eq!(resize(spec, size, HOST, seen), expected);
    };
    check(&file, none, limits(Some(500), Some(100)), None, None);
    check(&file, size(700, 200), limits(Some(500), Some(100)), Some(700), memory(200, 400));
    check(&file, size(700, 200), limits(Some(700), Some(200)), None, None);
    check(&file, none, limits(Some(700), Some(200)), Some(500), memory(100, 200));
    // An engine without support for limits reports none, and is not asked to change them.
    check(&file, none, limits(None, None), None, None);
    check(&file, size(700, 200), limits(None, None), Some(700), memory(200, 400));
    // Docker cannot remove a limit, but raising it to the host's total has the same effect.
    let free = spec(None, None, None);
    check(&free, none, limits(Some(700), Some(200)), Some(4_000), memory(8 << 10, 16 << 10));
    check(&free, none, limits(Some(4_000), Some(8 << 10)), None, None);
    check(&free, none, limits(None, None), None, None);
    // Docker rejects limits above the host's resources.
    check(&free, size(9_000, 9 << 10), limits(None, None), Some(4_000), memory(8 << 10, 16 << 10));
}

#[test]
fn swap_limit_follows_memory_limit() {
    let check = |spec: &ContainerSpec, expected| {
        let found = resize(spec, size(500, 300), HOST, limits(Some(500), Some(100)));
        assert_eq!(found, Some(Resize { cpu_millis: None, memory: expected }));
        let mut resized = spec.clone();
        size_spec(&mut resized, size(500, 300), HOST);
        assert_eq!(resized.resources.memory_limit, Some(300 * MIB));
        let kept = spec.tuning.memory_swap.and(expected.map(|memory| memory.with_swap));
        assert_eq!(resized.tuning.memory_swap, kept);
    };
    check(&spec(None, Some(100), None), memory(300, 600));
    check(&spec(None, Some(100), Some(100)), memory(300, 300));
    check(&spec(None, Some(100), Some(150)), memory(300, 350));
    check(&spec(None, Some(100), Some(-1)), memory(300, -1));
}

#[test]
fn limit_never_drops_below_current_usage() {
    let usage = |held: u64, limit: u64| Usage {
        memory: held * MIB,
        memory_limit: limit * MIB,
        ..Usage::default()
    };
    assert_eq!(fits(110 * MIB, &usage(100, 256)), Ok(()));
    let message = "it uses 100 MiB, which is too much for a limit of 109 MiB".to_owned();
    assert_eq!(fits(109 * MIB, &usage(100, 256)), Err(message));
    assert_eq!(fits(109 * MIB, &usage(100, 101)), Ok(()), "more than it had");
}
