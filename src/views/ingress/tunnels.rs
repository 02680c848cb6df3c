//! Finds sites for the LAN that the visitors of a public tunnel may reach. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use muster_api::Finding;
use muster_logic::ingress::middlewares::Resolver;
use muster_logic::view::ClusterView;
use muster_model::{Filters, Intent};

/// Images that bring visitors from the internet, by the last part of their name. VPNs are left out, because their users
/// are meant to count as the LAN.
const TUNNELS: [&str; 10] = [
    "autossh",
    "bore",
    "chisel",
    "cloudflared",
    "frpc",
    "inlets-pro",
    "newt",
    "ngrok",
    "rathole",
    "zrok",
];
/// Addresses by which `allow: lan` is recognized, since routes only store its networks.
const LAN_SAMPLES: [[u8; 4]; 3] = [[10, 255, 0, 1], [172, 31, 0, 1], [192, 168, 255, 1]];

/// Returns a warning for `doctor` if a known tunnel image runs beside sites with `allow: lan` and without `trust`.
pub fn findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let winners = view.state.apps().filter_map(|app| view.state.winner(app));
    let resolver = Resolver::new(view, None);
    let (mut tunnels, mut sites) = (Vec::new(), BTreeSet::new());
    for revision in winners.filter(|revision| revision.intent == Intent::Run) {
        for (service, deployment) in &revision.deployments {
            if is_tunnel(&deployment.container.image) {
                tunnels.push(format!("{}/{service}", revision.app));
            }
            let exposed = deployment.routes.iter().filter(|route| {
                let filters = resolver.filters(&revision.app, service, route);
                filters.is_ok_and(|filters| is_for_lan(&filters) && filters.trusted.is_empty())
            });
            sites.extend(exposed.flat_map(|route| route.hosts.iter().map(String::as_str)));
        }
    }
    if tunnels.is_empty() || sites.is_empty() {
        return Vec::new();
    }
    let found = format!(
        "visitors of the tunnel `{}` count as the LAN unless it names them: `allow: lan` without `trust` on `{}`",
        tunnels.join("`, `"),
        Vec::from_iter(sites).join("`, `")
    );
    let remedy = "check that the tunnel sends `X-Forwarded-For` or the PROXY protocol, then add its network to \
                  `trust`; see docs/guides/tunnels.md";
    vec![Finding::warning("tunnel", found, remedy)]
}

fn is_tunnel(image: &str) -> bool {
    let name = image.rsplit('/').next().and_then(|last| last.split([':', '@']).next());
    name.is_some_and(|name| TUNNELS.contains(&name.trim_start_matches("docker-")))
}

/// Returns true if a route or one of its middlewares has `allow: lan`.
fn is_for_lan(filters: &Filters) -> bool {
    let shared = filters.guards.iter().map(|guard| &guard.middleware.filters);
    shared.chain([filters]).any(|layer| {
        let allows = |address: IpAddr| layer.clients.iter().any(|net| net.contains(&address));
        let mut samples = LAN_SAMPLES.into_iter().map(IpAddr::from);
        samples.all(allows) && !layer.clients.iter().any(|net| net.prefix_len() == 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::Cluster;
    use muster_model::testing::{deployment, revision};
    use muster_model::{Middleware, Route};

    const LAN: &str = "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16";

    fn filters(allow: &str, trust: &str) -> Filters {
        let parse = |text: &str| text.split_whitespace().map(|net| net.parse().unwrap()).collect();
        Filters { clients: parse(allow), trusted: parse(trust), ..Filters::default() }
    }

    fn warns(image: &str, filters: Filters) -> bool {
        let mut web = deployment("nginx", 1);
        web.routes.push(Route { hosts: ["a.test".to_owned()].into(), filters, ..Route::default() });
        let services = [("web", web), ("tunnel", deployment(image, 1))];
        let mut cluster = Cluster::running(1, revision(1, &services));
        let private = Middleware { filters: self::filters(LAN, ""), ..Middleware::default() };
        cluster.store(Middleware::stored_name("private"), &serde_json::to_vec(&private).unwrap());
        !cluster.look(findings).is_empty()
    }

    #[test]
    fn tunnel_beside_a_lan_site_without_trust_is_reported() {
        for (image, allow, trust, expected) in [
            ("cloudflare/cloudflared:latest", LAN, "", true),
            ("registry.lan:5000/fosrl/newt@sha256:00", LAN, "", true),
            ("cloudflare/cloudflared", LAN, "10.208.0.0/12", false),
            ("cloudflare/cloudflared", "", "", false),
            ("cloudflare/cloudflared", "192.168.1.0/24", "", false),
            ("cloudflare/cloudflared", "0.0.0.0/0", "", false),
            ("ghcr.io/wg-easy/wg-easy:15", LAN, "", false),
            ("ngrok/docs", LAN, "", false),
        ] {
            assert_eq!(warns(image, filters(allow, trust)), expected, "{image} {allow} {trust}");
        }
    }

    #[test]
    fn lan_from_a_middleware_is_reported() {
        let middlewares = vec![format!("private{}", muster_model::STORED_SUFFIX)];
        assert!(warns("snowdreamtech/frpc", Filters { middlewares, ..Filters::default() }));
    }
}
