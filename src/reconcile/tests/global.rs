//! Tests renumbering of a global service's replicas.

use super::*;
use muster_model::Replicas;

fn global(wanted: &[Assignment]) -> Harness {
    let mut bench = Harness::new(wanted);
    bench.deployment.replicas = Replicas::Global;
    bench
}

#[test]
fn new_index_waits_for_removal_of_the_old_one() {
    let mut bench = global(&[assignment(4, 1)]);
    assert_eq!(describe(&bench.observe(&[container(3, 1, RUNNING)])), NOTHING);
    assert_eq!(bench.status().phase, Phase::Pending);
    bench.wait(700);
    assert_eq!(describe(&bench.step()), ["remove c3.1"]);
    assert_eq!(describe(&bench.observe(&[])), ["run 4.1"]);
}

#[test]
fn new_index_waits_for_an_old_one_being_created() {
    let mut bench = global(&[assignment(3, 1)]);
    let first = bench.observe(&[])[0].0;
    bench.want(&[assignment(4, 1)]);
    assert_eq!(describe(&bench.step()), NOTHING);
    bench.finish(first, Err("no such image"));
    assert_eq!(describe(&bench.step()), ["run 4.1"]);
}

#[test]
fn update_on_the_same_index_starts_first() {
    let mut bench = global(&[Assignment { outgoing: true, ..assignment(3, 1) }, assignment(3, 2)]);
    assert_eq!(describe(&bench.observe(&[container(3, 1, RUNNING)])), ["run 3.2"]);
}
