//! Finds the shared resources that a revision uses: the names of volumes, networks, containers and images,
//! stored secrets, sites, ports and devices. Pure.

use std::collections::BTreeSet;

use super::entries::entries;
use super::loopback::fixed_address;
use muster_logic::state::State;
use muster_model::addresses::is_host_only;
use muster_model::{
    AppName, Deployment, HttpUrl, Intent, PathMatch, ProbeAction, ProjectEntry, PublishedPort,
    Revision, Route, ScaleMetric, ServiceName, VolumeSpec, normal_reference, registry_of_image,
};

/// Lowest port that a member may publish. Those below are for the hosts' own services and for sites.
const PORT_MIN: u16 = 1024;

/// Something that a member may not add to a project.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    /// What it is, as in "members may not use …".
    pub(super) description: String,
    /// Distinguishes claims with the same text that give different access. It is not shown, and may contain
    /// credentials.
    pub(super) detail: String,
    /// What the member can do instead.
    pub(super) hint: String,
}

pub(super) fn claim(description: String, hint: impl Into<String>) -> Claim {
    Claim { description, detail: String::new(), hint: hint.into() }
}

const OPERATOR_HINT: &str = "remove it, or ask an operator to deploy the app with it once";

/// All projects other than `app`.
pub(super) struct Neighbors<'s> {
    state: &'s State,
    app: &'s AppName,
    names: BTreeSet<AppName>,
    running: Vec<&'s Revision>,
}

impl<'s> Neighbors<'s> {
    pub(super) fn of(state: &'s State, app: &'s AppName) -> Self {
        let reserved = entries(state).map(|entry| match entry {
            ProjectEntry::Role { app, .. }
            | ProjectEntry::Limits { app, .. }
            | ProjectEntry::Volumes { app, .. } => app,
        });
        let names: BTreeSet<AppName> =
            state.apps().cloned().chain(reserved).filter(|name| name != app).collect();
        let winners = names.iter().filter_map(|name| state.winner(name)).map(|winner| &**winner);
        let running = winners.filter(|winner| winner.intent == Intent::Run).collect();
        Self { state, app, names, running }
    }

    fn deployments(&self) -> impl Iterator<Item = &'s Deployment> {
        self.running
            .iter()
            .flat_map(|revision| revision.all_deployments())
            .map(|(_, deployment)| deployment)
    }

    /// Returns true if a name has this project's prefix, and no project with a longer prefix matches it. A template may
    /// expand to anything.
    fn is_ours(&self, name: &str, separator: char) -> bool {
        let prefix = format!("{}{separator}", self.app);
        let longer = self.names.iter().map(|other| format!("{other}{separator}"));
        let mut longer = longer.filter(|other| other.starts_with(&prefix));
        let is_theirs = |other: String| match name.split_once("{{") {
            Some((literal, _)) => literal.starts_with(&other) || other.starts_with(literal),
            None => name.starts_with(&other),
        };
        name.starts_with(&prefix) && !longer.any(is_theirs)
    }

    /// Returns true if a volume belongs to this project. Those of removed apps still belong to them.
    pub(super) fn owns_volume(&self, name: &str) -> bool {
        let declared = self.running.iter().flat_map(|revision| revision.volumes.values());
        let declared = declared.filter(|spec| !spec.external).map(|spec| &spec.name);
        let plans = self.names.iter().filter_map(|other| self.state.plan(other));
        // Without the external ones, which an operator has lent to that app.
        let lent = self.running.iter().flat_map(|revision| revision.volumes.values());
        let lent: Vec<&String> = lent.filter(|spec| spec.external).map(|spec| &spec.name).collect();
        let kept = plans.flat_map(|plan| plan.pins.keys()).filter(|name| !lent.contains(name));
        self.is_ours(name, '_') && !declared.chain(kept).any(|theirs| may_equal(name, theirs))
    }

    /// Returns true if this project may build an image with this reference.
    pub(super) fn owns_image(&self, reference: &str) -> bool {
        // With a slash, the start of the name would be a registry or a user.
        self.is_ours(reference, '-') && !reference.contains('/') && !self.uses_image(reference)
    }

    /// Returns true if another app uses this image, whatever digest it has pinned.
    pub(super) fn uses_image(&self, reference: &str) -> bool {
        self.deployments().any(|deployment| has_image(deployment, reference))
    }

    /// Returns everything in a revision that is not the project's own.
    pub(super) fn claims(&self, revision: &Revision) -> BTreeSet<Claim> {
        let volumes = revision.volumes.values().filter_map(|spec| self.volume_claim(spec));
        let stored = revision.files().filter_map(|file| file.stored_name());
        let stored = stored.map(|name| claim(format!("the cluster's {name}"), OPERATOR_HINT));
        let services = revision.all_deployments().flat_map(|(name, deployment)| {
            let ports = deployment.ports.iter().filter_map(|port| self.port_claim(port));
            (self.name_claims(name, deployment).into_iter().chain(ports))
                .chain(self.site_claims(deployment))
                .chain(deployment.routes.iter().flat_map(route_claims))
                .chain(request_claims(revision, deployment))
                .chain(network_access_claims(revision, name, deployment))
                .chain(deployment.containers().filter_map(|spec| registry_claim(&spec.image)))
                .chain(device_claims(name, deployment))
        });
        let services = services.chain(volume_name_claims(revision));
        volumes.chain(stored).chain(services).chain(self.network_claims(revision)).collect()
    }

    fn volume_claim(&self, spec: &VolumeSpec) -> Option<Claim> {
        let VolumeSpec { name, driver, driver_opts, external, labels: _, backup: _, standby: _ } =
            spec;
        let driver = driver.as_deref().unwrap_or("local");
        if driver != "local" || !driver_opts.is_empty() {
            let what =
                format!("the volume `{name}` with the driver `{driver}` and {driver_opts:?}");
            return Some(claim(what, OPERATOR_HINT));
        }
        if *external {
            return Some(claim(format!("the external volume `{name}`"), OPERATOR_HINT));
        }
        let what = format!("the volume `{name}`, whose name is outside of the project");
        (!self.owns_volume(name)).then(|| claim(what, self.naming_hint()))
    }

    fn network_claims(&self, revision: &Revision) -> Vec<Claim> {
        let theirs = self.running.iter().flat_map(|revision| revision.networks.values());
        let theirs: BTreeSet<&String> = theirs.map(|spec| &spec.name).collect();
        let declared = revision.networks.values().filter_map(|spec| {
            let name = &spec.name;
            let is_ours = self.is_ours(name, '_') && is_valid_name(name) && !theirs.contains(name);
            let outside = format!("the network `{name}`, whose name is outside of the project");
            match (&spec.shared, is_ours) {
                (Some(shared), true) => {
                    Some(claim(format!("the external network `{shared}`"), OPERATOR_HINT))
                }
                (Some(shared), false) => Some(claim(
                    format!("the external network `{shared}` as `{name}`"),
                    OPERATOR_HINT,
                )),
                (None, false) => Some(claim(outside, self.naming_hint())),
                (None, true) => None,
            }
        });
        let joined =
            revision.all_deployments().flat_map(|(_, deployment)| deployment.networks.keys());
        let unknown = joined.filter(|key| !revision.networks.contains_key(*key));
        let unknown =
            unknown.map(|key| claim(format!("the undeclared network `{key}`"), OPERATOR_HINT));
        declared.chain(unknown).collect()
    }

    fn naming_hint(&self) -> String {
        format!("use a name that starts with `{}_` and that no other project uses", self.app)
    }

    /// Containers, and the folders with their secrets, are named after the app and the service.
    fn name_claims(&self, service: &ServiceName, deployment: &Deployment) -> Vec<Claim> {
        let stem = format!("{}-{service}", self.app);
        let mut theirs = self.running.iter().flat_map(|revision| {
            revision.all_deployments().map(|(service, _)| format!("{}-{service}", revision.app))
        });
        let is_free = self.is_ours(&stem, '-') && !theirs.any(|theirs| theirs == stem);
        let what =
            format!("the service name `{service}`, which is invalid or taken by another project");
        let service = (!is_free || !is_valid_name(&stem)).then(|| claim(what, "rename it"));
        let container = deployment.container_name.as_deref();
        service
            .into_iter()
            .chain(container.and_then(|name| self.container_name_claim(name)))
            .collect()
    }

    pub(super) fn container_name_claim(&self, name: &str) -> Option<Claim> {
        let has_prefix = self.names.iter().any(|other| name.starts_with(&format!("{other}-")));
        let is_taken =
            self.deployments().any(|deployment| deployment.container_name.as_deref() == Some(name));
        let what = format!("the container name `{name}`, which belongs to another project");
        (is_taken || has_prefix && !self.is_ours(name, '-'))
            .then(|| claim(what, "choose another name"))
    }

    pub(super) fn port_claim(&self, port: &PublishedPort) -> Option<Claim> {
        let name = format!("port {}/{}", port.published, port.protocol.as_str());
        if port.published < PORT_MIN {
            let hint =
                format!("publish port {PORT_MIN} or higher, use `x-ingress`, or ask an operator");
            return Some(claim(format!("the privileged {name}"), hint));
        }
        let is_taken = self
            .deployments()
            .flat_map(|deployment| &deployment.ports)
            .any(|one| one.collides(port));
        let what = format!("{name}, which another project publishes");
        is_taken.then(|| claim(what, "publish another port"))
    }

    fn site_claims(&self, deployment: &Deployment) -> Vec<Claim> {
        let plain = |host: &String| host.trim_end_matches('.').to_ascii_lowercase();
        let theirs = self
            .deployments()
            .flat_map(|deployment| &deployment.routes)
            .flat_map(|route| &route.hosts);
        let theirs: BTreeSet<String> = theirs.map(plain).collect();
        let routes = deployment.routes.iter();
        let hosts = routes.flat_map(|route| route.hosts.iter().map(move |host| (route, host)));
        let claims = hosts.filter_map(|(route, host)| {
            let host = plain(host);
            if host.contains('*') {
                return Some(claim(format!("the wildcard address `{host}`"), OPERATOR_HINT));
            }
            let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
            let is_taken =
                theirs.contains(&host) || wildcard.is_some_and(|one| theirs.contains(&one));
            // An operator may have divided a host name among projects. A member keeps exactly that share.
            let paths: Vec<&str> = route.paths.iter().map(PathMatch::text).collect();
            let priority =
                route.priority.map(|n| format!(" with priority {n}")).unwrap_or_default();
            let address = format!("`{host}{}`{priority}", paths.join(","));
            let what = format!("the site {address}, whose host name another project serves");
            let detail = route_share(route);
            is_taken.then(|| Claim { detail, ..claim(what, "choose another host name") })
        });
        claims.collect()
    }
}

/// Returns true if two names, which may contain templates, can be the same.
pub(super) fn may_equal(one: &str, other: &str) -> bool {
    let starts = |name: &str, pattern: &str| {
        pattern.split_once("{{").is_some_and(|(literal, _)| {
            // A name that starts with a template normally starts with that of its own app.
            !literal.is_empty() && name.starts_with(literal)
        })
    };
    one == other || starts(one, other) || starts(other, one)
}

/// Returns true if a container of a deployment has this image, whatever digest is pinned.
pub(super) fn has_image(deployment: &Deployment, reference: &str) -> bool {
    let plain = |image: &str| normal_reference(image.split('@').next().unwrap_or(image));
    deployment.containers().any(|container| plain(&container.image) == plain(reference))
}

/// Returns true for a name that Docker accepts. Others could be read as a path.
pub(super) fn is_valid_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
}

/// Checks the names that templates yield.
fn volume_name_claims(revision: &Revision) -> Vec<Claim> {
    let odd = revision.volumes.iter().filter(|(_, spec)| !is_valid_name(&spec.name));
    let invalid = odd.filter(|(key, _)| {
        // Without a host, its values are a placeholder in angle brackets.
        let mut names = revision.volume_names(key, 1, None).into_iter();
        names.any(|name| !is_valid_name(&name.replace(['<', '>'], "")))
    });
    let what = |spec: &VolumeSpec| format!("the volume `{}`, whose name is invalid", spec.name);
    invalid.map(|(_, spec)| claim(what(spec), "use letters, digits, `.`, `_` and `-`")).collect()
}

/// Returns claims for `server`, which the host connects to, and for middlewares, which may inject credentials.
fn route_claims(route: &Route) -> Vec<Claim> {
    let server = route.server.map(|server| {
        // A member keeps the site exactly as the operator has protected it.
        let mut site = route.clone();
        site.filters.has_default = false;
        Claim {
            detail: format!("{site:?}"),
            ..claim(format!("a site for the server `{server}`"), OPERATOR_HINT)
        }
    });
    let named = route.filters.middlewares.iter();
    named
        .map(|name| claim(format!("the middleware `{name}`"), OPERATOR_HINT))
        .chain(server)
        .collect()
}

/// Identifies the requests that a route gets on each of its hosts.
pub(super) fn route_share(route: &Route) -> String {
    let Route { hosts, port, upstream, filters, .. } = Route::default();
    format!("{:?}", Route { hosts, port, upstream, filters, ..route.clone() })
}

/// Returns the URLs that agents request from the host's network for a service.
pub(super) fn requested_urls(deployment: &Deployment) -> impl Iterator<Item = &String> {
    let rules = deployment.autoscale.iter().flat_map(|autoscale| &autoscale.rules);
    let metrics = rules.filter_map(|rule| match &rule.metric {
        ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => Some(url),
        ScaleMetric::Cpu
        | ScaleMetric::Memory
        | ScaleMetric::Connections
        | ScaleMetric::Requests
        | ScaleMetric::Concurrency
        | ScaleMetric::Exec { .. } => None,
    });
    let filters = deployment.routes.iter().filter_map(|route| route.filters.forward_auth.as_ref());
    metrics.chain(filters.map(|auth| &auth.address))
}

/// Requests have to go to a service of the app, whose name cannot be mistaken for an address.
fn request_claims(revision: &Revision, deployment: &Deployment) -> Vec<Claim> {
    let is_own = |url: &&String| {
        HttpUrl::parse(url).is_ok_and(|url| {
            fixed_address(&url.host).is_none()
                && revision.deployments.contains_key(&ServiceName::new(url.host))
        })
    };
    let hint = "use `http://SERVICE:PORT` with a service of the app that is not named like an \
                address, or ask an operator";
    let outside = requested_urls(deployment).filter(|url| !is_own(url)).map(|url| {
        // The rest may contain a token.
        let origin = url::Url::parse(url).map(|url| url.origin().ascii_serialization());
        let what = format!("the URL `{}`, which agents would request", origin.unwrap_or_default());
        Claim { detail: url.clone(), ..claim(what, hint) }
    });
    outside.collect()
}

/// Agents forward DNS queries and probe containers from the host's network.
fn network_access_claims(
    revision: &Revision,
    service: &ServiceName,
    deployment: &Deployment,
) -> Vec<Claim> {
    let servers = deployment.name_servers.iter().filter(|server| is_host_only(**server));
    let servers =
        servers.map(|server| format!("the DNS server `{server}`, which only hosts can reach"));
    let leader = match &deployment.joins {
        Some(leader) => {
            revision.deployments.get(leader).filter(|deployment| deployment.joins.is_none())
        }
        None => Some(deployment),
    };
    let mode = leader.and_then(|leader| leader.container.network_mode.as_deref());
    let mut checks = deployment.checks.ready.iter().chain(&deployment.checks.live);
    let is_probed = checks.any(|check| !matches!(check.ask, ProbeAction::Exec { .. }));
    let network = match mode {
        // Older versions would probe the host's loopback.
        Some("none") => is_probed.then_some("health checks without a network"),
        Some(_) => None,
        // Docker would attach it to its default bridge.
        None => leader
            .is_none_or(|deployment| deployment.networks.is_empty())
            .then_some("Docker's own network"),
    };
    let network = network.map(|what| format!("{what} for service `{service}`"));
    servers.chain(network).map(|what| claim(what, OPERATOR_HINT)).collect()
}

/// Docker pulls images from the host's network.
pub(super) fn registry_claim(image: &str) -> Option<Claim> {
    let registry = registry_of_image(image);
    let host = registry.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let address = fixed_address(host.map_or(registry, |(host, _)| host))?;
    let what = format!("the registry `{registry}`, which only hosts can reach");
    is_host_only(address).then(|| claim(what, OPERATOR_HINT))
}

fn device_claims(service: &ServiceName, deployment: &Deployment) -> Vec<Claim> {
    let requests = deployment.containers().flat_map(|container| &container.device_requests);
    let requests: Vec<String> =
        requests.filter_map(|request| serde_json::to_string(request).ok()).collect();
    let generic = deployment.placement.resources.iter().map(|(kind, n)| format!("{n} `{kind}`"));
    let all: Vec<String> = requests.into_iter().chain(generic).collect();
    let what = format!("devices for service `{service}`: {}", all.join(", "));
    (!all.is_empty()).then(|| claim(what, OPERATOR_HINT)).into_iter().collect()
}
