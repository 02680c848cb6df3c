//! `muster secret` and `muster configs`: their output with a fake agent, then real agents with a fake engine.

use std::io::Write;

use muster::api::client::Client;
use muster::model::{AppName, ServiceName};

use crate::access::operators::{Host, assert_ok, assert_refused, laptop};
use crate::exec::interactive::Terminal;
use crate::harness::{Cluster, Sandbox, check, isolated, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    secrets: [key]
    configs: [site]
secrets:
  key: {external: true, name: db_password}
configs:
  site: {external: true}
";

#[test]
fn number_of_hosts_that_stored_a_change_is_a_detail() {
    let cluster = Cluster::new(SHOP);
    let created = cluster.run_with_input("secret create db_password --verbose", "very secret");
    assert!(created.stderr.contains("the change is stored on 2 of 3 live hosts\n"), "{created:?}");
}

#[test]
fn secrets_are_listed_with_the_apps_that_use_them() {
    let cluster = Cluster::new(SHOP);
    let none = "no secrets; create one with `muster secret create NAME`\n";
    assert_eq!(cluster.run("secret ls").stderr, none);
    cluster.sandbox.write("site", "server {}\n");
    let stored = "secret `db_password` is stored\n";
    let create = "secret create db_password --label team=a";
    check(&cluster.run_with_input(create, "very secret"), 0, "", stored);
    let stored = "config `site` is stored\n";
    check(&cluster.run("configs create site site"), 0, "", stored);
    cluster.succeeds("up -q");
    let table = "\
NAME          SIZE   APPS   UPDATED                CREATED                LABELS
db_password   12B    shop   2027-01-15T08:00:00Z   2027-01-15T08:00:00Z   team=a
";
    check(&cluster.run("secret ls"), 0, table, "");
    check(&cluster.run("configs ls -q"), 0, "site\n", "");
    check(&cluster.run("configs show site"), 0, "server {}\n", "");
    let json = cluster.json("secret ls --json");
    assert_eq!(json.as_array().unwrap().len(), 1);
    assert_eq!(json[0]["name"], "db_password");
    assert_eq!(json[0]["apps"][0], "shop");
    assert!(!json.to_string().contains("dmVyeSBzZWNyZXQ"), "{json}");
    check(&cluster.run("configs rm site"), 0, "", "config `site` is removed\n");
}

#[test]
fn login_is_stored_per_registry_and_up_shares_the_docker_login() {
    let mut cluster = Cluster::new("services:\n  web: {image: \"ghcr.io/me/web:1\"}\n");
    let none = "no logins; add one with `muster image registry login REGISTRY`\n";
    assert_eq!(cluster.run("image registry ls").stderr, none);
    let login = "image registry login -u me --password-stdin https://registry.example:5000/v2/";
    let stored = "the login for `registry.example:5000` is stored\n";
    check(&cluster.run_with_input(login, "pw\n"), 0, "", stored);
    cluster.sandbox.write("docker/config.json", r#"{"auths": {"ghcr.io": {"auth": "bWU6cHc="}}}"#);
    let folder = cluster.sandbox.project().join("docker");
    cluster.sandbox.set("DOCKER_CONFIG", folder.to_str().unwrap());
    let shared = "stored your login for `ghcr.io` in the cluster";
    cluster.run("up").assert_exit(0, shared);
    assert!(!cluster.run("up").stderr.contains(shared), "it is there already");
    check(&cluster.run("image registry ls -q"), 0, "ghcr.io\nregistry.example:5000\n", "");
    let removed = "the login for `ghcr.io` was removed\n";
    check(&cluster.run("image registry logout ghcr.io"), 0, "", removed);
}

#[test]
fn rotation_shows_a_plan_and_updates_each_app() {
    let cluster = Cluster::new(SHOP);
    assert_ok(&cluster.run_with_input("secret create db_password", "one"));
    cluster.succeeds("up -q");
    let output = cluster.run_with_input("secret rotate db_password", "two");
    assert_ok(&output);
    let shown = [
        "app `shop` will be updated:",
        "its spec changed",
        "the new content of secret `db_password` is stored",
        "app `shop` is up after",
    ];
    let places = shown.map(|message| output.stderr.find(message));
    assert!(places.is_sorted() && places[0].is_some(), "{places:?}\n{}", output.stderr);
    let state = cluster.agent.state();
    let last = state.submitted.last().unwrap();
    assert_eq!(last.command, "secret rotate db_password");
    let file = &last.revision.deployments[&ServiceName::new("web")].container.files[1];
    assert_eq!((file.content.as_str(), file.secret), ("dHdv", true));
}

#[test]
fn typed_secret_is_not_echoed() {
    let cluster = Cluster::new(SHOP);
    let mut terminal = Terminal::run(&cluster, "MUSTER secret create db_password");
    terminal.await_screen("secret `db_password`: ");
    terminal.stdin.write_all(b"correct horse\n").unwrap();
    terminal.await_screen("code 0");
    let shown = terminal.screen();
    assert!(!shown.contains("horse"), "{shown}");
    terminal.expect_exit(0);
    let state = cluster.agent.state();
    let stored = state.stored.values().next().unwrap();
    assert_eq!(stored.content, "Y29ycmVjdCBob3JzZQ==");
}

#[test]
fn check_lists_required_external_resources() {
    let sandbox = Sandbox::with_file(SHOP);
    let ended = sandbox.succeeds("check");
    for message in ["the cluster must have secret `db_password`", "muster configs create site FILE"]
    {
        assert!(ended.stdout.contains(message), "{}", ended.stdout);
    }
}

/// Returns the contents of the files that the app has on a host, in base64.
fn contents(host: &Host) -> Vec<String> {
    let client = Client::new(host.sandbox.socket());
    let revision = host.runtime.block_on(client.revision(&AppName::from("shop")));
    let Ok(revision) = revision else { return Vec::new() };
    let files = &revision.deployments[&ServiceName::new("web")].container.files;
    files.iter().map(|file| file.content.clone()).collect()
}

#[test]
fn external_secret_reaches_the_app_but_not_viewers() {
    isolated(|| {
        let (one, two) = (Host::new(), Host::at(7401));
        for host in [&one, &two] {
            host.sandbox.write("compose.yaml", SHOP);
        }
        one.succeeds("cluster init --name one");
        two.join(&one, "--name two");

        let missing = "the cluster has no secret `db_password`";
        one.refuses("plan", missing);
        one.refuses("up", "run `muster configs create site FILE` to create it");
        assert_eq!(one.run("ls -q").stdout, "", "nothing was changed");
        assert_ok(&one.run_with_input("secret create db_password", "first"));
        assert_ok(&one.run_with_input("configs create site", "server {}"));
        let twice = one.run_with_input("secret create db_password", "x");
        assert_refused(&twice, 1, "secret `db_password` already exists");
        assert_refused(&one.run_with_input("secret create new", ""), 1, "is empty");
        one.refuses("secret create new /dev/zero", "larger than 500 KiB");

        // From the other host.
        let names = || two.run("secret ls -q").stdout + &two.run("configs ls -q").stdout;
        wait_until("both on the other host", || names() == "db_password\nsite\n");
        two.succeeds("up --no-monitor");
        assert_eq!(contents(&two), ["c2VydmVyIHt9", "Zmlyc3Q="]);
        assert_eq!(two.run("plan").code, 0, "nothing would change");
        two.refuses("secret rm db_password", "secret `db_password` is used by app `shop`");

        let output = two.run_with_input("secret rotate db_password --no-update", "second");
        output.assert_exit(0, "not updated to the new secret: `shop`");
        assert_eq!(contents(&two)[1], "Zmlyc3Q=");
        assert_eq!(two.run("plan").code, 2, "the next `up` takes the new one");
        assert_ok(&two.run_with_input("secret rotate db_password", "third"));
        assert_eq!(contents(&two)[1], "dGhpcmQ=");
        let history = two.run("history");
        assert!(history.stdout.contains("secret rotate db_password"), "{}", history.stdout);
        two.succeeds("rollback");
        assert_eq!(contents(&two)[1], "Zmlyc3Q=", "an old revision has its old content");

        let laptop = laptop();
        laptop.write("compose.yaml", SHOP);
        let invitation = one.token("access invite ben --role viewer");
        laptop.succeeds(&format!("context add look {invitation}"));
        check(&laptop.run("--context look secret ls -q"), 0, "db_password\n", "");
        assert_eq!(laptop.run("--context look plan").code, 2);
        laptop.write("content", "x");
        for command in ["create other content", "rm db_password", "rotate db_password content"] {
            let output = laptop.run(&format!("--context look secret {command}"));
            assert_refused(&output, 1, "which may not change anything");
        }

        two.succeeds("down");
        two.succeeds("secret rm db_password");
        wait_until("the removal on the other host", || one.run("secret ls -q").stdout.is_empty());
        let audit = two.run("access audit");
        for action in ["secret rotate db_password", "secret rm db_password"] {
            assert!(audit.stdout.contains(action), "{}", audit.stdout);
        }
        assert!(!audit.stdout.contains("third"), "{}", audit.stdout);
    });
}
