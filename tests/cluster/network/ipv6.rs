//! IPv6 for containers, in a cluster whose hosts have no IPv4 addresses.

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

/// Each server answers with its client's address. `both` has its default route on either of its networks.
const FILE: &str = r#"
x-client: &client
  image: busybox:1
  command: sleep 100000
  stop_signal: SIGKILL
  deploy: { placement: { constraints: [node.hostname==h1] } }
x-server: &server
  <<: *client
  command:
    - sh
    - -c
    - |
      mkdir -p /tmp/cgi-bin; cd /tmp
      printf '#!/bin/sh\necho; echo $$REMOTE_ADDR' >cgi-bin/who; chmod +x cgi-bin/who
      exec httpd -f
  deploy: { placement: { constraints: [node.hostname==h2] } }
services:
  server: { <<: *server, networks: [front], ports: ["8080:80"] }
  store: { <<: *server, networks: [back] }
  plain: { <<: *server }
  far: { <<: *client, networks: [front] }
  near: { <<: *server, networks: [front] }
  both: { <<: *client, networks: [front, back, default] }
  inner: { <<: *client, networks: [back] }
networks:
  front: { enable_ipv6: true }
  back: { enable_ipv6: true, internal: true }
"#;

const OUTSIDE: &str = "2001:db8::1";
/// Prefix of the addresses of containers and services.
const POOL: &str = "fd6d:7573:";

fn address_of(host: &str) -> String {
    format!("2001:db8::1{}", &host[1..])
}

/// Replaces the IPv4 addresses of the hosts with IPv6 addresses.
fn only_ipv6(cluster: &Cluster) {
    let add = |device: &str, address: &str| {
        format!(
            "sysctl -qw net.ipv6.conf.{device}.disable_ipv6=0
            ip address add {address}/64 dev {device} nodad"
        )
    };
    cluster.exec("outside", &["sh", "-ec", &add("lab0", OUTSIDE)]).success();
    for host in cluster.hosts() {
        let add = add("eth0", &address_of(&host));
        let script =
            format!("ip -4 address flush dev eth0; {add}; ip route add default via {OUTSIDE}");
        cluster.exec(&host, &["sh", "-ec", &script]).success();
    }
}

/// Runs a shell command in the container of a service. Returns its output if it succeeds.
fn exec_in(cluster: &Cluster, (host, service): (&str, &str), command: &str) -> Option<String> {
    let container = &cluster.containers(host, service)[0];
    let output = cluster.exec(host, &["docker", "exec", container, "sh", "-c", command]);
    (output.code == 0).then(|| output.stdout.trim().to_owned())
}

/// Returns the IPv6 address of a name, as a container resolves it.
fn resolve(cluster: &Cluster, client: (&str, &str), name: &str) -> Option<String> {
    let found = exec_in(cluster, client, &format!("nslookup -type=AAAA {name}."))?;
    found.split_whitespace().find(|word| word.starts_with(POOL)).map(str::to_owned)
}

/// Returns the address that a server sees, or `None` if the client cannot connect.
fn source_address(
    cluster: &Cluster,
    (host, service): (&str, &str),
    server: &str,
) -> Option<String> {
    let container = &cluster.containers(host, service)[0];
    let pid = cluster.docker(host, &["inspect", "-f", "{{.State.Pid}}", container]);
    let url = format!("http://{server}/cgi-bin/who");
    let output =
        cluster.exec(host, &["nsenter", "-t", &pid, "-n", "curl", "-fsS", "-m", "5", &url]);
    (output.code == 0).then(|| output.stdout.trim().trim_matches(['[', ']']).to_owned())
}

#[test]
fn containers_use_ipv6_across_hosts_that_have_no_ipv4() {
    let cluster = Cluster::agents(2);
    only_ipv6(&cluster);
    cluster.init_and_join(&[]);
    let shown: Vec<_> =
        cluster.nodes("h1").iter().map(|node| node.address.ip().to_string()).collect();
    assert_eq!(shown, [address_of("h1"), address_of("h2")]);
    cluster.load("h1", &["busybox:1"]);
    let up = cluster.muster_in("h1", &cluster.compose("six", FILE), &["up"]);
    assert!(up.code == 0 && !up.stderr.contains("IPv6"), "{up:?}");
    let (far, both, inner) = (("h1", "far"), ("h1", "both"), ("h1", "inner"));
    let address = |name: &str| resolve(&cluster, both, name).unwrap_or_else(|| panic!("{name}"));
    let url = |name: &str| format!("[{}]", address(name));

    // Service addresses and replicas, from another host, the same bridge, and the replica itself.
    wait_for("a connection over IPv6", SHORT_TIMEOUT, || {
        source_address(&cluster, far, &url("server")).is_some()
    });
    for name in ["server", "server-1"] {
        assert_eq!(source_address(&cluster, far, &url(name)), Some(address("far-1")), "{name}");
        assert_eq!(
            source_address(&cluster, ("h2", "near"), &url(name)),
            Some(address("near-1")),
            "{name}"
        );
        assert!(source_address(&cluster, ("h2", "server"), &url(name)).is_some(), "{name}");
        assert_eq!(
            source_address(&cluster, inner, &url(name)),
            None,
            "{name} is on another network"
        );
    }
    for (server, peer) in [("server", far), ("store", inner)] {
        assert_eq!(
            source_address(&cluster, both, &url(server)),
            resolve(&cluster, peer, "both-1"),
            "{server}"
        );
    }
    assert_eq!(resolve(&cluster, both, "plain"), None, "its network has no IPv6");
    assert!(
        exec_in(&cluster, both, "ping -c 1 -W 3 $(nslookup -type=A plain-1. | grep -o '10\\..*')")
            .is_some(),
        "IPv4 works too"
    );
    for host in cluster.hosts() {
        let alive = cluster.exec(&host, &["nft", "list", "set", "ip", "muster", "agent_alive"]);
        assert!(alive.success().contains("elements"), "the rules of {host} see its agent");
    }

    // Outside clients keep their address through any host. Hosts and containers reach the port, too.
    for host in cluster.hosts() {
        let at = format!("[{}]:8080", address_of(&host));
        let fetch = |from: &str| {
            let url = format!("http://{at}/cgi-bin/who");
            cluster.exec(from, &["curl", "-fsS", "-m", "5", &url]).success()
        };
        assert_eq!(fetch("outside"), format!("[{OUTSIDE}]"), "through {host}");
        assert!(!fetch("h1").is_empty() && !fetch("h2").is_empty());
        assert!(source_address(&cluster, far, &at).is_some(), "through {host}");
    }
    let ping = format!("ping -c 1 -W 3 {OUTSIDE}");
    assert!(exec_in(&cluster, far, &ping).is_some(), "containers reach the outside");
    assert_eq!(exec_in(&cluster, inner, &ping), None, "except on an internal network");
    let route = ["ip", "route", "add", "fd6d:7573::/32", "via", &address_of("h2")];
    cluster.exec("outside", &route).success();
    let direct =
        cluster.exec("outside", &["curl", "-m", "2", &format!("http://{}/", url("near-1"))]);
    assert_ne!(direct.code, 0, "only published ports are open");

    cluster.muster("h1", &["down", "-p", "six"]).success();
    wait_for("the rules and routes are removed", LONG_TIMEOUT, || {
        let left = "nft list tables ip6 | grep muster; ip -6 route show table all proto 77";
        cluster.hosts().iter().all(|host| cluster.exec(host, &["sh", "-c", left]).stdout.is_empty())
    });
}
