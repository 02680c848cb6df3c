//! Real PostgreSQL servers. Two never run on one data directory, however they reach it. The modules test synchronous
//! standby copies.

mod cuts;
mod database;
mod setups;
mod sync;
mod traps;

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

const DATA: &str = "/var/lib/postgresql/data";
const REFUSAL: &str = "a second PostgreSQL server on `/srv/pg`";

/// Returns a file with one service. Its image has a name that reveals no database.
fn file(service: &str, source: &str, more: &str) -> String {
    format!(
        "services:\n  {service}:\n    image: custom:1\n    environment: {{POSTGRES_PASSWORD: secret}}\n    \
         restart: always\n    volumes: ['{source}:{DATA}']\n{more}"
    )
}

#[test]
fn second_server_never_starts_on_the_same_files() {
    let cluster = Cluster::with_images(1, &["postgres:15"]);
    let sh = |line: &str| cluster.shell("h1", Path::new("/srv"), line);
    let up = |app: &str, source: &str, more: &str| {
        let folder = cluster.compose(app, &file(app, source, more));
        cluster.muster_in("h1", &folder, &["up", "--no-monitor"])
    };
    let assert_refused = |app: &str, source: &str, more: &str| {
        let output = up(app, source, more);
        assert!(output.code != 0 && output.stderr.contains(REFUSAL), "{output:?}");
        assert!(cluster.containers("h1", app).is_empty());
    };
    let await_server = |app: &str| {
        let ready = format!("MUSTER -p {app} exec -T {app} pg_isready -h 127.0.0.1");
        wait_for("the server accepts connections", LONG_TIMEOUT, || sh(&ready).code == 0);
    };
    sh("docker tag postgres:15 custom:1 && mkdir pg && ln -s pg link").success();
    up("first", "/srv/pg", "").success();
    await_server("first");

    assert_refused("linked", "/srv/link", "");
    let bound = "volumes: {data: {driver_opts: {type: none, o: bind, device: /srv/link}}}";
    assert_refused("bound", "data", bound);
    let run = |command: &str| {
        cluster.shell(
            "h1",
            &cluster.folder("first"),
            &format!("MUSTER run -T -u postgres first {command}"),
        )
    };
    run(&format!("ls {DATA}/PG_VERSION")).success();
    let second = sh("MUSTER -p first run -d first");
    assert!(second.code != 0 && second.stderr.contains(REFUSAL), "{second:?}");
    let hidden = run("timeout 60 postgres -k /tmp");
    assert!(format!("{hidden:?}").contains("could not remove old lock file"), "{hidden:?}");

    let shell = "MUSTER -p first run -d --name shell -e PGDATA=/elsewhere first sleep 1d";
    sh(&format!("{shell} && MUSTER -p first restart first")).success();
    await_server("first");
    let late = sh(&format!("docker exec -u postgres shell timeout 60 postgres -k /tmp -D {DATA}"));
    assert!(late.stderr.contains("Read-only file system"), "{late:?}");

    cluster.control(&["kill", "h1"]);
    cluster.boot("h1");
    await_server("first");
    for app in ["linked", "bound"] {
        assert!(cluster.containers("h1", app).is_empty(), "`{app}` got the data after a reboot");
        sh(&format!("MUSTER down -p {app}")).success();
    }
    sh("MUSTER down -p first").success();

    let script = "    entrypoint: [sh, -c, 'server=postgres; exec docker-entrypoint.sh $$server']";
    up("wrapped", "/srv/pg", script).success();
    await_server("wrapped");
    assert_refused("twin", "/srv/link", script);
    assert_refused("other", "/srv/pg", &script.replace("server", "program"));
    assert_refused("plain", "/srv/pg", "");
}
