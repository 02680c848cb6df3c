//! `--yes`, `--dry-run`, `--json` and `--timeout` across commands. `src/cli/flags/table.rs` says which has which.

use serde_json::{Deserializer, Value, json};

use crate::access::operators::Host;
use crate::harness::{Cluster, Ended, check, isolated};

const SHOP: &str = "services: {web: {image: 'nginx:1.27', ports: ['8080:80']}}";

/// Returns the values on standard output, which must contain nothing else.
#[track_caller]
fn json_values(output: &Ended) -> Vec<Value> {
    let values = Deserializer::from_str(&output.stdout).into_iter().collect::<Result<_, _>>();
    values.unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

#[test]
fn dry_run_submits_no_revision() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.write("compose.yaml", &SHOP.replace("1.27", "1.28"));
    for (line, expected) in [
        ("stop", "would stop service `web`"),
        ("start", "would start service `web`"),
        ("restart web", "would restart service `web`"),
        ("kill", "would send the signal to service `web`"),
        ("pause", "would pause service `web`"),
        ("unpause", "would unpause service `web`"),
        ("rm --stop", "would remove the containers of service `web`"),
        ("down web", "would remove the containers of service `web`"),
        ("down -v -t 1", "remove"),
        ("scale web=3", "web/3"),
        ("create", "web/1"),
        ("up --yes", "web/1"),
        ("adopt --clean", "would remove the old containers of project `shop`"),
    ] {
        for line in [format!("{line} --dry-run"), format!("--dry-run {line}")] {
            let output = cluster.succeeds(&line);
            assert!(output.stdout.contains(expected), "{line}: {output:?}");
        }
        assert_eq!(json_values(&cluster.succeeds(&format!("{line} --dry-run --json"))).len(), 1);
        assert_eq!(cluster.agent.state().submitted.len(), 1, "{line}");
    }
}

#[test]
fn dry_run_of_a_removal_keeps_what_the_real_one_removes() {
    isolated(|| {
        let host = Host::initialized();
        host.write("value", "one");
        host.write("other", "two");
        host.write("shared.yaml", "middlewares: {login: {allow: [10.0.0.0/8]}}");
        let laptop = host.invite("anna");
        for setup in [
            "secret create key value",
            "configs create page value",
            "secret create --variable NAME value",
            "alert add own --command /bin/true --no-test",
            "cluster log-sink add disk file:///dev/null --no-test",
            "access grant shop ben viewer",
            "access token create -p shop",
            "ingress middleware add shared.yaml",
        ] {
            host.succeeds(&format!("{setup} --yes"));
        }
        for (machine, change, list) in [
            (&*host, "configs rotate page other", "configs show page"),
            (&host, "secret rm key", "secret ls"),
            (&host, "configs rm page", "configs ls"),
            (&host, "secret rm --variable NAME", "secret ls --variable"),
            (&host, "alert add own --command /bin/false --no-test", "alert ls"),
            (&host, "alert rm own", "alert ls"),
            (&host, "cluster log-sink rm disk", "cluster log-sink ls -q"),
            (&host, "access revoke shop ben", "access show shop"),
            (&host, "access token rm shop-ci", "access token ls"),
            (&host, "ingress middleware rm login", "ingress middleware ls"),
            (&host, "cluster ca rotate", "cluster ca --json"),
            (&laptop, "context rm lab", "context ls -q"),
            (&host, "access rm anna", "access ls"),
            (&host, "cluster leave", "host ls -q"),
        ] {
            let before = machine.succeeds(list).stdout;
            let preview = machine.succeeds(&format!("{change} --dry-run")).stdout;
            assert!(preview.starts_with("would "), "{change}: {preview}");
            assert!(machine.json(&format!("--dry-run {change} --json"))["would"][0].is_string());
            assert_eq!(machine.succeeds(list).stdout, before, "{change}");
            let done = machine.succeeds(&format!("{change} --yes --json"));
            assert_eq!(json_values(&done).len(), 1, "{change}");
            assert_ne!(machine.run(list).stdout, before, "{change}");
        }
    });
}

#[test]
fn dry_run_fails_for_something_that_does_not_exist() {
    isolated(|| {
        let host = Host::initialized();
        for line in [
            "secret rm key",
            "secret rotate key compose.yaml",
            "alert rm own",
            "access rm anna",
            "access token rm shop-ci",
            "cluster log-sink rm disk",
            "context rm lab",
            "dashboard revoke anna",
            "git rm shop",
            "git webhook rm /srv/shop.git",
            "image registry logout",
            "ingress certificate rm shop.example.com",
            "ingress middleware rm login",
            "network address rm 192.0.2.1",
        ] {
            host.run(&format!("{line} --dry-run")).assert_exit(1, "there is no ");
        }
    });
}

#[test]
fn command_without_a_dry_run_refuses_it() {
    let cluster = Cluster::new(SHOP);
    for line in ["--dry-run access invite anna", "access invite anna --dry-run"] {
        let output = cluster.run(line);
        output.assert_exit(2, "this command has no dry run");
        assert_eq!(output.stdout, "");
    }
}

#[test]
fn json_is_all_that_a_command_with_a_result_prints() {
    let cluster = Cluster::running_quietly(SHOP);
    assert_eq!(cluster.json("port web 80 --json"), json!({"host": "0.0.0.0", "port": 8080}));
    assert_eq!(cluster.json("config --services --json"), json!(["web"]));
    for line in [
        "version --short",
        "build",
        "push",
        "image prune",
        "context use --none",
        "host ls",
        "volume ls",
        "ps",
        "ls",
        "history",
        "check",
        "restart",
        "stop",
        "wait web",
        "down -t 1",
    ] {
        assert_eq!(json_values(&cluster.succeeds(&format!("{line} --json"))).len(), 1, "{line}");
    }
}

#[test]
fn command_without_json_output_says_so() {
    let output = Cluster::new(SHOP).run("completion bash --json");
    output.assert_exit(0, "ignoring `--json`: this command has no JSON output");
}

#[test]
fn timeout_ends_a_command_that_waits() {
    let cluster = Cluster::running_quietly(SHOP);
    let output = cluster.run("wait web --timeout 300ms");
    output.assert_exit(3, "timed out after");
    output.assert_exit(3, "the containers keep running");
    cluster.succeeds("pause --timeout 1m");
}

#[test]
fn host_forget_needs_a_confirmation() {
    let cluster = Cluster::new(SHOP);
    cluster.refuses("host forget gamma", "cannot ask for confirmation without a terminal");
    check(&cluster.run("host ls -q"), 0, "alpha\nbeta\ngamma\n", "");
    cluster.succeeds("host forget gamma --yes");
    check(&cluster.run("host ls -q"), 0, "alpha\nbeta\n", "");
}
