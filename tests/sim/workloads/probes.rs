//! Probes that succeed, fail, respond late or hang.

use std::time::Duration;

use muster_model::{Check, Phase, ReplicaStatus, WallSeconds};
use muster_views as views;

use crate::simulator::apps::{check, shop, shop_name, shop_of, with_probes};
use crate::simulator::invariants::{all_serve, serving};
use crate::simulator::run::Run;

/// Returns the status that a container's host reports for its replica.
fn status(run: &Run, (host, id): &(usize, String)) -> ReplicaStatus {
    let all = run.world.hosts[*host].engine.truth(run.world.now);
    let container = all.into_iter().find(|container| container.id == *id).expect("it is there");
    let view = run.world.hosts[*host].core().view();
    let mut statuses = view.statuses().map(|(_, status)| status);
    let found =
        statuses.find(|s| s.replica == container.replica && s.generation == container.generation);
    found.expect("its host tells of it").clone()
}

/// An unready replica gets no traffic but keeps running. One that fails its liveness probe restarts.
pub(crate) fn ready_and_live(run: &mut Run) {
    // It answers only after two seconds.
    let check = || Check { start_period_ms: 5_000, ..check() };
    run.deploy(&with_probes(shop_of("late:1", 3, "1"), Some(check()), None), "with a ready check");
    let is_late = run.world.running_of("web").all(|container| container.image == "late:1");
    assert!(is_late, "it was undone: {}", run.describe());
    let one = run.world.first_container("web");
    run.world.hosts[one.0].engine.deafen(&one.1);
    // Two probes that time out after 500 ms each, plus propagation to the other hosts.
    let out = run.world.wait_for_by(Duration::from_millis(10), Duration::from_secs(5), |world| {
        all_serve(world, 2)
    });
    let limit = Duration::from_millis(2 * 1_100 + 2 * 500 + 250);
    assert!(out.is_some_and(|took| took <= limit), "it took {out:?}: {}", run.describe());
    run.world.run_for(Duration::from_secs(30));
    let reported = status(run, &one);
    assert_eq!(
        (reported.phase, reported.restarts, reported.ready),
        (Phase::Running, 0, false),
        "{reported:?}"
    );
    assert_eq!(reported.reason.as_deref(), Some("not ready: no answer"));
    let core = run.world.hosts[one.0].core();
    let view = views::app(core, &shop_name(), WallSeconds(0)).unwrap();
    assert!(view.started && !view.settled, "{view:?}");
    run.world.hosts[one.0].engine.hear(&one.1);
    run.expect_within(Duration::from_secs(3), "one good answer brings it back", |world| {
        all_serve(world, 3)
    });

    // A restarted agent assumes the previous state until a probe contradicts it.
    for host in 0..run.n_hosts() {
        run.world.kill_agent(host);
        run.world.run_for(Duration::from_millis(200));
        run.world.start_agent(host);
        // It has to refetch the other hosts' replicas, while they rely on its reports about its own.
        let viewers = |n: usize| (0..n).filter(move |viewer| *viewer != host || n == 1);
        for _ in 0..400 {
            run.world.run_for(Duration::from_millis(20));
            let below = viewers(run.n_hosts()).find(|v| serving(&run.world, *v, &shop_name()) < 3);
            assert_eq!(below, None, "after an agent was started again: {}", run.describe());
        }
    }

    // The check is not part of the container, so changing it replaces nothing.
    let before = run.web();
    run.deploy(&with_probes(shop_of("late:1", 3, "1"), None, Some(check())), "with a live check");
    let same = run.web().iter().zip(&before).all(|(now, then)| now.generation == then.generation);
    assert!(same, "a change of a check replaced a container: {}", run.describe());
    run.world.hosts[one.0].engine.deafen(&one.1);
    run.expect_within(Duration::from_secs(10), "it was not started again", |world| {
        let container = world.hosts[one.0].engine.truth(world.now);
        container.iter().any(|c| c.id == one.1) && world.hosts[one.0].engine.n_starts(&one.1) == 2
    });
    run.expect_settled("after it was started again");
    assert_eq!(status(run, &one).restarts, 1);
    assert!(all_serve(&run.world, 3), "{}", run.describe());
    run.deploy(&shop(3, "1"), "without checks");
}
