//! Updates that fail, pause or roll back, under host failures.

use std::time::Duration;

use muster_logic::core::Now;
use muster_logic::host::health::START_PERIOD;
use muster_model::{
    Canary, Check, FailureAction, Intent, Moment, Revision, Rollout, RolloutOrder, Stage,
    UpdatePolicy, WallSeconds,
};
use muster_views as views;

use crate::simulator::apps::{
    check, removed, service_mut, shop, shop_name, shop_of, with_probes, with_update_policy,
};
use crate::simulator::run::Run;
use crate::simulator::world::World;

/// Replicas of `web`.
const REPLICAS: u32 = 4;
/// Timeout for a rollback.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(120);

fn policy(parallelism: u32, start_first: bool) -> UpdatePolicy {
    UpdatePolicy { parallelism, start_first: Some(start_first), ..UpdatePolicy::default() }
}

/// Returns the spec hash shared by all replicas of `web`, or `None` if they differ.
fn spec(run: &Run) -> Option<String> {
    let web = run.web();
    let first = web.first()?.spec_hash.clone();
    web.iter().all(|a| a.spec_hash == first).then_some(first)
}

fn rollout_on(world: &World, host: usize) -> Option<Rollout> {
    let core = world.hosts[host].core.as_ref()?;
    core.state().plan(&shop_name())?.rollouts.get(&"web".into()).cloned()
}

/// Returns true if all running hosts report this stage for the update of `web`.
fn all_report(world: &World, stage: Option<Stage>) -> bool {
    let hosts = (0..world.hosts.len()).filter(|host| world.hosts[*host].core.is_some());
    hosts.map(|host| rollout_on(world, host).map(|r| r.stage)).all(|found| found == stage)
}

fn expect_stage(run: &mut Run, stage: Option<Stage>, when: &str) {
    let found = run.world.wait_for(ROLLBACK_TIMEOUT, |world| all_report(world, stage)).is_some();
    assert!(found, "not {stage:?} {when}: {}", run.describe());
}

/// Asserts that the update was fully rolled back, and that all hosts report it.
fn expect_rolled_back(run: &mut Run, before: &str, bad: &str, when: &str) {
    expect_stage(run, Some(Stage::RolledBack), when);
    run.expect_settled(when);
    assert_eq!(spec(run).as_deref(), Some(before), "{when}: {}", run.describe());
    assert_eq!(run.web().len(), REPLICAS as usize, "{when}");
    assert!(all_report(&run.world, Some(Stage::RolledBack)), "it did not stay undone {when}");
    let left = run.world.hosts.iter().flat_map(|host| host.engine.truth(run.world.now));
    assert_eq!(left.filter(|container| container.image == bad).count(), 0, "{when}");
    let reason = rollout_on(&run.world, 0).and_then(|rollout| rollout.reason);
    assert!(reason.is_some_and(|reason| reason.starts_with("replica `web/")), "no reason {when}");
}

/// Deploys a healthy app with enough replicas, and returns its spec hash.
fn setup(run: &mut Run, tag: &str) -> String {
    run.deploy(&shop(REPLICAS, tag), "before the update");
    expect_stage(run, None, "before the update");
    spec(run).expect("all run the same")
}

fn bad(image: &str, policy: UpdatePolicy) -> Revision {
    with_update_policy(shop_of(image, REPLICAS, "bad"), policy)
}

/// Bad versions roll back automatically, and every host routes to enough replicas throughout.
pub(crate) fn bad_versions(run: &mut Run) {
    for image in ["crash:1", "hungry:1", "sick:1", "none:1"] {
        let parallelism = 1 + run.rng.below(2) as u32;
        let start_first = run.rng.below(3) > 0;
        let before = setup(run, "good");
        let lost = if start_first { 0 } else { parallelism };
        run.world.serving_min = Some((REPLICAS - lost) as usize);
        run.up(&bad(image, policy(parallelism, start_first)), "up");
        run.world.fault_counts.bad_revisions += 1;
        expect_rolled_back(run, &before, image, &format!("after {image} was rolled back"));
        run.world.serving_min = None;
        // Resubmitting is a new attempt with the same result. Scaling is not a new attempt.
        let again = run.rng.below(2) == 0;
        if again {
            run.up(&bad(image, policy(parallelism, start_first)), "up");
            expect_stage(run, Some(Stage::Rolling), "when it is tried again");
            expect_rolled_back(run, &before, image, "after another try");
        } else {
            let more = with_update_policy(shop_of(image, REPLICAS + 1, "bad"), policy(1, true));
            run.apply(&more, "scale", "after scaling what was rolled back");
            assert_eq!(spec(run), Some(before), "scaling is no other try");
            assert_eq!(run.web().len(), REPLICAS as usize + 1);
        }
        run.world.fault_counts.rollbacks += 1;
    }
}

/// A version whose check keeps failing is left alone for its start period, and then rolled back.
pub(crate) fn never_healthy(run: &mut Run) {
    let before = setup(run, "good");
    run.world.serving_min = Some(REPLICAS as usize);
    run.up(&bad("stuck:1", policy(1, true)), "up");
    run.world.fault_counts.bad_revisions += 1;
    let starts = |run: &Run| -> Vec<i64> {
        let all = run.world.hosts.iter().flat_map(|host| host.engine.truth(run.world.now));
        let new = all.filter(|container| container.image == "stuck:1");
        new.map(|container| container.started).collect()
    };
    run.world.run_for(Duration::from_secs(30));
    let first = starts(run);
    run.world.run_for(START_PERIOD - Duration::from_secs(40));
    assert!(first.len() == 1 && starts(run) == first, "it was interrupted: {}", run.describe());
    expect_rolled_back(run, &before, "stuck:1", "after the start period");
    run.world.serving_min = None;
}

/// A new service without a health check that crashes soon after it starts never counts as stable, and is eventually
/// reported as failed.
pub(crate) fn bad_first_deploy(run: &mut Run) {
    for (image, monitor_ms) in [("crash:1", None), ("hungry:1", None), ("latecrash:1", Some(8_000))]
    {
        run.apply(&removed(Intent::Remove), "down", "after down");
        run.up(&bad(image, UpdatePolicy { monitor_ms, ..UpdatePolicy::default() }), "up");
        run.world.fault_counts.bad_revisions += 1;
        let found = run.world.wait_for(ROLLBACK_TIMEOUT, |world| {
            let views = world.running().filter_map(|host| {
                views::app(host.core.as_ref()?, &shop_name(), WallSeconds(0)).ok()
            });
            let views: Vec<_> = views.filter(|view| view.summary.intent == Intent::Run).collect();
            let settled = views.iter().find(|view| view.settled);
            assert!(settled.is_none(), "{image} was taken for good: {settled:?}");
            !views.is_empty() && views.iter().all(|view| view.failed)
        });
        assert!(found.is_some(), "{image} was not found to fail: {}", run.describe());
    }
}

/// Returns true if a host tells `up` that it may return before `web` has proven stable.
fn is_watched(world: &World) -> bool {
    let mut apps =
        world.cores().filter_map(|core| views::app(core, &shop_name(), WallSeconds(0)).ok());
    apps.any(|app| app.watched.contains(&"web".into()))
}

/// A new version counts as serving before it has proven stable, and is still undone if it crashes afterwards. A version
/// that never listens does not count, and neither does a first start without a port.
pub(crate) fn watched(run: &mut Run) {
    let version = |image: &str, expose: &[&str]| {
        let mut revision = with_update_policy(shop_of(image, REPLICAS, "watched"), policy(0, true));
        service_mut(&mut revision, "web").container.expose =
            expose.iter().map(ToString::to_string).collect();
        revision
    };
    let is_watched_soon = |run: &mut Run, revision: Revision| {
        run.up(&revision, "up");
        run.world.wait_for(Duration::from_secs(15), is_watched).is_some()
    };
    run.apply(&removed(Intent::Remove), "down", "after down");
    assert!(!is_watched_soon(run, version("app:1", &[])), "nothing shows that it works");
    run.expect_settled("after the first start");
    let before = spec(run).expect("all run the same");
    for expose in [&[][..], &["80/tcp"]] {
        assert!(is_watched_soon(run, version("crash:1", expose)), "{}", run.describe());
        expect_rolled_back(run, &before, "crash:1", "after it was watched");
        run.world.fault_counts.rollbacks += 1;
    }
    assert!(!is_watched_soon(run, version("mute:1", &["80/tcp"])), "it does not listen");
}

/// A client sees the end of a monitor period even if the core has had no event since.
pub(crate) fn monitored_without_events(run: &mut Run) {
    let is_monitored = |world: &World, moment: Moment| {
        let now = Now { moment, ..Now::default() };
        let mut apps = world.cores().filter_map(|core| views::app_at(core, &shop_name(), now).ok());
        apps.any(|app| app.watched_ms.is_some())
    };
    run.apply(&removed(Intent::Remove), "down", "after down");
    run.up(&shop_of("app:1", REPLICAS, "quiet"), "up");
    let found = run.world.wait_for(ROLLBACK_TIMEOUT, |world| is_monitored(world, Moment(0)));
    assert!(found.is_some(), "it was never monitored: {}", run.describe());
    assert!(!is_monitored(&run.world, Moment(u64::MAX / 2)));
    run.expect_settled("after the start");
}

/// Versions whose probes hang or fail are rolled back, and enough replicas serve throughout.
pub(crate) fn never_ready(run: &mut Run) {
    for image in ["mute:1", "rude:1"] {
        run.deploy(&with_probes(shop(REPLICAS, "good"), Some(check()), None), "before the update");
        let before = spec(run).expect("all run the same");
        run.world.serving_min = Some(REPLICAS as usize);
        // Without a start period of its own, it would have ten minutes.
        let brief = Check { start_period_ms: 1_000, ..check() };
        run.up(&with_probes(bad(image, policy(1, true)), Some(brief), None), "up");
        run.world.fault_counts.bad_revisions += 1;
        expect_rolled_back(run, &before, image, &format!("after {image} was rolled back"));
        let reason =
            rollout_on(&run.world, 0).and_then(|rollout| rollout.reason).expect("it says why");
        assert!(reason.contains("is not healthy: not ready: no answer"), "{reason}");
        run.world.serving_min = None;
        run.world.fault_counts.rollbacks += 1;
    }
}

/// Kills the coordinator's agent at any step of a failing update or its rollback.
pub(crate) fn coordinator_dies_during_rollback(run: &mut Run) {
    let first = run.rng.below(6);
    for step in [first, first + 3] {
        let image = ["sick:1", "crash:1", "none:1"][run.rng.below(3) as usize];
        let before = setup(run, "good");
        run.up(&bad(image, policy(1, true)), "up");
        let mut number = plan_number(run);
        let mut steps = 0;
        let mut killed = None;
        for _ in 0..1500 {
            run.world.run_for(Duration::from_millis(20));
            let good =
                run.world.running_of("web").filter(|container| container.image == "app:1").count();
            assert!(
                good >= REPLICAS as usize,
                "{good} good ones at step {step}: {}",
                run.describe()
            );
            let now = plan_number(run);
            steps += u64::from(now > number);
            number = now;
            if killed.is_none() && steps > step {
                let coordinator = run.world.coordinator_of(&shop_name());
                run.world.kill_agent(coordinator);
                killed = Some((coordinator, run.world.now));
            }
            if killed.is_some_and(|(_, at)| run.world.now.since(at) > Duration::from_secs(20)) {
                break;
            }
        }
        if let Some((coordinator, _)) = killed {
            run.world.fault_counts.coordinators_killed += 1;
            run.world.start_agent(coordinator);
        }
        expect_rolled_back(run, &before, image, "after the coordinator died");
        run.world.fault_counts.rollbacks += 1;
    }
}

fn plan_number(run: &Run) -> u64 {
    run.world.latest_plan().map_or(0, |plan| plan.number)
}

/// The cluster is partitioned during a bad rollout, and both sides reach the same verdict.
pub(crate) fn bad_version_in_a_partition(run: &mut Run) {
    let image = ["sick:1", "crash:1", "none:1"][run.rng.below(3) as usize];
    let before = setup(run, "good");
    run.up(&bad(image, policy(1, true)), "up");
    run.wait_millis(0, 6_000);
    let (a, b) = run.random_split();
    run.world.partition(&a, &b);
    run.wait_millis(500, 25_000);
    run.world.network.cut.clear();
    run.expect_agreement("after the partition healed");
    expect_rolled_back(run, &before, image, "after a partition");
    run.world.fault_counts.rollbacks += 1;
}

/// A few replicas run the new version until a user promotes it or rolls it back.
pub(crate) fn canary(run: &mut Run) {
    let canary = Canary::Percent(25);
    let policy = UpdatePolicy { canary: Some(canary), ..policy(2, true) };
    for promotes in [true, false] {
        let before = setup(run, "good");
        run.world.serving_min = Some(REPLICAS as usize);
        let next = with_update_policy(shop(REPLICAS, "next"), policy);
        run.up(&next, "up");
        expect_stage(run, Some(Stage::Canary), "with a canary");
        run.expect_settled("with a canary");
        let new = || run.web().iter().filter(|a| a.spec_hash != before).count();
        assert_eq!(new(), 1, "one of four is the canary: {}", run.describe());
        run.world.serving_min = None;
        // Faults in the meantime must not widen the canary.
        let coordinator = run.world.coordinator_of(&shop_name());
        run.lose_power(coordinator);
        run.world.power_on(coordinator);
        run.expect_settled("after the coordinator came back");
        assert!(all_report(&run.world, Some(Stage::Canary)), "{}", run.describe());
        let new = run.web().iter().filter(|a| a.spec_hash != before).count();
        assert!(new <= 1, "{new} canaries: {}", run.describe());
        run.world.serving_min = Some(REPLICAS as usize);
        let order = if promotes { RolloutOrder::Promote } else { RolloutOrder::Abort };
        let at = run.random_host();
        let outcome = run.world.decide(at, next, order);
        assert!(outcome, "nobody took the decision");
        let final_stage = (!promotes).then_some(Stage::RolledBack);
        expect_stage(run, final_stage, "after the decision");
        run.expect_settled("after the decision");
        run.world.serving_min = None;
        let after = spec(run).expect("all run the same");
        assert_eq!(after == before, !promotes, "{}", run.describe());
    }
    let newer = setup(run, "next");
    run.up(&with_update_policy(shop(REPLICAS, "good"), policy), "rollback to 1");
    run.expect_settled("after a rollback");
    expect_stage(run, None, "a rollback has no canary");
    assert_ne!(spec(run).expect("all run the same"), newer, "{}", run.describe());
}

/// An update that is set to pause on failure waits for a user's decision.
pub(crate) fn paused(run: &mut Run) {
    let before = setup(run, "good");
    let policy = UpdatePolicy { failure_action: FailureAction::Pause, ..policy(2, true) };
    run.world.serving_min = Some(REPLICAS as usize);
    let next = bad("sick:1", policy);
    run.up(&next, "up");
    run.world.fault_counts.bad_revisions += 1;
    expect_stage(run, Some(Stage::Paused), "after too many failed");
    run.world.run_for(Duration::from_secs(30));
    assert!(all_report(&run.world, Some(Stage::Paused)), "it did not stand still");
    if run.rng.below(2) == 0 {
        let at = run.random_host();
        assert!(run.world.decide(at, next, RolloutOrder::Abort), "nobody took the decision");
        expect_stage(run, Some(Stage::RolledBack), "after it was aborted");
        run.expect_settled("after it was aborted");
        assert_eq!(spec(run), Some(before));
    } else {
        run.deploy(&shop(REPLICAS, "better"), "after a better version");
        assert!(all_report(&run.world, None), "{}", run.describe());
    }
    run.world.serving_min = None;
}

/// Traffic is drained before a container is asked to stop, whether it exits immediately or never. This is checked at
/// every container stop.
pub(crate) fn stops(run: &mut Run) {
    for image in ["sudden:1", "stubborn:1"] {
        run.deploy(&shop_of(image, REPLICAS, "1"), "with the first version");
        run.world.serving_min = Some(REPLICAS as usize);
        run.deploy(
            &with_update_policy(shop_of(image, REPLICAS, "2"), policy(2, true)),
            "with the second version",
        );
        run.world.serving_min = None;
    }
}
