//! The fake satisfies the contract, and follows its script.

use std::time::Duration;

use super::super::contract::{Base, Programs, run_all, scripted_image};
use super::*;
use muster_model::Health;

#[tokio::test]
async fn fake_engine_keeps_the_contract() {
    let engine = FakeEngine::default();
    engine.with(|host| host.add_image("base:1", scripted_image()));
    let base = Base {
        image: "base:1".to_owned(),
        prefix: "fake".to_owned(),
        pool: "10.9.0.0/24".parse().unwrap(),
        programs: Programs::Scripted,
    };
    let outcomes = run_all(&engine, &base).await;
    let broken: Vec<_> = outcomes.iter().filter(|outcome| outcome.result.is_err()).collect();
    assert!(broken.is_empty(), "{broken:#?}");
    assert_eq!(outcomes.len(), 41);
}

fn host(behaviour: Behaviour) -> FakeHost {
    let mut host = FakeHost::new(FakeEngine::default().with(|host| host.info()).unwrap());
    host.add_image("web:1", FakeImage::new(behaviour));
    host
}

/// Checks the state of a single container at the given milliseconds.
#[track_caller]
fn check_lifecycle(host: &mut FakeHost, moments: &[u64], expected: &str) {
    let actual: Vec<_> = moments
        .iter()
        .map(|at| {
            host.tick(Moment(*at));
            match host.containers().unwrap().first() {
                None => format!("{at} none"),
                Some(c) => match c.state {
                    ContainerState::Exited { code, oom_killed } => {
                        format!("{at} {code} {oom_killed}")
                    }
                    ref state => format!("{at} {state:?} {:?}", c.health),
                },
            }
        })
        .collect();
    assert_eq!(actual.join(", "), expected);
}

#[test]
fn container_follows_its_scripted_lifecycle() {
    let mut host = host(Behaviour {
        start_delay: Duration::from_millis(100),
        health: Some(FakeHealth { after: Duration::from_millis(50), verdict: Health::Healthy }),
        exit: Some(FakeExit { after: Duration::from_millis(900), code: 137, oom_killed: true }),
        ..Behaviour::default()
    });
    host.run(&web()).unwrap();
    assert_eq!(host.next_change(), Some(Moment(100)));
    check_lifecycle(
        &mut host,
        &[99, 100, 150, 999, 1000],
        "99 Created Starting, 100 Running Starting, 150 Running Healthy, 999 Running Healthy, \
         1000 137 true",
    );
    assert_eq!(host.next_change(), None);
}

#[test]
fn timed_changes_increment_the_version() {
    let mut host =
        host(Behaviour { start_delay: Duration::from_millis(100), ..Behaviour::default() });
    host.run(&web()).unwrap();
    let before = host.version();
    host.tick(Moment(99));
    assert_eq!(host.version(), before);
    host.tick(Moment(100));
    assert_eq!(host.version(), before + 1);
    host.tick(Moment(50));
    assert_eq!(host.version(), before + 1);
}

#[test]
fn slow_container_is_killed_after_the_grace_period() {
    let mut host = host(Behaviour { stop_delay: Duration::from_secs(5), ..Behaviour::default() });
    let id = host.run(&web()).unwrap();
    assert_eq!(host.stop(&id, Duration::from_secs(1)).unwrap(), Moment(1000));
    check_lifecycle(&mut host, &[999, 1000], "999 Running None, 1000 137 false");
}

#[test]
fn power_cycle_kills_processes_and_keeps_containers() {
    let mut host = host(Behaviour::default());
    let id = host.run(&web()).unwrap();
    host.tick(Moment(10));
    host.power_cycle();
    check_lifecycle(&mut host, &[10], "10 137 false");
    host.start(&id).unwrap();
    check_lifecycle(&mut host, &[11], "11 Running None");
}

#[test]
fn containers_keep_running_while_the_engine_is_down() {
    let mut host = host(Behaviour::default());
    host.run(&web()).unwrap();
    host.set_up(false);
    assert!(matches!(host.containers(), Err(EngineError::Unreachable { .. })));
    assert!(matches!(host.run(&web()), Err(EngineError::Unreachable { .. })));
    host.set_up(true);
    check_lifecycle(&mut host, &[5], "5 Running None");
}

#[tokio::test]
async fn build_returns_the_scripted_result() {
    let engine = FakeEngine::default();
    engine.script_build("bad:1", Err("step 2 failed".to_owned()));
    for (reference, expected) in [("good:1", true), ("bad:1", false)] {
        let build = BuildImage { reference: reference.to_owned(), ..BuildImage::default() };
        let events: Vec<_> =
            engine.build_image(build, Vec::new(), Box::pin(stream::empty())).collect().await;
        assert_eq!(events.last().map(Result::is_ok), Some(expected), "{events:?}");
        assert_eq!(engine.image(reference).await.unwrap().is_some(), expected);
    }
}
