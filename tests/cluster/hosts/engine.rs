//! What depends on the Docker Engine: it keeps the same contract as the fake one, internal networks have no
//! way out, and a host can get another version. Also checks that the lab's faults are what they claim to be.
//!
//! `make test-engines` runs these tests on every engine that `engine.sh` can fetch.

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use muster::docker::api::DockerApi;
use muster::docker::contract::{Base, Programs, run_all};
use muster::docker::{Engine, ExecOutput, Program};
use muster::model::Hook;

use crate::support::{Cluster, LONG_TIMEOUT, Lab, SHORT_TIMEOUT, Slot, wait_for};

/// `db` is on an internal network only. `web` is on an ordinary one as well, which comes second by name: up to
/// Docker 27 its default route leads through the internal one. `first` connects as soon as it runs.
const INTERNAL: &str = r#"
services:
  db: &db
    image: python:3.11-slim
    command: python3 -m http.server --directory /data 80
    init: true
    volumes: ["/data"]
    networks: [back]
    ports: ["8080:80"]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  web:
    <<: *db
    networks: [back, front]
    ports: []
  client:
    <<: *db
    ports: []
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
  first:
    image: python:3.11-slim
    command: ["python3", "-c", "import socket; socket.create_connection(('db', 80), 5)"]
    restart: "no"
    depends_on: [db]
    networks: [back]
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
networks:
  back: { internal: true }
  front:
"#;

/// Connects to an address and port, and prints the error number, or 0.
const CONNECT: &str = "import socket, sys
try: socket.create_connection((sys.argv[1], int(sys.argv[2])), 5).close(); print(0)
except OSError as error: print(error.errno)";

/// Error numbers: the receiver has no such port; there is no route to the receiver.
const REFUSED: &str = "111";
const UNREACHABLE: &str = "101";

#[test]
fn real_docker_keeps_the_contract() {
    let lab = Lab::start(1);
    lab.load("h1", &["busybox:1"]);
    let (root, socket) = lab.docker_socket("h1");
    let engine = DockerApi::connect_below(&root, &socket).expect("it is a unix socket");
    let base = Base {
        image: "busybox:1".to_owned(),
        prefix: "contract".to_owned(),
        pool: "10.200.0.0/16".parse().expect("a network"),
        programs: Programs::Real,
    };
    let runtime = tokio::runtime::Runtime::new().expect("there are threads");
    let outcomes = runtime.block_on(run_all(&engine, &base));
    let broken: Vec<String> = outcomes
        .iter()
        .filter_map(|outcome| Some(format!("{}: {}", outcome.name, outcome.result.as_ref().err()?)))
        .collect();
    assert!(outcomes.len() >= 40, "only {} checks ran", outcomes.len());
    assert!(broken.is_empty(), "{} of {}:\n{}", broken.len(), outcomes.len(), broken.join("\n"));
    assert_eq!(lab.docker("h1", &["ps", "-aq"]), "", "checks leave nothing behind");
}

/// Health checks start commands at any moment. Docker 20.10 blocks forever if a pause freezes one during its start.
/// This is a race, so the test pauses repeatedly.
#[test]
fn a_container_continues_after_a_pause_while_commands_start_in_it() {
    let lab = Lab::start(1);
    lab.load("h1", &["busybox:1"]);
    lab.docker("h1", &["run", "-d", "--name", "busy", "busybox:1", "sleep", "1d"]);
    let folder = lab.folder("commands");
    let commands = "for i in $(seq 2000); do docker exec busy true && echo >>started; done";
    for name in ["first", "second"] {
        lab.spawn_in("h1", name, &folder, &["sh", "-c", commands]);
    }
    let n_started = || std::fs::read(folder.join("started")).unwrap_or_default().len();
    let (root, socket) = lab.docker_socket("h1");
    let engine = DockerApi::connect_below(&root, &socket).expect("it is a unix socket");
    let runtime = tokio::runtime::Runtime::new().expect("there are threads");
    for _ in 0..20 {
        let before = n_started();
        wait_for("a command runs in the container", SHORT_TIMEOUT, || n_started() > before);
        runtime.block_on(engine.pause("busy", true)).expect("it is paused");
        assert_eq!(lab.docker("h1", &["inspect", "-f", "{{.State.Status}}", "busy"]), "paused");
        runtime.block_on(engine.pause("busy", false)).expect("it continues");
    }
}

/// A standby update may pause the container as soon as `open` returns.
#[test]
fn a_container_can_be_paused_right_after_an_exec() {
    let lab = Lab::start(1);
    lab.load("h1", &["busybox:1"]);
    lab.docker("h1", &["run", "-d", "--name", "idle", "busybox:1", "sleep", "1d"]);
    let (root, socket) = lab.docker_socket("h1");
    let engine = DockerApi::connect_below(&root, &socket).expect("it is a unix socket");
    let hook = Hook { command: vec!["true".to_owned()], ..Hook::default() };
    let program = Program { hook, terminal: None };
    tokio::runtime::Runtime::new().expect("there are threads").block_on(async {
        for _ in 0..20 {
            let console = engine.open("idle", &program).await.expect("it starts");
            engine.pause("idle", true).await.expect("it is paused");
            engine.pause("idle", false).await.expect("it continues");
            let output: Vec<ExecOutput> = console.output.try_collect().await.expect("it ends");
            assert_eq!(output, [ExecOutput::Ended(0)]);
        }
    });
}

#[test]
fn lab_injects_faults_and_cleans_up() {
    let slot = Slot::take();
    let name = slot.name.clone();
    let before = machine(&name);
    let lab = Lab::start_in(slot, 2);
    assert!(reaches(&lab, "h1", "h2"));
    lab.control(&["cut", "h2"]);
    assert!(!reaches(&lab, "h1", "h2"));
    lab.control(&["heal", "h2"]);
    assert!(reaches(&lab, "h1", "h2"));
    lab.control(&["partition", "h1", "h2"]);
    assert!(!reaches(&lab, "h1", "h2") && !reaches(&lab, "h2", "h1"));
    assert!(reaches(&lab, "outside", "h1") && reaches(&lab, "outside", "h2"));
    lab.control(&["rejoin", "h1", "h2"]);
    assert!(reaches(&lab, "h1", "h2"));

    lab.load("h1", &["busybox:1"]);
    lab.docker("h1", &["run", "-d", "--name", "idle", "busybox:1", "sleep", "3600"]);
    lab.control(&["kill", "h1"]);
    assert!(lab.control(&["status"]).starts_with("h1 10.77.0.11 off"));
    assert!(!lab.is_running("h1", "dockerd"), "a host without power runs nothing");
    lab.control(&["boot", "h1"]);
    let state = lab.docker("h1", &["inspect", "-f", "{{.State.Status}}", "idle"]);
    assert_eq!(state, "exited", "the disk is kept, what ran is not");
    drop(lab);
    assert_eq!(machine(&name), before);
}

#[test]
fn an_internal_network_spans_hosts_and_stays_isolated_after_upgrade() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim", "busybox:1"]);
    cluster.up("h1", "inner", INTERNAL, &[]);
    cluster.await_settled("h1", "inner");
    let first = cluster.docker("h1", &["ps", "-aq", "--filter", "label=muster.service=first"]);
    let code = cluster.docker("h1", &["inspect", "-f", "{{.State.ExitCode}}", &first]);
    assert_eq!(code, "0", "{}", cluster.exec("h1", &["docker", "logs", &first]).stderr);
    check_internal(&cluster);

    // What a container has written stays, in volumes without a name and elsewhere.
    let [db] = &cluster.containers("h2", "db")[..] else { panic!("there is one") };
    cluster.docker("h2", &["exec", db, "sh", "-c", "echo kept | tee /data/index.html /kept"]);
    // Each image store hides the containers of the other one.
    let store = cluster.docker("h2", &["info", "-f", "{{.DriverStatus}}"]);
    if !cluster.upgrade("h2", if store.contains("containerd") { "28-containerd" } else { "28" }) {
        return;
    }
    let page = || cluster.page("h1", 8080).is_some_and(|page| page == "kept\n");
    wait_for("the other host reaches the replica on the new engine", LONG_TIMEOUT, page);
    assert_eq!(cluster.containers("h2", "db"), [db.as_str()]);
    assert_eq!(cluster.docker("h2", &["exec", db, "cat", "/kept"]), "kept");
    cluster.await_settled("h1", "inner");
    check_internal(&cluster);
}

#[track_caller]
fn check_internal(cluster: &Cluster) {
    let connect = |(host, service): (&str, &str), to: &str, port: &str| {
        let [container] = &cluster.containers(host, service)[..] else { panic!("there is one") };
        cluster.docker(host, &["exec", container, "python3", "-c", CONNECT, to, port])
    };
    // Services and names, on the same host and on the other.
    for (from, to) in [
        (("h1", "client"), "db"),
        (("h1", "client"), "web"),
        (("h2", "db"), "client"),
        (("h2", "db"), "web"),
        (("h2", "web"), "client"),
        (("h2", "web"), "db"),
    ] {
        wait_for(&format!("{from:?} reaches {to}"), SHORT_TIMEOUT, || {
            connect(from, to, "80") == "0"
        });
    }
    let outside = cluster.address("outside");
    let bystander = cluster.docker("h2", &["run", "-d", "busybox:1", "sleep", "1000"]);
    let format = "{{.NetworkSettings.Networks.bridge.IPAddress}}";
    let neighbour = cluster.docker("h2", &["inspect", "-f", format, &bystander]);
    let other_host = cluster.address("h1");
    for to in [&outside, &other_host] {
        assert_eq!(connect(("h2", "db"), to, "1"), UNREACHABLE, "{to}");
    }
    // Docker 28 drops these packets before we can refuse them.
    let answer = connect(("h2", "db"), &neighbour, "1");
    assert!(!["0", REFUSED].contains(&answer.as_str()), "a container of another network answers");
    assert_eq!(connect(("h2", "web"), &outside, "1"), REFUSED, "it has a way out");
    cluster.docker("h2", &["rm", "-f", &bystander]);
    for host in ["h1", "h2"] {
        assert!(
            cluster.page(host, 8080).is_some(),
            "a published port leads in, also through {host}"
        );
    }
}

/// Returns true if `from` gets a refusal, not a timeout, from the closed port 1 of `to`.
fn reaches(lab: &Lab, from: &str, to: &str) -> bool {
    let url = format!("http://{}:1/", lab.address(to));
    // 7: refused. 28: no answer in time, which is shorter than the kernel's for an absent neighbour.
    lab.exec(from, &["curl", "-s", "-m", "2", &url]).code == 7
}

/// Links, mounts and control groups of the machine itself.
fn machine(lab: &str) -> BTreeSet<String> {
    let links = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let mut found: BTreeSet<String> =
        links.map(|link| format!("link {}", link.file_name().to_string_lossy())).collect();
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    // Others on the machine may mount something meanwhile; what the lab mounts has such names.
    let ours =
        |line: &&str| ["/.lab/", "docker", "muster", "overlay"].iter().any(|w| line.contains(w));
    // Network namespaces with a name belong to `machines.sh`.
    let mounts = mounts.lines().filter(|line| !line.contains("/run/netns/"));
    found.extend(mounts.filter(ours).map(|line| format!("mount {line}")));
    let groups = std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
    for group in groups {
        let within = std::fs::read_dir(group.path()).into_iter().flatten().flatten();
        let names = within.map(|entry| entry.file_name().to_string_lossy().into_owned());
        found.extend(names.filter(|name| name.starts_with(&format!("lab-{lab}-"))));
    }
    found
}
