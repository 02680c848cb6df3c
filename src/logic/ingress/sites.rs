//! Determines the sites that the ingress of a host serves, with the replicas that answer. Pure.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use crate::network::endpoints::{App, endpoints};
use crate::view::ClusterView;
use muster_model::{
    Affinity, AppName, Assignment, Deployment, HttpUrl, Plan, Route, ServiceName, SiteRoute, Sites,
};

/// Returns the sites of all apps.
pub(crate) fn sites(view: &ClusterView<'_>, apps: &[App<'_>]) -> Sites {
    let mut routes = Vec::new();
    for (app, plan, deployments) in apps {
        for (service, deployment) in deployments {
            for route in &deployment.routes {
                routes.push(SiteRoute {
                    app: (*app).clone(),
                    service: (*service).clone(),
                    replicas: replicas(view, (app, service, deployment), route.port),
                    sleeps: scales_to_zero(plan, service, deployment),
                    others: referenced_services(view, (app, deployments), route),
                    route: route.clone(),
                });
            }
        }
    }
    Sites { routes }.without_idle_guards()
}

/// Returns the ready replicas, with the address on which each is expected to listen.
fn replicas(
    view: &ClusterView<'_>,
    (app, service, deployment): (&AppName, &ServiceName, &Deployment),
    port: Option<u16>,
) -> BTreeMap<u32, SocketAddrV4> {
    // As for published ports, any network works.
    let Some(network) = deployment.networks.keys().next() else { return BTreeMap::new() };
    let listens =
        |assignment: &Assignment| port.or_else(|| view.last_status(assignment)?.past.exposes);
    let is_sticky = deployment.routes.iter().any(|route| route.filters.sticky.is_some());
    let affinity = if is_sticky { Affinity::Client } else { deployment.affinity };
    let all = endpoints(view, app, service, network, affinity).into_iter();
    all.filter_map(|(of, address)| {
        Some((of.replica.index, SocketAddrV4::new(address, listens(of)?)))
    })
    .collect()
}

/// Returns true if autoscaling may stop all replicas of a service because nobody uses it.
fn scales_to_zero(plan: &Plan, service: &ServiceName, deployment: &Deployment) -> bool {
    let may_stop = deployment.autoscale.as_ref().is_some_and(|rules| rules.min == 0);
    may_stop && !plan.held.contains_key(service)
}

/// Returns the addresses of the services of the same app that the filters of a route name.
fn referenced_services(
    view: &ClusterView<'_>,
    (app, deployments): (&AppName, &BTreeMap<&ServiceName, &Deployment>),
    route: &Route,
) -> BTreeMap<String, Vec<SocketAddrV4>> {
    let auth = route.filters.forward_auth.as_ref();
    let Some(url) = auth.and_then(|auth| HttpUrl::parse(&auth.address).ok()) else {
        return BTreeMap::new();
    };
    let is_named = |(service, deployment): &(&&ServiceName, &&Deployment)| {
        let mut aliases = deployment.networks.values().flat_map(|network| &network.aliases);
        service.as_str() == url.host || aliases.any(|alias| *alias == url.host)
    };
    let found = deployments.iter().find(is_named);
    let found = found.map(|(service, deployment)| {
        let replicas = replicas(view, (app, service, deployment), Some(url.port));
        (format!("{}:{}", url.host, url.port), replicas.into_values().collect())
    });
    found.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::endpoints::network_intent;
    use crate::testing::{Cluster, deployment, revision};
    use muster_model::{Filters, ForwardAuth, RouteOrigin};

    fn served(cluster: &Cluster) -> Vec<SiteRoute> {
        cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet).sites.routes)
    }

    fn cluster(route: Route) -> Cluster {
        let mut web = deployment("a", 2);
        web.routes = vec![Route { hosts: ["a.example".to_owned()].into(), ..route }];
        Cluster::running(2, revision(1, &[("web", web), ("login", deployment("b", 1))]))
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
    fn closed_route_is_only_served_beside_an_open_one() {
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
