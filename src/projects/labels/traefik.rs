//! The names in labels for Traefik, and the labels that a member may show: routers for named hosts that lead to the
//! app's own containers.

use std::collections::BTreeSet;
use std::fmt;

use super::Labels;
use muster_model::{AppName, Revision, ServiceName};
use muster_translate::extensions::ingress::rule_hosts;

const ENABLE_LABEL: &str = "traefik.enable";
/// Labels that only decide whether and how Traefik reaches the container itself.
const CONTAINER_LABELS: [&str; 3] =
    [ENABLE_LABEL, "traefik.docker.network", "traefik.constraint-label"];
/// Options whose values need no check. A final dot allows everything below.
const ROUTER_OPTIONS: [&str; 5] =
    ["entrypoints", "priority", "tls", "tls.certresolver", "tls.options"];
const SERVICE_OPTIONS: [&str; 5] = [
    "loadbalancer.server.port",
    "loadbalancer.server.scheme",
    "loadbalancer.passhostheader",
    "loadbalancer.sticky.cookie",
    "loadbalancer.sticky.cookie.",
];
/// None of these options makes Traefik read a file, or connect to anything else than the router's service.
const MIDDLEWARE_OPTIONS: [&str; 20] = [
    "addprefix.prefix",
    "basicauth.headerfield",
    "basicauth.realm",
    "basicauth.removeheader",
    "basicauth.users",
    "buffering.maxrequestbodybytes",
    "compress",
    "compress.",
    "headers.",
    "ipallowlist.sourcerange",
    "ipwhitelist.sourcerange",
    "ratelimit.average",
    "ratelimit.burst",
    "ratelimit.period",
    "redirectregex.",
    "redirectscheme.",
    "replacepath.path",
    "replacepathregex.",
    "stripprefix.",
    "stripprefixregex.",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Router,
    Service,
    Middleware,
}

/// A name that all containers behind one Traefik share, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProxyName(Kind, String);

impl ProxyName {
    fn new(kind: Kind, name: &str) -> Self {
        Self(kind, name.to_ascii_lowercase())
    }
}

impl fmt::Display for ProxyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.0 {
            Kind::Router => "router",
            Kind::Service => "service",
            Kind::Middleware => "middleware",
        };
        write!(f, "the Traefik {kind} `{}`", self.1)
    }
}

/// A label such as `traefik.http.routers.NAME.OPTION`.
struct Setting<'l> {
    is_http: bool,
    kind: Kind,
    name: &'l str,
    /// In lower case, as Traefik ignores the case of everything but names.
    option: String,
    value: &'l str,
}

impl<'l> Setting<'l> {
    fn parse(key: &'l str, value: &'l str) -> Option<Self> {
        let [_, protocol, kind, name, option] = Vec::from_iter(key.splitn(5, '.'))[..] else {
            return None;
        };
        let kind = match kind.to_ascii_lowercase().as_str() {
            "routers" => Kind::Router,
            "services" => Kind::Service,
            "middlewares" => Kind::Middleware,
            _ => return None,
        };
        let (is_http, option) =
            (protocol.eq_ignore_ascii_case("http"), option.to_ascii_lowercase());
        is_label(key).then_some(Self { is_http, kind, name, option, value })
    }

    /// Returns what the setting refers to, without the suffix of the provider of labels.
    fn references(&self) -> Vec<(Kind, &'l str)> {
        let kind = match (self.kind, self.option.as_str()) {
            (Kind::Router, "service") => Kind::Service,
            (Kind::Router, "middlewares") | (Kind::Middleware, "chain.middlewares") => {
                Kind::Middleware
            }
            _ => return Vec::new(),
        };
        let names = self.value.split(',').map(str::trim);
        names.map(|name| (kind, name.strip_suffix("@docker").unwrap_or(name))).collect()
    }

    fn is_rule(&self) -> bool {
        self.kind == Kind::Router && self.option == "rule"
    }

    fn is_allowed(&self, scope: &Scope<'_>) -> bool {
        let is_plain = |text: &str, more: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c))
        };
        let options: &[&str] = match self.kind {
            Kind::Router => &ROUTER_OPTIONS,
            Kind::Service => &SERVICE_OPTIONS,
            Kind::Middleware => &MIDDLEWARE_OPTIONS,
        };
        let is_listed =
            |it: &&str| *it == self.option || it.ends_with('.') && self.option.starts_with(it);
        let references = self.references();
        self.is_http
            && is_plain(self.name, "-_")
            && is_plain(&self.option, "-_.")
            && if self.is_rule() {
                names_its_hosts(self.value)
            } else if references.is_empty() {
                options.iter().any(is_listed)
            } else {
                references.iter().all(|reference| scope.0.contains(reference))
            }
    }
}

/// Returns true if a rule only matches host names that it spells out.
fn names_its_hosts(rule: &str) -> bool {
    !rule.contains('\\')
        && !rule.to_ascii_lowercase().contains("hostregexp")
        && rule_hosts(rule).is_some_and(|(hosts, is_exact)| {
            is_exact && hosts.iter().all(|host| !host.contains('*'))
        })
}

/// What the routers of a revision may refer to: its own definitions, and the middlewares that an operator has granted.
pub(crate) struct Scope<'r>(BTreeSet<(Kind, &'r str)>);

impl<'r> Scope<'r> {
    pub(crate) fn of(revision: &'r Revision) -> Self {
        let all = || revision.deployments.values();
        let own = all().flat_map(|it| settings(&it.container.labels)).filter(|it| it.is_http);
        let granted = all().flat_map(|it| &it.routes).flat_map(|route| &route.filters.middlewares);
        let granted =
            granted.map(|it| (Kind::Middleware, it.strip_suffix("@docker").unwrap_or(it)));
        let own = own.filter(|it| !it.name.contains('@')).map(|it| (it.kind, it.name));
        Self(own.chain(granted).collect())
    }
}

pub(super) fn is_label(key: &str) -> bool {
    key.split('.').next().is_some_and(|first| first.eq_ignore_ascii_case("traefik"))
}

fn settings(labels: &Labels) -> impl Iterator<Item = Setting<'_>> {
    labels.iter().filter_map(|(key, value)| Setting::parse(key, value))
}

pub(super) fn hosts(labels: &Labels) -> impl Iterator<Item = String> {
    let rules = settings(labels).filter(Setting::is_rule);
    rules.filter_map(|rule| rule_hosts(rule.value)).flat_map(|(hosts, _)| hosts)
}

/// Returns the names that labels define.
pub(crate) fn defined(labels: &Labels) -> impl Iterator<Item = ProxyName> {
    settings(labels).map(|setting| ProxyName::new(setting.kind, setting.name))
}

/// Returns the names that labels refer to, except for names of other providers.
pub(crate) fn referenced(labels: &Labels) -> impl Iterator<Item = ProxyName> {
    let all = settings(labels).flat_map(|setting| setting.references());
    all.filter(|(_, name)| !name.contains('@')).map(|(kind, name)| ProxyName::new(kind, name))
}

/// Returns the router and the service that Traefik makes up for a container that defines none.
pub(crate) fn default_names(app: &AppName, service: &ServiceName) -> [ProxyName; 2] {
    let name = format!("{service}-{app}");
    let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let name = Vec::from_iter(words).join("-");
    [Kind::Router, Kind::Service].map(|kind| ProxyName::new(kind, &name))
}

/// Returns the names that must be the project's. Middlewares that it only refers to may be granted instead.
pub(crate) fn claimed(
    app: &AppName,
    service: &ServiceName,
    labels: &Labels,
) -> BTreeSet<ProxyName> {
    let mut all: BTreeSet<ProxyName> = defined(labels).collect();
    if !all.is_empty() && all.iter().all(|name| name.0 != Kind::Service) {
        let [_, default] = default_names(app, service);
        all.insert(default);
    }
    all.extend(referenced(labels).filter(|name| name.0 == Kind::Service));
    all
}

/// Returns the first key that is not on the list.
pub(crate) fn unchecked<'l>(labels: &'l Labels, scope: &Scope<'_>) -> Option<&'l String> {
    let with_rule =
        BTreeSet::from_iter(settings(labels).filter(Setting::is_rule).map(|it| it.name));
    let is_allowed = |key: &str, value: &str| match Setting::parse(key, value) {
        // Each replica would get values that differ from the checked values.
        _ if value.contains("{{") => false,
        // A router without a rule gets the operator's default rule.
        Some(it) => {
            it.is_allowed(scope) && (it.kind != Kind::Router || with_rule.contains(it.name))
        }
        None => CONTAINER_LABELS.contains(&key),
    };
    let found = labels.iter().find(|(key, value)| is_label(key) && !is_allowed(key, value));
    found.map(|(key, _)| key)
}

/// Keeps Traefik from making up a router, whose host name would follow from the name that the member has chosen.
pub(crate) fn disable_default_router(labels: &mut Labels) {
    if !settings(labels).any(|setting| setting.is_rule()) {
        labels.insert(ENABLE_LABEL.to_owned(), "false".to_owned());
    }
}
