//! The everyday commands of Docker Compose on real engines.

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const FILE: &str = "services:
  web:
    image: busybox:1
    command: [httpd, -f, -p, '80', -h, /etc]
    stop_signal: SIGKILL
    ports: ['8095:80']
    depends_on: [db]
    deploy: { replicas: 3, placement: { max_replicas_per_node: 2 } }
  db:
    image: busybox:1
    command: sh -c \"trap 'echo told' HUP; echo up; while :; do sleep 0.1; done\"
    stop_signal: SIGKILL
";
const HOSTS: [&str; 2] = ["h1", "h2"];

fn run(cluster: &Cluster, folder: &Path, args: &str) -> String {
    let args: Vec<&str> = args.split(' ').collect();
    let output = cluster.muster_in("h1", folder, &args);
    assert_eq!(output.code, 0, "{args:?}: {output:?}");
    output.stdout
}

/// Start times of the containers of a service, by host and id.
fn start_times(cluster: &Cluster, service: &str) -> Vec<(String, String, String)> {
    let mut all = Vec::new();
    for host in cluster.hosts() {
        for id in cluster.containers(&host, service) {
            let at = cluster.docker(&host, &["inspect", "-f", "{{.State.StartedAt}}", &id]);
            all.push((host.clone(), id, at));
        }
    }
    all
}

fn states(cluster: &Cluster, folder: &Path) -> String {
    run(cluster, folder, "ps --format {{.Service}}:{{.State}}").replace('\n', " ")
}

#[test]
fn stop_start_and_restart_reuse_containers() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("habits", FILE);
    run(&cluster, &folder, "up");
    let first = start_times(&cluster, "web");
    assert_eq!(first.len(), 3, "{first:?}");

    run(&cluster, &folder, "restart -t 1 web");
    let second = start_times(&cluster, "web");
    let places = |all: &[(String, String, String)]| {
        all.iter().map(|(host, id, _)| (host.clone(), id.clone())).collect::<Vec<_>>()
    };
    assert_eq!(places(&first), places(&second), "no container was replaced");
    assert!(first.iter().zip(&second).all(|(one, two)| one.2 != two.2), "{first:?} {second:?}");

    run(&cluster, &folder, "stop");
    assert!(start_times(&cluster, "web").is_empty() && start_times(&cluster, "db").is_empty());
    assert_eq!(states(&cluster, &folder), "db:exited web:exited web:exited web:exited ");
    // Stopped services stay stopped after a power failure.
    cluster.control(&["kill", "h2"]);
    cluster.boot("h2");
    cluster.await_alive("h1", 2);
    cluster.await_settled("h1", "habits");
    assert!(start_times(&cluster, "web").is_empty(), "they stay stopped");

    run(&cluster, &folder, "start");
    assert_eq!(start_times(&cluster, "web").len(), 3);
    wait_for("a file from every host", SHORT_TIMEOUT, || serves(&cluster));

    run(&cluster, &folder, "pause web");
    assert_eq!(states(&cluster, &folder), "db:running web:paused web:paused web:paused ");
    run(&cluster, &folder, "unpause web");
    run(&cluster, &folder, "kill -s HUP db");
    wait_for("the program got its signal", LONG_TIMEOUT, || {
        run(&cluster, &folder, "logs --no-log-prefix db").contains("told")
    });
    run(&cluster, &folder, "rm -fs web");
    assert_eq!(run(&cluster, &folder, "wait web").lines().count(), 3);
    run(&cluster, &folder, "up --force-recreate");
    assert_eq!(start_times(&cluster, "web").len(), 3);
}

fn serves(cluster: &Cluster) -> bool {
    let url = format!("http://{}:8095/hostname", cluster.address("h2"));
    cluster.exec("outside", &["curl", "-fsS", "-m", "5", &url]).code == 0
}

/// Each service has its own host.
const PIPELINE: &str = "services:
  tests:
    image: busybox:1
    command: sh -c 'echo testing; echo done; exit 3'
    depends_on: { migrate: { condition: service_completed_successfully }, db: { condition: service_started } }
    deploy: { placement: { constraints: [node.hostname == h2] } }
  migrate:
    image: busybox:1
    command: echo migrated
    deploy: { placement: { constraints: [node.hostname == h2] } }
  db:
    image: busybox:1
    command: sh -c 'echo ready; while :; do sleep 0.1; done'
    stop_signal: SIGKILL
    restart: always
    deploy: { placement: { constraints: [node.hostname == h1] } }
";

#[test]
fn foreground_up_sees_each_exit_of_consecutive_short_runs() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let file = "services: {job: {image: 'busybox:1', command: sh -c 'exit 7', network_mode: none}}";
    let folder = cluster.compose("short", file);
    for _ in 0..8 {
        let output = cluster.muster_in(
            "h1",
            &folder,
            &["up", "--exit-code-from", "job", "--timeout", "60s"],
        );
        assert_eq!(output.code, 7, "{output:?}");
    }
}

#[test]
fn pipeline_gets_the_output_and_the_exit_code_of_its_tests() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let args = ["up", "--abort-on-container-exit", "--exit-code-from", "tests"];
    let check = |file: &str, code: i32| {
        let folder = cluster.compose("pipeline", file);
        let output = cluster.muster_in("h1", &folder, &args);
        assert_eq!(output.code, code, "{output:?}");
        let mut lines: Vec<&str> = output.stdout.lines().collect();
        lines.sort_unstable();
        let expected = [
            "db-1      | ready",
            "migrate-1 | migrated",
            "tests-1   | done",
            "tests-1   | testing",
        ];
        assert_eq!(lines, expected, "{output:?}");
        assert!(HOSTS.iter().all(|host| cluster.containers(host, "db").is_empty()), "it stopped");
    };
    check(PIPELINE, 3);
    // Everything runs again, and prints only what is new.
    check(PIPELINE, 3);
    check(&PIPELINE.replace("exit 3", "exit 0"), 0);
    check(&PIPELINE.replace("exit 3", "exit 0"), 0);
}

const NAMED: &str = "services:
  web:
    image: busybox:1
    command: [httpd, -f, -p, '80', -h, /etc]
    stop_signal: SIGKILL
    environment: { ROUND: 1 }
  db:
    image: busybox:1
    container_name: store
    command: sh -c 'while :; do sleep 0.1; done'
    restart: always
";

#[test]
fn scripts_find_and_stop_containers_with_docker() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let folder = cluster.compose("named", NAMED);
    run(&cluster, &folder, "up");
    let docker = |message: &str| cluster.docker("h1", &message.split(' ').collect::<Vec<_>>());
    assert!(docker("exec named-web-1 env").contains("ROUND=1"));
    let old = docker("inspect -f {{.Id}} named-web-1");
    // Programs that resolve a name once need the address of the service, which does not change.
    let address = |name: &str| {
        let line = format!("ping -c 1 -w 1 {name}; true");
        let output = cluster.docker("h1", &["exec", "named-web-1", "sh", "-c", &line]);
        output.split(['(', ')']).nth(1).map(str::to_owned)
    };
    assert!(address("db").is_some());
    assert_eq!(address("store"), address("db"));
    std::fs::write(folder.join("compose.yaml"), NAMED.replace("ROUND: 1", "ROUND: 2")).unwrap();
    run(&cluster, &folder, "up --wait");
    assert!(docker("exec named-web-1 env").contains("ROUND=2"));
    assert_ne!(docker("inspect -f {{.Id}} named-web-1"), old);
    assert_eq!(run(&cluster, &folder, "ps --format {{.Name}}"), "store\nnamed-web-1\n");
    let id = run(&cluster, &folder, "ps --format {{.ID}} web");
    assert_eq!(id.trim(), docker("inspect -f {{.Id}} named-web-1"));

    docker("stop -t 1 store");
    // Takes longer than the backoff after an exit.
    run(&cluster, &folder, "restart web");
    assert_eq!(docker("inspect -f {{.State.Running}} store"), "false");
    assert_eq!(states(&cluster, &folder), "db:exited web:running ");
    let web = start_times(&cluster, "web");
    run(&cluster, &folder, "up");
    assert_eq!(docker("inspect -f {{.State.Running}} store"), "true");
    assert_eq!(start_times(&cluster, "web"), web, "it was running");

    let name = run(&cluster, &folder, "run -d --name page --publish 8096:80 web");
    assert_eq!(name, "web-run/1\n");
    let url = format!("http://{}:8096/hostname", cluster.address("h1"));
    wait_for("a file of the one-off container", SHORT_TIMEOUT, || {
        cluster.exec("outside", &["curl", "-fsS", "-m", "5", &url]).code == 0
    });
    docker("exec page true");
}

const STORE: &str = "services:
  store:
    image: busybox:1
    command: sh -c 'trap exit TERM; while :; do sleep 0.1; done'
    volumes: [data:/data]
    depends_on: { seed: { condition: service_completed_successfully } }
  web:
    image: busybox:1
    command: sh -c 'trap exit TERM; while :; do sleep 0.1; done'
    ports: ['8097:80']
  seed:
    image: busybox:1
    command: sh -c 'echo seeded >>/data/file'
    volumes: [data:/data]
volumes: { data: {} }
";

/// A backup and a restore, as scripts for Docker Compose do them.
const BACKUP: &str = "set -e
docker-compose up -d
for one in store web; do docker exec script-$one-1 true; done
docker run --rm -v script_data:/from -v $PWD:/to busybox:1 cp /from/file /to/saved
docker-compose ls --format json
docker-compose stop
docker run --rm -v script_data:/to busybox:1 sh -c 'echo restored >>/to/file'
docker-compose ls --format json
docker-compose up -d
docker cp $(docker-compose ps -q store):/data/file restored
";

#[test]
fn scripts_with_docker_see_an_app_that_stays_on_their_host() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let folder = cluster.compose("script", STORE);
    std::fs::write(folder.join(".env"), "MUSTER_HOST=h1\n").unwrap();
    std::fs::write(folder.join("backup.sh"), BACKUP).unwrap();
    let line = "mkdir -p bin; ln -sf MUSTER bin/docker-compose; PATH=$PWD/bin:$PATH sh backup.sh";
    let output = cluster.shell("h1", &folder, line);
    let project = |status| format!("[{status}]\n");
    let running = r#"{"Name":"script","Status":"running(2)","ConfigFiles":""}"#;
    assert_eq!(
        (output.code, output.stdout),
        (0, project(running) + &project("")),
        "{}",
        output.stderr
    );
    let text = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    assert_eq!(text("saved"), "seeded\n");
    // As in Docker Compose, `up` runs completed services again.
    assert_eq!(text("restored"), "seeded\nrestored\nseeded\n");

    let broken = "services: { web: { image: 'busybox:1', command: /nothing } }";
    std::fs::write(folder.join("broken.yaml"), broken).unwrap();
    let line = "bin/docker-compose -p broken -f broken.yaml up -d";
    let output = cluster.shell("h1", &folder, line);
    assert_eq!(output.code, 1, "it cannot be started: {}", output.stderr);
    assert!(output.stderr.contains("/nothing"), "{}", output.stderr);
}
