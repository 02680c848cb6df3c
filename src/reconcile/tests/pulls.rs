//! Images that are fetched while the old container runs.

use super::*;

#[test]
fn next_image_is_retried_and_reported_while_the_replica_serves() {
    let pulls = Some(RevisionId::from("next"));
    let mut bench = Harness::new(&[Assignment { pulls, ..assignment(1, 1) }]);
    let mut operations = bench.observe(&[container(1, 1, RUNNING)]);
    for n_failed in 1..=5 {
        assert_eq!(describe(&operations), ["pull web"]);
        bench.finish(operations[0].0, Err("no such image"));
        assert_eq!(describe(&bench.step()), NOTHING, "it backs off");
        let status = bench.status();
        assert!(status.ready && status.failures == 0, "{status:?}");
        assert_eq!(status.pull.unwrap().failure(), (n_failed == 5).then_some("no such image"));
        bench.wait(2_000);
        operations = bench.step();
    }
    bench.finish(operations[0].0, Ok(()));
    bench.wait(5_000);
    assert_eq!(describe(&bench.step()), NOTHING);
    assert!(bench.status().pull.is_some_and(|pull| pull.done && pull.failure().is_none()));
    bench.want(&[assignment(1, 1)]);
    bench.step();
    assert_eq!(bench.status().pull, None);
}
