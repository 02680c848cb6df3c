//! Shutdown order, and replacing services along with their dependencies.

use std::time::Duration;

use muster_model::{Intent, Revision, ServiceName};

use crate::simulator::apps::{removed, service_mut, shop};
use crate::simulator::run::Run;
use crate::simulator::world::World;

fn n_of(world: &World, service: &str) -> usize {
    world.count_containers(service, None)
}

/// `db` stops after all its dependents, even if an agent dies.
pub(crate) fn down(run: &mut Run) {
    for dies in [false, true] {
        run.deploy(&shop(4, "1"), "before it goes");
        run.up(&removed(Intent::Remove), "down");
        let (victim, at) = (run.random_host(), run.rng.below(60));
        for step in 0..3_000 {
            run.world.run_for(Duration::from_millis(10));
            if dies && step == at {
                run.world.kill_agent(victim);
            }
            if dies && step == at + 100 {
                run.world.start_agent(victim);
            }
            let left = n_of(&run.world, "web") + n_of(&run.world, "migrate");
            let is_ordered = left == 0 || run.world.host_of("db").is_some();
            assert!(is_ordered, "{left} outlive `db`: {}", run.describe());
            if step > at + 100 && left + n_of(&run.world, "db") == 0 {
                break;
            }
        }
        run.expect_settled("after it went");
        assert_eq!(n_of(&run.world, "db"), 0, "{}", run.describe());
    }
    run.deploy(&shop(2, "1"), "after it came again");
}

/// The shop in which replacing `db` also replaces `web`.
fn cascading_shop(replicas: u32, db: &str) -> Revision {
    let mut revision = shop(replicas, "1");
    let web = service_mut(&mut revision, "web");
    web.depends_on.get_mut(&ServiceName::from("db")).expect("it does").restart = true;
    service_mut(&mut revision, "db").container.environment.insert("DB".to_owned(), db.to_owned());
    revision
}

/// `web` is replaced exactly once after `db`, without downtime, even if an agent dies.
pub(crate) fn cascading_update(run: &mut Run) {
    let generations =
        |run: &Run| -> Vec<u64> { run.web().iter().map(|a| a.generation.0).collect() };
    run.deploy(&cascading_shop(4, "1"), "before the update");
    let before = generations(run);
    run.world.serving_min = Some(4);
    run.deploy(&cascading_shop(4, "2"), "after the update");
    run.world.serving_min = None;
    let after = generations(run);
    let once = before.iter().zip(&after).all(|(before, after)| after == &(before + 1));
    assert!(once, "from {before:?} to {after:?}: {}", run.describe());
    run.up(&cascading_shop(4, "3"), "up");
    for _ in 0..3 {
        run.crash_an_agent(4_000);
    }
    run.expect_settled("after an update with crashes");
    let last = generations(run);
    assert!(after.iter().zip(&last).all(|(then, now)| now > then), "{after:?} {last:?}");
    // A crash of the dependency replaces nothing.
    let (host, id) = run.world.first_container("db");
    run.world.hosts[host].engine.kill(&id);
    run.world.fault_counts.killed += 1;
    run.world.observe(host);
    run.expect_settled("after `db` was killed");
    assert_eq!(generations(run), last);
}
