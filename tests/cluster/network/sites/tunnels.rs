//! A tunnel in a container calls the ingress of its own host and of another one.

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

const APP: &str = r#"x-idle: &idle
  image: busybox:1
  stop_signal: SIGKILL
  command: sleep 1d
  deploy: {placement: {constraints: [node.hostname == h1]}}
x-site: &site {port: 80, tls: false, trust: 10.208.0.0/12}
services:
  web:
    image: busybox:1
    stop_signal: SIGKILL
    command: [sh, -c, "echo app >/tmp/index.html; exec httpd -f -h /tmp"]
    x-ingress:
      - {<<: *site, host: private.test, allow: lan}
      - {<<: *site, host: friend.test, allow: 203.0.113.9}
      - {<<: *site, host: secure.test, tls: true}
      - {host: forgotten.test, port: 80, tls: false, allow: lan}
  tunnel: *idle
  restricted:
    <<: *idle
    networks: [outside]
networks:
  outside: {x-egress: internet}
"#;

#[test]
fn tunnel_names_its_visitors_on_every_host() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "app", APP, &["--no-monitor"]);
    for host in cluster.hosts() {
        let address = cluster.address(&host);
        let request = |site, visitor| {
            format!(
                "timeout 5 wget -S -O /dev/null --header 'Host: {site}.test' --header 'X-Forwarded-For: {visitor}' \
                 --header 'X-Forwarded-Proto: https' http://{address}/ 2>&1 | head -3"
            )
        };
        for (from, site, visitor, status) in [
            ("tunnel", "private", "192.168.1.9", 200),
            ("tunnel", "private", "203.0.113.9", 403),
            ("tunnel", "forgotten", "203.0.113.9", 403),
            ("tunnel", "friend", "203.0.113.9", 200),
            ("tunnel", "friend", "203.0.113.10", 403),
            ("tunnel", "secure", "203.0.113.9", 200),
            ("restricted", "private", "192.168.1.9", 403),
            ("restricted", "friend", "203.0.113.9", 403),
        ] {
            wait_for(
                &format!("{from} gets {status} for {visitor} from {site} on {host}"),
                SHORT_TIMEOUT,
                || {
                    cluster
                        .docker_exec("h1", from, &request(site, visitor))
                        .contains(&format!("HTTP/1.1 {status}"))
                },
            );
        }
        let spoofed = cluster.shell("outside", "/".as_ref(), &format!(
            "curl -sm 10 -H 'Host: friend.test' -H 'X-Forwarded-For: 203.0.113.9' http://{address}/"
        ));
        assert_eq!(spoofed.success(), "Access denied.");
    }
}
