//! DNS across hosts: `hostname`, `container_name`, Docker Compose's container names, `resolv.conf` options, and host
//! resolvers that change at runtime.

use std::path::Path;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// A database on the second host, and two clients of it on the first.
const FILE: &str = r#"services:
  postgres:
    image: python:3.11-slim
    hostname: db
    container_name: shop-database
    command: ["python3", "-m", "http.server", "80"]
    stop_signal: SIGKILL
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  plain: &client
    image: python:3.11-slim
    command: sleep 100000
    stop_signal: SIGKILL
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
  dotted: { <<: *client, dns_opt: ["ndots:1"] }
"#;

const HOST_DNS: &str = r#"services:
  dns:
    image: python:3.11-slim
    network_mode: host
    command: python3 -m http.server 53
    stop_signal: SIGKILL
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
"#;

const IDLE_APP: &str =
    "services: { web: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL } }";

/// A name server that gives every name one address.
const SERVER: &str = r"import socket, sys
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 53))
print('listens', flush=True)
while True:
    asked, client = server.recvfrom(512)
    end = asked.index(b'\0', 12) + 5
    record = b'\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4' + socket.inet_aton(sys.argv[2])
    found = [record] if asked[end - 4:end - 2] == b'\0\1' else []
    head = asked[:2] + b'\x81\x80\0\1\0' + bytes([len(found)]) + bytes(4)
    server.sendto(head + asked[12:end] + b''.join(found), client)
";

fn name_server(cluster: &Cluster, host: &str, answer: &str) -> String {
    let address = cluster.address(host);
    let command = ["python3", "-c", SERVER, &address, answer];
    cluster.spawn_in(host, "name-server", Path::new("/"), &command);
    wait_for("it listens", SHORT_TIMEOUT, || {
        cluster.output_of(host, "name-server").contains("listens")
    });
    address
}

#[test]
fn compose_and_external_names_resolve() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "names", FILE, &[]);
    let in_client = |client: &str, script: &str, argument: &str| {
        let command = ["exec", "-T", client, "python3", "-c", script, argument];
        cluster.muster_in("h1", &folder, &command)
    };

    let fetch = "import sys, urllib.request as r; r.urlopen(f'http://{sys.argv[1]}/', timeout=5)";
    for client in ["plain", "dotted"] {
        for name in ["postgres", "db", "shop-database", "names-postgres-1", "postgres.names"] {
            let output = in_client(client, fetch, name);
            assert_eq!(output.code, 0, "`{client}` does not reach `{name}`: {}", output.stderr);
        }
    }

    // A DNS server with the host's network gets port 53, beside the resolver.
    cluster.up("h1", "filter", HOST_DNS, &[]);
    assert_eq!(in_client("plain", fetch, "postgres").code, 0);
    cluster.muster("h1", &["down", "-p", "filter"]).success();
    // So does a program that was there before the agent.
    cluster.control(&["stop", "h1", "agent", "TERM"]);
    cluster.spawn_in("h1", "other", Path::new("/"), &["python3", "-c", SERVER, "", "192.0.2.9"]);
    wait_for("it listens", SHORT_TIMEOUT, || cluster.output_of("h1", "other").contains("listens"));
    cluster.start_agent("h1");
    wait_for("names resolve", SHORT_TIMEOUT, || in_client("plain", fetch, "postgres").code == 0);

    let one = name_server(&cluster, "outside", "192.0.2.1");
    let two = name_server(&cluster, "h2", "192.0.2.2");
    let look_up = "import socket, sys; print(socket.gethostbyname(sys.argv[1]))";
    let changes = [
        // The lab's initial configuration.
        ("start", String::new(), "192.0.2.1"),
        (
            "rename",
            format!("echo nameserver {two} >/etc/new && mv /etc/new /etc/resolv.conf"),
            "192.0.2.2",
        ),
        (
            "link",
            format!(
                "echo nameserver {one} >/run/resolv.conf && ln -sf /run/resolv.conf /etc/resolv.conf"
            ),
            "192.0.2.1",
        ),
        ("write", format!("echo nameserver {two} >/run/resolv.conf"), "192.0.2.2"),
    ];
    for (change, line, expected) in changes {
        cluster.exec("h1", &["sh", "-c", &line]).success();
        for client in ["plain", "dotted"] {
            let mut n = 0;
            wait_for(
                &format!("{client} asks the new resolver after `{change}`"),
                SHORT_TIMEOUT,
                || {
                    // Use each name only once, because answers are cached.
                    n += 1;
                    let name = format!("{change}-{n}.example.org");
                    in_client(client, look_up, &name).stdout.trim() == expected
                },
            );
        }
    }
}

#[test]
fn interim_resolver_keeps_the_upstreams_if_resolv_conf_is_empty() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    name_server(&cluster, "outside", "192.0.2.1");
    cluster.up("h1", "shop", IDLE_APP, &[]);
    cluster.exec("h1", &["sh", "-c", ": >/etc/resolv.conf"]).success();
    cluster.control(&["stop", "h1", "agent"]);
    let answer = cluster.docker_exec("h1", "web", "nslookup -type=a www.example.org");
    assert!(answer.contains("192.0.2.1"), "{answer}");
}

#[test]
fn names_resolve_between_two_agents() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    cluster.up("h1", "shop", IDLE_APP, &[]);
    cluster.up("h1", "blog", IDLE_APP, &[]);
    let shell = |line: &str| cluster.exec("h1", &["sh", "-c", line]);
    let client = shell("docker ps -q --filter label=muster.app=shop").success();
    let look_up = |name: &str| {
        shell(&format!("docker exec {} nslookup -type=a {name}", client.trim())).stdout
    };
    let answers = || ["web.shop.internal", "web.blog.internal"].map(look_up);
    let interim = || shell("pgrep -fx -U 65531 'muster interim-resolver'").stdout;
    let await_exit =
        || wait_for("the interim resolver exits", SHORT_TIMEOUT, || interim().is_empty());
    let expected = answers();
    assert!(expected[0].contains("Name:") && expected[1].contains("NXDOMAIN"), "{expected:?}");

    cluster.control(&["stop", "h1", "agent"]);
    assert_eq!(interim().lines().count(), 1);
    assert_eq!(answers(), expected);
    cluster.start_agent("h1");
    await_exit();
    assert_eq!(answers(), expected);
    assert_eq!(shell("ss -Hlun sport = 7453").success(), "", "the resolver left port 53");

    // Like an older agent, which opens the state and then needs the port.
    cluster.control(&["stop", "h1", "agent"]);
    assert_eq!(answers(), expected);
    shell("cat /var/lib/muster/state/lock").success();
    await_exit();
}

const INTERNAL_APP: &str = "services:
  inside: &idle { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, networks: [back] }
  own-server: { <<: *idle, dns: [10.77.0.1] }
  both: { <<: *idle, networks: [back, default] }
networks: { back: { internal: true } }
";

#[test]
fn internal_networks_cannot_resolve_external_names() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    name_server(&cluster, "outside", "192.0.2.1");
    cluster.up("h1", "shop", INTERNAL_APP, &[]);
    let look_up = |service: &str, name: &str| {
        cluster.docker_exec("h1", service, &format!("nslookup -type=a {name} || true"))
    };
    assert!(look_up("both", "secret.example.org").contains("192.0.2.1"));
    for service in ["inside", "own-server"] {
        assert!(look_up(service, "both.shop.internal").contains("Name:"), "{service}");
        let answer = look_up(service, "secret.example.org");
        assert!(!answer.contains("192.0.2.1"), "{service}: {answer}");
    }
}
