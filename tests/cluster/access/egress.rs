//! Restricted containers on real hosts. `outside` plays the internet and the LAN, at addresses that the test gives it.

use std::path::Path;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// `guest` tries the LAN as soon as it starts. `both` has its default route on the restricted network.
const FILE: &str = r#"
x-client: &client
  image: busybox:1
  command: sleep 1d
  stop_signal: SIGKILL
  dns: [192.168.77.1]
  deploy: { placement: { constraints: [node.hostname==h1] } }
services:
  web: { <<: *client }
  both: { <<: *client, networks: [closed, default] }
  guest:
    <<: *client
    networks: [closed]
    command: sh -c 'wget -qO /dev/null http://192.168.77.1:8000; echo $$? >/first; exec sleep 1d'
  store:
    <<: *client
    command: sh -c 'echo hello >/tmp/index.html; exec httpd -f -h /tmp'
    ports: ["8080:80"]
    x-ingress: [{ host: open.test, tls: false }, { host: lan.test, tls: false, allow: lan }]
    deploy: { placement: { constraints: [node.hostname==h2] } }
networks:
  default: { enable_ipv6: true }
  closed: { x-egress: internet }
"#;

/// Serves HTTP on port 8000. At each address in its arguments, a name server gives every name that address.
const SERVER: &str = r"import http.server, socket, sys, threading
def names(server, address):
    while True:
        asked, client = server.recvfrom(512)
        question = asked[12:asked.index(b'\0', 12) + 5]
        record = b'\xc0\x0c\0\1\0\1\0\0\0\0\0\4' + socket.inet_aton(address)
        server.sendto(asked[:2] + b'\x81\x80\0\1\0\1' + bytes(4) + question + record, client)
for address in sys.argv[1:]:
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((address, 53))
    threading.Thread(target=names, args=(server, address)).start()
class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6
    server_bind = http.server.socketserver.TCPServer.server_bind
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
server = Server(('::', 8000), Handler)
print('listens', flush=True)
server.serve_forever()
";

/// Arguments of `curl` that work for every container. 203.0.113.12 is a public address of `h2`.
const OPEN: [&str; 7] = [
    "203.0.113.1:8000",
    "[2001:db8:77::1]:8000",
    "198.51.100.11:8080",
    "203.0.113.12:8080",
    "[2001:db8::11]:8080",
    "-HHost:open.test 203.0.113.12",
    "-HHost:open.test [2001:db8::11]",
];
/// Requests that only work without a restriction: private, link-local and on-link addresses, the hosts, and a site for
/// the LAN.
const CLOSED: [&str; 11] = [
    "192.168.77.1:8000",
    "169.254.77.1:8000",
    "198.51.100.1:8000",
    "198.51.100.11:8000",
    "203.0.113.12:8000",
    "[fd77::1]:8000",
    "[2001:db8::1]:8000",
    "[2001:db8::11]:8000",
    "-HHost:lan.test 198.51.100.11",
    "-HHost:lan.test 203.0.113.12",
    "-HHost:lan.test [2001:db8::11]",
];

fn set_up() -> Cluster {
    let cluster = Cluster::agents(2);
    let (outside, h2) = (cluster.address("outside"), cluster.address("h2"));
    let machines = [
        (
            ("outside", "lab0"),
            "203.0.113.1 192.168.77.1 169.254.77.1 198.51.100.1/24 2001:db8::1/64 2001:db8:77::1 fd77::1",
            format!("ip route add 203.0.113.12 via {h2}"),
        ),
        (
            ("h1", "eth0"),
            "198.51.100.11/24 2001:db8::11/64",
            "ip route add default via 2001:db8::1".into(),
        ),
        (("h2", "eth0"), "203.0.113.12", String::new()),
    ];
    for ((host, device), addresses, route) in machines {
        let script = format!(
            "sysctl -qw net.ipv6.conf.{device}.disable_ipv6=0 net.ipv6.conf.{device}.accept_dad=0
            for address in {addresses}; do ip address add $address dev {device}; done; {route}"
        );
        cluster.exec(host, &["sh", "-ec", &script]).success();
        let names: &[&str] = if host == "outside" { &[&outside, "192.168.77.1"] } else { &[] };
        let command = [&["python3", "-c", SERVER], names].concat();
        cluster.spawn_in(host, "server", Path::new("/"), &command);
        wait_for("it listens", SHORT_TIMEOUT, || {
            cluster.output_of(host, "server").contains("listens")
        });
    }
    cluster.init_and_join(&[]);
    cluster.load("h1", &["busybox:1"]);
    cluster
}

/// Returns the targets that a service on `h1` reaches.
fn reached<'t>(cluster: &Cluster, service: &str, targets: &[&'t str]) -> Vec<&'t str> {
    let container = &cluster.containers("h1", service)[0];
    let pid = cluster.docker("h1", &["inspect", "-f", "{{.State.Pid}}", container]);
    let script = r#"set -f; for target; do curl -fgs -m 5 -o /dev/null $target && echo "$target"; done; true"#;
    let command = [&["nsenter", "-t", &pid, "-n", "sh", "-c", script, "sh"], targets].concat();
    let found = cluster.exec("h1", &command).success();
    targets.iter().copied().filter(|target| found.lines().any(|line| line == *target)).collect()
}

#[track_caller]
fn await_reached(cluster: &Cluster, service: &str, targets: &[&str], expected: &[&str]) {
    wait_for(&format!("`{service}` reaches {expected:?}"), SHORT_TIMEOUT, || {
        let found = reached(cluster, service, targets);
        eprintln!("`{service}` reaches {found:?}");
        found == expected
    });
}

#[test]
fn restricted_containers_reach_the_internet_but_not_the_lan_or_the_hosts() {
    let cluster = set_up();
    cluster.up("h1", "shop", FILE, &["--no-monitor"]);
    let all = [&OPEN[..], &CLOSED].concat();
    let is_answered_by = |service, server: &str| {
        let script = "nslookup -type=A outer.example. || true";
        cluster.docker_exec("h1", service, script).contains(&format!("Address: {server}"))
    };
    await_reached(&cluster, "web", &all, &all);
    assert!(is_answered_by("web", "192.168.77.1"));

    // `x-egress`
    assert_eq!(reached(&cluster, "both", &all), all);
    let is_ipv4 = |target: &&str| !target.contains('[');
    let [ipv4, open] =
        [&all[..], &OPEN].map(|it| Vec::from_iter(it.iter().copied().filter(is_ipv4)));
    assert_eq!(reached(&cluster, "guest", &ipv4), open);
    let first = || cluster.docker_exec("h1", "guest", "cat /first || true");
    wait_for("the first request has ended", SHORT_TIMEOUT, || !first().is_empty());
    assert_eq!(first(), "1");

    // The setting of the project applies to running containers.
    cluster.muster("h2", &["access", "grant", "shop", "anna", "deployer"]).success();
    await_reached(&cluster, "web", &all, &OPEN);
    assert_eq!(reached(&cluster, "both", &all), OPEN);
    assert!(is_answered_by("web", &cluster.address("outside")));
    assert_eq!(cluster.docker_exec("h1", "web", "wget -qO- http://store"), "hello");
    assert_eq!(cluster.page("h1", 8080).as_deref(), Some("hello\n"));
    let site = ["curl", "-fsS", "-m", "5", "-HHost:lan.test", &cluster.address("h2")];
    assert_eq!(cluster.exec("outside", &site).success(), "hello");

    cluster.muster("h2", &["access", "limit", "shop", "--egress", "any"]).success();
    await_reached(&cluster, "web", &all, &all);
}
