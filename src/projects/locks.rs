//! Finds the locked services of a revision, and what members could use to get around a lock.
//!
//! A service with [`escapes`] is locked: anyone who changes it or runs a command in it controls the host. So are the
//! other members of its pod, and the service that authorizes its requests.

use std::collections::{BTreeMap, BTreeSet};

use crate::claims::{Claim, requested_urls, route_share};
use crate::names::{may_equal, tag_of};
use crate::{escapes, labels};
use muster_model::{
    Deployment, Job, Placement, Replicas, Revision, ScaleMetric, ServiceName, host_matches,
};

/// The network of services that name none. It is open to all services.
const DEFAULT_NETWORK: &str = "default";

/// The locked services and jobs of a revision.
pub(crate) struct Locks<'r> {
    revision: &'r Revision,
    /// Why each service is locked, as in "it has …". No list is empty.
    reasons: BTreeMap<&'r ServiceName, Vec<String>>,
}

impl<'r> Locks<'r> {
    pub(crate) fn of(revision: &'r Revision) -> Self {
        Self::spreading_from(revision, |_| true)
    }

    /// Like [`Self::of`], but only services for which `spreads` holds pass their lock on. Each such service costs a
    /// pass over all other services.
    pub(crate) fn spreading_from(
        revision: &'r Revision,
        spreads: impl Fn(&ServiceName) -> bool,
    ) -> Self {
        let own = revision.all_deployments();
        let own =
            own.map(|(name, deployment)| (name, escapes::in_deployment(revision, deployment)));
        let reasons = own.filter(|(_, reasons)| !reasons.is_empty()).collect();
        let mut locks = Self { revision, reasons };
        let mut waiting: Vec<&ServiceName> = locks.reasons.keys().copied().collect();
        while let Some(locked) = waiting.pop() {
            if !spreads(locked) {
                continue;
            }
            for (other, reason) in locks.trusted_by(locked) {
                locks.reasons.insert(other, vec![reason]);
                waiting.push(other);
            }
        }
        locks
    }

    /// Returns the open services that control who reaches a locked service.
    fn trusted_by(&self, locked: &ServiceName) -> Vec<(&'r ServiceName, String)> {
        let Some(deployment) = self.revision.deployment(locked) else { return Vec::new() };
        let servers: Vec<String> = auth_hosts(deployment).collect();
        let found = self.open().filter_map(|(name, other)| {
            if other.joins.as_ref() == Some(locked) || deployment.joins.as_ref() == Some(name) {
                return Some((name, format!("the network of service `{locked}`")));
            }
            let is_server = servers.iter().any(|host| self.answers_to(name, other, host));
            is_server.then(|| (name, format!("the `forward_auth` requests of service `{locked}`")))
        });
        found.collect()
    }

    /// Returns true if requests for a host name may reach a service, from inside the app or as a site.
    fn answers_to(&self, name: &ServiceName, deployment: &Deployment, host: &str) -> bool {
        let bare = host.strip_suffix(".internal").unwrap_or(host);
        let bare = bare.strip_suffix(&format!(".{}", self.revision.app)).unwrap_or(bare);
        let mut sites = deployment.routes.iter().flat_map(|route| &route.hosts);
        names(name, deployment).any(|name| may_equal(&name, host) || may_equal(&name, bare))
            || sites.any(|site| overlap(site, host))
    }

    /// Returns why a service or job is locked; empty if it is not.
    pub(crate) fn reasons(&self, service: &ServiceName) -> &[String] {
        self.reasons.get(service).map(Vec::as_slice).unwrap_or_default()
    }

    fn locked(&self) -> impl Iterator<Item = (&'r ServiceName, &'r Deployment)> {
        self.reasons.keys().filter_map(|name| Some((*name, self.revision.deployment(name)?)))
    }

    pub(crate) fn open(&self) -> impl Iterator<Item = (&'r ServiceName, &'r Deployment)> {
        self.revision.all_deployments().filter(|(name, _)| !self.reasons.contains_key(name))
    }

    /// Returns true if a locked service has an image.
    pub(crate) fn uses_image(&self, reference: &str) -> bool {
        let mut containers = self.locked().flat_map(|(_, deployment)| deployment.containers());
        containers.any(|container| tag_of(&container.image) == tag_of(reference))
    }

    /// Returns the names of the volumes that locked services mount, and of the volumes that open services mount.
    pub(crate) fn volumes(&self) -> [BTreeSet<&'r String>; 2] {
        let names = |(_, deployment): (&ServiceName, &'r Deployment)| {
            let specs =
                deployment.volumes().into_iter().filter_map(|key| self.revision.volumes.get(key));
            specs.map(|spec| &spec.name)
        };
        [self.locked().flat_map(names).collect(), self.open().flat_map(names).collect()]
    }

    /// Returns the `forward_auth` hosts of locked services that no service of the app answers to.
    pub(crate) fn outside_servers(&self) -> BTreeSet<(&'r ServiceName, String)> {
        let all = self
            .locked()
            .flat_map(|(name, deployment)| auth_hosts(deployment).map(move |at| (name, at)));
        let is_ours = |host: &str| {
            self.locked().any(|(name, deployment)| self.answers_to(name, deployment, host))
        };
        all.filter(|(_, host)| !is_ours(host)).collect()
    }

    /// Returns everything but volumes that the open services share with locked services.
    pub(crate) fn claims(&self) -> BTreeSet<Claim> {
        let mut claims = BTreeSet::new();
        for (name, open) in self.open() {
            for locked in self.locked() {
                let shared = self.shared((name, open), locked).into_iter();
                claims.extend(shared.map(|(what, detail)| self.claim(&what, locked.0, detail)));
            }
        }
        claims
    }

    fn claim(&self, description: &str, locked: &ServiceName, detail: String) -> Claim {
        let reason = self.reasons(locked).first().map_or("", String::as_str);
        let description = format!("{description} of service `{locked}`, which has {reason}");
        Claim { description, detail, hint: "remove it, or ask an operator".to_owned() }
    }

    /// Returns how an open service reaches a locked service, or gets traffic that is meant for that service, with
    /// [`Claim::detail`].
    fn shared(
        &self,
        (name, open): (&ServiceName, &Deployment),
        (locked_name, locked): (&ServiceName, &Deployment),
    ) -> Vec<(String, String)> {
        let mut found = Vec::new();
        let mut add = |what: String, detail: &str| found.push((what, detail.to_owned()));
        for key in open.networks.keys() {
            let Some(spec) = self.revision.networks.get(key) else { continue };
            // Another key can name the same network in Docker.
            let is_shared = locked.networks.keys().any(|theirs| match theirs == key {
                true => key.as_str() != DEFAULT_NETWORK,
                false => self.revision.networks.get(theirs).is_some_and(|theirs| {
                    theirs.name == spec.name || theirs.common_name() == spec.common_name()
                }),
            });
            if is_shared {
                add(format!("the network `{}`", spec.name), key.as_str());
            }
        }
        if self.revision.jobs.contains_key(locked_name) && open.depends_on.contains_key(locked_name)
        {
            add("the runs".to_owned(), "");
        }
        for own in names(name, open) {
            if names(locked_name, locked).any(|theirs| may_equal(&own, &theirs)) {
                add(format!("the name `{own}`"), "");
            }
        }
        let numbers: BTreeSet<_> = locked.ports.iter().map(|port| port.published).collect();
        for port in open.ports.iter().filter(|port| numbers.contains(&port.published)) {
            add(format!("port {}", port.published), &format!("{port:?}"));
        }
        let (own_labels, their_labels) = (&open.container.labels, &locked.container.labels);
        let mut sites = labels::hosts(their_labels);
        sites.extend(locked.routes.iter().flat_map(|route| route.hosts.clone()));
        let is_theirs = |host: &&String| sites.iter().any(|site| overlap(site, host));
        for route in &open.routes {
            if let Some(host) = route.hosts.iter().find(is_theirs) {
                let hosts = Vec::from_iter(route.hosts.iter().filter(is_theirs));
                add(
                    format!("the host name `{host}`"),
                    &format!("{hosts:?} {}", route_share(route)),
                );
            }
        }
        let app = &self.revision.app;
        let mut proxy_names = labels::claimed(app, locked_name, their_labels);
        proxy_names.extend(labels::referenced(their_labels));
        let name_in_labels =
            labels::claimed(app, name, own_labels).intersection(&proxy_names).next().cloned();
        let host_in_labels =
            labels::hosts(own_labels).iter().find(is_theirs).map(|it| format!("labels for `{it}`"));
        for what in name_in_labels.map(|it| it.to_string()).into_iter().chain(host_in_labels) {
            add(what, &labels::fingerprint(own_labels));
        }
        for url in requested_urls(open) {
            if host_of(url).is_some_and(|host| self.answers_to(locked_name, locked, &host)) {
                add("a URL".to_owned(), url);
            }
        }
        for rule in open.autoscale.iter().flat_map(|autoscale| &autoscale.rules) {
            if let ScaleMetric::Exec { service, command } = &rule.metric
                && service == locked_name
            {
                add(format!("the command {command:?} in a container"), "");
            }
        }
        found
    }
}

/// Returns the names under which other containers and the agents find a service, in lower case.
fn names<'d>(name: &'d ServiceName, deployment: &'d Deployment) -> impl Iterator<Item = String> {
    let aliases = deployment.networks.values().flat_map(|attachment| &attachment.aliases);
    let further = aliases.chain(&deployment.container.hostname).chain(&deployment.container_name);
    let further = further.map(String::as_str);
    further.chain([name.as_str()]).map(str::to_ascii_lowercase)
}

fn auth_hosts(deployment: &Deployment) -> impl Iterator<Item = String> {
    let all = deployment.routes.iter().filter_map(|route| route.filters.forward_auth.as_ref());
    all.filter_map(|auth| host_of(&auth.address))
}

fn host_of(url: &str) -> Option<String> {
    Some(url::Url::parse(url).ok()?.host_str()?.trim_end_matches('.').to_owned())
}

/// Returns true if a request can match both host names, either of which may be a wildcard.
fn overlap(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|host| host.trim_end_matches('.').to_ascii_lowercase());
    host_matches(&one, &other) || host_matches(&other, &one)
}

/// Returns true if a service or job is the same in both revisions, with its networks and volumes, except for what
/// `scale`, `restart`, `stop` and `rollout` change. Everything else is compared, so a new setting is locked.
pub(crate) fn is_unchanged(
    service: &ServiceName,
    current: &Revision,
    requested: &Revision,
) -> bool {
    let (Some(old), Some(new)) = (current.deployment(service), requested.deployment(service))
    else {
        return false;
    };
    let job = |revision: &Revision| {
        revision.jobs.get(service).map(|job| Job { deployment: old.clone(), ..job.clone() })
    };
    *old == with_state_of(old, new.clone())
        && job(current) == job(requested)
        && old
            .volumes()
            .into_iter()
            .all(|key| current.volumes.get(key) == requested.volumes.get(key))
        && old.networks.keys().all(|key| current.networks.get(key) == requested.networks.get(key))
}

/// Resets what members may change in `new` to its value in `old`.
fn with_state_of(old: &Deployment, mut new: Deployment) -> Deployment {
    if let (Replicas::Count(_), Replicas::Count(_)) = (old.replicas, new.replicas) {
        new.replicas = old.replicas;
    }
    if let (Some(old), Some(new)) = (&old.autoscale, &mut new.autoscale) {
        new.asked = old.asked;
    }
    (new.attempt, new.order, new.held) = (old.attempt, old.order, old.held);
    new.request.clone_from(&old.request);
    // Agents fill in these fields, so they are empty in a revision from a file.
    let Placement { offered, data_host, data_from, replica_data, shared, .. } = &mut new.placement;
    keep_if_unset(offered, &old.placement.offered);
    keep_if_unset(data_host, &old.placement.data_host);
    keep_if_unset(data_from, &old.placement.data_from);
    keep_if_unset(replica_data, &old.placement.replica_data);
    keep_if_unset(shared, &old.placement.shared);
    new
}

fn keep_if_unset<T: Clone + Default + PartialEq>(new: &mut T, old: &T) {
    if *new == T::default() {
        new.clone_from(old);
    }
}
