//! Changed secrets and configs that reach replicas while they run.

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const FILE: &str = "services:
  page:
    image: python:3.11-slim
    command: [python3, -u, /app/program.py]
    stop_signal: SIGKILL
    x-reload: SIGHUP
    read_only: true
    ports: ['8090:80']
    secrets: [{ source: key, target: /run/secrets/key }]
    configs:
      - { source: program, target: /app/program.py }
      - { source: site, target: /etc/site/name }
    deploy: { replicas: 3 }
secrets: { key: { external: true, name: reload_key } }
configs: { program: { file: ./program.py }, site: { file: ./site } }
";
/// Reads its files at startup and on a signal, and serves their content.
const PROGRAM: &str = r#"import signal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

page = b""


def read(*_):
    global page
    page = b" ".join(open(path, "rb").read() for path in ("/run/secrets/key", "/etc/site/name"))


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(page)


signal.signal(signal.SIGHUP, read)
read()
ThreadingHTTPServer(("", 80), Page).serve_forever()
"#;
const QUERY_SCRIPT: &str =
    "import urllib.request as r; print(r.urlopen('http://localhost').read().decode())";
const HOSTS: [&str; 2] = ["h1", "h2"];

fn run(cluster: &Cluster, folder: &Path, line: &str) -> String {
    let output = cluster.shell("h1", folder, line);
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.stderr
}

/// The containers by host.
fn containers(cluster: &Cluster) -> Vec<(&'static str, String)> {
    let containers_on =
        |host| cluster.containers(host, "page").into_iter().map(move |id| (host, id));
    HOSTS.into_iter().flat_map(containers_on).collect()
}

/// Every replica serves `text`, in the containers that were there before.
fn expect_page(cluster: &Cluster, before: &[(&str, String)], text: &str) {
    wait_for(&format!("all replicas serve `{text}`"), LONG_TIMEOUT, || {
        before.iter().all(|(host, id)| {
            let output = cluster.exec(host, &["docker", "exec", id, "python3", "-c", QUERY_SCRIPT]);
            output.stdout.trim() == text
        })
    });
    assert_eq!(containers(cluster), before, "no container was replaced");
}

#[test]
fn changed_secrets_and_configs_are_reloaded_in_place() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.compose("reload", FILE);
    let write = |name: &str, text: &str| {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    };
    write("program.py", PROGRAM);
    write("site", "here");
    run(&cluster, &folder, "printf first | MUSTER secret create reload_key");
    run(&cluster, &folder, "MUSTER up");
    let before = containers(&cluster);
    assert_eq!(before.len(), 3, "{before:?}");
    expect_page(&cluster, &before, "first here");

    run(&cluster, &folder, "printf second | MUSTER secret rotate reload_key");
    expect_page(&cluster, &before, "second here");
    cluster.await_settled("h1", "reload");

    write("site", "there");
    let planned = cluster.muster_in("h1", &folder, &["plan"]);
    let reloads = planned.stdout.lines().filter(|line| line.starts_with("reload ")).count();
    assert_eq!(reloads, 3, "{planned:?}");
    run(&cluster, &folder, "MUSTER up");
    expect_page(&cluster, &before, "second there");

    run(&cluster, &folder, "MUSTER rollback -p reload");
    expect_page(&cluster, &before, "second here");

    // A power cut loses the host's in-memory state about its containers.
    cluster.control(&["kill", "h2"]);
    cluster.boot("h2");
    let serves = || cluster.page("h2", 8090).as_deref() == Some("second here");
    wait_for("the page after a power cut", SHORT_TIMEOUT, serves);
}
