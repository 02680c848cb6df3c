//! Automatic updates from a private registry, with nobody at the keyboard.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use super::registries::{LOGIN, REGISTRY, with_registry};
use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

const SHOP: &str = "x-update: minor
services:
  web:
    image: 127.0.0.1:5000/shop/web:1.0.0
    pull_policy: every_3s
    stop_signal: SIGKILL
    healthcheck: { test: test -e /ready, interval: 1s, retries: 60 }
    deploy: { update_config: { monitor: 2s } }
  db:
    image: postgres:15
    pull_policy: never
    environment: [POSTGRES_HOST_AUTH_METHOD=trust]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, retries: 60 }
    volumes: [data:/var/lib/postgresql/data]
volumes: { data: }
";
const WORKS: &str = "touch /ready && exec sleep 100000";
/// Drops a table and then crashes. BusyBox has no `psql`, so this speaks the wire protocol through `nc`.
const CRASHES: &str = concat!(
    r"until printf '\0\0\0\27\0\3\0\0user\0postgres\0\0Q\0\0\0\35DROP TABLE IF EXISTS log\0' | nc db 5432",
    " | grep -q 'DROP TABLE'; do sleep 0.2; done; exit 1"
);

#[test]
fn good_version_is_applied_bad_one_undone_and_major_one_reported() {
    let cluster = Cluster::with_images(2, &["postgres:15"]);
    let folder = with_registry(&cluster);
    let shell = |line: &str| cluster.shell("h1", &folder, line).success();
    let json =
        |line: &str| cluster.shell("h2", &folder, &format!("MUSTER {line} --json")).json::<Value>();
    cluster.load("h1", &["busybox:1"]);
    shell(&format!("echo open sesame | MUSTER {LOGIN}"));
    shell(&format!(
        "echo open sesame | docker --config docker login -u anna --password-stdin {REGISTRY}"
    ));
    let publish = |version: &str, script: &str| {
        let dockerfile = format!("FROM busybox:1\nENV VERSION={version}\nCMD {script}\n");
        fs::write(folder.join("Dockerfile"), dockerfile).expect("the folder is ours");
        let image = format!("{REGISTRY}/shop/web:{version}");
        shell(&format!(
            "docker build -qt {image} - <Dockerfile && docker --config docker push -q {image} && docker rmi {image}"
        ));
    };
    let version = || {
        cluster.muster_in("h1", &folder, &["exec", "-T", "web", "sh", "-c", "echo $VERSION"]).stdout
    };
    let program = folder.join("tell");
    fs::write(&program, "#!/bin/sh\ncat >>\"$0.json\"\n").expect("the folder is ours");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("the file is ours");
    let alerts = || fs::read_to_string(program.with_extension("json")).unwrap_or_default();
    shell(&format!("MUSTER alert add own --no-test --after 20s --command {}", program.display()));
    publish("1.0.0", WORKS);
    fs::write(folder.join("compose.yaml"), SHOP).expect("the folder is ours");
    shell("MUSTER up --wait");
    let sql = |query: &str| shell(&format!("MUSTER exec -T db psql -U postgres -Atc '{query}'"));
    sql("CREATE TABLE log AS SELECT generate_series(1, 100) AS n");

    publish("1.0.1", WORKS);
    wait_for("the good version runs", LONG_TIMEOUT, || version() == "1.0.1\n");
    wait_for("the database runs", LONG_TIMEOUT, || {
        cluster.shell("h1", &folder, "MUSTER exec -T db pg_isready").code == 0
    });
    sql("INSERT INTO log VALUES (101)");
    publish("1.1.0", CRASHES);
    wait_for("the alert", LONG_TIMEOUT, || !alerts().is_empty());
    publish("2.0.0", WORKS);
    let listed = || json("image outdated --cached")[0].clone();
    wait_for("the major version is listed", LONG_TIMEOUT, || listed()["major"] == "2.0.0");

    assert_eq!(version(), "1.0.1\n");
    assert_eq!(sql("SELECT count(*) FROM log"), "101");
    let status = listed()["status"].to_string();
    assert!(status.contains("`1.1.0` was rolled back"), "{status}");
    let history = json("history");
    let commands: Vec<_> =
        history.as_array().into_iter().flatten().map(|it| &it["command"]).collect();
    assert_eq!(
        commands,
        [
            "rollback to 2 with data (automatic)",
            "auto-update web 1.0.1 -> 1.1.0",
            "auto-update web 1.0.0 -> 1.0.1",
            "up"
        ]
    );
    let alerts = alerts();
    assert_eq!(alerts.matches(r#""status":"#).count(), 1, "{alerts}");
    assert!(alerts.contains("shop/web:1.1.0` was rolled back"), "{alerts}");
    shell("MUSTER up --wait");
    assert_eq!(version(), "1.0.1\n", "the file neither downgrades nor retries");
}

/// Services with tags of many kinds. `loaded` never had a digest on any host, and `mine` was never pushed.
const MEDIA: &str = "x-update: minor
x-common: &common { pull_policy: every_3s, stop_signal: SIGKILL, deploy: { update_config: { monitor: 1ms } } }
services:
  book: { <<: *common, image: '127.0.0.1:5000/book:4.5.5-ls239' }
  db:
    <<: *common
    image: 127.0.0.1:5000/db:1.0.0
    labels: { com.centurylinklabs.watchtower.enable: 'false' }
  indexer: { <<: *common, image: '127.0.0.1:5000/indexer:1.2.2' }
  loaded: { <<: *common, image: '127.0.0.1:5000/loaded:2.0.0' }
  mine: { <<: *common, image: '127.0.0.1:5000/mine:3.0.0' }
  postgres: { <<: *common, image: '127.0.0.1:5000/postgres:16.3' }
  server: { <<: *common, image: '127.0.0.1:5000/server:${VERSION:-v1.1.0}' }
  worker: { <<: *common, image: '127.0.0.1:5000/worker:${VERSION:-v1.1.0}' }
";

#[test]
fn policy_installs_only_what_is_newer_fit_and_complete() {
    let cluster = Cluster::form(2);
    let folder = with_registry(&cluster);
    let shell = |line: &str| cluster.shell("h1", &folder, line).success();
    cluster.load("h1", &["busybox:1"]);
    shell(&format!("echo open sesame | MUSTER {LOGIN}"));
    shell(&format!(
        "echo open sesame | docker --config docker login -u anna --password-stdin {REGISTRY}"
    ));
    let build = |image: &str, variable: &str| {
        // Without a step that runs, BuildKit keeps the time of the base image.
        let settings = "RUN true\nEXPOSE 80\nLABEL a=b\nWORKDIR /tmp\nCMD sleep 100000";
        fs::write(
            folder.join("Dockerfile"),
            format!("FROM busybox:1\nENV {variable}\n{settings}\n"),
        )
        .expect("the folder is ours");
        shell(&format!("docker build -qt {REGISTRY}/{image} - <Dockerfile"));
    };
    let push = |image: &str| {
        shell(&format!(
            "docker --config docker push -q {REGISTRY}/{image} && docker rmi {REGISTRY}/{image}"
        ))
    };
    let publish = |images: &str, variable: &str| {
        let first = images.split(' ').next().unwrap_or_default();
        build(first, variable);
        for image in images.rsplit(' ') {
            shell(&format!("docker tag {REGISTRY}/{first} {REGISTRY}/{image}"));
            push(image);
        }
    };
    publish("indexer:1.8.1259 mine:3.0.0", "AGE=oldest");
    // Build times are compared in whole seconds.
    let second = shell("date +%s");
    wait_for("the next second", LONG_TIMEOUT, || shell("date +%s") != second);
    build("mine:3.0.0", "AGE=mine");
    build("loaded:2.0.0", "AGE=loaded");
    shell(&format!("docker save -o loaded.tar {REGISTRY}/loaded:2.0.0"));
    push("loaded:2.0.0");
    shell("docker load -i loaded.tar");
    let running =
        "book:4.5.5-ls239 db:1.0.0 indexer:1.2.2 postgres:16.3 server:v1.1.0 worker:v1.1.0";
    publish(running, "PG_VERSION=16.3-1.pgdg120+1");
    fs::write(folder.join("compose.yaml"), MEDIA).expect("the folder is ours");
    shell("MUSTER up --wait");
    let newer = "book:4.5.6-ls244 db:1.0.1 loaded:2.0.1 mine:3.0.1 postgres:16.10 server:v1.1.1";
    publish(newer, "PG_VERSION=16.10-1.pgdg13+1");
    // Only a user asks about a service without a policy.
    shell("MUSTER image outdated");

    let await_rows = |rows: &[[&str; 2]]| {
        for [image, status] in rows {
            wait_for(&format!("{image} has the status `{status}`"), LONG_TIMEOUT, || {
                let listed = shell("MUSTER image outdated --all --cached");
                listed.lines().any(|line| line.contains(image) && line.ends_with(status))
            });
        }
    };
    await_rows(&[
        ["book:4.5.6-ls244", " -"],
        ["loaded:2.0.1", " -"],
        ["db:1.0.0", "watchtower.enable` turns updates off"],
        ["indexer:1.2.2", "`1.8.1259` was built before the image that runs"],
        ["mine:3.0.0", "switch to the registry's image with this tag"],
        ["postgres:16.3", "use a tag that names the system"],
        ["server:v1.1.0", "offers no such version"],
    ]);
    publish("worker:v1.1.1", "AGE=newest");
    await_rows(&[["server:v1.1.1", " -"], ["worker:v1.1.1", " -"]]);
    let history = shell("MUSTER history --json");
    assert!(history.contains("server v1.1.0 -> v1.1.1, worker v1.1.0 -> v1.1.1"), "{history}");
}
