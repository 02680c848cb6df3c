//! Apps that are too large are refused before they are expanded: by the command line with little memory, and by the
//! agent for requests that no Compose file yields.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use crate::access::operators::Host;
use crate::harness::{Sandbox, isolated};

/// Returns a file with `count` services that have these keys, followed by `rest`. `PREVIOUS` is the service before.
fn services(count: usize, keys: &str, rest: &str) -> String {
    let one = |n: usize| {
        format!("  s{n}: {{image: a, {}}}\n", keys.replace("PREVIOUS", &format!("s{}", n - 1)))
    };
    format!("services:\n  s0: {{image: a}}\n{}{rest}\n", (1..=count).map(one).collect::<String>())
}

fn repeated(item: &str, count: usize) -> String {
    (0..count).map(|n| item.replace('#', &n.to_string())).collect::<Vec<_>>().join(", ")
}

#[test]
fn expansion_bomb_is_rejected_in_bounded_memory() {
    let sandbox = Sandbox::new();
    sandbox.write("big", &"a".repeat(1_024_000));
    sandbox.write("big.json", &format!("\"{}\"", "a".repeat(1_000_000)));
    sandbox.write("big.env", &repeated("A#=1\n", 50_000).replace(", ", ""));
    let long = "a".repeat(100_000);
    sandbox.write(".env", &format!("LONG={long}"));
    let config = "configs: {big: {file: big}}";
    let steps = format!("volumes: ['./big:/b:ro'], pre_start: [{}]", repeated("{command: a}", 500));
    let mounts = format!("volumes: [{}]", repeated("'data:/#'", 6));
    let of_replica = "volumes: {data: {name: 'data{{.Task.Slot}}'}}";
    let padded = "volumes: {data: {name: '{{.Task.Slot}}{{range 300}}a{{end}}'}}";
    for (file, message) in [
        (services(1, "deploy: {replicas: 2000000000}", ""), "at most 10000 replicas"),
        (services(1, "scale: 10001", ""), "at most 10000 replicas"),
        (services(6, "scale: 10000", ""), "at most 50000 replicas"),
        (services(6, "x-autoscale: {max: 10000, connections: 5}", ""), "at most 50000 replicas"),
        (services(500, "configs: [big]", config), "at most 64 MiB"),
        (services(500, "volumes: ['./big:/big:ro']", ""), "at most 64 MiB"),
        (services(500, "security_opt: ['seccomp=big.json']", ""), "at most 64 MiB"),
        (services(1, &steps, ""), "at most 64 MiB"),
        (services(500, "env_file: big.env", ""), "more than 64 MiB"),
        (format!("x-a: &a {long}\n{}", services(500, "user: *a", "")), "more than 32 MiB"),
        (services(500, "extends: a", &format!("  a: {{user: {long}}}")), "more than 32 MiB"),
        (services(500, "environment: [LONG]", ""), "more than 32 MiB"),
        (services(500, "expose: ['1-65535']", ""), "at most 1000000 values"),
        (services(500, "volumes_from: [PREVIOUS]", ""), "volumes of at most 32 others"),
        (services(1, "scale: 9000, configs: [big]", config), "at most 8 GiB"),
        (services(1, &format!("scale: 9000, {mounts}"), of_replica), "at most 50000 mounts"),
        (services(1, &mounts, padded), "at most 255 bytes"),
        (services(500, "hostname: '{{range 999}}{{$.Task.Slot}}{{end}}', scale: 9", ""), "256 MiB"),
    ] {
        sandbox.write("compose.yaml", &file);
        // Both commands translate in the same way, so `plan` only gets some of the files.
        let is_planned = ["at most 10000 replicas", "at most 64 MiB"].contains(&message);
        for command in ["check"].into_iter().chain(is_planned.then_some("plan")) {
            let child = sandbox.run_by("prlimit", &["--data=200000000"], command).spawn().unwrap();
            let output = sandbox.end_of(child);
            let text = format!("{} {}", output.stdout, output.stderr);
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(output.code == 1 && text.contains(message), "{command}, {message}: {text}");
        }
    }
}

/// Quadratic work would take minutes for these.
#[test]
fn long_label_and_unclosed_templates_are_checked_in_bounded_time() {
    let sandbox = Sandbox::new();
    for keys in [
        format!("labels: [caddy=a.test, caddy{}=a]", ".handle".repeat(100_000)),
        format!("hostname: '{}'", "{{".repeat(400_000)),
        format!("hostname: '{}.Task.Slot}}}}'", "{{".repeat(400_000)),
    ] {
        sandbox.write("compose.yaml", &services(1, &keys, ""));
        let caps = ["--data=200000000", "--cpu=20"];
        // The output repeats the value, which is more than a pipe holds.
        let output = sandbox.run_by("prlimit", &caps, "check").output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{}", &keys[..30]);
    }
}

/// Returns the whole response to a request on the socket.
fn post(host: &Host, path: &str, body: &Value) -> String {
    let (mut stream, body) =
        (UnixStream::connect(host.sandbox.socket()).unwrap(), body.to_string());
    let head = format!("POST {path} HTTP/1.0\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all((head + &body).as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn agent_checks_requests_itself() {
    isolated(|| {
        let host = Host::initialized();
        host.sandbox.write("big", &"a".repeat(100_000));
        host.succeeds("configs create big big");
        let web = json!({
            "replicas": {"count": 1}, "container": {"image": "nginx:1.27"}, "restart": "always",
            "update": {"parallelism": 1, "delay_ms": 0},
        });
        let stored = json!({"target": "/a", "content": "", "mode": 0, "external": "big"});
        let files = json!({"image": "nginx:1.27", "files": vec![stored; 10_000]});
        for (key, value, message) in [
            ("replicas", json!({"count": 2_000_000_000}), "at most 10000 replicas"),
            ("container", files, "at most 64 MiB"),
            ("unknown", json!(vec![[0]; 130_000]), "125000 lists and mappings"),
        ] {
            let mut web = web.clone();
            web[key] = value;
            let revision = json!({
                "app": "shop", "sequence": 0, "intent": "run", "deployments": {"web": web},
                "origin": {"host": "", "command": "up", "at": 0},
            });
            let submit = json!({"revision": revision, "expected": null, "command": "up"});
            for (path, body) in [("/v1/plan", &revision), ("/v1/submit", &submit)] {
                let response = post(&host, path, body);
                assert!(response.contains(" 400 ") && response.contains(message), "{response}");
            }
        }
        let never: Value =
            (0..1_000).map(|n| json!({"cron": format!("{} {} 30 2 *", n % 60, n / 60)})).collect();
        let revision = json!({
            "app": "shop", "sequence": 0, "intent": "run",
            "jobs": {"job": {"deployment": web, "schedule": never}},
            "origin": {"host": "", "command": "up", "at": 0},
        });
        let submit = json!({"revision": revision, "expected": null, "command": "up"});
        for (path, body) in [("/v1/plan", &revision), ("/v1/submit", &submit)] {
            let response = post(&host, path, body);
            assert!(response.contains(" 400 ") && response.contains("never due"), "{response}");
        }
        host.refuses("ps", "no app `shop`");
    });
}
