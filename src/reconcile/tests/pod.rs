//! Containers that share the network of another one.

use super::*;

/// `app/1` shares the network of `web/1`.
fn setup() -> Harness {
    let app = ReplicaId { service: ServiceName::from("app"), ..replica(1) };
    let mut bench =
        Harness::new(&[assignment(1, 1), Assignment { replica: app, ..assignment(1, 1) }]);
    let joins = Some(ServiceName::from("web"));
    bench.companion = Some(Deployment { joins, ..deployment("app", 1) });
    bench
}

fn main_container(state: ContainerState, started: i64) -> Container {
    Container { started, ..container(1, 1, state) }
}

fn companion(state: ContainerState, started: i64) -> Container {
    let replica = ReplicaId { service: ServiceName::from("app"), ..replica(1) };
    let name = replica.container_name();
    Container { id: "app".to_owned(), name, replica, started, ..container(1, 1, state) }
}

/// Like `describe`, but names the service of a new container.
fn summarize(operations: &[(OperationId, Operation)]) -> Vec<String> {
    let one = |entry: &(OperationId, Operation)| match &entry.1 {
        Operation::Run(run) => format!("run {}", run.replica.service),
        _ => describe(std::slice::from_ref(entry)).remove(0),
    };
    operations.iter().map(one).collect()
}

#[test]
fn companion_is_created_once_its_main_runs() {
    let mut bench = setup();
    let first = bench.observe(&[]);
    assert_eq!(summarize(&first), ["run web"]);
    let reason = bench.statuses().into_iter().find(|s| s.replica.service.as_str() == "app");
    let reason = reason.and_then(|status| status.reason);
    assert_eq!(reason.as_deref(), Some("waiting for `web`, whose network it shares"));
    assert_eq!(summarize(&bench.observe(&[main_container(ContainerState::Created, 0)])), NOTHING);
    bench.finish(first[0].0, Ok(()));
    assert_eq!(summarize(&bench.observe(&[main_container(RUNNING, 5)])), ["run app"]);
}

#[test]
fn companion_restarts_after_its_main() {
    let mut bench = setup();
    assert_eq!(
        summarize(&bench.observe(&[main_container(RUNNING, 5), companion(RUNNING, 6)])),
        NOTHING
    );
    let again = bench.observe(&[main_container(RUNNING, 7), companion(RUNNING, 6)]);
    assert_eq!(summarize(&again), ["restart app"]);
    bench.finish(again[0].0, Ok(()));
    assert_eq!(
        summarize(&bench.observe(&[main_container(RUNNING, 7), companion(RUNNING, 8)])),
        NOTHING
    );
}

#[test]
fn exited_companion_waits_for_its_exited_main() {
    let mut bench = setup();
    bench.observe(&[main_container(RUNNING, 5), companion(RUNNING, 6)]);
    let exited = [main_container(EXITED, 5), companion(EXITED, 6)];
    bench.observe(&exited);
    bench.wait(5_000);
    let first = bench.step();
    assert_eq!(summarize(&first), ["start c1.1"], "the main container alone");
    bench.finish(first[0].0, Ok(()));
    assert_eq!(
        summarize(&bench.observe(&[main_container(RUNNING, 7), companion(EXITED, 6)])),
        ["start app"]
    );
}

#[test]
fn companion_is_replaced_with_its_main() {
    let mut bench = setup();
    let joined = |id: &str| Container { joins: Some(id.to_owned()), ..companion(RUNNING, 6) };
    for name in ["c1.1", "shop-web-1"] {
        assert_eq!(summarize(&bench.observe(&[main_container(RUNNING, 5), joined(name)])), NOTHING);
    }
    assert_eq!(
        summarize(&bench.observe(&[main_container(RUNNING, 7), joined("gone")])),
        ["remove app"]
    );
}

#[test]
fn companion_joins_its_mains_network() {
    let mut bench = setup();
    let run = bench.observe(&[main_container(RUNNING, 5)]);
    let [(_, Operation::Run(run))] = run.as_slice() else { panic!("{run:?}") };
    assert_eq!(
        (run.joins.as_deref(), run.usual_name.as_deref()),
        (Some("c1.1"), Some("shop-app-1"))
    );
}

#[test]
fn one_shot_companion_does_not_rerun_with_its_main() {
    let mut bench = setup();
    let companion_spec = bench.companion.as_mut().expect("there is one");
    companion_spec.restart = RestartPolicy::Never;
    assert_eq!(
        summarize(&bench.observe(&[main_container(RUNNING, 7), companion(RUNNING, 6)])),
        NOTHING
    );
}
