//! Restores a cluster from its backup after all machines were lost.

use std::path::Path;

use muster::api::Liveness;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const FILE: &str = r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/run/secrets", "80"]
    stop_signal: SIGKILL
    ports: ["8088:80"]
    secrets: [key]
    deploy: { replicas: 2 }
  store:
    image: python:3.11-slim
    command: ["python3", "-c", "import time; open('/data/made', 'a').close(); time.sleep(1e6)"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
jobs:
  hello:
    image: python:3.11-slim
    command: ["python3", "-c", "print('key', open('/run/secrets/key').read().upper())"]
    secrets: [key]
    triggers: { manual: true }
secrets:
  key: { file: ./key }
volumes:
  data: {}
"#;
const SECRET: &str = "xyzzy-1873";
const HOSTS: [&str; 2] = ["h1", "h2"];

/// Returns the page of the app, which is its secret.
fn served(cluster: &Cluster, host: &str) -> String {
    let url = format!("http://{}:8088/key", cluster.address(host));
    cluster.exec("outside", &["curl", "-fsS", "-m", "5", &url]).stdout
}

fn check_job_secret(cluster: &Cluster) {
    let ran = cluster.muster("h1", &["job", "run", "hello", "--wait", "-p", "vault"]).success();
    // Logs mask the secret as it is.
    assert!(ran.contains(&SECRET.to_uppercase()), "{ran}");
}

#[test]
fn backup_restores_a_lost_cluster_on_new_machines() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.compose("vault", FILE);
    std::fs::write(folder.join("key"), SECRET).expect("the folder is ours");
    cluster.muster_in("h1", &folder, &["up"]).success();
    check_job_secret(&cluster);
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    let operator = |line: &str| cluster.operator(&folder, line);
    operator(&format!("MUSTER context add lab {token}")).success();
    std::fs::write(folder.join("pass"), "a b c\n").expect("the folder is ours");
    let passphrase = ["--passphrase-file", "pass"];
    let backup = [&["cluster", "backup", "save.age"][..], &passphrase].concat();
    cluster.muster_in("h2", &folder, &backup).assert_exit(0, "`vault_data` of app `vault`");

    // New disks and engines with the addresses of the old ones.
    cluster.control(&["down"]);
    cluster.control(&["up", "2"]);
    for host in HOSTS {
        cluster.start_agent(host);
    }
    cluster.load_everywhere(&["python:3.11-slim"]);
    let restore = [&["cluster", "restore", "save.age", "--yes"][..], &passphrase].concat();
    cluster.muster_in("h1", &folder, &restore).success();
    wait_for("the app serves its secret again", LONG_TIMEOUT, || served(&cluster, "h1") == SECRET);
    cluster.muster("h2", &["cluster", "join", &cluster.token()]).success();
    wait_for("on both hosts", LONG_TIMEOUT, || served(&cluster, "h2") == SECRET);
    check_job_secret(&cluster);
    check_operator_access(&cluster, &folder);
    check_no_empty_volume(&cluster);
}

fn check_operator_access(cluster: &Cluster, folder: &Path) {
    let apps = cluster.operator(folder, "MUSTER --context lab ls -q").success();
    assert_eq!(apps, "vault");
    cluster.operator(folder, "MUSTER --context lab access token create").success();
}

fn check_no_empty_volume(cluster: &Cluster) {
    let volumes = |host: &&str| cluster.docker(host, &["volume", "ls", "-q"]);
    let created: String = HOSTS.iter().map(volumes).collect();
    assert!(!created.contains("vault_data"), "{created}");
    let replicas = cluster.ps("h1", "vault").expect("it is known").replicas;
    let waits = replicas.iter().find(|replica| replica.replica.service.as_str() == "store");
    let reason = waits.and_then(|replica| replica.reason.as_deref()).unwrap_or_default();
    assert!(reason.contains("`vault_data` is on"), "{replicas:?}");
    let lost = cluster.nodes("h1").into_iter().filter(|node| node.liveness == Liveness::Dead);
    for node in lost {
        cluster.muster("h1", &["host", "forget", "--yes", node.id.as_str(), "--force"]).success();
    }
    wait_for("it begins empty when told to", SHORT_TIMEOUT, || {
        HOSTS.iter().any(|host| !cluster.containers(host, "store").is_empty())
    });
}
