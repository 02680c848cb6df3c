//! Container traffic between hosts: reachability by name and address over both overlays, and what is visible on the
//! wire.

use muster::api::Liveness;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

/// A server on the second host, and clients on both, on its network and on another.
const FILE: &str = r#"
services:
  server:
    image: python:3.11-slim
    command: ["python3", "-c", SERVE]
    init: true
    networks: { front: { ipv4_address: 172.28.5.5 } }
    ports: ["8080:80", "9090:9/udp"]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  near: &near
    image: python:3.11-slim
    command: sleep 100000
    init: true
    networks: [front]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  far: &far
    <<: *near
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
  asker:
    <<: *far
    dns: 172.28.5.5
  near-stranger:
    <<: *near
    networks: [back]
  far-stranger:
    <<: *far
    networks: [back]
networks:
  front: { ipam: { config: [{ subnet: 172.28.0.0/16 }] } }
  back: {}
"#;

/// Clients of another project, which has joined the server's network.
const GUESTS: &str = r#"
services:
  guest-near: &near
    image: python:3.11-slim
    command: sleep 100000
    init: true
    networks: [front]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  guest-far:
    <<: *near
    deploy: { placement: { constraints: ["node.hostname==h1"] } }
networks:
  front: { external: true, name: reach_front }
"#;

/// A TCP and UDP echo server. Over TCP, `large` returns 4 MB, `some` 600 kB, and `slow` one line per second for ten
/// seconds. It is also a DNS server that resolves every name to one address.
const SERVER_SCRIPT: &str = "import socket, threading, time
def serve(c):
    asked = c.recv(100)
    if asked == b'large': c.sendall(bytes(4000000))
    elif asked == b'some': c.sendall(bytes(600000))
    elif asked == b'slow':
        for n in range(10):
            c.sendall(b'%d\\n' % n)
            time.sleep(1)
    else: c.sendall(asked)
    c.close()
def datagrams():
    u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    u.bind(('', 9))
    while True:
        asked, who = u.recvfrom(100)
        u.sendto(asked, who)
def names():
    u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    u.bind(('', 53))
    while True:
        q, who = u.recvfrom(1000)
        end = q.index(bytes(1), 12) + 5
        found = q[end - 4:end - 2] == b'\\0\\1'
        answer = b'\\xc0\\x0c\\0\\1\\0\\1\\0\\0\\0\\5\\0\\4\\xc0\\0\\2\\x2a' if found else b''
        u.sendto(q[:2] + b'\\x81\\x80\\0\\1\\0' + bytes([found]) + bytes(4) + q[12:end] + answer, who)
threading.Thread(target=datagrams).start()
threading.Thread(target=names).start()
l = socket.create_server(('', 80), backlog=100)
while True:
    threading.Thread(target=serve, args=(l.accept()[0],)).start()";

/// Probes targets, each given as `tcp` or `udp`, host and port, and prints whether they replied.
const PROBE_SCRIPT: &str = "import socket, sys
def tcp(to):
    with socket.create_connection(to, timeout=4) as c:
        c.sendall(b'hello')
        return c.recv(100) == b'hello'
def udp(to):
    u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    u.settimeout(1)
    for attempt in range(3):
        try:
            u.sendto(b'hello', to)
            if u.recvfrom(100)[0] == b'hello': return True
        except TimeoutError: pass
    return False
for way in sys.argv[1:]:
    kind, to, port = way.split(' ')
    try: print((tcp if kind == 'tcp' else udp)((to, int(port))))
    except OSError: print(False)";

/// Downloads the given response from the server.
const READER_SCRIPT: &str = "import socket, sys
c = socket.create_connection(('server', 80))
c.sendall(sys.argv[1].encode())
while part := c.recv(65536): sys.stdout.buffer.write(part), sys.stdout.flush()
sys.stdout.write('ended\\n')";

/// Clients, where they are, and whether they share a network with the server.
const CLIENTS: [(&str, &str, bool); 6] = [
    ("near", "h2", true),
    ("far", "h1", true),
    ("near-stranger", "h2", false),
    ("far-stranger", "h1", false),
    ("guest-near", "h2", true),
    ("guest-far", "h1", true),
];

/// The server's address in the file.
const STATIC_IP: &str = "172.28.5.5";

fn form_cluster(overlay: &str) -> Cluster {
    let cluster = Cluster::agents(2);
    join_and_serve(&cluster, overlay);
    cluster
}

fn join_and_serve(cluster: &Cluster, overlay: &str) {
    cluster.init_and_join(&["--overlay", overlay]);
    cluster.load_everywhere(&["python:3.11-slim"]);
    // A JSON string is valid YAML.
    let serve = serde_json::to_string(SERVER_SCRIPT).expect("it is text");
    let file = FILE.replace("SERVE", &serve);
    cluster.up("h1", "reach", &file, &[]);
    cluster.up("h2", "guests", GUESTS, &[]);
}

/// Runs Python in a service's container and returns its output.
#[track_caller]
pub(crate) fn python(cluster: &Cluster, host: &str, service: &str, arguments: &[&str]) -> String {
    let containers = cluster.containers(host, service);
    let [container] = containers.as_slice() else { panic!("{service} runs as {containers:?}") };
    let command = [&["docker", "exec", container, "python3", "-c"], arguments].concat();
    cluster.exec(host, &command).success()
}

/// The address of the server's Service on its network, and that of its replica.
fn addresses(cluster: &Cluster) -> (String, String) {
    let detail = cluster.ps("h1", "reach").expect("it is up");
    let service = detail.services.iter().find(|service| service.service.as_str() == "server");
    let service =
        service.and_then(|service| service.addresses.values().next()).expect("it has one");
    let mut replicas = detail.replicas.iter();
    let replica = replicas.find(|replica| replica.replica.service.as_str() == "server");
    let replica = replica.and_then(|replica| replica.addresses.values().next()).expect("it runs");
    (service.to_string(), replica.to_string())
}

/// Probes every route to the server from every client, and returns the unexpected results.
fn reachability_errors(cluster: &Cluster) -> Vec<String> {
    let (service, replica) = addresses(cluster);
    let (h1, h2) = (cluster.address("h1"), cluster.address("h2"));
    let inside =
        ["server", "tasks.server", &service, &replica, STATIC_IP].map(|to| (to.to_owned(), 80, 9));
    let published = [&h1, &h2].map(|to| (to.clone(), 8080, 9090));
    let mut wrong = Vec::new();
    for (client, host, friend) in CLIENTS {
        let targets = inside.iter().map(|way| (way, friend));
        let targets = targets.chain(published.iter().map(|way| (way, true)));
        let targets: Vec<(String, bool)> = targets
            .flat_map(|((to, tcp, udp), reaches)| {
                [(format!("tcp {to} {tcp}"), reaches), (format!("udp {to} {udp}"), reaches)]
            })
            .collect();
        let arguments: Vec<&str> = std::iter::once(PROBE_SCRIPT)
            .chain(targets.iter().map(|(way, _)| way.as_str()))
            .collect();
        let found = python(cluster, host, client, &arguments);
        let found: Vec<bool> = found.lines().map(|line| line == "True").collect();
        assert_eq!(found.len(), targets.len(), "{client} tried every way");
        let differs = targets.iter().zip(found).filter(|((_, reaches), found)| reaches != found);
        wrong.extend(differs.map(|((way, reaches), _)| format!("{client}: {way}: not {reaches}")));
    }
    wrong
}

#[test]
fn row_54_tunnels_enforce_isolation_and_encrypt_all_traffic() {
    let cluster = form_cluster("quic");
    assert_eq!(reachability_errors(&cluster), [""; 0]);
    check_custom_dns_server(&cluster);
    check_no_plaintext(&cluster);
    check_connection_survives_agent_kill(&cluster);
    cluster.exec("h2", &["ip", "link", "delete", "muster1"]).success();
    wait_for("traffic flows through a new TUN device", SHORT_TIMEOUT, || {
        python(&cluster, "h1", "far", &[PROBE_SCRIPT, "tcp server 80"]) == "True"
    });
}

/// For a service that configures it, the resolver queries the DNS server at its static address.
#[track_caller]
fn check_custom_dns_server(cluster: &Cluster) {
    let look_up = "import socket, sys
try: print(socket.gethostbyname(sys.argv[1]))
except OSError as error: print(error)";
    let found = |service, name| python(cluster, "h1", service, &[look_up, name]);
    assert_eq!(found("asker", "www.example.org"), "192.0.2.42");
    assert_ne!(found("far", "www.example.org"), "192.0.2.42", "others ask the host's own");
    assert_eq!(found("asker", "server"), found("far", "server"), "names of the cluster stay");
}

/// The hosts' own addresses over IPv6, which containers do not have.
#[test]
fn published_ports_answer_over_ipv6_on_every_host() {
    let cluster = Cluster::agents(2);
    for (host, address) in [("h1", "fd77::1"), ("h2", "fd77::2"), ("outside", "fd77::9")] {
        let device = if host == "outside" { "lab0" } else { "eth0" };
        let enable = format!("net.ipv6.conf.{device}.disable_ipv6=0");
        cluster.exec(host, &["sysctl", "-qw", &enable]).success();
        let address = format!("{address}/64");
        cluster.exec(host, &["ip", "address", "add", &address, "dev", device, "nodad"]).success();
    }
    join_and_serve(&cluster, "quic");
    let hello = "import socket, sys
c = socket.create_connection((sys.argv[1], 8080), timeout=4)
c.sendall(b'hello')
print(c.recv(100).decode())";
    let fetch = |from: &str, to: &str| {
        let output = cluster.exec(from, &["python3", "-c", hello, to]);
        output.code == 0 && output.stdout.trim() == "hello"
    };
    for (from, to) in [("outside", "fd77::1"), ("outside", "fd77::2"), ("h1", "::1")] {
        wait_for("an answer over IPv6", SHORT_TIMEOUT, || fetch(from, to));
    }
    // It is removed along with the published port.
    cluster.muster("h1", &["down", "-p", "reach"]).success();
    wait_for("silence", SHORT_TIMEOUT, || !fetch("outside", "fd77::1"));
}

#[test]
fn direct_overlay_enforces_isolation() {
    let cluster = form_cluster("direct");
    assert_eq!(reachability_errors(&cluster), [""; 0]);
}

/// Silently drops packets that exceed a small path MTU (RFC 2923).
const BLACK_HOLE: &str = "table netdev narrow {
  chain arriving {
    type filter hook ingress device eth0 priority 0;
    meta length > 1294 drop
  }
}";

#[test]
fn row_18_packets_cross_an_mtu_black_hole() {
    let cluster = Cluster::agents(2);
    disable_offload(&cluster);
    load_rules(&cluster, BLACK_HOLE);
    join_and_serve(&cluster, "quic");
    check_download(&cluster);
    // A larger path MTU is detected within about a minute, a smaller one immediately.
    for host in ["h1", "h2"] {
        cluster.exec(host, &["nft", "delete", "table", "netdev", "narrow"]).success();
        cluster.restart_agent(host, "TERM");
    }
    let wide = || {
        // The MTU of the host that sends the bulk data.
        let mtu = cluster.exec("h2", &["cat", "/sys/class/net/muster1/mtu"]).success();
        mtu.parse().is_ok_and(|mtu: u32| mtu > 1400)
    };
    wait_for("a wide tunnel", LONG_TIMEOUT, wide);
    // The server's kernel may remember the narrow path for ten minutes. It would send no large packets, so none would
    // be lost, and the tunnel would have no reason to shrink.
    let server = &cluster.containers("h2", "server")[0];
    let pid = cluster.docker("h2", &["inspect", "-f", "{{.State.Pid}}", server]);
    cluster.exec("h2", &["nsenter", "-t", &pid, "-n", "ip", "route", "flush", "cache"]).success();
    check_download(&cluster);
    load_rules(&cluster, BLACK_HOLE);
    check_download(&cluster);
    wait_for("a narrow tunnel", LONG_TIMEOUT, || !wide());
}

/// Sets the MTU at both ends of both hosts' links.
fn set_mtu(cluster: &Cluster, bytes: &str) {
    for host in ["h1", "h2"] {
        cluster.exec("outside", &["ip", "link", "set", host, "mtu", bytes]).success();
        cluster.exec(host, &["ip", "link", "set", "eth0", "mtu", bytes]).success();
    }
}

#[test]
fn path_uses_jumbo_frames_and_shrinks_to_the_minimum_mtu() {
    let cluster = Cluster::agents(2);
    set_mtu(&cluster, "9000");
    disable_offload(&cluster);
    join_and_serve(&cluster, "quic");
    let mtu = || -> u32 {
        let mtu = cluster.exec("h2", &["cat", "/sys/class/net/muster1/mtu"]).success();
        mtu.parse().expect("it is a number")
    };
    wait_for("large packets", LONG_TIMEOUT, || mtu() > 6000);
    load_rules(&cluster, COUNT_LARGE);
    check_download(&cluster);
    // The tunnel's probes are large too, but there are only a few per second.
    let (_, bytes) = read_counter(&cluster, "h1", "sizes large");
    assert!(bytes > 2_000_000, "only {bytes} of 4,000,000 bytes arrived in jumbo frames");
    // An open connection survives a drop in the path MTU.
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| python(&cluster, "h1", "far", &[READER_SCRIPT, "slow"]));
        await_connection(&cluster);
        set_mtu(&cluster, "1280");
        let read = reading.join().expect("it reads to the end");
        assert_eq!(read, "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\nended");
    });
    check_download(&cluster);
    wait_for("small packets", LONG_TIMEOUT, || mtu() < 1280);
}

/// Counts packets that exceed a standard Ethernet frame.
const COUNT_LARGE: &str = "table netdev sizes {
  counter large {}
  chain arriving {
    type filter hook ingress device eth0 priority 0;
    meta length > 3000 counter name large
  }
}";

/// Limits incoming traffic to 256 kbit/s.
const SLOW_LINK: &str = "table netdev slow {
  chain arriving {
    type filter hook ingress device eth0 priority 0;
    limit rate over 32 kbytes/second burst 16 kbytes drop
  }
}";

#[test]
fn row_17_saturated_link_kills_no_host_and_blocks_no_command() {
    let cluster = form_cluster("quic");
    disable_offload(&cluster);
    load_rules(&cluster, SLOW_LINK);
    let called_dead = |host: &str| {
        let nodes = cluster.nodes(host);
        nodes.iter().filter(|node| node.liveness == Liveness::Dead).count()
    };
    let small = cluster
        .compose("small", "services: { idle: { image: 'python:3.11-slim', command: sleep 9999 } }");
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| python(&cluster, "h1", "far", &[READER_SCRIPT, "some"]));
        // A change acknowledged on one host is known on the other, even on a saturated link.
        cluster.muster_in("h2", &small, &["up"]).success();
        while !reading.is_finished() {
            for host in ["h1", "h2"] {
                assert_eq!(called_dead(host), 0, "{host} calls one dead");
                assert!(cluster.ps(host, "small").is_some(), "{host} knows nothing of `small`");
            }
        }
        let read = reading.join().expect("it reads to the end");
        assert_eq!(read.len(), 600_000 + "ended".len());
    });
}

/// Disables offloading, which would otherwise merge many packets into a large one.
fn disable_offload(cluster: &Cluster) {
    for host in ["h1", "h2"] {
        cluster.exec(host, &["ip", "link", "set", "eth0", "gso_max_segs", "1"]).success();
    }
}

/// Loads rules for the links of both hosts.
fn load_rules(cluster: &Cluster, rules: &str) {
    let file = cluster.folder("rules").join("rules.nft");
    std::fs::write(&file, rules).expect("the folder is ours");
    for host in ["h1", "h2"] {
        let path = file.to_str().expect("it has a plain name");
        cluster.exec(host, &["nft", "-f", path]).success();
    }
}

/// The client on the other host reads 4 MB from the server.
#[track_caller]
fn check_download(cluster: &Cluster) {
    let read = python(cluster, "h1", "far", &[READER_SCRIPT, "large"]);
    assert_eq!(read.len(), 4_000_000 + "ended".len());
}

/// Counts a host's outgoing packets: those with pool addresses, and all of muster's UDP. The underscores avoid keywords
/// in any nft version.
const EGRESS_COUNTERS: &str = "table netdev watch {
  counter in_clear {}
  counter in_tunnels {}
  chain out {
    type filter hook egress device eth0 priority 0;
    ip saddr 10.208.0.0/12 counter name in_clear
    ip daddr 10.208.0.0/12 counter name in_clear
    udp dport 7400 counter name in_tunnels
  }
}";

/// Returns the packets and bytes of a counter, given as `TABLE NAME`.
fn read_counter(cluster: &Cluster, host: &str, counter: &str) -> (u64, u64) {
    let list = ["nft", "list", "counter", "netdev", counter];
    let text = cluster.exec(host, &list).success();
    let number = |word: &str| {
        let mut words = text.split_whitespace().skip_while(|found| *found != word);
        words.nth(1).and_then(|number| number.parse().ok()).expect("it counts")
    };
    (number("packets"), number("bytes"))
}

fn check_no_plaintext(cluster: &Cluster) {
    load_rules(cluster, EGRESS_COUNTERS);
    check_download(cluster);
    // If another program deletes our rules, nothing leaks, and they are restored.
    for host in ["h1", "h2"] {
        cluster.exec(host, &["nft", "delete", "table", "ip", "muster"]).success();
    }
    wait_for("the rules", SHORT_TIMEOUT, || {
        ["h1", "h2"]
            .iter()
            .all(|host| cluster.exec(host, &["nft", "list", "table", "ip", "muster"]).code == 0)
    });
    check_download(cluster);
    for host in ["h1", "h2"] {
        assert_eq!(
            read_counter(cluster, host, "watch in_clear"),
            (0, 0),
            "{host} sends packets in clear"
        );
    }
    let (_, bytes) = read_counter(cluster, "h2", "watch in_tunnels");
    assert!(bytes > 4_000_000, "the tunnel carried {bytes} bytes");
}

/// Waits until the client on the other host is connected.
fn await_connection(cluster: &Cluster) {
    let connected = ["ss", "-Htn", "state", "established", "dport", "= :80"];
    wait_for("a connection", SHORT_TIMEOUT, || {
        let far = cluster.containers("h1", "far");
        let pid = cluster.docker("h1", &["inspect", "-f", "{{.State.Pid}}", &far[0]]);
        let inside = [&["nsenter", "-t", pid.as_str(), "-n"], &connected[..]].concat();
        !cluster.exec("h1", &inside).stdout.trim().is_empty()
    });
}

/// A tunnelled connection continues while the agent is replaced.
fn check_connection_survives_agent_kill(cluster: &Cluster) {
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| python(cluster, "h1", "far", &[READER_SCRIPT, "slow"]));
        await_connection(cluster);
        cluster.restart_agent("h2", "KILL");
        let read = reading.join().expect("it reads to the end");
        assert_eq!(read, "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\nended");
    });
}
