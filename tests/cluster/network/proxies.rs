//! A user's own reverse proxy beside the ingress: removing it publishes nothing, and the ingress gives way to it.

use std::path::PathBuf;
use std::time::Duration;

use crate::support::{Cluster, SHORT_TIMEOUT, holds_for, wait_for};

/// Stands in for Traefik with a login on its entry point.
const PROXY: &str = r#"
services:
  proxy:
    image: busybox:1
    stop_signal: SIGKILL
    command: [sh, -c, "touch /tmp/index.html; echo /:anna:secret >/h.conf; exec httpd -f -h /tmp -c /h.conf"]
    ports: ["80:80"]
"#;

/// `status` shows when the ingress of a host runs.
const APP: &str = r#"
x-page: &page
  image: busybox:1
  stop_signal: SIGKILL
  command: [sh, -c, "echo page >/tmp/index.html; exec httpd -f -h /tmp"]
  expose: [80]
services:
  notes:
    <<: *page
    labels:
      traefik.enable: "true"
      traefik.http.routers.notes.rule: Host(`notes.home.arpa`)
      traefik.http.routers.notes.entrypoints: web
  status:
    <<: *page
    x-ingress: { host: status.home.arpa, tls: false }
"#;

const OTHER: &str = "
services:
  idle: { image: busybox:1, command: sleep 1d, stop_signal: SIGKILL, volumes: [data:/data] }
volumes: { data: {} }
";

const HOSTS: [&str; 2] = ["h1", "h2"];
const NOTES: &str = "notes.home.arpa";
const STATUS: &str = "status.home.arpa";
const SERVE: [&str; 3] = ["ingress", "serve", "app"];

fn status(cluster: &Cluster, host: &str, site: &str) -> String {
    let (url, header) = (format!("http://{}/", cluster.address(host)), format!("Host: {site}"));
    let curl = ["curl", "-s", "-m", "5", "-o", "/dev/null", "-w", "%{http_code}", "-H"];
    cluster.exec("outside", &[&curl[..], &[&header, &url]].concat()).stdout
}

#[track_caller]
fn await_status(cluster: &Cluster, hosts: &[&str], site: &str, expected: &str) {
    for host in hosts {
        wait_for(&format!("{host} answers {expected} for {site}"), SHORT_TIMEOUT, || {
            status(cluster, host, site) == expected
        });
    }
}

/// Checks that the ingress runs on these hosts without the labelled site, and that muster says why.
#[track_caller]
fn check_withheld(cluster: &Cluster, hosts: &[&str]) {
    await_status(cluster, hosts, STATUS, "200");
    for host in hosts {
        assert_eq!(status(cluster, host, NOTES), "404", "on {host}");
        let listed = cluster.muster(host, &["ingress", "ls"]);
        assert!(listed.stdout.contains(NOTES), "{listed:?}");
        assert!(listed.stderr.contains("run `muster ingress serve app`"), "{listed:?}");
    }
}

/// Checks that nobody serves the labelled site while its proxy has the port, but does not run.
#[track_caller]
fn check_closed(cluster: &Cluster) {
    holds_for(Duration::from_secs(3), || {
        for host in HOSTS {
            assert_ne!(status(cluster, host, NOTES), "200", "on {host}");
        }
    });
}

#[test]
fn removing_a_proxy_publishes_nothing_until_its_sites_are_served() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let (proxy, app) = (cluster.compose("proxy", PROXY), cluster.compose("app", APP));
    let run = |folder: &PathBuf, arguments: &[&str]| cluster.muster_in("h1", folder, arguments);

    run(&proxy, &["up"]).success();
    run(&app, &["up"]).success();
    await_status(&cluster, &HOSTS, NOTES, "401");
    run(&app, &SERVE).assert_exit(1, "`proxy` publishes");
    run(&proxy, &["down"]).success();
    check_withheld(&cluster, &HOSTS);
    run(&app, &["up"]).assert_exit(0, "`muster ingress serve app`");
    let containers = || HOSTS.map(|host| cluster.containers(host, "notes"));
    let before = containers();
    run(&app, &SERVE).success();
    await_status(&cluster, &HOSTS, NOTES, "200");
    assert_eq!(containers(), before);

    // The ingress has port 80 now.
    run(&proxy, &["up"]).assert_exit(0, "stops serving the sites of `app`");
    await_status(&cluster, &HOSTS, NOTES, "401");
    run(&proxy, &["down"]).success();
    for command in ["kill", "boot"] {
        for host in HOSTS {
            cluster.control(&[command, host]);
        }
    }
    // A proxy that muster does not manage is faster than the agent.
    let command = ["run", "-d", "--name", "own", "-p", "80:80", "busybox:1", "httpd", "-f"];
    cluster.docker("h1", &command);
    for host in HOSTS {
        cluster.start_agent(host);
    }
    cluster.await_alive("h2", 2);
    cluster.await_settled("h2", "app");
    check_withheld(&cluster, &["h2"]);

    run(&app, &SERVE).assert_exit(1, "on `h1`");
    await_status(&cluster, &["h2"], NOTES, "200");
    cluster.docker("h1", &["rm", "-f", "own"]);
    check_withheld(&cluster, &["h1"]);
    run(&app, &SERVE).success();
    await_status(&cluster, &HOSTS, NOTES, "200");
}

#[test]
fn sites_can_be_served_as_soon_as_their_proxy_has_stopped() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let line = "docker run -d --name own -p 80:80 busybox:1 httpd -f && MUSTER up --no-monitor && \
                docker rm -f own && MUSTER ingress serve app";
    cluster.shell("h1", &cluster.compose("app", APP), line).success();
    await_status(&cluster, &["h1"], NOTES, "200");
}

#[test]
fn new_proxy_disables_label_routes_on_all_hosts() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let app = cluster.compose("app", APP);
    // In one of the rounds, the proxy is not on the host that coordinates the app.
    for (proxy_host, other) in [("h1", "h2"), ("h2", "h1")] {
        let line = "docker run -d --name own -p 80:80 busybox:1 httpd -f && MUSTER up --no-monitor";
        cluster.shell(proxy_host, &app, line).success();
        check_withheld(&cluster, &[other]);
        cluster.muster_in(other, &app, &["down", "-v"]).success();
        cluster.docker(proxy_host, &["rm", "-f", "own"]);
        wait_for("the ports are free again", SHORT_TIMEOUT, || {
            let listed = cluster.muster(other, &["ingress", "ls"]);
            !listed.stderr.contains("port 80") && status(&cluster, other, STATUS) == "000"
        });
    }
}

#[test]
fn losing_a_proxy_never_publishes_its_sites() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let on =
        |host: &str| format!("deploy: {{ placement: {{ constraints: [node.hostname=={host}] }} }}");
    let with_ports = format!("{PROXY}    {}\n", on("h3"));
    let proxy = cluster.compose("proxy", &with_ports.replace("80:80", "8080:80"));
    let app = APP.replace("  expose: [80]", &format!("  expose: [80]\n  {}", on("h1")));
    let app = cluster.compose("app", &app);
    let other = cluster.compose("other", OTHER);
    let run = |folder: &PathBuf, arguments: &[&str]| {
        cluster.muster_in("h1", folder, arguments).success();
    };
    run(&proxy, &["up", "--no-monitor"]);
    cluster.compose("proxy", &with_ports);
    for folder in [&proxy, &app, &other] {
        run(folder, &["up", "--no-monitor"]);
    }
    await_status(&cluster, &HOSTS, NOTES, "401");

    run(&proxy, &["stop"]);
    check_closed(&cluster);
    run(&proxy, &["start"]);
    await_status(&cluster, &HOSTS, NOTES, "401");

    // The first revision does not publish port 80.
    run(&proxy, &["rollback", "1"]);
    check_withheld(&cluster, &HOSTS);
    for (folder, arguments) in [(&other, &["down", "-v"][..]), (&app, &["restart"])] {
        run(folder, arguments);
        check_withheld(&cluster, &HOSTS);
    }

    run(&proxy, &["up", "--no-monitor"]);
    await_status(&cluster, &HOSTS, NOTES, "401");
    cluster.control(&["kill", "h3"]);
    cluster.await_alive("h1", 2);
    run(&proxy, &["host", "forget", "--yes", "h3", "--force"]);
    check_closed(&cluster);
    run(&proxy, &["down", "-v"]);
    check_withheld(&cluster, &HOSTS);

    // A removed host that still runs stops serving everything.
    run(&app, &["host", "forget", "--yes", "h2", "--force"]);
    await_status(&cluster, &["h2"], STATUS, "000");
}
