//! Resolves the middlewares and login servers that routes name, and adds the default middleware. Pure.
//!
//! A name that is missing or ambiguous closes the route. Names without a project are never looked up in the projects of
//! members, who could otherwise take the place of a login server that is down.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use serde_json::{Value, json};

use super::projects::{Project, Service, member_apps};
use super::sites::replicas;
use crate::plan::targets::deployments_of;
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{
    AppName, DefaultMiddleware, Filters, Guard, HttpUrl, LABELS_SUFFIX, Middleware, Revision,
    Route, RouteTls, STORED_SUFFIX, ServiceName, service_reference,
};

/// Maximum number of middlewares of a route, including those in chains. It also ends cycles.
const CHAIN_MAX: usize = 100;

/// Why a route is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unresolved {
    /// The cluster does not store this middleware.
    #[error(
        "the cluster has no middleware `{0}`; add it with `muster ingress middleware add FILE`"
    )]
    NotStored(String),
    /// No labels define this middleware.
    #[error("no running app without members defines the middleware `{0}`; deploy one that does")]
    NotDefined(String),
    /// No service has the name of this login server.
    #[error(
        "the login server `{0}` is not a service that it can use; deploy it, and name it as \
         `SERVICE.APP`, or end a DNS name with a dot"
    )]
    NoServer(String),
    /// Two projects offer this name.
    #[error("the apps `{1}` and `{2}` both define `{0}`; rename it in one of them")]
    Ambiguous(String, AppName, AppName),
    /// A middleware cannot be applied for this reason.
    #[error("the middleware `{0}` cannot be used: {1}")]
    Unusable(String, String),
    /// The setting has not arrived yet.
    #[error("this host has not received the default middleware yet")]
    UnknownDefault,
}

/// Returns the cluster's setting, or `None` if this host has none.
pub fn default_middleware(state: &State) -> Option<DefaultMiddleware> {
    state.stored_json(&DefaultMiddleware::stored_name())
}

/// Returns a stored middleware.
///
/// # Errors
///
/// If it does not exist, or has settings that this version would ignore.
pub fn stored(state: &State, name: &str) -> Result<Middleware, Unresolved> {
    let value: Value = state
        .stored_json(&Middleware::stored_name(name))
        .ok_or_else(|| Unresolved::NotStored(name.to_owned()))?;
    let found = serde_json::from_value::<Middleware>(value.clone()).ok();
    found
        .filter(|found| json!(found) == value)
        .ok_or_else(|| unusable(name, "it needs a newer version of muster"))
}

/// Returns the names of the hosts that serve sites, but know no middlewares. Dead ones may come back.
pub fn older_hosts(state: &State) -> Vec<String> {
    let older = state.hosts().filter(|(_, facts)| facts.ingress && !facts.middlewares);
    older.map(|(_, facts)| facts.name.clone()).collect()
}

/// Updates [`Filters::has_default`]. In a member's revision, also removes the middlewares that it would newly offer to
/// other projects. Returns true if anything has changed.
pub fn prepare(state: &State, revision: &mut Revision, is_by_member: bool) -> bool {
    let default = default_middleware(state).unwrap_or_default();
    let (app, mut is_changed) = (&revision.app, false);
    for (service, deployment) in &mut revision.deployments {
        let applies = default.for_service(app, service).is_some();
        for route in &mut deployment.routes {
            is_changed |= std::mem::replace(&mut route.filters.has_default, applies) != applies;
        }
        if is_by_member {
            let current = state.winner(app).and_then(|current| current.deployments.get(service));
            deployment.middlewares.retain(|name, new| {
                let is_known = current.is_some_and(|old| old.middlewares.get(name) == Some(new));
                is_changed |= !is_known;
                is_known
            });
        }
    }
    is_changed
}

/// The middlewares and services of a cluster.
#[derive(Debug)]
pub struct Resolver<'a> {
    view: &'a ClusterView<'a>,
    projects: BTreeMap<&'a AppName, Project<'a>>,
    default: Option<DefaultMiddleware>,
    member_apps: OnceCell<BTreeSet<AppName>>,
}

impl<'a> Resolver<'a> {
    /// Collects what runs in a cluster, or what would run after a `requested` revision.
    pub fn new(view: &'a ClusterView<'a>, requested: Option<&'a Revision>) -> Self {
        let running = view.plans.iter().filter_map(|(app, plan)| {
            let revision = view.state.revision(app, &plan.revision)?;
            Some(Project { revision, deployments: deployments_of(view.state, plan) })
        });
        let requested = requested.map(|revision| Project {
            revision,
            deployments: revision.deployments.iter().collect(),
        });
        let projects = running.chain(requested).map(|one| (&one.revision.app, one)).collect();
        Self {
            view,
            projects,
            default: default_middleware(view.state),
            member_apps: OnceCell::new(),
        }
    }

    /// Returns the filters with which a route is served.
    ///
    /// # Errors
    ///
    /// Why it must be closed.
    pub fn filters(
        &self,
        app: &AppName,
        service: &ServiceName,
        route: &Route,
    ) -> Result<Filters, Unresolved> {
        let mut filters = Filters { guards: Vec::new(), problem: None, ..route.filters.clone() };
        if route.is_closed() {
            return Ok(filters);
        }
        self.servers(Some(app), &filters)?;
        let is_expected = || {
            filters.has_default
                || self.view.state.stored_info(&DefaultMiddleware::stored_name()).is_some()
        };
        let mut guards =
            match self.default.as_ref().map(|default| default.for_service(app, service)) {
                None if is_expected() => return Err(Unresolved::UnknownDefault),
                Some(Some(name)) => self.chain(name)?,
                Some(None) | None => Vec::new(),
            };
        // The middlewares of a chain share their trusted proxies.
        let trusted = guards.iter().flat_map(|guard| &guard.middleware.filters.trusted);
        let trusted: BTreeSet<_> = trusted.copied().collect();
        for guard in &mut guards {
            guard.is_default = true;
            guard.middleware.filters.trusted.clone_from(&trusted);
        }
        for name in std::mem::take(&mut filters.middlewares) {
            self.expand(Some(app), &name, &mut guards)?;
        }
        // A stored middleware that is named twice applies once.
        let mut seen = BTreeSet::new();
        guards.retain(|guard| {
            !guard.name.ends_with(STORED_SUFFIX) || seen.insert(guard.name.clone())
        });
        // As in Traefik, the first middleware has the last word on a response.
        for guard in guards.iter().rev() {
            if route.tls == RouteTls::Passthrough && guard.middleware.filters.reads_requests() {
                return Err(unusable(&guard.name, "it cannot read requests with TLS passthrough"));
            }
            merge(&mut filters, guard)?;
        }
        Ok(Filters { guards, ..filters })
    }

    /// Returns a stored middleware with all that it refers to.
    ///
    /// # Errors
    ///
    /// Why it would close a route.
    pub fn chain(&self, name: &str) -> Result<Vec<Guard>, Unresolved> {
        let mut guards = Vec::new();
        self.expand(None, &format!("{name}{STORED_SUFFIX}"), &mut guards)?;
        Ok(guards)
    }

    /// Adds a middleware that the app `from`, or else the cluster, refers to.
    fn expand(
        &self,
        from: Option<&AppName>,
        name: &str,
        guards: &mut Vec<Guard>,
    ) -> Result<(), Unresolved> {
        if guards.len() >= CHAIN_MAX {
            return Err(unusable(name, "its chain contains itself, or is too long"));
        }
        let (owner, mut middleware) = match name.strip_suffix(STORED_SUFFIX) {
            Some(name) => (None, stored(self.view.state, name)?),
            None => self.labelled(from, name).map(|(app, found)| (Some(app), found.clone()))?,
        };
        if let Some(problem) = &middleware.filters.problem {
            return Err(unusable(name, problem));
        }
        let links = std::mem::take(&mut middleware.filters.middlewares);
        let servers = self.servers(owner, &middleware.filters)?;
        guards.push(Guard { name: name.to_owned(), middleware, servers, is_default: false });
        links.iter().try_for_each(|link| self.expand(owner, link, guards))
    }

    /// Finds `NAME@docker`. Several projects may define it if they mean the same.
    fn labelled(
        &self,
        from: Option<&AppName>,
        name: &str,
    ) -> Result<(&'a AppName, &'a Middleware), Unresolved> {
        let key = name.strip_suffix(LABELS_SUFFIX).unwrap_or(name);
        let found = self.offering().filter_map(|project| {
            let found = project.deployments.values().find_map(|one| one.middlewares.get(key))?;
            Some((&project.revision.app, found))
        });
        let found: Vec<_> = found.collect();
        if let Some(own) = found.iter().find(|(app, _)| Some(*app) == from) {
            return Ok(*own);
        }
        let first = *found.first().ok_or_else(|| Unresolved::NotDefined(name.to_owned()))?;
        let meaning = |(app, one): (&'a AppName, &'a Middleware)| {
            (one, self.servers(Some(app), &one.filters))
        };
        match found[1..].iter().find(|other| meaning(**other) != meaning(first)) {
            Some(other) => {
                Err(Unresolved::Ambiguous(name.to_owned(), first.0.clone(), other.0.clone()))
            }
            None => Ok(first),
        }
    }

    /// Returns the ready replicas of the login server in the filters of the app `from`, or else of the cluster. `None`
    /// if there is no server, or it is outside the cluster.
    pub(super) fn servers(
        &self,
        from: Option<&AppName>,
        filters: &Filters,
    ) -> Result<Option<Vec<SocketAddrV4>>, Unresolved> {
        let auth = filters.forward_auth.as_ref();
        let Some(url) = auth.and_then(|auth| HttpUrl::parse(&auth.address).ok()) else {
            return Ok(None);
        };
        let from = from.and_then(|app| self.projects.get(app));
        let found = match from.and_then(|project| project.service(&url.host)) {
            None if filters.foreign_auth => self.foreign_service(from, &url.host)?,
            own => own,
        };
        Ok(found
            .map(|service| replicas(self.view, service, Some(url.port)).into_values().collect()))
    }

    fn foreign_service(
        &self,
        from: Option<&Project<'a>>,
        host: &str,
    ) -> Result<Option<Service<'a>>, Unresolved> {
        let Some((name, app)) = service_reference(host) else { return Ok(None) };
        let missing = || Unresolved::NoServer(host.to_owned());
        if let Some(app) = app.map(AppName::new) {
            // The host's resolver may answer for any name, so it only gets those that do not look like a neighbor's.
            let is_dns = self.view.state.winner(&app).is_none()
                && (host.ends_with(".internal")
                    || from.is_some_and(|from| !from.has_external_network()));
            let found = self.projects.get(&app).and_then(|project| project.service(name));
            return if found.is_some() || is_dns { Ok(found) } else { Err(missing()) };
        }
        let mut found = self.offering().filter_map(|project| {
            let service = project.service(name)?;
            from.is_none_or(|from| project.shares_network(service.2, from)).then_some(service)
        });
        let first = found.next().ok_or_else(missing)?;
        match found.next() {
            Some(other) => {
                Err(Unresolved::Ambiguous(host.to_owned(), first.0.clone(), other.0.clone()))
            }
            None => Ok(Some(first)),
        }
    }

    /// Returns the projects that only operators deploy.
    fn offering(&self) -> impl Iterator<Item = &Project<'a>> {
        let excluded = self.member_apps.get_or_init(|| member_apps(self.view.state));
        self.projects.values().filter(|project| !excluded.contains(&project.revision.app))
    }
}

fn unusable(name: &str, reason: &str) -> Unresolved {
    Unresolved::Unusable(name.to_owned(), reason.to_owned())
}

/// Adds what a middleware changes in requests and responses.
fn merge(into: &mut Filters, guard: &Guard) -> Result<(), Unresolved> {
    let Filters {
        trusted,
        strip_prefixes,
        add_prefix,
        request_headers,
        response_headers,
        body_max,
        compress,
        // The ingress checks these for each guard.
        redirect: _,
        clients: _,
        users: _,
        forward_auth: _,
        rate_limit: _,
        // Resolved already, or only for routes.
        middlewares: _,
        foreign_auth: _,
        has_default: _,
        guards: _,
        problem: _,
        timeout_ms: _,
        sticky: _,
        proxy_protocol: _,
    } = &guard.middleware.filters;
    if !strip_prefixes.is_empty() || !add_prefix.is_empty() {
        if !into.strip_prefixes.is_empty() || !into.add_prefix.is_empty() {
            return Err(unusable(&guard.name, "the site already rewrites its paths"));
        }
        (into.strip_prefixes, into.add_prefix) = (strip_prefixes.clone(), add_prefix.clone());
    }
    for (all, new) in [
        (&mut into.request_headers, request_headers),
        (&mut into.response_headers, response_headers),
    ] {
        all.retain(|name, _| !new.keys().any(|other| other.eq_ignore_ascii_case(name)));
        all.extend(new.clone());
    }
    into.trusted.extend(trusted);
    into.body_max = into.body_max.into_iter().chain(*body_max).min();
    into.compress |= compress;
    Ok(())
}

#[cfg(test)]
mod tests;
