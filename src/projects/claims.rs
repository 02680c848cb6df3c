//! Lists what a revision uses that its project does not own. A member keeps what an operator has deployed, but cannot
//! add such claims.

mod requests;
mod sites;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::requests::{registry_claim, requested_urls};
pub(crate) use self::sites::route_share;
use crate::names::{is_valid_name, may_equal, names_on, with_sample_values};
use crate::owners::{Owner, Owners};
use muster_model::{
    AppName, Attachment, ContainerSpec, Deployment, FOLDER_LABEL, Job, Mount, MountSource,
    NetworkSpec, PROJECT_FOLDER_LABEL, Placement, PublishedPort, Revision, ServiceName, VolumeSpec,
};

/// Lowest port that a member may publish. Lower ports are for the hosts' own services and for sites.
const PORT_MIN: u16 = 1024;
const OPERATOR_HINT: &str = "remove it, or ask an operator to deploy the app with it once";

/// Something that a member may not add to a project.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    /// What is claimed, as in "members may not use …".
    pub(crate) description: String,
    /// Distinguishes claims with the same text that give different access. Never shown, and may contain credentials.
    pub(crate) detail: String,
    /// What the member can do instead.
    pub(crate) hint: String,
}

pub(crate) fn claim(description: String, hint: impl Into<String>) -> Claim {
    Claim { description, detail: String::new(), hint: hint.into() }
}

/// Finds the claims of one project.
pub(crate) struct Claims<'o> {
    pub(crate) owners: &'o Owners<'o>,
    pub(crate) app: &'o AppName,
}

impl Claims<'_> {
    /// Returns all claims of a revision, except those on its locked services.
    pub(crate) fn of(&self, revision: &Revision) -> BTreeSet<Claim> {
        let Revision {
            deployments,
            jobs,
            networks,
            volumes,
            // The role decides.
            app: _,
            intent: _,
            // The coordinator sets these fields.
            sequence: _,
            parents: _,
            // See `complete` and `review`.
            data: _,
            origin: _,
        } = revision;
        let jobs = jobs
            .iter()
            .map(|(name, Job { deployment, manual: _, schedule: _ })| (name, deployment));
        let services = deployments.iter().chain(jobs);
        let mut all: BTreeSet<Claim> =
            services.flat_map(|(name, it)| self.of_deployment(revision, name, it)).collect();
        all.extend(volumes.values().filter_map(|spec| self.volume(spec)));
        all.extend(networks.values().filter_map(|spec| self.network(spec)));
        all
    }

    fn of_deployment(
        &self,
        revision: &Revision,
        name: &ServiceName,
        deployment: &Deployment,
    ) -> Vec<Claim> {
        let Deployment {
            ports,
            networks,
            container_name,
            placement,
            routes,
            container,
            // See `requests`.
            name_servers: _,
            checks: _,
            joins: _,
            autoscale: _,
            // See `escapes`.
            backup: _,
            // The agent drops the middlewares that a member adds.
            middlewares: _,
            // These fields only concern the app itself.
            replicas: _,
            depends_on: _,
            restart: _,
            update: _,
            rollback: _,
            endpoint_mode: _,
            affinity: _,
            attempt: _,
            order: _,
            vertical: _,
            life: _,
            gang: _,
            reload: _,
            auto_update: _,
            held: _,
            request: _,
        } = deployment;
        let mut all = Vec::from_iter(self.service_name(name));
        all.extend(container_name.as_deref().and_then(|name| self.container_name(name)));
        all.extend(ports.iter().filter_map(|port| self.port(port)));
        all.extend(routes.iter().flat_map(|route| self.route(route)));
        all.extend(self.proxy_labels(name, &container.labels));
        all.extend(deployment.containers().flat_map(|spec| self.of_container(spec)));
        all.extend(requests::claims(revision, name, deployment));
        all.extend(devices(name, deployment, placement));
        let mut shared = BTreeSet::new();
        for (key, Attachment { fixed, aliases: _, ipv6: _ }) in networks {
            let Some(spec) = revision.networks.get(key) else {
                all.push(claim(format!("the undeclared network `{key}`"), OPERATOR_HINT));
                continue;
            };
            let network = spec.common_name();
            if spec.shared.is_some() || self.owners.shares_network(self.app, network) {
                shared.insert(network);
                // Everybody on the network would reach the service at that address.
                let what =
                    |at| format!("the static address `{at}` on the shared network `{network}`");
                all.extend(fixed.map(|address| claim(what(address), OPERATOR_HINT)));
            }
        }
        for network in shared {
            let names =
                names_on(revision, deployment, network).chain([name.as_str().to_ascii_lowercase()]);
            let taken =
                names.filter(|it| self.owners.hostname(self.app, network, it) != Owner::Project);
            let hint = "choose a name without a dot that no other app has there";
            all.extend(taken.map(|it| {
                claim(format!("the name `{it}` on the shared network `{network}`"), hint)
            }));
        }
        all
    }

    /// `escapes` has the other settings of a container.
    fn of_container(&self, container: &ContainerSpec) -> Vec<Claim> {
        let stored = container.files.iter().filter_map(|file| file.stored_name());
        let stored = stored.map(|name| claim(format!("the cluster's {name}"), OPERATOR_HINT));
        let variables = container.secret_variables.of_cluster.iter();
        let variables = variables
            .map(|name| claim(format!("the variable `{name}` of the cluster"), OPERATOR_HINT));
        stored.chain(variables).chain(self.image(&container.image)).collect()
    }

    pub(crate) fn image(&self, image: &str) -> Option<Claim> {
        let what = format!("the image `{image}`, which is an id or was built by another app");
        let is_theirs = self.owners.image(self.app, image) != Owner::Project;
        registry_claim(image).or_else(|| is_theirs.then(|| claim(what, OPERATOR_HINT)))
    }

    fn volume(&self, spec: &VolumeSpec) -> Option<Claim> {
        let VolumeSpec { name, driver, driver_opts, external, labels, backup, standby } = spec;
        let granted = |what: String| {
            // The rules also apply to the other users of the volume.
            let detail = format!("{driver_opts:?} {backup:?} {standby:?}");
            Some(Claim { detail, ..claim(what, OPERATOR_HINT) })
        };
        let driver = driver.as_deref().unwrap_or("local");
        if driver != "local" || !driver_opts.is_empty() {
            return granted(format!(
                "the volume `{name}` with the driver `{driver}` and its options"
            ));
        }
        if *external {
            return granted(format!("the external volume `{name}`"));
        }
        if !with_sample_values(name).is_some_and(|sample| is_valid_name(&sample)) {
            let hint =
                "use letters, digits, `.`, `_`, `-`, `{{.Task.Slot}}` and `{{.Node.Hostname}}`";
            return Some(claim(format!("the volume `{name}`, whose name is invalid"), hint));
        }
        match self.owners.volume(self.app, name) {
            Owner::Project => reserved_label("volume", name, labels),
            owner => Some(self.foreign_name("volume", name, owner)),
        }
    }

    fn network(&self, spec: &NetworkSpec) -> Option<Claim> {
        // The flags only take access away from the project's own containers, or give them addresses.
        let NetworkSpec { name, shared, labels, internal: _, ipv6: _, egress: _ } = spec;
        let owner =
            if is_valid_name(name) { self.owners.network(self.app, name) } else { Owner::Other };
        match (shared, owner) {
            (Some(shared), Owner::Project) => {
                Some(claim(format!("the external network `{shared}`"), OPERATOR_HINT))
            }
            (Some(shared), _) => {
                Some(claim(format!("the external network `{shared}` as `{name}`"), OPERATOR_HINT))
            }
            (None, Owner::Project) => reserved_label("network", name, labels),
            (None, owner) => Some(self.foreign_name("network", name, owner)),
        }
    }

    fn foreign_name(&self, kind: &str, name: &str, owner: Owner) -> Claim {
        if owner == Owner::Muster {
            return claim(
                format!("the {kind} `{name}`, whose name muster reserves"),
                "choose another name",
            );
        }
        claim(
            format!("the {kind} `{name}`, whose name is outside of the app"),
            format!("use a name that starts with `{}_` and that no other app uses", self.app),
        )
    }

    fn service_name(&self, name: &ServiceName) -> Option<Claim> {
        let is_free =
            is_valid_name(name.as_str()) && self.owners.service(self.app, name) == Owner::Project;
        let what = format!("the service name `{name}`, which is invalid or taken by another app");
        (!is_free).then(|| claim(what, "rename it"))
    }

    pub(crate) fn container_name(&self, name: &str) -> Option<Claim> {
        let is_free =
            is_valid_name(name) && self.owners.container(self.app, name) == Owner::Project;
        let what = format!("the container name `{name}`, which belongs to another app");
        (!is_free).then(|| claim(what, "choose another name"))
    }

    pub(crate) fn port(&self, port: &PublishedPort) -> Option<Claim> {
        let PublishedPort { published, protocol, host_ip, mode, target: _ } = port;
        let name = || format!("port {published}/{}", protocol.as_str());
        let found = match self.owners.port(self.app, port) {
            _ if *published < PORT_MIN => claim(
                format!("the privileged {}", name()),
                format!("publish port {PORT_MIN} or higher, use `x-ingress`, or ask an operator"),
            ),
            Owner::Project => return None,
            Owner::Other => {
                claim(format!("{}, which another app publishes", name()), "publish another port")
            }
            Owner::Muster => {
                claim(format!("{}, which muster uses", name()), "publish another port")
            }
        };
        Some(Claim { detail: format!("{host_ip:?} {mode:?}"), ..found })
    }
}

/// Describes a mount of one of the `locked` volumes. Its files may decide what a locked service runs.
pub(crate) fn locked_volume(
    revision: &Revision,
    mount: &Mount,
    locked: &BTreeSet<String>,
) -> Option<Claim> {
    let MountSource::Volume { name: key, subpath, .. } = &mount.source else { return None };
    let name = &revision.volumes.get(key)?.name;
    locked.iter().find(|other| may_equal(name, other))?;
    let access = if mount.read_only { "read" } else { "write" };
    let what = format!("{access} access to the volume `{name}`, which belongs to a locked service");
    Some(Claim { detail: subpath.clone().unwrap_or_default(), ..claim(what, OPERATOR_HINT) })
}

/// muster and Docker Compose find their volumes and networks by such labels.
fn reserved_label(kind: &str, name: &str, labels: &BTreeMap<String, String>) -> Option<Claim> {
    let key = labels.keys().find(|key| {
        ["muster.", "com.docker."].iter().any(|prefix| key.starts_with(prefix))
            && ![FOLDER_LABEL, PROJECT_FOLDER_LABEL].contains(&key.as_str())
    })?;
    let found = claim(format!("the reserved label `{key}` on the {kind} `{name}`"), "remove it");
    Some(Claim { detail: format!("{labels:?}"), ..found })
}

fn devices(service: &ServiceName, deployment: &Deployment, placement: &Placement) -> Option<Claim> {
    let Placement {
        resources,
        // See `complete` and `review`.
        data_from: _,
        replica_data: _,
        linked: _,
        per_host: _,
        // These fields only choose among the hosts.
        constraints: _,
        spread: _,
        preferred_host: _,
        max_replicas_per_host: _,
        platform: _,
        offered: _,
        data_host: _,
        shared: _,
        lan: _,
    } = placement;
    let requests = deployment.containers().flat_map(|container| &container.device_requests);
    let requests = requests.filter_map(|request| serde_json::to_string(request).ok());
    let all: Vec<String> =
        requests.chain(resources.iter().map(|(kind, n)| format!("{n} `{kind}`"))).collect();
    (!all.is_empty()).then(|| {
        claim(format!("devices for service `{service}`: {}", all.join(", ")), OPERATOR_HINT)
    })
}
