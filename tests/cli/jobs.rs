//! Jobs and single runs, against a fake agent.

use crate::fixtures::log_line;
use crate::harness::{Cluster, check};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
  migrate:
    image: migrate:1
    deploy: {mode: replicated-job, replicas: 2}
jobs:
  backup:
    image: backup:1
    triggers:
      schedule:
        - {cron: \"0 3 * * *\", timezone: Europe/Paris, concurrency: queue, missed_fires: skip}
  tidy:
    image: tidy:1
    triggers: {manual: true}
  locked:
    image: tidy:1
    triggers: {manual: false, schedule: [\"@weekly\"]}
";

#[test]
fn up_waits_for_one_shots_and_reports_them() {
    let cluster = Cluster::new(SHOP);
    let up = cluster.run("up");
    up.assert_exit(0, "migrate/2 on gamma: completed");
    assert!(up.stderr.contains("migrate   2/2 completed"), "{}", up.stderr);
    let status = cluster.run("ps migrate");
    assert_eq!(status.stdout.matches("completed").count(), 2, "{}", status.stdout);
    let submitted = cluster.agent.state().submitted[0].revision.clone();
    assert_eq!(submitted.jobs.len(), 3, "jobs come with the revision");
    assert!(cluster.agent.runs("tidy").is_empty(), "none of them is run");
}

#[test]
fn jobs_and_their_runs_are_listed() {
    let cluster = Cluster::running_quietly(SHOP);
    let none = "\
JOB      TRIGGERS                         LAST RUN   NEXT                   LEFT OUT
backup   manual, 0 3 * * * Europe/Paris   -          2027-01-15T08:10:00Z   -
locked   @weekly                          -          2027-01-15T08:10:00Z   -
tidy     manual                           -          -                      -
";
    check(&cluster.run("job ls"), 0, none, "");
    let expected = "started run 1 of job `tidy`; show its output with `muster job logs tidy 1`\n";
    check(&cluster.run("job run tidy"), 0, "", expected);
    cluster.succeeds("job ls tidy");
    let runs = "\
RUN   STATE       CAUSE            HOST   BEGAN                  TOOK   EXIT   REASON
1     succeeded   asked by alpha   beta   2027-01-15T08:00:01Z   3s     0      -
";
    check(&cluster.run("job ls tidy"), 0, runs, "");
    check(&cluster.run("job ls -q"), 0, "backup\nlocked\ntidy\n", "");
    assert_eq!(cluster.json("job ls tidy --json")[0]["exit_code"], 0);
    assert_eq!(cluster.json("job ls --json")[2]["runs"][0]["state"], "succeeded");
    let unknown = "\
error: app `shop` has no job `nightly`
  hint: use one of: backup, locked, tidy
";
    for message in ["job ls nightly", "job run nightly", "job logs nightly"] {
        check(&cluster.run(message), 1, "", unknown);
    }
    check(&cluster.run("job rm tidy 1"), 0, "", "removed run 1 of job `tidy`\n");
    assert_eq!(cluster.run("job rm tidy 1").code, 1);
    assert_eq!(cluster.run("job run locked").code, 1);
}

#[test]
fn run_output_is_printed_in_full() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.agent.state().logs = vec![
        log_line("tidy", 1, "beta", "one"),
        log_line("web", 1, "beta", "other"),
        log_line("tidy", 2, "beta", "two"),
    ];
    check(&cluster.run("job run tidy --wait"), 0, "one\n", "");
    check(&cluster.run("job run tidy -q"), 0, "", "");
    check(&cluster.run("job logs tidy"), 0, "two\n", "");
    check(&cluster.run("job logs tidy 1"), 0, "one\n", "");
    let unknown = "\
error: job `tidy` has no run 7
  hint: list its runs with `muster job ls tidy`
";
    check(&cluster.run("job logs tidy 7"), 1, "", unknown);
}

#[test]
fn run_starts_one_container_and_forwards_its_exit_code() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.agent.state().logs = vec![log_line("web-run", 1, "beta", "hello")];
    check(&cluster.run("run -e A=1 --user root -w /srv web exit 3"), 3, "hello\n", "");
    let started = cluster.agent.state().started[0].clone();
    assert_eq!(started.command.as_deref().unwrap().join(" "), "exit 3");
    assert_eq!(started.environment["A"], "1");
    assert_eq!(started.user.as_deref(), Some("root"));
    assert_eq!(started.working_dir.as_deref(), Some("/srv"));
    check(&cluster.run("run --rm web ls -l"), 0, "", "");
    assert_eq!(cluster.agent.runs("web-run").len(), 1, "the second was removed");
    check(&cluster.run("run -d --entrypoint sh web -c true"), 0, "web-run/2\n", "");
    let last = cluster.agent.state().started[2].clone();
    assert_eq!(last.entrypoint.as_deref().unwrap(), ["sh"]);
    assert_eq!(last.command.as_deref().unwrap(), ["-c", "true"]);
    check(&cluster.run("run tidy"), 0, "", "");
    assert_eq!(cluster.run("run nothing").code, 1);
    assert_eq!(cluster.run("run").code, 2);
}

#[test]
fn job_that_is_never_due_is_refused_with_its_line() {
    let file = "\
services:
  web: {image: nginx}
jobs:
  never:
    image: x
    triggers:
      schedule:
        - cron: \"0 0 30 2 *\"
";
    let cluster = Cluster::new(file);
    let message = "\
error: `jobs.never.triggers.schedule.cron` at compose.yaml:8 cannot be run: `0 0 30 2 *`: it is never due: there is no such day
  hint: use a date that exists
";
    check(&cluster.run("up"), 1, "", message);
    assert!(cluster.agent.state().submitted.is_empty(), "nothing was changed");
    let checked = cluster.run("check");
    assert_eq!(checked.code, 1, "{}", checked.stdout);
    assert!(
        checked.stdout.contains("line 8  jobs.never.triggers.schedule.cron"),
        "{}",
        checked.stdout
    );
}
