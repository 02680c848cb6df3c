//! Finds the shared resources that a revision uses: the names of volumes, networks, containers and images,
//! stored secrets, web addresses, ports and devices. Pure.

use std::collections::BTreeSet;

use super::entries::entries;
use crate::logic::state::State;
use crate::model::{
    AppName, Deployment, HttpUrl, Intent, PathMatch, ProjectEntry, PublishedPort, Revision,
    ScaleMetric, ServiceName, VolumeSpec, normal_reference,
};

/// Lowest port that a member may publish. Those below are for the hosts' own services and for web addresses.
const PORT_MIN: u16 = 1024;

/// Something that a member may not add to a project.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    /// What it is, as in "members may not use …". The same text means the same access.
    pub(super) what: String,
    /// What the member can do instead.
    pub(super) hint: String,
}

fn claim(what: String, hint: impl Into<String>) -> Claim {
    Claim { what, hint: hint.into() }
}

const ASK: &str = "remove it, or ask an operator to deploy the app with it once";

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
        self.running.iter().flat_map(|one| one.all_deployments()).map(|(_, one)| one)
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
        let declared = self.running.iter().flat_map(|one| one.volumes.values());
        let declared = declared.filter(|spec| !spec.external).map(|spec| &spec.name);
        let plans = self.names.iter().filter_map(|other| self.state.plan(other));
        // Without the external ones, which an operator has lent to that app.
        let lent = self.running.iter().flat_map(|one| one.volumes.values());
        let lent: Vec<&String> = lent.filter(|spec| spec.external).map(|spec| &spec.name).collect();
        let kept = plans.flat_map(|plan| plan.pins.keys()).filter(|name| !lent.contains(name));
        self.is_ours(name, '_') && !declared.chain(kept).any(|theirs| may_equal(name, theirs))
    }

    /// Returns true if this project may build an image with this reference.
    pub(super) fn owns_image(&self, reference: &str) -> bool {
        // With a slash, the start of the name would be a registry or a user.
        self.is_ours(reference, '-') && !reference.contains('/') && !self.use_image(reference)
    }

    /// Returns true if another app uses this image, whatever digest it has pinned.
    pub(super) fn use_image(&self, reference: &str) -> bool {
        self.deployments().any(|deployment| has_image(deployment, reference))
    }

    /// Returns everything in a revision that is not the project's own.
    pub(super) fn claims(&self, revision: &Revision) -> BTreeSet<Claim> {
        let volumes = revision.volumes.values().filter_map(|spec| self.of_volume(spec));
        let stored = revision.files().filter_map(|file| file.stored_name());
        let stored = stored.map(|name| claim(format!("the cluster's {name}"), ASK));
        let services = revision.all_deployments().flat_map(|(name, deployment)| {
            let ports = deployment.ports.iter().filter_map(|port| self.of_port(port));
            (self.of_names(name, deployment).into_iter().chain(ports))
                .chain(self.of_sites(deployment))
                .chain(of_requests(revision, deployment))
                .chain(of_devices(name, deployment))
        });
        volumes.chain(stored).chain(services).chain(self.of_networks(revision)).collect()
    }

    fn of_volume(&self, spec: &VolumeSpec) -> Option<Claim> {
        let VolumeSpec { name, driver, driver_opts, external, labels: _, backup: _, standby: _ } =
            spec;
        let driver = driver.as_deref().unwrap_or("local");
        if driver != "local" || !driver_opts.is_empty() {
            let what =
                format!("the volume `{name}` with the driver `{driver}` and {driver_opts:?}");
            return Some(claim(what, ASK));
        }
        if *external {
            return Some(claim(format!("the external volume `{name}`"), ASK));
        }
        let what = format!("the volume `{name}`, whose name is outside of the project");
        (!self.owns_volume(name)).then(|| claim(what, self.naming()))
    }

    fn of_networks(&self, revision: &Revision) -> Vec<Claim> {
        let theirs = self.running.iter().flat_map(|one| one.networks.values());
        let theirs: BTreeSet<&String> = theirs.map(|spec| &spec.name).collect();
        let declared = revision.networks.values().filter_map(|spec| {
            let name = &spec.name;
            let is_ours = self.is_ours(name, '_') && !theirs.contains(name);
            let outside = format!("the network `{name}`, whose name is outside of the project");
            match (&spec.shared, is_ours) {
                (Some(shared), true) => {
                    Some(claim(format!("the external network `{shared}`"), ASK))
                }
                (Some(shared), false) => {
                    Some(claim(format!("the external network `{shared}` as `{name}`"), ASK))
                }
                (None, false) => Some(claim(outside, self.naming())),
                (None, true) => None,
            }
        });
        let joined = revision.all_deployments().flat_map(|(_, one)| one.networks.keys());
        let unknown = joined.filter(|key| !revision.networks.contains_key(*key));
        let unknown = unknown.map(|key| claim(format!("the undeclared network `{key}`"), ASK));
        declared.chain(unknown).collect()
    }

    fn naming(&self) -> String {
        format!("use a name that starts with `{}_` and that no other project uses", self.app)
    }

    /// Containers, and the folders with their secrets, are named after the app and the service.
    fn of_names(&self, service: &ServiceName, deployment: &Deployment) -> Vec<Claim> {
        let stem = format!("{}-{service}", self.app);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let mut theirs = self.running.iter().flat_map(|one| {
            one.all_deployments().map(|(service, _)| format!("{}-{service}", one.app))
        });
        let is_free = self.is_ours(&stem, '-') && !theirs.any(|theirs| theirs == stem);
        let what =
            format!("the service name `{service}`, which is invalid or taken by another project");
        let service = (!is_free || !stem.chars().all(is_plain)).then(|| claim(what, "rename it"));
        let container = deployment.container_name.as_deref();
        service.into_iter().chain(container.and_then(|name| self.of_container_name(name))).collect()
    }

    pub(super) fn of_container_name(&self, name: &str) -> Option<Claim> {
        let has_prefix = self.names.iter().any(|other| name.starts_with(&format!("{other}-")));
        let is_taken = self.deployments().any(|one| one.container_name.as_deref() == Some(name));
        let what = format!("the container name `{name}`, which belongs to another project");
        (is_taken || has_prefix && !self.is_ours(name, '-'))
            .then(|| claim(what, "choose another name"))
    }

    pub(super) fn of_port(&self, port: &PublishedPort) -> Option<Claim> {
        let name = format!("port {}/{}", port.published, port.protocol.as_str());
        if port.published < PORT_MIN {
            let hint =
                format!("publish a port from {PORT_MIN} up, use `x-ingress`, or ask an operator");
            return Some(claim(format!("the privileged {name}"), hint));
        }
        let is_taken = self.deployments().flat_map(|one| &one.ports).any(|one| one.collides(port));
        let what = format!("{name}, which another project publishes");
        is_taken.then(|| claim(what, "publish another port"))
    }

    fn of_sites(&self, deployment: &Deployment) -> Vec<Claim> {
        let plain = |host: &String| host.trim_end_matches('.').to_ascii_lowercase();
        let theirs = self.deployments().flat_map(|one| &one.routes).flat_map(|route| &route.hosts);
        let theirs: BTreeSet<String> = theirs.map(plain).collect();
        let routes = deployment.routes.iter();
        let hosts = routes.flat_map(|route| route.hosts.iter().map(move |host| (route, host)));
        let claims = hosts.filter_map(|(route, host)| {
            let host = plain(host);
            if host.contains('*') {
                return Some(claim(format!("the wildcard address `{host}`"), ASK));
            }
            let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
            let is_taken =
                theirs.contains(&host) || wildcard.is_some_and(|one| theirs.contains(&one));
            // An operator may have divided a host name among projects. A member keeps exactly that share.
            let paths: Vec<&str> = route.paths.iter().map(PathMatch::text).collect();
            let priority =
                route.priority.map(|n| format!(" with priority {n}")).unwrap_or_default();
            let address = format!("`{host}{}`{priority}", paths.join(","));
            let what = format!("the web address {address}, whose host name another project serves");
            is_taken.then(|| claim(what, "choose another host name"))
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

/// Agents send these requests from the host's network, so they have to go to a service of the app.
fn of_requests(revision: &Revision, deployment: &Deployment) -> Vec<Claim> {
    let rules = deployment.autoscale.iter().flat_map(|autoscale| &autoscale.rules);
    let metrics = rules.filter_map(|rule| match &rule.metric {
        ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => Some(url),
        ScaleMetric::Cpu
        | ScaleMetric::Memory
        | ScaleMetric::Connections
        | ScaleMetric::Requests
        | ScaleMetric::Exec { .. } => None,
    });
    let filters = deployment.routes.iter().filter_map(|route| route.filters.forward_auth.as_ref());
    let is_own = |url: &&String| {
        let service = HttpUrl::parse(url).map(|url| ServiceName::new(url.host));
        service.is_ok_and(|service| revision.deployments.contains_key(&service))
    };
    let outside = metrics.chain(filters.map(|auth| &auth.address)).filter(|url| !is_own(url));
    let hint = "use `http://SERVICE:PORT` with a service of the app, or ask an operator";
    outside.map(|url| claim(format!("the URL `{url}`, which agents would request"), hint)).collect()
}

fn of_devices(service: &ServiceName, deployment: &Deployment) -> Vec<Claim> {
    let requests = deployment.containers().flat_map(|container| &container.device_requests);
    let requests: Vec<String> =
        requests.filter_map(|one| serde_json::to_string(one).ok()).collect();
    let generic = deployment.placement.resources.iter().map(|(kind, n)| format!("{n} `{kind}`"));
    let all: Vec<String> = requests.into_iter().chain(generic).collect();
    let what = format!("devices for service `{service}`: {}", all.join(", "));
    (!all.is_empty()).then(|| claim(what, ASK)).into_iter().collect()
}
