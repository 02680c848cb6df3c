//! What the proxies of other projects see of a member's labels.

use std::collections::BTreeMap;

use super::*;
use crate::exposure::{advice, catalog};

pub(super) const PROXY_NETWORK: &str = "networks: {proxy: {external: true}}";
const ROUTER: &str = "traefik.enable: 'true', traefik.http.routers.shop.rule: 'Host(`shop.test`)'";

/// Returns a cluster with an operator's Traefik, and a site behind a password.
pub(super) fn with_traefik() -> Cluster {
    let mut cluster = Cluster::new(1);
    let keys = "ports: ['80:80'], volumes: ['/var/run/docker.sock:/var/run/docker.sock'], \
                networks: [proxy], x-docker-api: cluster";
    cluster.submit(file("proxy", keys, "networks: {proxy: {name: proxy}}"));
    let labels = "labels: {traefik.http.routers.bank.rule: 'Host(`bank.test`)', \
                  traefik.http.routers.bank.middlewares: bank-login, \
                  traefik.http.middlewares.bank-login.basicauth.users: 'boss:{SHA}x', \
                  traefik.http.services.bank.loadbalancer.server.port: '80'}, networks: [proxy]";
    cluster.submit(file("bank", labels, PROXY_NETWORK));
    cluster
}

/// Runs a revision of `shop`, accepted or not. Returns the labels for proxies that other projects see of its containers.
pub(super) fn public_labels(mut cluster: Cluster, revision: Revision) -> BTreeMap<String, String> {
    record_sharing(&mut cluster);
    cluster.submit(revision);
    cluster.settle_with(|status| status.container = Some(status.replica.to_string()));
    let all = cluster.look(catalog).replicas.into_values().filter(|entry| entry.app == app());
    let all = all.flat_map(|entry| entry.public_labels.unwrap_or(entry.labels));
    all.filter(|(key, _)| !key.starts_with("com.docker.compose.") && !key.starts_with("muster."))
        .collect()
}

fn labelled(labels: &str) -> Revision {
    file("shop", &format!("expose: [80], labels: {{{labels}}}"), "")
}

#[test]
fn ordinary_labels_reach_the_proxy_and_others_do_not() {
    for labels in [
        format!(
            "{ROUTER}, traefik.docker.network: proxy, traefik.http.routers.shop.entryPoints: websecure, \
             traefik.http.routers.shop.tls.certresolver: le, traefik.http.routers.shop.service: shop, \
             traefik.http.routers.shop.middlewares: 'shop-zip@docker', \
             traefik.http.middlewares.shop-zip.compress: 'true', \
             traefik.http.services.shop.loadbalancer.server.port: '80'"
        ),
        "caddy: 'shop.test, www.shop.test', caddy.reverse_proxy: '{{upstreams 80}}', traefik.enable: 'false'".to_owned(),
    ] {
        let requested = labelled(&format!("{labels}, ofelia.job-run.a.volume: '/:/host'"));
        check_any(&with_traefik(), &requested, "");
        assert_eq!(advice(&with_traefik().state, &requested), None);
        let expected = labelled(&labels).deployments.pop_first().unwrap().1.container.labels;
        assert_eq!(public_labels(with_traefik(), requested), expected);
    }
}

#[test]
fn one_unchecked_label_hides_all() {
    let router = |rest: &str| format!("traefik.http.routers.shop.{rest}");
    let other = |rule: &str| format!("traefik.http.routers.b.rule: '{rule}'");
    for label in [
        router("service: api@internal"),
        router("service: nas@file"),
        router("service: unknown"),
        router("tls.domains[0].main: bank.test")
            .replace("traefik.", "'traefik.")
            .replace(": ", "': "),
        other(r"HostRegexp(`^\pLank.test$$`)"),
        other("PathPrefix(`/`)"),
        other("Host(`a.test`) || Path(`/login`)"),
        other("!Host(`a.test`)"),
        other("Host(`{{.Node.Hostname}}`)"),
        "traefik.http.routers.b.priority: '9'".to_owned(),
        "traefik.http.services.shop.loadbalancer.server.url: 'http://192.0.2.1'".to_owned(),
        "traefik.http.middlewares.m.forwardauth.address: 'http://192.0.2.1'".to_owned(),
        "traefik.http.middlewares.m.basicauth.usersfile: /etc/passwd".to_owned(),
        "traefik.tcp.routers.t.rule: 'HostSNI(`*`)'".to_owned(),
        "caddy.admin: '0.0.0.0:2019'".to_owned(),
        "caddy: shop.test, caddy.reverse_proxy: 'bank-web-1:80'".to_owned(),
        "caddy: ':80', caddy.reverse_proxy: '{{upstreams 80}}'".to_owned(),
    ] {
        let requested = labelled(&format!("{ROUTER}, {label}"));
        assert!(advice(&with_traefik().state, &requested).is_some(), "{label}");
        let closed = [("traefik.enable".to_owned(), "false".to_owned())].into();
        assert_eq!(public_labels(with_traefik(), requested), closed, "{label}");
    }
}

#[test]
fn names_of_another_project_are_refused_and_hidden() {
    for (label, message) in [
        ("traefik.http.routers.shop.service: bank@docker", "the Traefik service `bank`"),
        ("traefik.http.routers.shop.service: web-proxy", "the Traefik service `web-proxy`"),
        ("traefik.http.services.Bank.loadbalancer.server.port: '80'", "the Traefik service `bank`"),
        ("traefik.http.routers.bank.rule: 'Host(`a.test`)'", "the Traefik router `bank`"),
        (
            "traefik.http.middlewares.bank-login.compress: 'true'",
            "the Traefik middleware `bank-login`",
        ),
        (
            "traefik.http.routers.b.rule: 'Host(`BANK.test`)'",
            "labels for the host name `bank.test`",
        ),
        ("caddy: 'https://bank.test'", "labels for the host name `bank.test`"),
    ] {
        let requested = labelled(&format!("{ROUTER}, {label}"));
        check_any(&with_traefik(), &requested, message);
        // An older version may have accepted the label.
        assert_eq!(public_labels(with_traefik(), requested)["traefik.enable"], "false", "{label}");
    }
}

#[test]
fn granted_middleware_and_locked_service_keep_their_labels() {
    let granted =
        labelled(&format!("{ROUTER}, traefik.http.routers.shop.middlewares: bank-login@docker"));
    check_any(&with_traefik(), &granted, "the middleware `bank-login@docker`");
    assert_eq!(public_labels(with_traefik(), granted)["traefik.enable"], "true");
    let keys = format!(
        "privileged: true, labels: {{{ROUTER}, traefik.http.routers.shop.service: api@internal}}"
    );
    assert_eq!(public_labels(with_traefik(), file("shop", &keys, "")).len(), 3);
}
