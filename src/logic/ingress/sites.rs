//! Determines the sites that the ingress of a host serves, with the replicas that answer. Pure.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use super::middlewares::Resolver;
use super::projects::Service;
use crate::network::endpoints::{App, endpoints};
use crate::placement::shutdown;
use crate::plan::targets::deployment_of;
use crate::view::ClusterView;
use muster_model::addresses::resolver_address;
use muster_model::{
    Affinity, Assignment, Deployment, Filters, HttpUrl, Plan, Route, ServiceName, SiteRoute, Sites,
    WEB_PORTS,
};

/// Returns the sites of all apps.
pub(crate) fn sites(view: &ClusterView<'_>, apps: &[App<'_>]) -> Sites {
    let (mut routes, mut resolver) = (Vec::new(), None);
    for (app, plan, deployments) in apps {
        for (service, deployment) in deployments {
            for route in &deployment.routes {
                let resolver = resolver.get_or_insert_with(|| Resolver::new(view, None));
                routes.push(site((view, resolver), plan, (app, service, deployment), route));
            }
        }
    }
    Sites { routes }.without_idle_guards()
}

fn site(
    (view, resolver): (&ClusterView<'_>, &Resolver<'_>),
    plan: &Plan,
    of @ (app, service, deployment): Service<'_>,
    route: &Route,
) -> SiteRoute {
    let filters = resolver.filters(app, service, route);
    let filters = filters.unwrap_or_else(|reason| Filters::closed(reason.to_string()));
    let url = filters.forward_auth.as_ref().and_then(|auth| HttpUrl::parse(&auth.address).ok());
    let authority = url.map(|url| format!("{}:{}", url.host, url.port));
    let servers = resolver.servers(Some(app), &filters).ok().flatten();
    SiteRoute {
        app: app.clone(),
        service: service.clone(),
        replicas: match route.server {
            Some(server) => [(1, server)].into(),
            None => replicas(view, of, route.port),
        },
        sleeps: route.server.is_none() && scales_to_zero(plan, service, deployment),
        requests_max: deployment
            .autoscale
            .as_ref()
            .filter(|_| route.server.is_none())
            .and_then(|rules| rules.requests_max()),
        others: authority.zip(servers).into_iter().collect(),
        route: Route { filters, ..route.clone() },
    }
}

/// Returns the ready replicas, with the address on which each is expected to listen.
pub(super) fn replicas(
    view: &ClusterView<'_>,
    (app, service, deployment): Service<'_>,
    port: Option<u16>,
) -> BTreeMap<u32, SocketAddrV4> {
    if view.plans.get(app).is_some_and(|plan| plan.blocks_traffic()) {
        return BTreeMap::new();
    }
    let listens = |(of, address): (&Assignment, _)| {
        let port = port.or_else(|| view.last_status(of)?.past.exposes)?;
        Some((of.replica.index, SocketAddrV4::new(address, port)))
    };
    if let Some(plan) = view.plans.get(app).filter(|_| has_host_network(deployment)) {
        let ready = plan.copies_of(service).filter(|copy| {
            view.accepts_connections(copy)
                && view.reaches(&copy.host)
                && deployment_of(view.state, plan, copy).is_some_and(has_host_network)
        });
        // A host's address in the pool is reachable through the tunnels, also behind NAT.
        let ready = ready.filter_map(|copy| {
            Some((copy, resolver_address(view.hosts.get(&copy.host)?.facts.subnet)))
        });
        let ready = shutdown::filter_endpoints(view, ready.collect()).into_iter();
        // On these ports, the ingress would reach itself.
        return ready
            .filter_map(listens)
            .filter(|(_, at)| !WEB_PORTS.contains(&at.port()))
            .collect();
    }
    // As for published ports, any network works.
    let Some(network) = deployment.networks.keys().next() else { return BTreeMap::new() };
    let is_sticky = deployment.routes.iter().any(|route| route.filters.sticky.is_some());
    let affinity = if is_sticky { Affinity::Client } else { deployment.affinity };
    endpoints(view, app, service, network, affinity).into_iter().filter_map(listens).collect()
}

fn has_host_network(deployment: &Deployment) -> bool {
    deployment.container.network_mode.as_deref() == Some("host")
}

/// Returns true if autoscaling may stop all replicas of a service because nobody uses it.
fn scales_to_zero(plan: &Plan, service: &ServiceName, deployment: &Deployment) -> bool {
    let may_stop = deployment.autoscale.as_ref().is_some_and(|rules| rules.min == 0);
    may_stop && !plan.held.contains_key(service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::endpoints::network_intent;
    use crate::testing::{Cluster, deployment, revision};
    use muster_model::{ForwardAuth, RouteOrigin};

    fn served(cluster: &Cluster) -> Vec<SiteRoute> {
        cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet).sites.routes)
    }

    fn cluster(route: Route) -> Cluster {
        let mut web = deployment("a", 2);
        web.routes = vec![Route { hosts: ["a.example".to_owned()].into(), ..route }];
        Cluster::running(2, revision(1, &[("web", web), ("login", deployment("b", 1))]))
    }

    #[test]
    fn service_with_the_host_network_is_reached_at_its_host() {
        for (port, n_replicas) in [(8123, 1), (80, 0)] {
            let mut web = deployment("a", 1);
            web.networks.clear();
            web.container.network_mode = Some("host".to_owned());
            web.routes = vec![Route { port: Some(port), ..Route::default() }];
            let cluster = Cluster::running(1, revision(1, &[("web", web)]));
            let subnet = cluster.look(|view| view.hosts[view.me].facts.subnet);
            let host = muster_model::addresses::resolver_address(subnet);
            assert_eq!(Sites { routes: served(&cluster) }.ports_at(host).len(), n_replicas);
        }
    }

    #[test]
    fn route_targets_ready_replicas_on_all_hosts() {
        let mut cluster = cluster(Route { port: Some(8080), ..Route::default() });
        let [site] = &served(&cluster)[..] else { panic!("there is one route") };
        assert_eq!(site.replicas.keys().collect::<Vec<_>>(), [&1, &2]);
        assert!(site.replicas.values().all(|address| address.port() == 8080) && !site.sleeps);
        cluster.report(|status| status.ready = status.replica.index == 2);
        assert_eq!(served(&cluster)[0].replicas.keys().collect::<Vec<_>>(), [&2]);
    }

    #[test]
    fn route_without_a_port_uses_the_container_port() {
        let mut cluster = cluster(Route::default());
        assert!(served(&cluster)[0].replicas.is_empty(), "the port is unknown");
        cluster.report(|status| status.past.exposes = Some(3000));
        let found = served(&cluster);
        let ports = found[0].replicas.values().map(SocketAddrV4::port);
        assert_eq!(ports.collect::<Vec<_>>(), [3000, 3000]);
    }

    #[test]
    fn closed_route_is_only_served_alongside_an_open_one() {
        let site = |host: &str, filters| SiteRoute {
            route: Route { hosts: [host.to_owned()].into(), filters, ..Route::default() },
            ..served(&cluster(Route::default())).remove(0)
        };
        let open = site("*.example", Filters::default());
        let [below, apart] = ["a.example", "a.test"].map(|host| site(host, Filters::deny_all()));
        let sites = Sites { routes: vec![below.clone(), apart, open.clone()] };
        assert_eq!(sites.without_idle_guards().routes, [below, open]);
    }

    #[test]
    fn protected_route_is_closed_while_its_app_is_withheld() {
        let cluster = cluster(Route::default());
        let mut intent =
            cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet));
        let open = intent.sites.routes[0].clone();
        let labelled = |filters| SiteRoute {
            route: Route { origin: RouteOrigin::Traefik, filters, ..open.route.clone() },
            ..open.clone()
        };
        let password = Filters { users: vec!["anna:hash".to_owned()], ..Filters::default() };
        intent.sites.routes.extend([labelled(password), labelled(Filters::default())]);
        intent.withheld.insert(open.app.clone());
        assert_eq!(intent.served_sites().routes, [open.clone(), labelled(Filters::deny_all())]);
    }

    #[test]
    fn filters_may_name_other_services_of_the_app() {
        let forward_auth =
            ForwardAuth { address: "http://login:9091/verify".to_owned(), headers: <_>::default() };
        let filters = Filters { forward_auth: Some(forward_auth), ..Filters::default() };
        let found = served(&cluster(Route { filters, ..Route::default() }));
        let addresses = &found[0].others["login:9091"];
        assert!(matches!(&addresses[..], [addr] if addr.port() == 9091), "{addresses:?}");
    }
}
