//! Says who owns each name and number in a cluster. Every spelling of one thing has the same owner.

use std::collections::{BTreeMap, BTreeSet};

use crate::labels::{self, ProxyName};
use crate::names::{literal_prefix, names_on, plain_host, repository, tag_of, with_sample_values};
use crate::roles::entries;
use crate::sharing::shared_apps;
use muster_logic::placement::spare_images::is_built_image;
use muster_logic::plan::targets::run_ports;
use muster_logic::state::State;
use muster_model::{AppName, Intent, ProjectEntry, Protocol, PublishedPort, Revision, ServiceName};

/// What muster appends to the name of a volume for its copies. A time or a random id may follow.
const COPY_SUFFIXES: [&str; 5] = ["old", "standby", "incoming", "backup", "files"];
/// What muster appends to the names of networks and containers while it adopts a project.
const ADOPTION_SUFFIXES: [&str; 2] = [".muster", ".before-muster"];
/// Number of hex digits at the end of the name of an anonymous volume.
const ANONYMOUS_DIGITS: usize = 12;
/// The default port of the dashboard.
const DASHBOARD_PORT: u16 = 7443;

/// The owner of an object, as one project sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The object belongs to the project, or is free for the first project that asks.
    Project,
    /// Another project or a host has the object.
    Other,
    /// muster uses the object.
    Muster,
}

impl Owner {
    fn unless(is_taken: bool) -> Self {
        if is_taken { Self::Other } else { Self::Project }
    }
}

/// The apps that use each key.
#[derive(Debug)]
struct Users<'s, K>(BTreeMap<K, BTreeSet<&'s AppName>>);

impl<K> Default for Users<'_, K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<'s, K: Ord> Users<'s, K> {
    fn add(&mut self, app: &'s AppName, keys: impl IntoIterator<Item = K>) {
        keys.into_iter().for_each(|key| _ = self.0.entry(key).or_default().insert(app));
    }

    fn has(&self, app: &AppName, key: &K) -> bool {
        self.0.get(key).is_some_and(|users| users.contains(app))
    }

    fn has_other(&self, app: &AppName, key: &K) -> bool {
        self.0.get(key).is_some_and(|users| users.iter().any(|user| *user != app))
    }
}

/// Names, which may have templates. A template can expand to anything.
#[derive(Debug, Default)]
struct Names<'s> {
    all: Users<'s, String>,
    /// The text before the first template, unless it is empty: such a name normally starts with the name of its app.
    prefixes: Users<'s, String>,
}

impl<'s> Names<'s> {
    fn add(&mut self, app: &'s AppName, name: &str) {
        self.all.add(app, [name.to_owned()]);
        self.prefixes.add(app, literal_prefix(name).map(str::to_owned));
    }

    fn has_other(&self, app: &AppName, name: &str) -> bool {
        let mut starts = name.char_indices().map(|(at, letter)| &name[..at + letter.len_utf8()]);
        let covers_other = literal_prefix(name).is_some_and(|prefix| {
            let later = self.all.0.range(prefix.to_owned()..);
            let mut covered = later.take_while(|(other, _)| other.starts_with(prefix));
            covered.any(|(_, users)| users.iter().any(|user| *user != app))
        });
        covers_other
            || self.all.has_other(app, &name.to_owned())
            || starts.any(|start| self.prefixes.has_other(app, &start.to_owned()))
    }
}

/// An index of everything that the projects of a cluster use.
#[derive(Debug, Default)]
pub(crate) struct Owners<'s> {
    projects: BTreeSet<AppName>,
    /// The volumes that apps have created, including apps that are down.
    volumes: Names<'s>,
    external_volumes: Users<'s, String>,
    /// Networks by their own names, and external networks by the name that they share.
    networks: Users<'s, String>,
    external_networks: Users<'s, String>,
    /// The networks of earlier revisions too.
    former_networks: Users<'s, String>,
    /// The names of services on each network.
    hostnames: BTreeMap<String, Names<'s>>,
    /// `APP-SERVICE`, after which containers and the folders with their secrets are named.
    services: Users<'s, String>,
    containers: Users<'s, String>,
    ports: Users<'s, (u16, Protocol)>,
    agent_ports: BTreeSet<u16>,
    sites: Users<'s, String>,
    proxy_names: Users<'s, ProxyName>,
    images: Users<'s, String>,
    /// The repositories of built images.
    built: Users<'s, String>,
}

/// Returns the revisions of an app that should run, or still do.
pub(crate) fn live_revisions<'s>(state: &'s State, app: &AppName) -> Vec<&'s Revision> {
    let assigned = state.plan(app).into_iter().flat_map(|plan| &plan.assignments);
    let ids = assigned.map(|it| &it.revision).chain(state.winner(app).map(|winner| winner.id()));
    let all = BTreeSet::from_iter(ids).into_iter().filter_map(|id| state.revision(app, id));
    all.map(|revision| &**revision).filter(|revision| revision.intent == Intent::Run).collect()
}

impl<'s> Owners<'s> {
    pub(crate) fn of(state: &'s State) -> Self {
        let reserved = entries(state).map(|entry| match entry {
            ProjectEntry::Role { app, .. }
            | ProjectEntry::Limits { app, .. }
            | ProjectEntry::Volumes { app, .. } => app,
        });
        let mut owners = Self {
            projects: state.apps().cloned().chain(reserved).collect(),
            agent_ports: state.hosts().map(|(_, facts)| facts.address.port()).collect(),
            ..Self::default()
        };
        let shared = shared_apps(state);
        for app in state.apps() {
            for revision in live_revisions(state, app) {
                owners.add_running(app, revision, shared.contains(app));
            }
            owners.add_past(state, app);
        }
        owners
    }

    fn add_running(&mut self, app: &'s AppName, revision: &Revision, is_shared: bool) {
        for spec in revision.volumes.values() {
            match spec.external {
                true => self.external_volumes.add(app, [spec.name.clone()]),
                false => self.volumes.add(app, &spec.name),
            }
        }
        self.networks.add(app, revision.networks.values().map(|spec| spec.name.clone()));
        self.external_networks
            .add(app, revision.networks.values().filter_map(|it| it.shared.clone()));
        for (service, deployment) in revision.all_deployments() {
            self.services.add(app, [format!("{app}-{service}")]);
            self.containers.add(app, deployment.container_name.clone());
            self.ports.add(app, deployment.ports.iter().map(|it| (it.published, it.protocol)));
            self.images.add(app, deployment.containers().map(|it| tag_of(&it.image)));
            let hosts = deployment.routes.iter().flat_map(|route| &route.hosts);
            self.sites.add(app, hosts.map(|host| plain_host(host)));
            let labels = &deployment.container.labels;
            // Nothing checks the wildcards and references in the labels of members, so they reserve nothing.
            let hosts = labels::hosts(labels).into_iter();
            self.sites.add(app, hosts.filter(|host| !is_shared || !host.contains('*')));
            self.proxy_names
                .add(app, labels::defined(labels).chain(labels::default_names(app, service)));
            self.proxy_names.add(app, labels::referenced(labels).filter(|_| !is_shared));
            for network in deployment.networks.keys().filter_map(|key| revision.networks.get(key)) {
                let names = self.hostnames.entry(network.common_name().to_owned()).or_default();
                names.add(app, &service.as_str().to_ascii_lowercase());
                names_on(revision, deployment, network.common_name())
                    .for_each(|it| names.add(app, &it));
            }
        }
    }

    /// Adds what outlasts a revision, or is in none.
    fn add_past(&mut self, state: &State, app: &'s AppName) {
        let mut external = BTreeSet::new();
        for (_, revision) in state.revisions(app) {
            external.extend(revision.volumes.values().filter(|it| it.external).map(|it| &it.name));
            self.former_networks.add(app, revision.networks.values().map(|spec| spec.name.clone()));
            let containers = revision.all_deployments().flat_map(|(_, it)| it.containers());
            let built = containers.filter(|container| is_built_image(&container.image));
            self.built.add(app, built.map(|container| repository(&container.image)));
        }
        let (Some(plan), Some(winner)) = (state.plan(app), state.winner(app)) else { return };
        let created = plan.pins.keys().filter(|name| !external.contains(name));
        created.for_each(|name| self.volumes.add(app, name));
        for (_, run) in plan.open_runs() {
            let ports = run_ports(winner, &run.of, &run.variant.extras).into_iter();
            self.ports.add(app, ports.map(|port| (port.published, port.protocol)));
            self.containers.add(app, run.variant.extras.name.clone());
        }
    }

    /// Returns true if a name has the project's prefix, and no project with a longer prefix can match it.
    fn has_prefix(&self, app: &AppName, name: &str, separator: char) -> bool {
        let prefix = format!("{app}{separator}");
        let longer = self.projects.range(AppName::new(&prefix)..);
        let mut longer = longer.take_while(|other| other.as_str().starts_with(&prefix));
        let is_theirs = |other: &AppName| {
            let other = format!("{other}{separator}");
            name.starts_with(&other) || literal_prefix(name).is_some_and(|it| other.starts_with(it))
        };
        name.starts_with(&prefix) && !longer.any(is_theirs)
    }

    pub(crate) fn volume(&self, app: &AppName, name: &str) -> Owner {
        let sample = with_sample_values(name).unwrap_or_else(|| name.to_owned());
        if is_copy(&sample) || is_anonymous(&sample, sample != name) {
            return Owner::Muster;
        }
        let key = name.to_owned();
        let is_lent = self.volumes.all.has(app, &key);
        Owner::unless(
            !self.has_prefix(app, name, '_')
                || self.volumes.has_other(app, name)
                || !is_lent && self.external_volumes.has_other(app, &key),
        )
    }

    pub(crate) fn network(&self, app: &AppName, name: &str) -> Owner {
        if ADOPTION_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            return Owner::Muster;
        }
        let key = name.to_owned();
        let is_lent = self.former_networks.has(app, &key);
        Owner::unless(
            !self.has_prefix(app, name, '_')
                || self.networks.has_other(app, &key)
                || !is_lent && self.external_networks.has_other(app, &key),
        )
    }

    /// Returns true if another project has containers on a network.
    pub(crate) fn shares_network(&self, app: &AppName, network: &str) -> bool {
        let key = network.to_owned();
        self.networks.has_other(app, &key) || self.external_networks.has_other(app, &key)
    }

    /// Returns the owner of a name on a shared network. A name with a dot would hide one outside of that network.
    pub(crate) fn hostname(&self, app: &AppName, network: &str, name: &str) -> Owner {
        let is_plain = !name.starts_with("{{")
            && with_sample_values(name).is_some_and(|sample| !sample.contains('.'));
        let names = self.hostnames.get(network);
        Owner::unless(!is_plain || names.is_some_and(|names| names.has_other(app, name)))
    }

    pub(crate) fn service(&self, app: &AppName, service: &ServiceName) -> Owner {
        let stem = format!("{app}-{service}");
        Owner::unless(!self.has_prefix(app, &stem, '-') || self.services.has_other(app, &stem))
    }

    pub(crate) fn container(&self, app: &AppName, name: &str) -> Owner {
        if ADOPTION_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            return Owner::Muster;
        }
        let mut prefixes = name.match_indices('-').map(|(at, _)| AppName::new(&name[..at]));
        let is_reserved =
            prefixes.any(|project| project != *app && self.projects.contains(&project));
        Owner::unless(
            is_reserved && !self.has_prefix(app, name, '-')
                || self.containers.has_other(app, &name.to_owned()),
        )
    }

    /// A port has one owner on all addresses, because a rule for one address takes precedence over that for all.
    pub(crate) fn port(&self, app: &AppName, port: &PublishedPort) -> Owner {
        if self.agent_ports.contains(&port.published) || port.published == DASHBOARD_PORT {
            return Owner::Muster;
        }
        Owner::unless(self.ports.has_other(app, &(port.published, port.protocol)))
    }

    pub(crate) fn site(&self, app: &AppName, host: &str) -> Owner {
        let host = plain_host(host);
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        Owner::unless([host].iter().chain(&wildcard).any(|it| self.sites.has_other(app, it)))
    }

    pub(crate) fn proxy_name(&self, app: &AppName, name: &ProxyName) -> Owner {
        Owner::unless(self.proxy_names.has_other(app, name))
    }

    /// A built image has the source of its project. An id could belong to any image.
    pub(crate) fn image(&self, app: &AppName, reference: &str) -> Owner {
        let name = repository(reference);
        let is_id = name == "sha256" || reference.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_own = self.built.has(app, &name);
        let is_built = is_built_image(reference) && !self.has_prefix(app, &name, '-');
        Owner::unless(is_id || !is_own && (is_built || self.built.has_other(app, &name)))
    }

    /// Returns true if a project may build an image with this reference.
    pub(crate) fn may_build(&self, app: &AppName, reference: &str) -> bool {
        // With a slash, the start of the name would be a registry or a user.
        self.has_prefix(app, reference, '-')
            && !reference.contains('/')
            && self.image(app, reference) == Owner::Project
            && !self.shares_tag(app, reference)
    }

    /// Returns true if another app uses this tag, whatever digest it has pinned.
    pub(crate) fn shares_tag(&self, app: &AppName, reference: &str) -> bool {
        self.images.has_other(app, &tag_of(reference))
    }
}

fn is_copy(volume: &str) -> bool {
    let mut suffixes = volume.split('.').skip(1);
    suffixes.any(|suffix| COPY_SUFFIXES.contains(&suffix.split('-').next().unwrap_or(suffix)))
}

/// Returns true for a name such as `shop_web-1_0123456789ab`. A template may stand for several digits.
fn is_anonymous(volume: &str, had_template: bool) -> bool {
    let parts =
        volume.rsplit_once('_').and_then(|(rest, hash)| Some((rest.rsplit_once('-')?.1, hash)));
    parts.is_some_and(|(index, hash)| {
        index.parse::<u32>().is_ok()
            && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
            && (had_template || hash.len() == ANONYMOUS_DIGITS)
    })
}
