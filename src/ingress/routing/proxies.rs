//! Decides which proxies may name the client for the rule of a route.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use muster_model::{AppName, SiteRoute, Sites};

/// The trusted proxies of the default middleware, and of each app.
#[derive(Debug, Default)]
pub(super) struct KnownProxies {
    default: BTreeSet<IpNet>,
    by_app: BTreeMap<AppName, BTreeSet<IpNet>>,
}

impl KnownProxies {
    pub(super) fn new(sites: &Sites) -> Self {
        let mut known = Self::default();
        for SiteRoute { app, route, .. } in &sites.routes {
            let defaults = route.filters.guards.iter().filter(|guard| guard.is_default);
            known.default.extend(defaults.flat_map(|guard| &guard.middleware.filters.trusted));
            if !route.filters.trusted.is_empty() {
                known.by_app.entry(app.clone()).or_default().extend(&route.filters.trusted);
            }
        }
        known
    }

    /// Returns the proxies for a route. A closed route has lost its own proxies, but must still catch the visitors that
    /// its rule is for, or an open route would serve them.
    pub(super) fn of(&self, site: &SiteRoute) -> BTreeSet<IpNet> {
        if !site.route.is_closed() {
            return site.route.filters.trusted.clone();
        }
        self.by_app.get(&site.app).into_iter().flatten().chain(&self.default).copied().collect()
    }
}
