//! Jobs on three hosts: one-shots, manual runs, scheduled runs while the coordinator dies, one-off containers, a
//! gang-scheduled training job, and a fork bomb.

use std::collections::BTreeMap;
use std::path::Path;

use muster::api::{JobView, RunView};
use muster::model::{Phase, RunState};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// Schedule interval of `tick`, in seconds.
const INTERVAL_SECONDS: u64 = 5;

/// A server, a one-shot on all hosts, and jobs.
const FILE: &str = r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/usr/lib/python3", "80"]
    stop_signal: SIGKILL
  once:
    image: python:3.11-slim
    command: ["python3", "-c", "print('once')"]
    deploy: { mode: global-job }
  retried:
    image: python:3.11-slim
    command: ["python3", "-c", "import sys; sys.exit(4)"]
    deploy: { mode: replicated-job, restart_policy: { condition: on-failure, max_attempts: 2 } }
    profiles: [failing]
jobs:
  hello:
    image: python:3.11-slim
    command: ["python3", "-c", "import urllib.request as r; print('page', r.urlopen('http://page/').status)"]
    depends_on: [page]
    triggers: { manual: true }
  tick:
    image: python:3.11-slim
    command: ["python3", "-c", "print('tick')"]
    triggers: { schedule: ["*/5 * * * * *"] }
  bomb:
    image: python:3.11-slim
    command: ["python3", "-c", "import os\nwhile True: os.fork()"]
    stop_signal: SIGKILL
    pids_limit: 24
    triggers: { manual: true }
"#;

/// Three processes that rendezvous at the first one, and exit once all have connected.
const TRAINING_APP: &str = r#"services:
  train:
    image: python:3.11-slim
    configs: [{ source: script, target: /train.py }]
    command: ["python3", "-u", "/train.py"]
    x-gang: { timeout: 60s, port: 29400 }
    deploy: { mode: replicated-job, replicas: 3, restart_policy: { max_attempts: 1 } }
configs:
  script:
    content: |
      import os, socket, time
      rank, size = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
      place = (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
      print("rank", rank, "of", size, "at", *place)
      if rank == 0:
          server = socket.create_server(("", place[1]))
          met = [server.accept()[0] for _ in range(size - 1)]
          print("met", sorted(one.recv(9).decode() for one in met))
      else:
          for _ in range(120):
              try:
                  one = socket.create_connection(place, 2)
                  break
              except OSError:
                  time.sleep(0.25)
          one.sendall(str(rank).encode())
          one.recv(1)
"#;

fn job(cluster: &Cluster, host: &str, name: &str) -> JobView {
    let all: Vec<JobView> = cluster.muster(host, &["job", "ls", "-p", "jobs", "--json"]).json();
    all.into_iter().find(|job| job.name.as_str() == name).expect("it is in the file")
}

/// Asks Docker for the containers with this name on all hosts, including exited ones.
fn all_containers(cluster: &Cluster, name: &str) -> BTreeMap<String, usize> {
    let filter = format!("label=muster.service={name}");
    let count = |host: &&str| {
        let text = cluster.docker(host, &["ps", "--all", "--quiet", "--filter", &filter]);
        (host.to_string(), text.lines().count())
    };
    HOSTS.iter().map(count).filter(|(_, count)| *count > 0).collect()
}

#[test]
fn manual_and_scheduled_jobs_run_once_despite_failures() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.compose("jobs", FILE);
    check_one_shots(&cluster, &folder);
    check_manual_job(&cluster);
    check_one_off_run(&cluster);
    check_fork_bomb(&cluster);
    check_schedule_during_failover(&cluster);
    check_gang(&cluster);
}

fn check_one_shots(cluster: &Cluster, folder: &Path) {
    cluster.muster_in("h1", folder, &["up"]).assert_exit(0, "3/3 completed");
    let once = || all_containers(cluster, "once").values().sum::<usize>();
    assert_eq!(once(), 3, "one on each host");
    let again = cluster.muster_in("h2", folder, &["up"]);
    assert_eq!(again.code, 0, "{again:?}");
    let phases = |service: &str| -> Vec<Option<Phase>> {
        let replicas = cluster.ps("h2", "jobs").expect("it runs").replicas.into_iter();
        let matching = replicas.filter(|replica| replica.replica.service.as_str() == service);
        matching.map(|replica| replica.phase).collect()
    };
    assert_eq!(phases("once"), [Some(Phase::Completed); 3]);
    assert_eq!(once(), 3);
    // A failing one-shot is retried up to its limit, and `up` reports how it exited.
    let failing = cluster.muster_in("h1", folder, &["--profile", "failing", "up"]);
    failing.assert_exit(1, "exited with code 4");
    wait_for("it has failed for good", SHORT_TIMEOUT, || {
        phases("retried") == [Some(Phase::Failed)]
    });
    let detail = cluster.ps("h1", "jobs").expect("it runs");
    let restarts =
        detail.replicas.iter().find(|replica| replica.replica.service.as_str() == "retried");
    assert_eq!(restarts.map(|replica| replica.restarts), Some(2));
    cluster.muster_in("h1", folder, &["up"]).success();
    cluster.await_settled("h1", "jobs");
}

fn check_manual_job(cluster: &Cluster) {
    let run = cluster.muster("h2", &["job", "run", "hello", "--wait", "-p", "jobs"]);
    assert_eq!((run.code, run.stdout.trim()), (0, "page 200"), "{run:?}");
    let hello = job(cluster, "h3", "hello");
    let [run] = hello.runs.as_slice() else { panic!("{hello:?}") };
    assert_eq!((run.state, run.exit_code), (RunState::Succeeded, Some(0)));
    let logs = cluster.muster("h3", &["job", "logs", "hello", "1", "-p", "jobs"]).success();
    assert_eq!(logs.trim(), "page 200");
    cluster.muster("h1", &["job", "rm", "hello", "1", "-p", "jobs"]).success();
    wait_for("its container is gone", SHORT_TIMEOUT, || {
        all_containers(cluster, "hello").is_empty()
    });
}

fn check_one_off_run(cluster: &Cluster) {
    let script = "import os, socket, sys
socket.create_connection(('page', 80), 5)
print(os.environ['A'])
sys.exit(5)";
    let args = ["run", "--rm", "-p", "jobs", "-e", "A=seven", "page", "python3", "-c", script];
    let run = cluster.muster("h3", &args);
    assert_eq!((run.code, run.stdout.trim()), (5, "seven"), "{run:?}");
    wait_for("its container is gone", SHORT_TIMEOUT, || {
        all_containers(cluster, "page-run").is_empty()
    });
    let detached = cluster.muster("h1", &["run", "-d", "-p", "jobs", "page", "sleep", "1000"]);
    assert_eq!(detached.stdout.trim(), "page-run/2", "{detached:?}");
    wait_for("it runs", SHORT_TIMEOUT, || cluster.spread(&HOSTS, "page-run").len() == 1);
    cluster.muster("h2", &["job", "rm", "page-run", "2", "-p", "jobs"]).success();
    wait_for("it was ended", SHORT_TIMEOUT, || all_containers(cluster, "page-run").is_empty());
}

fn check_fork_bomb(cluster: &Cluster) {
    let start = cluster.muster("h1", &["job", "run", "bomb", "-p", "jobs"]);
    assert_eq!(start.code, 0, "{start:?}");
    wait_for("its first process was refused another", LONG_TIMEOUT, || {
        let bomb = job(cluster, "h2", "bomb");
        bomb.runs.first().is_some_and(|run| run.state.is_over())
    });
    let bomb = job(cluster, "h2", "bomb");
    let run = &bomb.runs[0];
    assert_eq!(run.state, RunState::Failed, "{run:?}");
    assert_eq!(cluster.spread(&HOSTS, "bomb"), BTreeMap::new(), "nothing of it is left");
    cluster.await_alive("h1", 3);
}

/// Records the runs of each scheduled time.
fn record_runs(dues: &mut BTreeMap<u64, RunView>, job: JobView) {
    for run in job.runs {
        let Some(due) = run.due else { continue };
        let first = dues.entry(due).or_insert_with(|| run.clone());
        assert_eq!(first.run, run.run, "two runs for {due}");
        *first = run;
    }
}

fn check_schedule_during_failover(cluster: &Cluster) {
    let mut dues = BTreeMap::new();
    let n_begun = || job(cluster, "h1", "tick").runs.first().map_or(0, |run| run.run);
    wait_for("it ticks", LONG_TIMEOUT, || n_begun() > 1);
    // All queries go to `h1`. At least one of the other hosts is the coordinator at some point.
    for host in ["h2", "h3"] {
        cluster.control(&["kill", host]);
        let before = n_begun();
        let took = wait_for("it ticks without a host", LONG_TIMEOUT, || {
            record_runs(&mut dues, job(cluster, "h1", "tick"));
            n_begun() >= before + 3
        });
        println!("three runs of one every {INTERVAL_SECONDS} s without {host}: after {took:?}");
        cluster.boot(host);
        cluster.await_alive("h1", 3);
        let before = n_begun();
        wait_for("it ticks with all", LONG_TIMEOUT, || {
            record_runs(&mut dues, job(cluster, "h1", "tick"));
            n_begun() >= before + 2
        });
    }
    let times: Vec<u64> = dues.keys().copied().collect();
    assert!(times.iter().all(|due| due % INTERVAL_SECONDS == 0), "{times:?}");
    let n_good = dues.values().filter(|run| run.state == RunState::Succeeded).count();
    println!("{} times were due and seen, {n_good} runs succeeded", times.len());
    assert!(n_good + 2 >= times.len(), "{dues:?}");
}

fn check_gang(cluster: &Cluster) {
    let folder = cluster.compose("train", TRAINING_APP);
    cluster.muster_in("h2", &folder, &["up"]).assert_exit(0, "train     3/3");
    let logs = || cluster.muster("h1", &["logs", "-p", "train", "--no-log-prefix"]).success();
    wait_for("all have met", SHORT_TIMEOUT, || logs().contains("met ['1', '2']"));
    let logs = logs();
    for rank in 0..3 {
        let message = format!("rank {rank} of 3 at 1.train.train.internal 29400");
        assert!(logs.contains(&message), "{logs}");
    }
    wait_for("all have ended well", SHORT_TIMEOUT, || {
        let detail = cluster.ps("h3", "train").expect("it is there");
        detail.services[0].completed == 3
    });
}
