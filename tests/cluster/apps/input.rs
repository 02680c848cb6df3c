//! Compose files in the encodings that editors use. Invalid input gives one clear error and exit code 1, and changes
//! nothing.

use std::fs;

use crate::support::{Cluster, CommandOutput, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 2] = ["h1", "h2"];

/// An error that names each of `expected`, once, with exit code 1.
#[track_caller]
fn assert_refused(output: &CommandOutput, expected: &[&str]) {
    assert_eq!(output.code, 1, "{output:?}");
    let n_errors = output.stderr.lines().filter(|line| line.starts_with("error")).count();
    assert_eq!(n_errors, 1, "{}", output.stderr);
    for word in expected {
        assert!(output.stderr.contains(word), "`{word}` is not named: {}", output.stderr);
    }
    assert!(!output.stderr.contains("panicked"), "{}", output.stderr);
}

#[test]
fn utf_16_file_runs_and_dollar_in_env_file_is_reported() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    // PowerShell writes UTF-16 with a byte-order mark.
    let text = "services:\r\n  web:\r\n    image: busybox:1\r\n    command: sleep 100000\r\n    \
                stop_signal: SIGKILL\r\n    environment: {TITLE: \"Café\"}\r\n    env_file: db.env\r\n    \
                deploy: {replicas: 2}\r\n";
    let folder = cluster.folder("cafe");
    let units = std::iter::once(0xfeff).chain(text.encode_utf16());
    let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    fs::write(folder.join("compose.yaml"), bytes).expect("the folder is ours");
    fs::write(folder.join("db.env"), "PASSWORD=pass$word1\nLITERAL='pass$word1'\n")
        .expect("the folder is ours");
    let output = cluster.muster_in("h1", &folder, &["up"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert!(output.stderr.contains("variable `word1` is not set"), "{}", output.stderr);
    for host in HOSTS {
        let id = cluster.containers(host, "web").remove(0);
        let seen = cluster.docker(host, &["exec", &id, "env"]);
        for line in ["TITLE=Café", "PASSWORD=pass", "LITERAL=pass$word1"] {
            assert!(seen.lines().any(|one| one == line), "{host}: no `{line}` in {seen}");
        }
    }
}

#[test]
fn bad_input_changes_nothing() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    let good = "services:\n  one:\n    image: busybox:1\n    command: httpd -f -p 9000\n    stop_signal: SIGKILL\n    ports: [\"9000:9000\"]\n";
    let folder = cluster.up("h1", "good", good, &["--wait"]);
    let before = state(&cluster);

    let cases: [(&str, &str, &[&str]); 6] = [
        ("yaml", "services:\n  one:\n    image: [busybox\n", &["compose.yaml", "3"]),
        ("key", "services:\n  one:\n    image: busybox:1\n    imagee: x\n", &["imagee"]),
        ("image", "services:\n  one:\n    image: nosuch:1\n", &["nosuch:1"]),
        (
            "port",
            "services:\n  two:\n    image: busybox:1\n    command: sleep 9\n    ports: [\"9000:80\"]\n",
            &["9000", "good"],
        ),
        (
            "type",
            "services:\n  one:\n    image: busybox:1\n    deploy: { replicas: many }\n",
            &["replicas"],
        ),
        (
            "network",
            "services:\n  one:\n    image: busybox:1\n    networks: [nowhere]\n",
            &["nowhere"],
        ),
    ];
    for (app, text, expected) in cases {
        let folder = cluster.compose(app, text);
        assert_refused(&cluster.muster_in("h2", &folder, &["up"]), expected);
        assert_eq!(state(&cluster), before, "after the case `{app}`");
    }
    let empty = cluster.folder("empty");
    assert_refused(&cluster.muster_in("h1", &empty, &["up"]), &["compose.yaml"]);
    let gone = cluster.muster("h1", &["down", "-p", "nosuch"]);
    assert!(
        gone.code == 0 && gone.stderr.contains("nosuch"),
        "as `docker compose` has it: {gone:?}"
    );
    assert_refused(&cluster.muster_in("h1", &folder, &["scale", "two=3"]), &["two"]);
    assert_eq!(state(&cluster), before);
}

/// Everything that Docker has, and what muster knows.
fn state(cluster: &Cluster) -> Vec<String> {
    let list = |host: &str| {
        [["ps", "-aq"], ["volume", "ls"], ["network", "ls"]]
            .map(|command| cluster.docker(host, &command))
            .join("\n")
    };
    let mut state: Vec<String> = HOSTS.iter().map(|host| list(host)).collect();
    let known: serde_json::Value = cluster.muster("h1", &["ls", "--json"]).json();
    let apps = known.as_array().expect("a list of apps").iter();
    state.extend(apps.map(|app| format!("{} {}", app["app"], app["revision"])));
    state
}

#[test]
fn tokens_are_single_use_and_bound_to_their_cluster() {
    let cluster = Cluster::agents(3);
    cluster.muster("h1", &["cluster", "init"]).success();
    assert_refused(&cluster.muster("h2", &["cluster", "join", "not-a-token"]), &["token"]);

    let token = cluster.token();
    cluster.muster("h2", &["cluster", "join", &token]).success();
    cluster.await_alive("h1", 2);
    assert_refused(&cluster.muster("h3", &["cluster", "join", &token]), &["token"]);

    // A well-formed token with the wrong secret.
    let mut forged = cluster.token();
    let last = forged.pop().expect("a token is not empty");
    forged.push(if last == 'a' { 'b' } else { 'a' });
    assert_refused(&cluster.muster("h3", &["cluster", "join", &forged]), &["token"]);

    // The token's issuer is unreachable.
    let token = cluster.token();
    cluster.control(&["cut", "h3"]);
    let cut = cluster.muster("h3", &["cluster", "join", &token]);
    assert_refused(&cut, &["10.77.0.11"]);
    cluster.control(&["heal", "h3"]);
    assert_eq!(cluster.nodes("h1").len(), 2, "nobody came in");

    cluster.muster("h3", &["cluster", "join", &token]).success();
    cluster.await_alive("h1", 3);
    assert_refused(&cluster.muster("h3", &["cluster", "init"]), &["already"]);
}

#[test]
fn overlapping_pool_is_rejected_at_init_and_join() {
    let cluster = Cluster::agents(2);
    let route = |verb: &str, host: &str| {
        cluster.exec(host, &["ip", "route", verb, "10.212.0.0/16", "dev", "eth0"]).success();
    };
    route("add", "h1");
    let expected = ["10.208.0.0/12", "10.212.0.0/16", "eth0", "--pool"];
    assert_refused(&cluster.muster("h1", &["cluster", "init"]), &expected);
    assert_refused(
        &cluster.muster("h1", &["cluster", "init", "--pool", "127.0.0.0/8"]),
        &["127.0.0.0/8"],
    );
    cluster.muster("h1", &["cluster", "init", "--pool", "10.96.0.0/12"]).success();
    cluster.exec("h2", &["ip", "route", "add", "10.97.0.0/16", "dev", "eth0"]).success();
    let expected = ["10.96.0.0/12", "10.97.0.0/16", "muster access token create"];
    assert_refused(&cluster.muster("h2", &["cluster", "join", &cluster.token()]), &expected);
    assert_eq!(cluster.nodes("h1").len(), 1, "it is no member");
    cluster.exec("h2", &["ip", "route", "del", "10.97.0.0/16", "dev", "eth0"]).success();
    cluster.muster("h2", &["cluster", "join", &cluster.token()]).success();
    cluster.await_alive("h1", 2);
}

#[test]
fn host_port_conflict_is_detected_during_planning() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    let listen = "import socket, time; l = socket.create_server(('', 9000)); time.sleep(1000)";
    let folder = cluster.folder("other");
    cluster.spawn_in("h2", "other", &folder, &["python3", "-c", listen]);
    wait_for("a listener", SHORT_TIMEOUT, || {
        !cluster.exec("h2", &["ss", "-Hltn", "sport", "=", ":9000"]).stdout.trim().is_empty()
    });
    let file = |ports: &str| {
        format!(
            "services: {{one: {{image: 'busybox:1', command: sh -c 'httpd -p 80; exec httpd -f -p 81', \
             stop_signal: SIGKILL, ports: [{ports}]}}}}\n"
        )
    };
    let folder = cluster.compose("port", &file("'9000:80'"));
    for command in ["plan", "up"] {
        assert_refused(
            &cluster.muster_in("h1", &folder, &[command]),
            &["9000/tcp", "`h2`", "python3"],
        );
    }
    assert!(cluster.ps("h1", "port").is_none(), "nothing was stored");
    // The other host's address is accepted, but an address that no host has is not.
    let folder = cluster.compose("port", &file("'192.0.2.7:9002:80'"));
    for command in ["plan", "up"] {
        assert_refused(&cluster.muster_in("h1", &folder, &[command]), &["9002/tcp", "`192.0.2.7`"]);
    }
    let mapping = format!("'{}:9002:80'", cluster.address("h2"));
    let folder = cluster.compose("port", &file(&mapping));
    assert_eq!(cluster.muster_in("h1", &folder, &["plan"]).code, 2, "{mapping}");
    // Changing a port's target is no conflict, since we already hold the port.
    cluster.up("h1", "port", &file("'9001:80'"), &[]);
    cluster.up("h1", "port", &file("'9001:81'"), &[]);
}
