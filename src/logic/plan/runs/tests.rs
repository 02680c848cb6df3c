//! Scheduled and requested runs in small clusters.

use std::collections::BTreeMap;

use super::*;
use crate::testing::{
    Cluster, app, dependency, deployment, host, host_number, revision, short, volume,
};
use muster_model::{
    Condition, Generation, Intent, Life, Phase, Plan, RestartPolicy, Revision, VolumeSpec,
};

/// Midnight of an arbitrary day.
const DAY: u64 = 1_800_057_600;

fn job(manual: bool, crons: &[&str]) -> Job {
    let mut deployment = deployment("job:1", 1);
    (deployment.restart, deployment.life) = (RestartPolicy::Never, Life::OneShot);
    let schedule = crons.iter().map(|cron| schedule(cron));
    Job { deployment, manual, schedule: schedule.collect() }
}

fn schedule(cron: &str) -> Schedule {
    Schedule {
        cron: cron.to_owned(),
        timezone: None,
        concurrency: Concurrency::Forbid,
        missed_fires: MissedFires::One,
    }
}

fn with_jobs(jobs: &[(&str, Job)]) -> Revision {
    let jobs = jobs.iter().map(|(name, job)| (ServiceName::from(*name), job.clone()));
    Revision { jobs: jobs.collect(), ..revision(1, &[("web", deployment("web:1", 1))]) }
}

/// Three hosts at midnight, with a job that runs every ten minutes and on request.
fn cluster(change: impl FnOnce(&mut Job)) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.wall = Some(WallSeconds(DAY));
    let mut job = job(true, &["*/10 * * * *"]);
    change(&mut job);
    cluster.deploy(with_jobs(&[("tidy", job)]));
    cluster
}

fn request_run(number: u64, service: &str, command: Option<&[&str]>) -> RunRequest {
    let command = command.map(|args| args.iter().map(|word| (*word).to_owned()).collect());
    let variant = Variant { command, ..Variant::default() };
    let wish = RunAction::Run { of: service.into(), variant };
    RunRequest { number, wish, by: None }
}

fn runs(plan: &Plan, name: &str) -> Vec<String> {
    let Some(runs) = plan.runs.get(&name.into()) else { return Vec::new() };
    runs.runs.iter().map(|(number, run)| format!("{number} {}", run.state)).collect()
}

fn job_assignments(plan: &Plan) -> Vec<Assignment> {
    plan.of_service(&"tidy".into()).to_vec()
}

fn later(cluster: &mut Cluster, seconds: u64) -> Option<Plan> {
    let wall = cluster.wall.expect("it has a clock");
    cluster.wall = Some(WallSeconds(wall.0 + seconds));
    cluster.plan()
}

/// Reports this status for all runs, and everything else as ready.
fn report_runs(cluster: &mut Cluster, phase: Phase, code: Option<i64>) {
    let wall = cluster.wall.unwrap_or_default();
    cluster.report(|status| {
        if status.replica.service.as_str() != "web" {
            (status.phase, status.ready, status.exit_code) = (phase, false, code);
            (status.since, status.container) = (wall, Some("c".to_owned()));
        }
    });
}

#[test]
fn job_runs_on_schedule_with_unique_numbers() {
    let mut cluster = cluster(|_| {});
    let before = cluster.current();
    assert_eq!(runs(&before, "tidy"), [""; 0], "not before its time");
    assert_eq!(later(&mut cluster, 599), None);
    let first = later(&mut cluster, 2).expect("it is due");
    assert_eq!(runs(&first, "tidy"), ["1 announced"]);
    assert!(first.assignments.iter().all(|a| a.replica.service.as_str() == "web"));
    let start = cluster.plan().expect("it was told to all");
    assert_eq!(runs(&start, "tidy"), ["1 running"]);
    let run = start.run(&ReplicaId { app: app(), service: "tidy".into(), index: 1 }).unwrap();
    assert_eq!(run.cause, Cause::Clock { due: WallSeconds(DAY + 600) });
    assert_eq!(cluster.plan(), None, "once");
    report_runs(&mut cluster, Phase::Completed, Some(0));
    let over = cluster.plan().unwrap();
    assert_eq!(runs(&over, "tidy"), ["1 succeeded"]);
    assert!(over.assignments.iter().any(|a| a.done && a.replica.service.as_str() == "tidy"));
    assert_eq!(later(&mut cluster, 100), None);
    later(&mut cluster, 500).expect("it is due again");
    assert_eq!(runs(&cluster.plan().unwrap(), "tidy"), ["1 succeeded", "2 running"]);
}

#[test]
fn new_coordinator_does_not_repeat_a_scheduled_run() {
    let mut cluster = cluster(|_| {});
    let announced = later(&mut cluster, 601).unwrap();
    // The coordinator that announced it was host 2, which died. Our clock is slightly behind.
    cluster.planned_by(2, Plan { number: announced.number + 1, ..announced });
    cluster.kill(2);
    cluster.wall = Some(WallSeconds(DAY + 598));
    let start = cluster.plan().unwrap();
    assert_eq!(runs(&start, "tidy"), ["1 running"]);
    assert_eq!(later(&mut cluster, 30), None);
}

#[test]
fn run_first_seen_after_exit_has_a_start_time() {
    for (phase, code) in [(Phase::Completed, 0), (Phase::Failed, 3)] {
        let mut cluster = cluster(|_| {});
        later(&mut cluster, 600);
        cluster.plan().expect("it begins");
        cluster.report(|status| {
            if status.replica.service.as_str() == "tidy" {
                (status.phase, status.ready, status.exit_code) = (phase, false, Some(code));
                (status.began, status.since) = (Some(WallSeconds(7)), WallSeconds(8));
            }
        });
        let run = &cluster.plan().unwrap().runs[&"tidy".into()].runs[&1];
        assert_eq!((run.began, run.ended), (Some(WallSeconds(7)), Some(WallSeconds(8))));
    }
}

#[test]
fn failed_run_is_reported_and_not_retried() {
    let mut cluster = cluster(|_| {});
    later(&mut cluster, 600);
    let start = cluster.plan().unwrap();
    let assignment = &job_assignments(&start)[0];
    let index = host_number(&assignment.host);
    report_runs(&mut cluster, Phase::Failed, Some(3));
    let over = cluster.plan().unwrap();
    let run = &over.runs[&"tidy".into()].runs[&1];
    assert_eq!((run.state, run.exit_code), (RunState::Failed, Some(3)));
    assert_eq!(run.ended, Some(WallSeconds(DAY + 600)));
    cluster.kill(index);
    let after = cluster.plan();
    let mut moved = after.iter().flat_map(|plan| &plan.assignments);
    assert!(moved.all(|a| a.generation == Generation(1) || a.replica.service.as_str() == "web"));
}

#[test]
fn run_fails_over_with_the_same_number() {
    let mut cluster = cluster(|_| {});
    // Host 1 plans, so it must not be the one that dies.
    cluster.drain(1);
    later(&mut cluster, 600);
    let start = cluster.plan().unwrap();
    let first = &job_assignments(&start)[0];
    report_runs(&mut cluster, Phase::Running, None);
    cluster.plan();
    cluster.kill(host_number(&first.host));
    let moved = cluster.plan().unwrap();
    assert_eq!(runs(&moved, "tidy"), ["1 running"]);
    assert_eq!(job_assignments(&moved)[0].generation, Generation(2));
    assert_ne!(job_assignments(&moved)[0].host, first.host);
}

#[test]
fn overlapping_run_is_skipped_or_queued() {
    for (concurrency, expected, reason) in [
        (Concurrency::Forbid, vec!["1 running"], "was still in progress"),
        (Concurrency::Queue, vec!["1 running", "2 queued"], "was already queued"),
    ] {
        let mut cluster = cluster(|job| job.schedule[0].concurrency = concurrency);
        later(&mut cluster, 600);
        cluster.plan();
        for _ in 0..3 {
            later(&mut cluster, 600);
        }
        let plan = cluster.current();
        assert_eq!(runs(&plan, "tidy"), expected);
        let left_out = plan.runs[&"tidy".into()].left_out.clone().expect("some were");
        assert_eq!(left_out.at, WallSeconds(DAY + 4 * 600));
        let message = left_out.why.to_string();
        assert!(message.contains(reason), "{message}");
        report_runs(&mut cluster, Phase::Completed, Some(0));
        cluster.plan();
        let last = cluster.current();
        let waits = last.waiting.values().any(|waiting| matches!(waiting, Waiting::Run { .. }));
        assert!(!waits, "{:?}", last.waiting);
        let n_open = last.runs[&"tidy".into()].open().count();
        assert_eq!(n_open, usize::from(concurrency == Concurrency::Queue));
    }
}

#[test]
fn missed_schedules_trigger_at_most_one_run() {
    for (missed_fires, expected) in [(MissedFires::One, 1), (MissedFires::Skip, 0)] {
        let mut cluster = cluster(|job| job.schedule[0].missed_fires = missed_fires);
        // A day and two minutes have 144 scheduled times. A clock that jumps looks the same.
        later(&mut cluster, 24 * 3_600 + 120);
        for _ in 0..5 {
            cluster.plan();
        }
        let plan = cluster.current();
        assert_eq!(runs(&plan, "tidy").len(), expected, "{missed_fires:?}");
        let left_out = plan.runs[&"tidy".into()].left_out.as_ref();
        assert_eq!(left_out.map(|run| &run.why), (expected == 0).then_some(&SkipReason::Missed));
        // The next one is on time.
        report_runs(&mut cluster, Phase::Completed, Some(0));
        cluster.plan();
        later(&mut cluster, 480);
        cluster.plan();
        assert_eq!(cluster.current().runs[&"tidy".into()].runs.len(), expected + 1);
    }
}

#[test]
fn duplicate_request_runs_once() {
    let mut cluster = cluster(|_| {});
    cluster.ask(2, &[request_run(1, "tidy", None), request_run(2, "tidy", None)]);
    let plan = cluster.plan().unwrap();
    assert_eq!(runs(&plan, "tidy"), ["1 running", "2 running"], "an extra run waits for nobody");
    assert_eq!(plan.asked, BTreeMap::from([(host(2), 2)]));
    assert_eq!(cluster.plan(), None);
    cluster.ask(2, &[request_run(2, "tidy", None), request_run(3, "tidy", None)]);
    assert_eq!(runs(&cluster.plan().unwrap(), "tidy").len(), 3);
    // After it was removed and started again, earlier requests are forgotten.
    let gone = Revision { intent: Intent::Remove, sequence: 2, ..with_jobs(&[]) };
    cluster.submit(Revision { deployments: BTreeMap::new(), ..gone });
    cluster.plan().unwrap();
    cluster.deploy(Revision { sequence: 3, ..with_jobs(&[("tidy", job(true, &[]))]) });
    assert_eq!(runs(&cluster.current(), "tidy"), [""; 0]);
}

#[test]
fn disallowed_request_starts_no_run() {
    let mut cluster = cluster(|job| job.manual = false);
    cluster.ask(2, &[request_run(1, "tidy", None), request_run(2, "nothing", None)]);
    let plan = cluster.plan().unwrap();
    assert_eq!((runs(&plan, "tidy"), plan.asked[&host(2)]), (Vec::new(), 2));
    let many: Vec<RunRequest> = (3..=100).map(|n| request_run(n, "web", None)).collect();
    cluster.ask(2, &many);
    let plan = cluster.plan().unwrap();
    assert_eq!(plan.runs[&"web-run".into()].open().count(), OPEN_MAX);
}

#[test]
fn one_off_runs_under_a_separate_name_and_can_be_removed() {
    let mut cluster = cluster(|_| {});
    cluster.ask(3, &[request_run(1, "web", Some(&["sh", "-c", "true"]))]);
    let plan = cluster.plan().unwrap();
    assert_eq!(runs(&plan, "web-run"), ["1 running"]);
    let replica = ReplicaId { app: app(), service: "web-run".into(), index: 1 };
    let assignment = plan.assignments.iter().find(|a| a.replica == replica).unwrap().clone();
    let spec = crate::plan::targets::spec_of(&cluster.state, &plan, &assignment).unwrap();
    assert_eq!(spec.container.command.as_deref().unwrap().join(" "), "sh -c true");
    assert_eq!((spec.restart, spec.container_hash()), (RestartPolicy::Never, assignment.spec_hash));
    let forget = RunAction::Forget { name: "web-run".into(), run: 1 };
    cluster.ask(3, &[RunRequest { number: 2, wish: forget, by: None }]);
    let plan = cluster.plan().unwrap();
    assert!(plan.assignments.iter().all(|a| a.replica != replica), "{:?}", short(&plan));
    cluster.ask(3, &[request_run(3, "web", None)]);
    assert_eq!(
        runs(&cluster.plan().unwrap(), "web-run"),
        ["2 running"],
        "no number is given twice"
    );
}

#[test]
fn run_history_is_bounded_and_removed_with_its_job() {
    let mut cluster = cluster(|_| {});
    for round in 1..=(HISTORY as u64 + 5) {
        cluster.ask(2, &[request_run(round, "tidy", None)]);
        cluster.plan();
        report_runs(&mut cluster, Phase::Completed, Some(0));
        cluster.plan();
    }
    cluster.plan();
    let plan = cluster.current();
    let kept = &plan.runs[&"tidy".into()];
    assert_eq!(kept.runs.len(), HISTORY);
    assert_eq!(kept.runs.keys().next_back(), Some(&(HISTORY as u32 + 5)));
    assert_eq!(job_assignments(&plan).len(), HISTORY);
    cluster.submit(Revision { sequence: 2, ..with_jobs(&[]) });
    let without = cluster.plan().unwrap();
    assert!(without.runs.is_empty() && without.assignments.len() == 1, "{:?}", short(&without));
}

#[test]
fn run_keeps_its_spec_when_the_job_changes() {
    let mut cluster = cluster(|_| {});
    cluster.ask(2, &[request_run(1, "tidy", None)]);
    let start = cluster.plan().unwrap();
    let mut changed = job(true, &["*/10 * * * *"]);
    changed.deployment.container.image = "job:2".to_owned();
    cluster.submit(Revision { sequence: 2, ..with_jobs(&[("tidy", changed)]) });
    let plan = cluster.plan().unwrap();
    assert_eq!(job_assignments(&plan)[0], job_assignments(&start)[0]);
    cluster.ask(2, &[request_run(2, "tidy", None)]);
    let plan = cluster.plan().unwrap();
    assert_ne!(job_assignments(&plan)[0].spec_hash, job_assignments(&plan)[1].spec_hash);
}

#[test]
fn run_waits_for_dependencies_and_data() {
    let mut with_data = job(true, &[]);
    with_data.deployment.container.mounts.push(volume("data"));
    with_data.deployment.depends_on.insert("web".into(), dependency(Condition::Healthy));
    let mut revision = with_jobs(&[("tidy", with_data)]);
    let spec = VolumeSpec { name: "shop_data".to_owned(), ..VolumeSpec::default() };
    revision.volumes.insert("data".to_owned(), spec);
    let mut cluster = Cluster::new(3);
    cluster.submit(revision);
    let plan = cluster.plan().unwrap();
    let pinned = plan.pins["shop_data"].clone();
    cluster.ask(2, &[request_run(1, "tidy", None)]);
    let waits = cluster.plan().unwrap();
    assert!(matches!(waits.waiting["shop/tidy/1"], Waiting::Dependency { .. }));
    cluster.report(|_| {});
    let start = cluster.plan().unwrap();
    let run = &job_assignments(&start)[0];
    assert_eq!(run.host, pinned);
    let index = host_number(&pinned);
    if index != 1 {
        cluster.kill(index);
        let plan = cluster.plan().unwrap();
        assert!(matches!(plan.waiting["shop/tidy/1"], Waiting::DataOnDeadHost { .. }));
    }
}

#[test]
fn runs_merge_without_loss_after_a_partition() {
    let mut cluster = cluster(|_| {});
    let common = cluster.current();
    // On one side, the schedule came first, and on the other a request: both created run 1.
    later(&mut cluster, 600);
    let ours = cluster.plan().unwrap();
    let mut theirs = Plan { number: common.number + 1, seen: common.seen.clone(), ..ours.clone() };
    let cause = Cause::Asked { host: host(2), number: 1, by: None };
    let runs = theirs.runs.get_mut(&"tidy".into()).unwrap();
    runs.runs.get_mut(&1).unwrap().cause = cause.clone();
    theirs.asked.insert(host(2), 1);
    cluster.planned_by(2, theirs);
    let both = cluster.plan().expect("theirs was not known");
    let runs = &both.runs[&"tidy".into()];
    assert_eq!(runs.runs[&1].cause, Cause::Clock { due: WallSeconds(DAY + 600) });
    assert_eq!(runs.runs[&2].cause, cause);
    assert_eq!(runs.runs[&2].state, RunState::Failed);
    assert!(runs.runs[&2].reason.as_deref().unwrap().contains("partition"));
    assert_eq!(both.asked[&host(2)], 1, "it is not begun again");
    assert_eq!(cluster.plan(), None);
}

#[test]
fn dependencies_run_first_and_once_and_pass_on_their_failure() {
    let after = |names: &[&str]| {
        let mut job = job(true, &[]);
        job.deployment
            .depends_on
            .extend(names.iter().map(|name| ((*name).into(), dependency(Condition::Started))));
        job
    };
    let jobs =
        [("dump", after(&[])), ("pack", after(&["dump"])), ("upload", after(&["dump", "pack"]))];
    for (phase, code, result) in
        [(Phase::Completed, 0, "1 succeeded"), (Phase::Failed, 1, "1 failed")]
    {
        let mut cluster = Cluster::running(1, with_jobs(&jobs));
        cluster.ask(1, &[request_run(1, "upload", None)]);
        let placed =
            |plan: &Plan| jobs.each_ref().map(|(name, _)| plan.of_service(&(*name).into()).len());
        assert_eq!(placed(&cluster.settle()), [1, 0, 0]);
        let plan =
            cluster.settle_with(|status| (status.phase, status.exit_code) = (phase, Some(code)));
        assert_eq!(placed(&plan), if code == 0 { [1, 1, 1] } else { [1, 0, 0] });
        for (name, _) in &jobs {
            assert_eq!(runs(&plan, name), [result], "{name}");
        }
    }
}

#[test]
fn removing_a_dependency_fails_the_run_that_waits_for_it() {
    let mut upload = job(true, &[]);
    upload.deployment.depends_on.insert("dump".into(), dependency(Condition::Started));
    let mut cluster =
        Cluster::running(1, with_jobs(&[("dump", job(false, &[])), ("upload", upload)]));
    cluster.ask(1, &[request_run(1, "upload", None)]);
    assert_eq!(runs(&cluster.settle(), "dump").len(), 1);
    let wish = RunAction::Forget { name: "dump".into(), run: 1 };
    cluster.ask(1, &[RunRequest { number: 2, wish, by: None }]);
    let plan = cluster.settle();
    assert_eq!([runs(&plan, "dump"), runs(&plan, "upload")].concat(), ["1 failed"]);
}

#[test]
fn one_off_container_avoids_the_name_of_another_service() {
    let services = ["web", "web-run"].map(|name| (name, deployment("web:1", 1)));
    let mut cluster = Cluster::running(1, revision(1, &services));
    cluster.ask(1, &[request_run(1, "web", None), request_run(2, "web-run", None)]);
    let plan = cluster.settle();
    assert_eq!(["web-run", "web-run-run"].map(|name| plan.of_service(&name.into()).len()), [1, 2]);
}
