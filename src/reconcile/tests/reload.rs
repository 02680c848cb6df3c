//! Containers that receive the files of another spec.

use super::*;
use muster_model::Reload;

/// Returns a replica whose container was created from `spec`, and that should have the files of `next`.
fn next() -> Assignment {
    let reload = Reload { made_from: "spec".to_owned(), signal: "SIGHUP".to_owned() };
    Assignment { spec_hash: "next".to_owned(), reload: Some(reload), ..assignment(1, 1) }
}

fn with_files(files: Option<&str>, state: ContainerState) -> Container {
    Container { files: files.map(str::to_owned), ..container(1, 1, state) }
}

const RELOAD: &str = r#"reload c1.1 next Some("SIGHUP")"#;

#[test]
fn running_container_is_reloaded_once_without_restart() {
    let mut bench = Harness::new(&[next()]);
    let operations = bench.observe(&[with_files(None, RUNNING)]);
    assert_eq!(describe(&operations), [RELOAD]);
    let status = bench.status();
    assert_eq!((status.ready, status.spec_hash.as_str()), (true, "spec"), "it serves on");
    assert_eq!(describe(&bench.step()), NOTHING, "it is under way");
    let done = [with_files(Some("next"), RUNNING)];
    assert_eq!(describe(&bench.observe(&done)), NOTHING);
    bench.finish(operations[0].0, Ok(()));
    bench.wait(3_600_000);
    assert_eq!(describe(&bench.observe(&done)), NOTHING);
    let status = bench.status();
    assert_eq!((status.ready, status.spec_hash.as_str()), (true, "next"));
}

#[test]
fn interrupted_reload_is_retried() {
    // The agent stopped before it sent the signal.
    let mut bench = Harness::new(&[next()]);
    assert_eq!(describe(&bench.observe(&[with_files(Some(""), RUNNING)])), [RELOAD]);
    // Returns to the spec from which the container was created.
    let back = Assignment { spec_hash: "spec".to_owned(), ..next() };
    let mut bench = Harness::new(&[back]);
    let operations = bench.observe(&[with_files(Some(""), RUNNING)]);
    assert_eq!(describe(&operations), [r#"reload c1.1 spec Some("SIGHUP")"#]);
}

#[test]
fn exited_container_gets_new_files_before_start() {
    let mut bench = Harness::new(&[next()]);
    let operations = bench.observe(&[with_files(None, EXITED)]);
    assert_eq!(describe(&operations), ["reload c1.1 next None"]);
    bench.observe(&[with_files(Some("next"), EXITED)]);
    bench.finish(operations[0].0, Ok(()));
    bench.step();
    bench.wait(1_000);
    assert_eq!(describe(&bench.step()), ["start c1.1"]);
}

#[test]
fn failed_reload_is_reported_and_retried_with_backoff() {
    let mut bench = Harness::new(&[next()]);
    let old = [with_files(None, RUNNING)];
    let operations = bench.observe(&old);
    bench.finish(operations[0].0, Err("no space left"));
    assert_eq!(describe(&bench.observe(&old)), NOTHING);
    let status = bench.status();
    assert_eq!((status.ready, status.failures), (true, 1));
    let reason = "cannot update its files: no space left";
    assert_eq!(status.reason.as_deref(), Some(reason));
    bench.wait(10_000);
    assert_eq!(describe(&bench.step()), [RELOAD]);
}

#[test]
fn plan_without_reload_replaces_only_containers_with_stale_files() {
    // Agents of an older version make such plans.
    let old = Assignment { reload: None, ..next() };
    let mut bench = Harness::new(std::slice::from_ref(&old));
    assert_eq!(describe(&bench.observe(&[with_files(Some("next"), RUNNING)])), NOTHING);
    let mut bench = Harness::new(&[old]);
    assert_eq!(describe(&bench.observe(&[with_files(None, RUNNING)])), ["remove c1.1"]);
}
