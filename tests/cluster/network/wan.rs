//! One cluster across home, office and cloud: NAT routers, changing addresses and slow links.

use std::path::Path;

use muster::api::{Liveness, Node};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const IMAGE: &str = "busybox:1";

/// Returns a Compose file with an idle container `on-HOST` on each of the hosts.
fn idle_on(hosts: &[&str]) -> String {
    let service = |host: &&str| {
        format!(
            "  on-{host}:\n    image: {IMAGE}\n    command: sleep 100000\n    stop_signal: SIGKILL\n    \
             deploy: {{ placement: {{ constraints: [node.hostname=={host}] }} }}\n"
        )
    };
    format!("services:\n{}", hosts.iter().map(service).collect::<String>())
}

/// A TCP connection under load between containers on two hosts.
struct Stream<'c> {
    cluster: &'c Cluster,
    from: &'static str,
}

impl<'c> Stream<'c> {
    /// Only h1 has the image, so it also has to get to the other hosts.
    fn start(cluster: &'c Cluster, from: &'static str, to: &'static str) -> Self {
        cluster.load("h1", &[IMAGE]);
        cluster.up("h1", "pair", &idle_on(&[from, to]), &[]);
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/support/echo.py");
        let inspect = |host: &str, format: &str| {
            let container = &cluster.containers(host, &format!("on-{host}"))[0];
            cluster.docker(host, &["inspect", "-f", format, container])
        };
        let spawn = |host: &str, arguments: &[&str]| {
            let pid = inspect(host, "{{.State.Pid}}");
            let command = [&["nsenter", "-t", &pid, "-n", "python3", script], arguments].concat();
            cluster.spawn_in(host, "echo", Path::new("/"), &command);
        };
        spawn(to, &["serve"]);
        wait_for("the server", SHORT_TIMEOUT, || {
            cluster.output_of(to, "echo").contains("listening")
        });
        spawn(
            from,
            &["talk", &inspect(to, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")],
        );
        let stream = Self { cluster, from };
        stream.await_progress();
        stream
    }

    /// Waits until more data has made the round trip on the same connection.
    #[track_caller]
    fn await_progress(&self) {
        let output = || self.cluster.output_of(self.from, "echo");
        let before = output().lines().count();
        wait_for("the connection carries data", LONG_TIMEOUT, || {
            assert!(self.cluster.is_running(self.from, "echo"), "it broke: {}", output());
            output().lines().count() > before + 1
        });
    }
}

#[track_caller]
/// Returns `from`'s view of a host, waiting for a recent join to propagate.
fn node(cluster: &Cluster, from: &str, name: &str) -> Node {
    let mut found = None;
    wait_for(&format!("{from} lists {name}"), LONG_TIMEOUT, || {
        found = cluster.nodes(from).into_iter().find(|node| node.name == name);
        found.is_some()
    });
    found.expect("the wait has succeeded")
}

/// Waits until the path between two hosts is `direct` or `via HOST` in both directions.
#[track_caller]
fn await_path(cluster: &Cluster, (a, b): (&str, &str), expected: &str) {
    let path = |from, to| {
        let route = node(cluster, from, to).route?;
        Some(route.via.map_or("direct".to_owned(), |via| format!("via {via}")))
    };
    wait_for(&format!("the path between {a} and {b} is {expected}"), LONG_TIMEOUT, || {
        [path(a, b), path(b, a)].iter().all(|path| path.as_deref() == Some(expected))
    });
}

/// Waits until `from` sends its packets for `to` directly to an IP address.
#[track_caller]
fn await_hop(cluster: &Cluster, (from, to): (&str, &str), ip: &str) {
    wait_for(&format!("{from} sends to {to} at {ip}"), LONG_TIMEOUT, || {
        let address = node(cluster, from, to).route.and_then(|route| route.address);
        address.is_some_and(|address| address.ip().to_string() == ip)
    });
}

/// Waits until `from` shows an IP address for `of`.
#[track_caller]
fn await_address(cluster: &Cluster, (from, of): (&str, &str), ip: &str) {
    wait_for(&format!("{from} shows {of} at {ip}"), LONG_TIMEOUT, || {
        let node = node(cluster, from, of);
        node.address.ip().to_string() == ip && node.liveness == Liveness::Alive
    });
}

/// Returns the output of `doctor --network` with single spaces, since its tables wrap.
fn doctor(cluster: &Cluster, host: &str) -> String {
    let output = cluster.muster(host, &["doctor", "--network", "--verbose"]).stdout;
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Gives a host on the switch another address, as a new lease would.
fn renumber(cluster: &Cluster, host: &str, last: u8) -> String {
    let router = cluster.address("outside");
    let address = format!("{}.{last}", router.trim_end_matches(".1"));
    let script = format!(
        "ip -4 address flush dev eth0; ip address add {address}/24 dev eth0
        ip route add default via {router}"
    );
    cluster.exec(host, &["sh", "-ec", &script]).success();
    address
}

#[test]
fn hosts_stay_connected_through_every_nat_type() {
    let cluster = Cluster::agents(4);
    cluster.routers(&["connect", "r1", "port-restricted"]);
    cluster.routers(&["connect", "r2", "symmetric"]);
    for (router, host) in [("r1", "h2"), ("r1", "h3"), ("r2", "h4")] {
        cluster.routers(&["attach", router, host]);
    }
    cluster.routers(&["exec", "r2", "ip", "link", "set", "wan", "mtu", "1280"]);
    cluster.exec("outside", &["ip", "link", "set", "r2", "mtu", "1280"]).success();
    cluster.init_and_join(&[]);
    let homes = ("h2", "h4");
    await_hop(&cluster, ("h2", "h3"), "192.168.1.13");
    await_path(&cluster, homes, "via h1");
    let stream = Stream::start(&cluster, "h4", "h2");

    let unwrapped = cluster.exec("h1", &["cat", "/sys/class/net/muster1/statistics/rx_bytes"]);
    assert_eq!(unwrapped.success(), "0", "the relay does not decrypt the packets");
    let shown = cluster.muster("h2", &["host", "ls"]);
    assert!(shown.stdout.contains("via h1") && shown.stderr.contains("doctor"), "{shown:?}");
    let report = doctor(&cluster, "h1");
    for message in ["between `h2` and `h4` is relayed by `h1`", "forward UDP port 7400", "direct, "]
    {
        assert!(report.contains(message), "{report}");
    }

    // Each reconnect also changes the router's address and clears its mappings.
    let address = cluster.routers(&["connect", "r2", "port-restricted"]);
    await_hop(&cluster, homes, &address);
    await_address(&cluster, homes, &address);
    stream.await_progress();
    for (command, path) in [("block", "via h1"), ("unblock", "direct")] {
        cluster.routers(&[command, "r1", "r2"]);
        await_path(&cluster, homes, path);
        stream.await_progress();
    }
    for kind in ["restricted", "full-cone"] {
        cluster.routers(&["connect", "r1", "symmetric"]);
        let address = cluster.routers(&["connect", "r2", kind]);
        await_hop(&cluster, homes, &address);
        stream.await_progress();
    }
}

#[test]
fn port_mapping_makes_the_path_direct() {
    let cluster = Cluster::bare(4);
    for (router, host) in [("r1", "h2"), ("r2", "h3"), ("r3", "h4")] {
        cluster.routers(&["connect", router, "symmetric"]);
        cluster.routers(&["attach", router, host]);
    }
    for (router, protocol) in [("r1", "pcp"), ("r2", "upnp"), ("r3", "pcp")] {
        cluster.routers(&["offer", router, protocol]);
    }
    ["h1", "h2", "h3"].iter().for_each(|host| cluster.start_agent(host));
    cluster.start_agent_with("h4", &["--no-port-mapping"]);
    cluster.init_and_join(&[]);
    for pair in [("h2", "h4"), ("h3", "h4"), ("h2", "h3")] {
        await_path(&cluster, pair, "direct");
    }
    for (router, forwards) in [("r1", true), ("r2", true), ("r3", false)] {
        let list = ["exec", router, "nft", "list", "chain", "inet", "router", "requested_in"];
        let rules = cluster.routers(&list);
        assert_eq!(rules.contains(":7400"), forwards, "{rules}");
    }
}

#[test]
fn address_change_keeps_membership_and_connections() {
    let cluster = Cluster::form(3);
    let stream = Stream::start(&cluster, "h2", "h3");
    for (host, last) in [("h2", 72), ("h3", 73)] {
        let address = renumber(&cluster, host, last);
        stream.await_progress();
        await_address(&cluster, ("h1", host), &address);
    }

    // Of the addresses that h2 knows, only that of h1 is still valid when it returns.
    cluster.control(&["stop", "h2", "agent", "KILL"]);
    let (own, other) = (renumber(&cluster, "h2", 82), renumber(&cluster, "h3", 83));
    cluster.start_agent("h2");
    await_hop(&cluster, ("h2", "h3"), &other);
    await_address(&cluster, ("h3", "h2"), &own);
    stream.await_progress();
}

#[test]
fn host_is_found_by_dns_when_all_addresses_are_stale() {
    let cluster = Cluster::agents(2);
    let publish = |address: &str| {
        let script =
            format!("sed -i /home.test/d /etc/hosts; echo {address} home.test >>/etc/hosts");
        for host in cluster.hosts() {
            cluster.exec(&host, &["sh", "-ec", &script]).success();
        }
    };
    let refused = cluster.muster("h1", &["cluster", "init", "--advertise", "home.test"]);
    refused.assert_exit(1, "cannot resolve `home.test");
    publish(&cluster.address("h1"));
    cluster.init_and_join(&["--advertise", "home.test"]);
    await_path(&cluster, ("h1", "h2"), "direct");
    cluster.control(&["stop", "h2", "agent", "KILL"]);
    let address = renumber(&cluster, "h1", 71);
    renumber(&cluster, "h2", 72);
    publish(&address);
    cluster.start_agent("h2");
    await_hop(&cluster, ("h2", "h1"), &address);
    await_address(&cluster, ("h2", "h1"), &address);
}

#[test]
fn direct_overlay_tracks_addresses_and_up_warns_of_unreachable_hosts() {
    let cluster = Cluster::agents(3);
    cluster.init_and_join(&["--overlay", "direct"]);
    let stream = Stream::start(&cluster, "h2", "h3");
    let address = renumber(&cluster, "h3", 73);
    await_address(&cluster, ("h2", "h3"), &address);
    stream.await_progress();

    let up = || cluster.muster_in("h1", &cluster.folder("pair"), &["up"]).stderr;
    let warning = "`on-h2` on `h2` and `on-h3` on `h3` cannot reach each other";
    cluster.control(&["partition", "h2", "h3"]);
    wait_for("`up` warns", LONG_TIMEOUT, || up().contains(warning));
    cluster.control(&["rejoin", "h2", "h3"]);
    wait_for("`up` no longer warns", LONG_TIMEOUT, || !up().contains(warning));
}

/// Spreading by zone would sometimes skip h3, which is briefly suspect after each lost probe.
const NAMED_PAGES: &str = r#"
services:
  web:
    image: busybox:1
    command: sh -c 'echo $$HOST >/tmp/index.html; exec httpd -f -h /tmp'
    environment: { HOST: "{{.Node.Hostname}}" }
    stop_signal: SIGKILL
    ports: ["8080:80"]
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1, constraints: [node.hostname != h1] } }
"#;

#[test]
fn host_on_a_slow_link_gets_its_own_zone_until_a_faster_one_appears() {
    let cluster = Cluster::agents(3);
    cluster.routers(&["line", "h3", "150", "3"]);
    cluster.init_and_join(&[]);
    let zones =
        |host: &str| cluster.nodes(host).into_iter().map(|node| node.zone).collect::<Vec<_>>();
    for host in cluster.hosts() {
        wait_for(
            "two zones",
            LONG_TIMEOUT,
            || matches!(&zones(&host)[..], [Some(a), Some(b), Some(far)] if a == b && a != far),
        );
    }
    cluster.load_everywhere(&[IMAGE]);
    cluster.up("h1", "zones", NAMED_PAGES, &[]);
    assert_eq!(cluster.containers("h3", "web").len(), 1, "one replica in each zone");
    let near = cluster.spread(&["h1", "h2"], "web").into_keys().next().expect("the other one");
    let only = |host: &str| {
        (0..12).all(|_| cluster.page("h1", 8080).is_some_and(|page| page.trim() == host))
    };
    wait_for("only the nearby replica answers", LONG_TIMEOUT, || only(&near));
    cluster.docker(&near, &["stop", &cluster.containers(&near, "web")[0]]);
    wait_for("the distant replica takes over", LONG_TIMEOUT, || {
        cluster.page("h1", 8080).is_some_and(|page| page.trim() == "h3")
    });
    let report = doctor(&cluster, "h1");
    assert!(
        report.contains("round-trip time from `h3` to `h1` is") && report.contains("one zone"),
        "{report}"
    );

    for host in cluster.hosts() {
        cluster.routers(&["vlan", &host]);
    }
    await_hop(&cluster, ("h1", "h3"), "10.78.0.13");
    wait_for("one zone", LONG_TIMEOUT, || zones("h1").windows(2).all(|pair| pair[0] == pair[1]));
}
