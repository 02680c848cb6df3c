//! Labels of Traefik, versions 2 and 3: routers as sites.
//!
//! A router that cannot be translated becomes a closed route, so that no other router serves its requests.

mod entry_points;
mod router;
mod services;

use std::collections::{BTreeMap, BTreeSet};

use self::entry_points::EntryPoints;
use self::router::{Context, RouterOutcome, passthrough};
use self::services::Services;
use super::budget::Budget;
use super::labels::{self, Options, is_false, is_true, objects};
use super::middlewares::{MIDDLEWARES, Middlewares};
use super::values::Names;
use super::{Address, KeyNotes, REMEDY};
use crate::verdict::Verdict;
use muster_compose::project::{Project, Service};
use muster_model::{Filters, Middleware, RouteTls};

const HTTP_ROUTERS: &str = "traefik.http.routers.";
/// What to do about connections without HTTP.
const PUBLISH_REMEDY: &str = "publish the port with `ports`";

/// Reads labels of Traefik. Knows what the services of a project share.
#[derive(Debug)]
pub(super) struct Traefik<'a> {
    context: Context<'a>,
}

impl<'a> Traefik<'a> {
    /// Prepares for the services of a project, which find each other by `names`.
    pub(super) fn of(project: &'a Project, names: &Names<'_>, budget: &Budget) -> Self {
        let enabled = || project.services.values().filter(|service| !is_disabled(service));
        let routers = enabled().flat_map(|service| objects(service, HTTP_ROUTERS).into_values());
        let routers: Vec<Options<'_>> = routers.collect();
        let mut context = Context {
            middlewares: Middlewares::of(project),
            has_priorities: routers.iter().any(|options| options.contains_key("priority")),
            shared_entry_points: EntryPoints::shared(&routers),
            hosts: BTreeSet::new(),
            plain_hosts: BTreeSet::new(),
        };
        // What a router has to close depends on what the others serve.
        let routed = enabled().flat_map(|service| context.routers(service, names, budget));
        let routes = routed.flat_map(|(_, routed)| routed.addresses).map(|address| address.route);
        for route in routes.filter(|route| !route.is_closed()).collect::<Vec<_>>() {
            if route.tls == RouteTls::Http {
                context.plain_hosts.extend(route.hosts.iter().cloned());
            }
            context.hosts.extend(route.hosts);
        }
        Self { context }
    }

    /// Returns the middlewares that a service offers to other projects. An untranslatable one closes their sites.
    pub(super) fn offered(
        &self,
        service: &Service,
        names: &Names<'_>,
        budget: &Budget,
    ) -> BTreeMap<String, Middleware> {
        let defined = objects(service, MIDDLEWARES).into_keys().filter(|_| !is_disabled(service));
        let closed =
            |reason| Middleware { filters: Filters::closed(reason), ..Middleware::default() };
        let translate = |name: String| {
            let found = self.context.middlewares.standalone(&name, names, budget);
            // The reason may quote credentials, and other projects would see it.
            let reason = || "muster cannot translate its labels".to_owned();
            (name, found.map_or_else(|_| closed(reason()), |(middleware, _)| middleware))
        };
        defined.map(translate).collect()
    }

    /// Returns the addresses of a service.
    pub(super) fn read(
        &self,
        service: &Service,
        names: &Names<'_>,
        budget: &Budget,
        remarks: &mut KeyNotes<'_>,
    ) -> Vec<Address> {
        if is_disabled(service) {
            return Vec::new();
        }
        let http = self.context.routers(service, names, budget);
        let (tcp, services) =
            (objects(service, "traefik.tcp.routers."), Services::of(service, "tcp"));
        if http.is_empty() && tcp.is_empty() {
            note_unsupported(
                service,
                labels::get(service, "traefik.enable").is_some_and(is_true),
                remarks,
            );
        }
        let tcp = tcp.into_iter().map(|(name, options)| (name, passthrough(&options, &services)));
        let all = http.into_iter().map(|it| (it, REMEDY)).chain(tcp.map(|it| (it, PUBLISH_REMEDY)));
        let mut found = Vec::new();
        for ((name, routed), remedy) in all {
            report_losses(&name, &routed, remedy, remarks);
            found.extend(routed.addresses);
        }
        found
    }
}

impl Context<'_> {
    /// Translates the HTTP routers of a service.
    fn routers(
        &self,
        service: &Service,
        names: &Names<'_>,
        budget: &Budget,
    ) -> Vec<(String, RouterOutcome)> {
        let services = Services::of(service, "http");
        let routers = objects(service, HTTP_ROUTERS).into_iter();
        let router =
            |(name, options)| Some((name, self.router(&options, &services, (names, budget))?));
        routers.map_while(router).collect()
    }
}

fn is_disabled(service: &Service) -> bool {
    labels::get(service, "traefik.enable").is_some_and(is_false)
}

/// Notes what a router loses.
fn report_losses(name: &str, routed: &RouterOutcome, remedy: &str, remarks: &mut KeyNotes<'_>) {
    let has = |is_closed| routed.addresses.iter().any(|it| it.route.is_closed() == is_closed);
    if let Some(reason) = &routed.problem {
        let closed = if has(true) { "; requests that it might match are refused" } else { "" };
        remarks.add(
            Verdict::Ignored,
            format!("router `{name}` is left out: {reason}{closed}"),
            remedy,
        );
    }
    if !routed.lost.is_empty() && has(false) {
        let lost = routed.lost.iter().map(|it| format!("`{it}`")).collect::<Vec<_>>();
        let reason = format!("router `{name}` works without {}", lost.join(", "));
        remarks.add(Verdict::Approximated, reason, "");
    }
}

/// Notes labels that give a service an address in ways that muster does not read.
fn note_unsupported(service: &Service, is_enabled: bool, remarks: &mut KeyNotes<'_>) {
    let has = |prefix| labels::all(service).any(|(key, _)| labels::starts_with(key, prefix));
    let (reason, remedy) = if has("traefik.frontend.") {
        ("Traefik 1 labels are not supported", REMEDY)
    } else if has("traefik.udp.") {
        ("muster does not forward UDP based on Traefik labels", PUBLISH_REMEDY)
    } else if is_enabled || has("traefik.http.services.") {
        ("no router has a rule, and your Traefik default rule is unknown", REMEDY)
    } else {
        return;
    };
    remarks.add(Verdict::Ignored, reason, remedy);
}
