//! Checks which exit ends the command, and the exit code of the command.

use super::*;
use muster_api::fake::samples;
use muster_model::RestartPolicy;

/// A replica: service, number, state, exit code, start time.
type ReplicaRow<'a> = (&'a str, u32, Phase, Option<i64>, u64);

fn detail(all: &[ReplicaRow<'_>]) -> AppDetail {
    let replica = |(service, index, phase, exit_code, start): &ReplicaRow<'_>| ReplicaView {
        exit_code: *exit_code,
        began: exit_code.map(|_| *start),
        phase: Some(*phase),
        ready: *phase == Phase::Running,
        ..samples::replica(service, *index)
    };
    let names: BTreeSet<&str> = all.iter().map(|one| one.0).collect();
    let wanted = |name| all.iter().filter(|one| one.0 == name).count() as u32;
    let services = names.into_iter().map(|name| samples::service(name, wanted(name)));
    samples::detail(all.iter().map(replica).collect(), services.collect())
}

fn running(service: &str) -> ReplicaRow<'_> {
    (service, 1, Phase::Running, None, 0)
}

fn exited(service: &str, code: i64) -> ReplicaRow<'_> {
    let phase = if code == 0 { Phase::Completed } else { Phase::Failed };
    (service, 1, phase, Some(code), 5)
}

fn rules(on_exit: OnExit, exit_code_from: Option<&str>) -> ExitRules {
    ExitRules {
        on_exit,
        exit_code_from: exit_code_from.map(ServiceName::from),
        services: BTreeSet::new(),
        awaited: BTreeSet::from(["migrate".into()]),
    }
}

/// Checks which service stops the others after these states, if any, and the exit code.
#[track_caller]
fn check(rules: ExitRules, seen: &[&[ReplicaRow<'_>]], trigger: Option<&str>, code: i64) {
    let mut exits = ExitTracker::new(rules, None);
    for all in seen {
        exits.observe(&detail(all));
    }
    let found = exits.trigger().map(|exit| exit.replica.service.as_str());
    assert_eq!((found, exits.code()), (trigger, code), "{exits:?}");
}

#[test]
fn first_exit_stops_the_others_on_request() {
    use OnExit::{Continue, Stop, StopAfterFailure};
    let both = |web: i64, tests: i64| [exited("web", web), exited("tests", tests)];
    check(rules(Continue, None), &[&both(1, 2)], None, 0);
    check(rules(Stop, None), &[&[running("web"), exited("tests", 0)]], Some("tests"), 0);
    check(rules(Stop, None), &[&[running("web"), exited("tests", 3)]], Some("tests"), 3);
    check(rules(StopAfterFailure, None), &[&both(0, 0)], None, 0);
    check(rules(StopAfterFailure, None), &[&both(0, 4)], Some("tests"), 4);
    // If several containers exit at the same time, a failure takes precedence.
    check(rules(Stop, None), &[&both(0, 4)], Some("tests"), 4);
    // Otherwise, the first exit takes precedence.
    let first: &[ReplicaRow<'_>] = &[exited("web", 2), running("tests")];
    check(rules(Stop, None), &[first, &both(2, 4)], Some("web"), 2);
}

#[test]
fn exit_code_comes_from_the_selected_service() {
    let from = |on_exit| rules(on_exit, Some("tests"));
    let first: &[ReplicaRow<'_>] = &[exited("web", 2), running("tests")];
    let then: &[ReplicaRow<'_>] = &[exited("web", 2), exited("tests", 137)];
    check(from(OnExit::Stop), &[first], Some("web"), 2);
    check(from(OnExit::Stop), &[first, then], Some("web"), 137);
    check(from(OnExit::Stop), &[&[running("web"), exited("tests", 0)]], Some("tests"), 0);
    let both = [exited("tests", 0), exited("web", 1)];
    check(from(OnExit::StopAfterFailure), &[&both], Some("web"), 0);
}

#[test]
fn awaited_dependency_may_complete() {
    let all = |code| [exited("migrate", code), running("tests")];
    check(rules(OnExit::Stop, None), &[&all(0)], None, 0);
    check(rules(OnExit::Stop, None), &[&all(1)], Some("migrate"), 1);
}

#[test]
fn earlier_exits_are_ignored() {
    let before =
        detail(&[exited("tests", 1), running("web"), ("web", 2, Phase::Completed, Some(0), 1)]);
    let mut exits = ExitTracker::new(rules(OnExit::Stop, None), Some(&before));
    assert_eq!(exits.observe(&before), []);
    assert!(!exits.are_complete(&before), "`tests` starts again");
    let again = ("tests", 1, Phase::Failed, Some(1), 9);
    let new = exits.observe(&detail(&[again, running("web")]));
    assert_eq!(new.iter().map(Exit::describe).collect::<Vec<_>>(), ["tests-1 exited with code 1"]);
    let rest = ("web", 2, Phase::Completed, Some(0), 1);
    let over = detail(&[again, exited("web", 0), rest]);
    exits.observe(&over);
    assert!(exits.are_complete(&over));
}

#[test]
fn restarting_container_reports_each_exit_without_finishing() {
    let mut exits = ExitTracker::new(rules(OnExit::Continue, None), None);
    for start in [1, 2] {
        let again = detail(&[("web", 1, Phase::Backoff, Some(1), start)]);
        let new = exits.observe(&again);
        assert_eq!(new[0].describe(), "web-1 exited with code 1 and restarts");
        assert_eq!(exits.observe(&again), []);
        assert!(!exits.are_complete(&again) && !exits.have_started(&again));
    }
}

#[test]
fn pending_container_has_not_exited() {
    let mut exits = ExitTracker::new(rules(OnExit::Stop, None), None);
    let mut all = detail(&[("tests", 1, Phase::Pending, None, 0)]);
    all.replicas[0].held = Some(Held::Stopped);
    assert_eq!(exits.observe(&all), []);
    assert!(!exits.are_complete(&all));
    // Another user has stopped the service.
    all.services[0].held = Some(Held::Stopped);
    assert_eq!(exits.observe(&all).len(), 1);
    assert!(exits.are_complete(&all));
}

#[test]
fn only_selected_services_count() {
    let services = BTreeSet::from(["web".into()]);
    let mut exits = ExitTracker::new(ExitRules { services, ..rules(OnExit::Stop, None) }, None);
    let all = detail(&[running("web"), exited("db", 1)]);
    assert_eq!(exits.observe(&all), []);
    assert!(exits.have_started(&all) && !exits.are_complete(&all));
    let all = detail(&[exited("web", 0), running("db")]);
    exits.observe(&all);
    assert!(exits.are_complete(&all));
}

#[test]
fn start_failure_is_not_an_exit() {
    let failed = ("web", 1, Phase::Failed, None, 0);
    let all = AppDetail { failed: true, ..detail(&[failed]) };
    assert!(ExitTracker::new(rules(OnExit::Stop, None), None).observe(&all).is_empty());
    assert!(start_error(&all, &"shop".into()).is_some());
    let all = AppDetail { failed: true, ..detail(&[exited("web", 1)]) };
    assert_eq!(start_error(&all, &"shop".into()), None);
}

#[test]
fn container_runs_once_if_its_exit_ends_the_command() {
    use OnExit::{Continue, Stop, StopAfterFailure};
    let on_failure = RestartPolicy::OnFailure { max_attempts: None };
    for (on_exit, policy, is_default, expected) in [
        (Continue, RestartPolicy::Always, true, true),
        (Continue, RestartPolicy::Always, false, false),
        (Continue, on_failure, false, false),
        (StopAfterFailure, on_failure, false, true),
        (StopAfterFailure, RestartPolicy::Always, false, false),
        (Stop, RestartPolicy::Always, false, true),
    ] {
        assert_eq!(on_exit.runs_once(policy, is_default), expected, "{on_exit:?} {policy:?}");
    }
}

#[test]
fn completed_services_are_detected() {
    let all = detail(&[exited("migrate", 0), exited("tests", 1), running("web")]);
    assert_eq!(completed(&all), BTreeSet::from(["migrate".into()]));
}
