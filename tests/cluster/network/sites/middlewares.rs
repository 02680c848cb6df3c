//! Login servers and middlewares across projects, and sites that lead to a host or another machine.

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

const AUTH: &str = r#"services:
  login:
    image: busybox:1
    stop_signal: SIGKILL
    command: [sh, -c, "echo yes >/tmp/index.html; echo /:anna:pw >/c; exec httpd -f -p 9091 -h /tmp -c /c"]
    networks: [proxy]
    labels: {traefik.http.middlewares.sso.forwardauth.address: "http://login:9091/"}
networks:
  proxy: {external: true}
"#;

const APPS: &str = r#"x-page: &page
  image: busybox:1
  stop_signal: SIGKILL
  command: [sh, -c, "echo app >/tmp/index.html; exec httpd -f -p 8123 -h /tmp"]
services:
  app:
    <<: *page
    networks: [proxy]
    x-ingress:
      - {host: short.test, port: 8123, tls: false, forward_auth: "http://login:9091/"}
      - {host: long.test, port: 8123, tls: false, forward_auth: "http://login.auth:9091/"}
      - {host: lan.test, port: 8123, tls: false, allow: lan}
      - {host: slow.test, port: 8123, tls: false, rate_limit: 2/24h}
      - {host: nas.test, tls: false, server: "http://NAS:5000"}
  labelled:
    <<: *page
    expose: [8123]
    labels:
      traefik.http.routers.a.rule: Host(`docker.test`)
      traefik.http.routers.a.middlewares: sso@docker
      traefik.http.routers.b.rule: Host(`file.test`)
      traefik.http.routers.b.middlewares: sso@file
  home:
    <<: *page
    network_mode: host
    x-ingress: {host: home.test, port: 8123, tls: false}
networks:
  proxy: {external: true}
"#;

const STORED: &str = "http: {middlewares: {sso: {forwardAuth: {address: 'http://login:9091/'}}}}";
const PROTECTED: [&str; 4] = ["short", "long", "docker", "file"];
/// The policy of `ufw`, with the ports of muster open.
const FIREWALL: &str = "for rule in '-i lo' '-m conntrack --ctstate ESTABLISHED,RELATED' \
    '-p udp --dport 7400' '-p tcp -m multiport --dports 80,443,7400'; do \
    iptables -w -A INPUT $rule -j ACCEPT; done; iptables -w -P INPUT DROP";
/// An address for documentation, which stands for a client on the internet.
const STRANGER: &str = "203.0.113.9";

/// Waits until the responses of these sites on all hosts end with `expected`, which includes the status.
#[track_caller]
fn check(cluster: &Cluster, sites: &[&str], options: &[&str], expected: &str) {
    for host in cluster.hosts() {
        for site in sites {
            let (header, url) = (format!("Host: {site}.test"), cluster.address(&host));
            let curl = [&["curl", "-sm", "3", "-w", "%{http_code}", "-H", &header, &url], options]
                .concat();
            wait_for(&format!("`{site}` returns {expected} on {host}"), SHORT_TIMEOUT, || {
                cluster.exec("outside", &curl).stdout.ends_with(expected)
            });
        }
    }
}

#[test]
fn sites_share_protection_and_fail_closed() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let outside = cluster.address("outside");
    let folder = cluster.compose("apps", &APPS.replace("NAS", &outside));
    let run = |host: &str, line: &str| cluster.shell(host, &folder, line);
    std::fs::write(folder.join("stored.yaml"), STORED).unwrap();
    std::fs::write(folder.join("index.html"), "nas\n").unwrap();
    cluster.spawn_in("outside", "nas", &folder, &["python3", "-m", "http.server", "5000"]);
    run("outside", &format!("ip address add {STRANGER} dev lo")).success();
    for host in cluster.hosts() {
        run(&host, &format!("ip route add {STRANGER} via {outside} && {FIREWALL}")).success();
    }
    run("h1", "MUSTER up -d").assert_exit(0, "`long.test` refuses requests");
    check(&cluster, &["lan", "home"], &[], "app\n200");
    assert_eq!(cluster.page(&cluster.host_of("home"), 8123), None, "only the ingress gets through");
    check(&cluster, &["nas"], &[], "nas\n200");
    check(&cluster, &["lan"], &["--interface", STRANGER, "-H", "X-Forwarded-For: 10.0.0.1"], "403");
    check(&cluster, &["slow"], &[], "429");
    check(&cluster, &["slow"], &["--interface", STRANGER], "app\n200");
    check(&cluster, &PROTECTED, &[], "403");

    cluster.up("h2", "auth", AUTH, &["-d"]);
    run("h2", "MUSTER ingress middleware add stored.yaml").success();
    check(&cluster, &PROTECTED, &[], "401");
    check(&cluster, &PROTECTED, &["-u", "anna:pw"], "app\n200");

    let containers = || ["h1", "h2"].map(|host| cluster.docker(host, &["ps", "-q"]));
    let before = containers();
    run("h2", "MUSTER ingress middleware default sso --except apps/home").success();
    check(&cluster, &["lan", "nas"], &[], "401");
    check(&cluster, &["lan", "short"], &["-u", "anna:pw"], "app\n200");
    check(&cluster, &["home"], &[], "app\n200");
    assert_eq!(containers(), before);

    run("h1", "MUSTER -p auth down").success();
    check(&cluster, &[&PROTECTED[..], &["lan"]].concat(), &["-u", "anna:pw"], "403");
    run("h1", "MUSTER ingress ls").assert_exit(0, "the login server `login` is not a service");
    run("h1", "MUSTER ingress middleware default --off").success();
    check(&cluster, &["lan"], &[], "app\n200");
    check(&cluster, &PROTECTED, &["-u", "anna:pw"], "403");
}
