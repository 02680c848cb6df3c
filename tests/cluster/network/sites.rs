//! HTTPS ingress on three hosts: requests, updates, WebSockets, failures, and certificates from a CA.

mod middlewares;
mod tunnels;
mod wildcards;

use std::path::{Path, PathBuf};

use crate::apps::updates::pages;
use crate::support::{Cluster, LONG_TIMEOUT, LoadGenerator, SHORT_TIMEOUT, example, wait_for};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const SITE: &str = "photos.example";

/// The app from the update tests, with ingress routes instead of a published port.
fn site(version: u32) -> String {
    let text = pages(version);
    let ports = "    ports: [\"8081:8081\"]\n";
    assert!(text.contains(ports));
    text.replace(
        ports,
        "    x-ingress: [{ host: \"*\", tls: false, port: 8081 }, { host: photos.example, port: 8081 }]\n",
    )
}

/// Asks for a page of a site through a host.
fn fetch_page(cluster: &Cluster, host: &str, folder: &Path, url: &str) -> String {
    let (name, _) = url.split_once("://").expect("a URL").1.split_once('/').expect("with a path");
    let name = name.rsplit('@').next().expect("there is a part");
    let ports = [80, 443].map(|port| format!("{name}:{port}:{}", cluster.address(host)));
    let [http, https] = &ports;
    let command = [
        "curl",
        "-sS",
        "-m",
        "10",
        "--cacert",
        "ca.pem",
        "--resolve",
        http,
        "--resolve",
        https,
        "-w",
        " %{http_code} %{redirect_url}",
        url,
    ];
    let output = cluster.exec_in("outside", folder, &command);
    if output.code == 0 { output.stdout.trim().to_owned() } else { output.stderr }
}

#[test]
fn sites_stay_available_on_every_host_during_changes() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.up("h1", "pages", &site(1), &[]);
    let ca = || cluster.muster("h2", &["ingress", "ca"]);
    wait_for("the cluster has created its CA", SHORT_TIMEOUT, || ca().code == 0);
    let ca = ca().success();
    std::fs::write(folder.join("ca.pem"), ca + "\n").expect("the folder is ours");
    for host in HOSTS {
        let fetch = |url: &str| fetch_page(&cluster, host, &folder, url);
        wait_for("the site is served with a trusted certificate", SHORT_TIMEOUT, || {
            fetch("https://photos.example/").starts_with("1\n 200")
        });
        assert!(fetch("http://photos.example/x").ends_with("308 https://photos.example/x"));
        assert!(fetch("https://other.example/").contains("SSL"), "there is no certificate");
        assert!(fetch("http://other.example/").starts_with("1\n 200"));
    }
    let socket = WebSocket::open(&cluster, &folder, "h2");
    let visitors = LoadGenerator::start(&cluster, &HOSTS, 80);
    std::fs::write(folder.join("compose.yaml"), site(2)).expect("the folder is ours");
    cluster.muster_in("h1", &folder, &["up", "--wait"]).success();
    wait_for("version 2 is served", SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| {
            fetch_page(&cluster, host, &folder, "https://photos.example/").starts_with("2\n 200")
        })
    });
    cluster.restart_agent("h2", "KILL");
    cluster.await_alive("h2", 3);
    cluster.muster_in("h3", &folder, &["scale", "page=5"]).success();
    cluster.await_settled("h3", "pages");
    let failures = visitors.stats().failures;
    assert!(failures.is_empty(), "{failures:?}");
    let visits = visitors.finish();
    assert!(visits.served > 50, "{visits:?}");
    socket.check_alive(&cluster);
    let seen = cluster.muster("h3", &["ingress", "ls"]).success();
    assert!(seen.contains(SITE), "{seen}");
    let log = cluster.muster_in("h1", &folder, &["logs", "--access"]).success();
    assert!(log.contains("\"GET /x HTTP/") || log.contains("\"GET / HTTP/"), "{log:.500}");
    let kill = "kill -9 $(ss -Hltnp sport = :80 | grep -o 'pid=[0-9]*' | cut -d = -f 2 | sort -u)";
    cluster.shell("h1", &folder, kill).success();
    wait_for("a new process serves the site", SHORT_TIMEOUT, || {
        fetch_page(&cluster, "h1", &folder, "https://photos.example/").starts_with("2\n 200")
    });
    cluster.muster_in("h1", &folder, &["down"]).success();
    wait_for("the ports are free", SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| cluster.page(host, 80).is_none())
    });
}

/// A WebSocket to a site of its own, which nothing may disturb.
struct WebSocket {
    folder: PathBuf,
}

/// Accepts any protocol upgrade, then echoes its input.
const ECHO: &str = r#"import socketserver
class Echo(socketserver.StreamRequestHandler):
    def handle(self):
        while self.rfile.readline().strip(): pass
        self.wfile.write(b"HTTP/1.1 101 x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
        for line in self.rfile: self.wfile.write(line)
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 80), Echo).serve_forever()"#;
/// Prints the answers to its lines, one for each time that the file `next` appears.
const CLIENT_SCRIPT: &str = r#"import os, socket, sys, time
ASK = b"GET / HTTP/1.1\r\nHost: echo.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
while True:
    s = socket.create_connection((sys.argv[1], 80))
    s.sendall(ASK)
    f = s.makefile("rb")
    if b" 101 " in f.readline(): break
    # This host does not know the new site yet.
    time.sleep(0.05)
while f.readline().strip(): pass
n = 0
while True:
    n += 1
    s.sendall(b"%d\n" % n)
    print("said", f.readline().decode().strip(), flush=True)
    while not os.path.exists("next"): time.sleep(0.05)
    os.remove("next")"#;

impl WebSocket {
    fn open(cluster: &Cluster, folder: &Path, host: &str) -> Self {
        let echo = ECHO.lines().map(|line| format!("        {line}\n")).collect::<String>();
        let file = format!(
            "services:\n  echo:\n    image: python:3.11-slim\n    stop_signal: SIGKILL\n    \
             x-ingress: {{ host: echo.example, tls: false, port: 80 }}\n    command:\n      - python3\n      \
             - -c\n      - |\n{echo}"
        );
        cluster.up("h3", "echo", &file, &[]);
        let address = cluster.address(host);
        cluster.spawn_in(
            "outside",
            "socket",
            folder,
            &["python3", "-u", "-c", CLIENT_SCRIPT, &address],
        );
        Self::await_reply(cluster, "said 1");
        Self { folder: folder.to_owned() }
    }

    fn await_reply(cluster: &Cluster, message: &str) {
        wait_for("the WebSocket answers", SHORT_TIMEOUT, || {
            cluster.output_of("outside", "socket").lines().last() == Some(message)
        });
    }

    fn check_alive(&self, cluster: &Cluster) {
        std::fs::write(self.folder.join("next"), "").expect("the folder is ours");
        Self::await_reply(cluster, "said 2");
    }
}

#[test]
fn idle_service_sleeps_until_the_next_request() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let file = r#"services:
  page:
    image: python:3.11-slim
    command: ["python3", "-m", "http.server", "80"]
    stop_signal: SIGKILL
    x-ingress: { host: "*", tls: false, port: 80 }
    x-autoscale:
      min: 0
      max: 2
      requests: 100
      interval: 1s
      behavior: { down: { window: 5s } }
"#;
    cluster.up("h1", "idle", file, &[]);
    let replicas = || cluster.spread(&["h1", "h2"], "page").values().sum::<usize>();
    wait_for("nobody needs it", LONG_TIMEOUT, || replicas() == 0);
    let url = format!("http://{}/", cluster.address("h2"));
    let output = cluster.exec("outside", &["curl", "-sS", "-m", "60", "-w", "%{http_code}", &url]);
    assert!(output.stdout.ends_with("200"), "{output:?}");
    let events = cluster.muster("h1", &["events"]).success();
    assert_eq!(replicas(), 1, "{events}");
    assert!(events.contains("a request is waiting"), "{events}");
}

/// Port of the CA.
const CA_PORT: u16 = 14_000;
/// Port on which it publishes its root certificate.
const ROOT_CERT_PORT: u16 = 15_000;

/// Starts a CA outside the cluster, which resolves every name to `site`.
pub(crate) fn start_ca(cluster: &Cluster, folder: &Path, site: &str) -> String {
    let dns = [
        "pebble-challtestsrv",
        "-defaultIPv6",
        "",
        "-defaultIPv4",
        site,
        "-dns01",
        ":8053",
        "-http01",
        "",
        "-https01",
        "",
        "-tlsalpn01",
        "",
    ];
    cluster.spawn_in("outside", "dns", folder, &dns);
    start_pebble(cluster, folder, "127.0.0.1:8053")
}

/// Starts a CA outside the cluster with this DNS server. Returns its directory.
fn start_pebble(cluster: &Cluster, folder: &Path, dns: &str) -> String {
    let address = cluster.address("outside");
    let certified =
        rcgen::generate_simple_self_signed([address.clone()]).expect("it is an address");
    let write = |name: &str, text: String| {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    };
    write("cert.pem", certified.cert.pem());
    write("key.pem", certified.signing_key.serialize_pem());
    let config = serde_json::json!({"pebble": {
        "listenAddress": format!("0.0.0.0:{CA_PORT}"),
        "managementListenAddress": format!("0.0.0.0:{ROOT_CERT_PORT}"),
        "certificate": "cert.pem",
        "privateKey": "key.pem",
        "httpPort": 80,
        "tlsPort": 443,
        "ocspResponderURL": "",
        "externalAccountBindingRequired": false,
    }});
    write("pebble.json", config.to_string());
    let pebble =
        ["env", "PEBBLE_VA_NOSLEEP=1", "pebble", "-config", "pebble.json", "-dnsserver", dns];
    cluster.spawn_in("outside", "pebble", folder, &pebble);
    let root = format!("https://{address}:{ROOT_CERT_PORT}/roots/0");
    wait_for("the CA is ready", SHORT_TIMEOUT, || {
        let output = cluster.exec("outside", &["curl", "-sk", "-m", "5", &root]);
        write("ca.pem", output.stdout.clone() + "\n");
        output.stdout.contains("BEGIN CERTIFICATE")
    });
    format!("https://{address}:{CA_PORT}/dir")
}

#[test]
fn acme_challenge_succeeds_through_any_host() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    let folder = cluster.folder("authority");
    let directory = start_ca(&cluster, &folder, &cluster.address("h3"));
    let sites = example("web-addresses");
    cluster.shell("h1", &sites, "DOMAIN=public.org MUSTER up").success();
    let set = [
        "ingress",
        "set",
        "--email",
        "a@public.org",
        "--directory",
        &directory,
        "--directory-ca",
        "cert.pem",
    ];
    cluster.muster_in("h1", &folder, &set).success();
    for host in HOSTS {
        let fetch = |url: &str| fetch_page(&cluster, host, &folder, url);
        wait_for("the host has both certificates", LONG_TIMEOUT, || {
            fetch("https://hello.public.org/").contains("<h1>Hello from your cluster</h1>")
                && fetch("https://notes.public.org/").ends_with(" 401")
        });
        let known = fetch("https://guest:guest@notes.public.org/");
        assert!(known.contains("<h1>Notes</h1>"), "{known}");
    }
    let seen = cluster.muster("h2", &["ingress", "ls"]).success();
    assert!(seen.contains("notes.public.org"), "{seen}");

    cluster.shell("h1", &sites, "DOMAIN=home.lan MUSTER up").success();
    wait_for("a private server also certifies local names", LONG_TIMEOUT, || {
        fetch_page(&cluster, "h1", &folder, "https://notes.home.lan/").ends_with(" 401")
    });
}
