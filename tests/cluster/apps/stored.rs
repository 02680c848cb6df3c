//! A secret and a large config that the cluster stores, and their rotation. Also stored and encrypted variables.

use std::path::Path;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

const FILE: &str = r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-u", "-m", "http.server", "-d", "/served", "80"]
    stop_signal: SIGKILL
    ports: ["8089:80"]
    secrets: [{ source: key, target: /served/index.html }]
    configs: [{ source: site, target: /served/site }]
    deploy: { replicas: 2 }
secrets:
  key: { external: true, name: shared_key }
configs:
  site: { external: true }
"#;
const HOSTS: [&str; 2] = ["h1", "h2"];
/// Size of the config in bytes; several Rows.
const SIZE: usize = 900 * 1024;

fn run(cluster: &Cluster, host: &str, folder: &Path, line: &str) -> String {
    let output = cluster.shell(host, folder, line);
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.stderr
}

/// Both hosts serve the secret.
fn expect_page(cluster: &Cluster, text: &str) {
    wait_for(&format!("both hosts serve `{text}`"), SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| cluster.page(host, 8089).as_deref() == Some(text))
    });
}

#[test]
fn stored_secret_reaches_containers_and_is_rotated() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.compose("vault", FILE);
    std::fs::write(folder.join("site"), "x".repeat(SIZE)).expect("the folder is ours");
    cluster.muster_in("h1", &folder, &["up"]).assert_exit(1, "muster secret create shared_key");

    run(&cluster, "h1", &folder, "printf first | MUSTER secret create shared_key");
    run(&cluster, "h1", &folder, "MUSTER configs create site site");
    let stored = || cluster.muster("h2", &["configs", "show", "site"]).stdout.len() == SIZE;
    wait_for("the config on the other host", SHORT_TIMEOUT, stored);
    run(&cluster, "h2", &folder, "MUSTER up --wait");
    expect_page(&cluster, "first");
    let url = format!("http://{}:8089/site", cluster.address("h1"));
    let site = cluster.exec("outside", &["curl", "-fsS", "-m", "5", &url]).stdout;
    assert_eq!(site.len(), SIZE);

    let output = run(&cluster, "h1", &folder, "printf second | MUSTER secret rotate shared_key");
    assert!(output.contains("app `vault` will be updated"), "{output}");
    expect_page(&cluster, "second");
    run(&cluster, "h1", &folder, "MUSTER rollback -p vault");
    expect_page(&cluster, "first");
}

#[test]
fn secret_variables_reach_containers_on_all_hosts() {
    let file = r#"services:
  page:
    image: busybox:1
    command: [sh, -c, "mkdir /www; echo -n $$DB_PASSWORD ${PW} $$(cat /site) > /www/index.html; exec httpd -f -h /www"]
    env_file: db.env
    healthcheck: { test: [CMD, test, "${PW}", "=", stored], interval: 1s }
    configs: [site]
    stop_signal: SIGKILL
    ports: [{ published: 8089, target: 80, mode: host }]
    deploy: { mode: global }
configs:
  site: { content: "key=${PW}" }
"#;
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("vault", file);
    for (name, text) in [
        ("db.env", include_str!("../../../src/sops/fixtures/dotenv.env")),
        ("key.txt", include_str!("../../../src/sops/fixtures/key.txt")),
    ] {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    }
    run(&cluster, "h1", &folder, "echo stored | MUSTER secret create --variable -p vault PW");
    run(&cluster, "h1", &folder, "SOPS_AGE_KEY_FILE=key.txt MUSTER up --wait");
    expect_page(&cluster, "correct-horse stored key=stored");

    let hook = "    post_start: [{ command: [sh, -c, 'echo wrong $$DB_PASSWORD; exit 1'] }]\n";
    for (line, expected) in
        [(hook, "wrong (secret)"), ("    entrypoint: ['--key=${PW}']\n", "--key=(secret)")]
    {
        cluster.compose(
            "vault",
            &file.replace("    healthcheck:", &format!("{line}    # healthcheck:")),
        );
        let failed = cluster.shell("h1", &folder, "SOPS_AGE_KEY_FILE=key.txt MUSTER up --wait");
        failed.assert_exit(1, expected);
        let output = failed.stderr;
        assert!(!output.contains("correct-horse") && !output.contains("=stored"), "{output}");
    }

    cluster.compose("vault", &file.replace("mkdir /www;", "echo uses $$DB_PASSWORD; mkdir /www;"));
    run(&cluster, "h1", &folder, "SOPS_AGE_KEY_FILE=key.txt MUSTER up --wait");
    run(&cluster, "h1", &folder, "MUSTER down -v -p vault");
    let logs = cluster.shell("h1", &folder, "MUSTER logs -p vault --previous").success();
    assert!(logs.contains("uses (secret)") && !logs.contains("correct-horse"), "{logs}");
}
