//! A wildcard certificate through the real lego, from Pebble, with dynamic updates (RFC 2136) to Knot DNS.

use std::path::Path;

use muster_certificates::lego::IMAGE;

use super::{fetch_page, start_pebble};
use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const SECRET: &str = "bXVzdGVyLXRlc3Qta2V5LW9mLTMyLWJ5dGVzLWxvbmc=";
const WRONG_SECRET: &str = "d3Jvbmctd3Jvbmctd3Jvbmc=";
const APP: &str = r#"services:
  page:
    image: busybox:1
    command: [sh, -c, "echo app >/tmp/index.html; exec httpd -f -h /tmp"]
    x-ingress: {host: [a.example.org, b.example.org], port: 80}
"#;

fn start_dns(cluster: &Cluster, folder: &Path) {
    let (address, path) = (cluster.address("outside"), folder.display());
    let config = format!(
        "server:\n  listen: {address}@53\n  rundir: {path}\ndatabase:\n  storage: {path}\n\
         key:\n  - id: update-key\n    algorithm: hmac-sha256\n    secret: {SECRET}\n\
         acl:\n  - id: acme\n    key: update-key\n    action: update\n\
         zone:\n  - domain: example.org\n    file: {path}/zone\n    acl: acme\n"
    );
    let zone = format!("$TTL 1\n@ SOA ns admin 1 60 60 60 1\n@ NS ns\nns A {address}\n");
    std::fs::write(folder.join("knot.conf"), config).expect("the folder is ours");
    std::fs::write(folder.join("zone"), zone).expect("the folder is ours");
    // The path of a socket has to be short.
    let knot = "PATH=$PATH:/usr/sbin; exec knotd -c knot.conf -s /proc/self/cwd/knot.sock";
    cluster.spawn_in("outside", "dns", folder, &["sh", "-c", knot]);
    wait_for("the zone is loaded", SHORT_TIMEOUT, || {
        cluster.output_of("outside", "dns").contains("loaded, serial")
    });
}

#[test]
fn dns_provider_yields_one_certificate_and_keeps_its_credentials() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let (folder, dns) = (cluster.up("h1", "pages", APP, &["-d"]), cluster.address("outside"));
    let run = |host: &str, line: &str| cluster.shell(host, &folder, line);
    start_dns(&cluster, &folder);
    let directory = start_pebble(&cluster, &folder, &format!("{dns}:53"));
    // As in the official image: `/lego`, and the shell of BusyBox.
    let build = format!(
        "mkdir -p image/root && cd image && cp $(command -v lego) root && \
         cp --parents $(ldd root/lego | grep -o '/[^ ]*') root && \
         printf 'FROM busybox:1\\nCOPY root /' >Dockerfile && docker build -qt {IMAGE} ."
    );
    for host in cluster.hosts() {
        run(&host, &format!("echo nameserver {dns} >/etc/resolv.conf && {build}")).success();
    }
    let set = |provider: &str, secret: &str| {
        let variables = format!(
            "RFC2136_NAMESERVER={dns}\nRFC2136_TSIG_KEY=update-key\nRFC2136_TSIG_SECRET={secret}\n\
             RFC2136_TSIG_ALGORITHM=hmac-sha256.\nRFC2136_POLLING_INTERVAL=1\n"
        );
        std::fs::write(folder.join("dns.env"), variables).unwrap();
        let line = format!(
            "MUSTER ingress set --email a@example.org --directory {directory} --directory-ca cert.pem \
             --dns-provider {provider} --dns-env-file dns.env --dns-resolver {dns} --wildcard example.org"
        );
        run("h1", &line)
    };
    let inspect =
        "docker events -f event=start --format '{{.Actor.ID}}' | xargs -n 1 docker inspect";
    for host in cluster.hosts() {
        cluster.spawn_in(&host, "inspect", &folder, &["sh", "-c", inspect]);
    }
    set("rfc9999", SECRET).assert_exit(1, "cannot use the DNS provider `rfc9999`");
    set("rfc2136", WRONG_SECRET).success();
    wait_for("the failure is reported", LONG_TIMEOUT, || {
        run("h1", "MUSTER ingress ls").stderr.contains("DNS update failed")
    });
    set("rfc2136", SECRET).success();
    let mut seen = String::new();
    for (host, url) in [("h1", "https://a.example.org/"), ("h2", "https://b.example.org/")] {
        wait_for("the site has a trusted certificate", LONG_TIMEOUT, || {
            fetch_page(&cluster, host, &folder, url) == "app\n 200"
        });
        seen += &run(host, "MUSTER ingress ls --json && MUSTER events && MUSTER access audit")
            .success();
        seen.extend(["agent", "inspect"].map(|name| cluster.output_of(host, name)));
        assert_eq!(cluster.docker(host, &["ps", "-aqf", "name=muster-lego"]), "");
    }
    for expected in ["obtained a certificate for `*.example.org`", "--dns=rfc2136"] {
        assert!(seen.contains(expected), "{expected}: {seen}");
    }
    for unexpected in [SECRET, WRONG_SECRET, "PRIVATE KEY", "a certificate for `a.example.org`"] {
        assert!(!seen.contains(unexpected), "{unexpected}: {seen}");
    }
}
