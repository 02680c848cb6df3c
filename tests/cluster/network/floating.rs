//! Floating addresses, as a client that knows no other address sees them.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use muster::api::FloatingAddressView;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::support::{
    Cluster, CommandOutput, HOSTS, LONG_TIMEOUT, LoadGenerator, SHORT_TIMEOUT, wait_for,
};

const IPV4: &str = "10.77.0.50";
const IPV6: &str = "fd77::50";

/// The replicas stay on h3, while the addresses move between the other hosts.
const APP: &str = r#"services:
  web:
    image: busybox:1
    command: sh -c "nc -ll -p 7 -e cat & echo hello >index.html && exec httpd -f -p 80"
    working_dir: /tmp
    stop_signal: SIGKILL
    ports: ["7007:7", "10.77.0.50:8080:80", "[fd77::50]:8080:80"]
    x-ingress: { host: web.test, port: 80, tls: false }
    deploy: { placement: { constraints: ["node.hostname==h3"] } }
"#;

fn address(cluster: &Cluster, host: &str, line: &str) -> CommandOutput {
    cluster.muster(host, &Vec::from_iter(["network", "address"].into_iter().chain(line.split(' '))))
}

fn list(cluster: &Cluster, host: &str) -> Vec<FloatingAddressView> {
    address(cluster, host, "ls --json").json()
}

fn has(cluster: &Cluster, host: &str, address: &str) -> bool {
    !cluster.exec(host, &["ip", "address", "show", "to", address]).success().is_empty()
}

#[track_caller]
fn await_holder(cluster: &Cluster, host: &str) {
    wait_for(&format!("{host} holds all addresses"), SHORT_TIMEOUT, || {
        list(cluster, host).iter().all(|view| view.holder.as_deref() == Some(host))
    });
}

#[track_caller]
fn await_standby(cluster: &Cluster, host: &str) {
    wait_for("another host can take over", SHORT_TIMEOUT, || {
        list(cluster, host).iter().all(|view| view.holder.is_some() && !view.standbys.is_empty())
    });
}

#[track_caller]
fn await_pages(cluster: &Cluster) {
    for to in ["10.77.0.50:8080", "[fd77::50]:8080", "10.77.0.50", "[fd77::50]"] {
        let curl = ["curl", "-gfs", "-m", "1", "-H", "Host: web.test", to];
        wait_for(&format!("{to} answers"), SHORT_TIMEOUT, || {
            cluster.exec("outside", &curl).stdout.trim() == "hello"
        });
    }
}

fn connect(cluster: &Cluster, to: &'static str) -> TcpStream {
    let outside = File::open(cluster.network_namespace("outside", "1")).expect("the lab runs");
    let thread = std::thread::spawn(move || {
        move_into_link_name_space(outside.as_fd(), Some(LinkNameSpaceType::Network))?;
        TcpStream::connect((to, 7007))
    });
    thread.join().expect("it does not panic").expect("the port is published")
}

#[track_caller]
fn check_echo(mut stream: &TcpStream) {
    stream.set_read_timeout(Some(SHORT_TIMEOUT)).expect("the timeout is valid");
    let echoed = stream.write_all(b"x").and_then(|()| stream.read_exact(&mut [0]));
    assert!(echoed.is_ok(), "{stream:?}: {echoed:?}");
}

fn script(cluster: &Cluster, name: &str, text: &str) -> PathBuf {
    let path = cluster.folder("scripts").join(name);
    fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("the folder is ours");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("the file is ours");
    path
}

#[test]
fn floating_address_survives_drain_restart_hang_partition_and_power_cut() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    for (n, host) in (1..).zip(HOSTS.into_iter().chain(["outside"])) {
        let device = "$(ip -o address show to 10.77.0.0/24 | cut -d' ' -f2)";
        let line = format!(
            "d={device}; sysctl -qw net.ipv6.conf.$d.accept_dad=0 net.ipv6.conf.$d.disable_ipv6=0; ip address add fd77::{n}/64 dev $d nodad"
        );
        cluster.exec(host, &["sh", "-ec", &line]).success();
    }
    for (refused, reason) in [
        ("10.77.0.0", "the network address"),
        ("10.77.0.255", "the broadcast address"),
        ("10.77.0.12", "an address of host `h2`"),
        ("10.77.0.1", "in use by"),
        ("fd77::4", "in use by"),
        ("192.0.2.1", "no connected interface"),
    ] {
        address(&cluster, "h1", &format!("add {refused}")).assert_exit(1, reason);
    }
    assert_eq!(list(&cluster, "h1"), []);
    for one in [IPV4, IPV6] {
        address(&cluster, "h3", &format!("add {one} --on h1")).assert_exit(0, "is on `h1`");
        address(&cluster, "h3", &format!("add {one} --on h1 --on h2")).success();
    }
    cluster.up("h3", "site", APP, &["--no-monitor"]);
    await_pages(&cluster);
    address(&cluster, "h3", "rm 10.77.0.50").assert_exit(1, "app `site` publishes a port on it");
    for (to, own) in [("10.77.0.51", "src 10.77.0.11 "), ("fd77::51", "src fd77::1 ")] {
        assert!(cluster.exec("h1", &["ip", "route", "get", to]).success().contains(own));
    }
    check_planned_moves(&cluster);

    cluster.control(&["stop", "h1", "agent", "STOP"]);
    await_holder(&cluster, "h2");
    assert!(!has(&cluster, "h1", IPV4) && !has(&cluster, "h1", IPV6));
    cluster.control(&["stop", "h1", "agent", "CONT"]);

    for other in ["h2", "h3"] {
        cluster.control(&["partition", "h1", other]);
    }
    await_holder(&cluster, "h1");
    assert!(has(&cluster, "h2", IPV4), "each side has a holder");
    for other in ["h2", "h3"] {
        cluster.control(&["rejoin", "h1", other]);
    }
    wait_for("one holder remains", SHORT_TIMEOUT, || {
        [IPV4, IPV6].iter().all(|one| has(&cluster, "h1", one) != has(&cluster, "h2", one))
    });
    await_pages(&cluster);

    cluster.control(&["kill", if has(&cluster, "h1", IPV4) { "h1" } else { "h2" }]);
    await_pages(&cluster);
}

/// Moves the addresses from h1 to h2 and back, under open and new connections.
fn check_planned_moves(cluster: &Cluster) {
    let ports = [IPV4, IPV6].map(|one| SocketAddr::new(one.parse().expect("it is valid"), 8080));
    let visitors = LoadGenerator::start_at(cluster, ports.into());
    let old = [IPV4, IPV6].map(|to| connect(cluster, to));
    old.iter().for_each(check_echo);
    cluster.muster("h3", &["host", "drain", "h1"]).success();
    await_holder(cluster, "h2");
    wait_for("h1 drains", SHORT_TIMEOUT, || {
        list(cluster, "h2").iter().all(|view| view.draining == ["h1"])
    });
    visitors.await_served(visitors.stats().served + 20);
    // Now h1 has to look for the client, and the client for the holder.
    let new = connect(cluster, IPV4);
    for host in ["h1", "outside"] {
        cluster.exec(host, &["ip", "neighbour", "flush", "all"]).success();
        old.iter().chain([&new]).for_each(check_echo);
    }
    cluster.muster("h3", &["host", "activate", "h1"]).success();
    cluster.restart_agent("h2", "TERM");
    await_holder(cluster, "h1");
    await_standby(cluster, "h1");
    old.iter().chain([&new]).for_each(check_echo);
    drop((old, new));
    wait_for("h2 lets go", SHORT_TIMEOUT, || {
        !has(cluster, "h2", IPV4) && !has(cluster, "h2", IPV6)
    });
    assert_eq!(visitors.finish().failures, [""; 0]);
}

/// The ports of a DNS server and of a TURN server.
const SERVERS: &str = r#"services:
  dns:
    image: python:3.11-slim
    command: sleep 1d
    stop_signal: SIGKILL
    ports: ["53:53/udp", "49152-65535:49152-65535/udp"]
    deploy: { mode: global }
"#;

#[test]
fn routed_address_alert_port_53_and_large_range_across_a_reboot() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.compose("lan", SERVERS);
    for command in ["up", "ps"] {
        let output = cluster.muster_in("h1", &folder, &[command]);
        let text = format!("{}{}", output.stdout, output.stderr);
        assert!(
            output.code == 0 && text.contains("49152-65535") && text.len() < 4000,
            "{text:.4000}"
        );
    }
    let notify = script(&cluster, "notify", "cat >>$0.log");
    let route = script(
        &cluster,
        "route",
        "test ! -e $0.$2 || { echo no token >&2; exit 3; }; echo $@ >$0.log",
    );
    let log =
        |program: &PathBuf| fs::read_to_string(program.with_extension("log")).unwrap_or_default();
    let line = format!("MUSTER alert add own --after 1s --command {}", notify.display());
    cluster.shell("h1", &folder, &line).success();
    fs::write(route.with_extension("h1"), "").expect("the folder is ours");
    let add = format!("add 192.0.2.50 --command {}", route.display());
    address(&cluster, "h1", &add).assert_exit(0, "is on `h2`");
    assert_eq!(log(&route), "192.0.2.50 h2\n");

    cluster.control(&["kill", "h2"]);
    wait_for("the alert", SHORT_TIMEOUT, || {
        log(&notify).contains("floating address `192.0.2.50`: no host holds it")
    });
    wait_for("the reason", SHORT_TIMEOUT, || {
        list(&cluster, "h1")[0]
            .problem
            .as_ref()
            .is_some_and(|text| text.contains("code 3: no token"))
    });
    let doctor = || cluster.muster("h1", &["doctor"]).stdout;
    wait_for("`doctor` reports it", LONG_TIMEOUT, || {
        doctor().contains("floating address 192.0.2.50:")
    });
    fs::remove_file(route.with_extension("h1")).expect("the file is ours");
    await_holder(&cluster, "h1");
    assert!(log(&route) == "192.0.2.50 h1\n" && has(&cluster, "h1", "192.0.2.50"));

    cluster.boot("h2");
    wait_for("names resolve beside the published port 53", LONG_TIMEOUT, || {
        let resolves = |id: &String| {
            cluster.exec("h2", &["docker", "exec", id, "getent", "hosts", "dns.lan"]).code == 0
        };
        cluster.containers("h2", "dns").iter().any(resolves)
    });
    address(&cluster, "h2", "rm 192.0.2.50").success();
    assert!(!has(&cluster, "h1", "192.0.2.50") && list(&cluster, "h1").is_empty());
}
