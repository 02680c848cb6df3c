//! The claims of sites: the sites of the ingress, and the sites in labels for other proxies.

use std::collections::BTreeMap;

use super::{Claim, Claims, OPERATOR_HINT, claim};
use crate::labels;
use crate::names::plain_host;
use crate::owners::Owner;
use muster_model::{Filters, PathMatch, Route, ServiceName};
use muster_translate::extensions::ingress::is_host;

const HOST_HINT: &str = "choose another host name";

impl Claims<'_> {
    pub(super) fn route(&self, route: &Route) -> Vec<Claim> {
        let Route {
            hosts,
            server,
            filters,
            paths,
            priority,
            port: _,
            upstream: _,
            tls: _,
            origin: _,
            rule: _,
        } = route;
        let Filters {
            middlewares,
            guards,
            // See `requests`.
            forward_auth: _,
            foreign_auth: _,
            // The agent sets this field.
            has_default: _,
            // These fields only affect requests for the route's own host names.
            redirect: _,
            clients: _,
            trusted: _,
            users: _,
            strip_prefixes: _,
            add_prefix: _,
            request_headers: _,
            response_headers: _,
            body_max: _,
            timeout_ms: _,
            sticky: _,
            compress: _,
            proxy_protocol: _,
            rate_limit: _,
            problem: _,
        } = filters;
        // A middleware may add credentials to requests.
        let named = middlewares.iter().chain(guards.iter().map(|guard| &guard.name));
        let mut all =
            Vec::from_iter(named.map(|it| claim(format!("the middleware `{it}`"), OPERATOR_HINT)));
        if let Some(server) = server {
            // A member keeps the site exactly as the operator has protected it.
            let mut site = route.clone();
            site.filters.has_default = false;
            let what = format!("a site for the server `{server}`");
            all.push(Claim { detail: format!("{site:?}"), ..claim(what, OPERATOR_HINT) });
        }
        let mut taken = Vec::new();
        for host in hosts.iter().map(|host| plain_host(host)) {
            if host.contains('*') {
                all.push(claim(format!("the wildcard address `{host}`"), OPERATOR_HINT));
            } else if !is_host(&host) {
                all.push(claim(format!("the invalid host name `{host}`"), HOST_HINT));
            } else if self.owners.site(self.app, &host) != Owner::Project {
                taken.push(host);
            }
        }
        if !taken.is_empty() {
            // An operator may have divided a host name among projects. A member keeps exactly that share.
            let paths = Vec::from_iter(paths.iter().map(PathMatch::text)).join(",");
            let priority = priority.map(|n| format!(" with priority {n}")).unwrap_or_default();
            let detail = muster_model::sha256_hex(route_share(route).as_bytes());
            all.extend(taken.iter().map(|host| {
                let what = format!(
                    "the site `{host}{paths}`{priority}, whose host name another app serves"
                );
                Claim { detail: detail.clone(), ..claim(what, HOST_HINT) }
            }));
        }
        all
    }

    /// A proxy reads the labels themselves, which may say more than the routes that muster has made of them.
    pub(super) fn proxy_labels(
        &self,
        service: &ServiceName,
        all: &BTreeMap<String, String>,
    ) -> Vec<Claim> {
        let hosts = labels::hosts(all).into_iter().filter(|host| !host.contains('*'));
        let hosts = hosts.filter(|host| self.owners.site(self.app, host) != Owner::Project);
        let hosts = hosts.map(|host| {
            claim(format!("labels for the host name `{host}`, which another app serves"), HOST_HINT)
        });
        let names = labels::claimed(self.app, service, all).into_iter();
        let names = names.filter(|name| self.owners.proxy_name(self.app, name) != Owner::Project);
        let hint = format!("use a name that starts with `{}-`", self.app);
        let names = names.map(|name| claim(format!("{name}, which another app uses"), &hint));
        let mut found = Vec::from_iter(hosts.chain(names));
        if !found.is_empty() {
            let detail = labels::fingerprint(all);
            found.iter_mut().for_each(|claim| claim.detail.clone_from(&detail));
        }
        found
    }
}

/// Identifies the requests that a route gets on each of its hosts.
pub(crate) fn route_share(route: &Route) -> String {
    let Route { hosts, port, upstream, filters, .. } = Route::default();
    format!("{:?}", Route { hosts, port, upstream, filters, ..route.clone() })
}
