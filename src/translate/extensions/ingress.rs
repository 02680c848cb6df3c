//! Sites of services: reads `x-ingress`, or else the labels for Traefik and caddy-docker-proxy. Clusters and
//! exports to Kubernetes share the readers.
//!
//! Labels were written for another program, so they never prevent an app from running. What protects an address, such
//! as a password, is translated as well, or the address is closed: it then refuses all requests.

pub mod fuzzing;

mod budget;
mod caddy;
mod cluster;
mod conditions;
pub(crate) mod extension;
mod filters;
mod headers;
mod labels;
mod middlewares;
mod rewrites;
mod rule;
mod stored;
mod traefik;
mod values;

use std::collections::BTreeSet;

use serde_json::Value;

use self::budget::Budget;
use self::traefik::Traefik;
use self::values::Names;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Project, Service};
use muster_model::Route;
use muster_model::limits::Limit;

pub(crate) use cluster::add;
pub use stored::{MiddlewareFile, read_middlewares};
pub use values::is_host;

/// Extension key of muster.
pub const KEY: &str = "x-ingress";
/// What to do about labels that cannot be translated.
const REMEDY: &str = "set the address with `x-ingress`, which replaces the labels";
/// Cookie that keeps a client with a replica, if the file names none.
const DEFAULT_COOKIE: &str = "muster_replica";

/// A site that a service asks for.
#[derive(Debug, Clone, PartialEq)]
pub struct Address {
    /// The route.
    pub route: Route,
    /// Whether the file asks for TLS itself. Clusters use it by default, but exports only if asked.
    pub asks_for_tls: bool,
}

/// Reads the addresses of services. Middlewares can be defined at other services of the project.
#[derive(Debug)]
pub struct Reader<'a> {
    traefik: Traefik<'a>,
    caddy: caddy::Guards,
    names: Names<'a>,
    budget: Budget,
}

impl<'a> Reader<'a> {
    /// Prepares for the services of a project.
    pub fn of(project: &'a Project) -> Self {
        let names = project.services.iter().flat_map(|(key, service)| {
            let aliases = service.networks.values().flat_map(|network| &network.aliases);
            let others = aliases.chain(&service.container_name).map(String::as_str);
            others.chain([key.as_str()])
        });
        let has_neighbors = project.networks.values().any(|network| network.external);
        let names = Names { own: names.collect(), has_neighbors };
        let budget = Budget::default();
        let traefik = Traefik::of(project, &names, &budget);
        Self { traefik, caddy: caddy::Guards::of(project), names, budget }
    }

    /// Returns the addresses of the service at `path`, such as `services.web`. Notes mistakes as refused, and labels
    /// that cannot be translated as ignored.
    pub fn read(&self, path: &str, service: &Service, notes: &mut Notes) -> Vec<Address> {
        let mut found = self.addresses(path, service, notes);
        for address in &mut found {
            self.names.mark_foreign(&mut address.route.filters);
        }
        found
    }

    fn addresses(&self, path: &str, service: &Service, notes: &mut Notes) -> Vec<Address> {
        if let Some(value) = extension_of(service) {
            return extension::read(&format!("{path}.{KEY}"), value, &self.names, notes);
        }
        let at = |prefix| format!("{path}.{}", labels::source_key(service, prefix));
        let mut remarks = KeyNotes { path: at("traefik."), notes };
        let n_notes = remarks.notes.all().len();
        let mut found = self.traefik.read(service, &self.names, &self.budget, &mut remarks);
        // Labels for both proxies describe the same addresses, and one of them could protect less.
        if found.is_empty() && remarks.notes.all().len() == n_notes {
            remarks.path = at("caddy");
            let shared = (&self.caddy, &self.budget);
            found =
                caddy::read((path, service), shared, &self.names, &mut remarks).unwrap_or_default();
        }
        if self.budget.is_exceeded() {
            let (path, limit) = ("services".to_owned(), Limit::ExpandedLabels);
            notes.add(path, Verdict::Refused, limit.to_string(), limit.hint());
            found.clear();
        }
        found
    }
}

/// Returns host names and wildcards that include all hosts for which a rule of Traefik can match, and whether all its
/// conditions are known. Returns `None` if it cannot be parsed.
pub fn rule_hosts(rule: &str) -> Option<(BTreeSet<String>, bool)> {
    let rule = rule::parse(rule, "").ok()?;
    Some((conditions::hosts(&rule.matcher), rule.unsupported.is_none()))
}

/// Returns the value of `x-ingress`, unless it is switched off.
fn extension_of(service: &Service) -> Option<&Value> {
    service.other.get(KEY).filter(|value| !matches!(value, Value::Null | Value::Bool(false)))
}

/// Adds notes on one key.
struct KeyNotes<'a> {
    path: String,
    notes: &'a mut Notes,
}

impl KeyNotes<'_> {
    fn add(&mut self, verdict: Verdict, reason: impl Into<String>, remedy: &str) {
        self.notes.add(self.path.clone(), verdict, reason, remedy);
    }
}
