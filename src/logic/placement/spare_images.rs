//! Decides which images of this host a second host should have, because apps need them and no other host has them. Does
//! not ask registries, and copies nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::membership::coordinator::weight;
use crate::placement::schedule::unfit;
use crate::view::{ClusterView, HostView};
use muster_model::{
    Availability, ContainerSpec, Deployment, HostFacts, HostId, ImageVersion, Intent, Liveness,
    Moment, PullPolicy, normal_reference, split_tag,
};

/// Start of the tags that `muster up` gives to the images that it builds.
const BUILT_TAG_PREFIX: &str = "muster-";
/// Delay before the registry of an image is asked. Registries limit requests, and a rollout often copies it anyway.
const REGISTRY_DELAY: Duration = Duration::from_secs(60);
/// First pause between attempts. Doubles with each attempt.
const BACKOFF_MIN: Duration = Duration::from_secs(10);
/// Longest pause between attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(3600);

/// An image that only this host has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Single {
    /// The image's reference.
    pub image: String,
    /// Whether a registry may have the image, which then needs no copy.
    pub may_be_pulled: bool,
    /// Hosts that can keep a copy, the best first.
    pub hosts: Vec<HostId>,
}

/// When to copy each image that only this host has.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The time of the next attempt, and the pause after it.
    next: BTreeMap<String, (Moment, Duration)>,
}

impl Schedule {
    /// Returns the images to copy now. `singles` is the result of [`unreplicated`].
    pub fn due(&mut self, now: Moment, mut singles: Vec<Single>) -> Vec<Single> {
        self.next.retain(|image, _| singles.iter().any(|single| single.image == *image));
        singles.retain(|single| {
            let first = if single.may_be_pulled { now + REGISTRY_DELAY } else { now };
            let (at, pause) = self.next.entry(single.image.clone()).or_insert((first, BACKOFF_MIN));
            let is_due = *at <= now;
            if is_due {
                (*at, *pause) = (now + *pause, (*pause * 2).min(BACKOFF_MAX));
            }
            is_due
        });
        singles
    }
}

/// Returns true if the image of a container was built, or is never pulled.
pub fn is_local(container: &ContainerSpec) -> bool {
    is_built(container) || container.pull_policy == PullPolicy::Never
}

/// Returns true if muster has built the image of a container.
pub(super) fn is_built(container: &ContainerSpec) -> bool {
    is_built_image(&container.image)
}

/// Returns true for the reference of an image that muster has built. No registry has it.
pub fn is_built_image(reference: &str) -> bool {
    split_tag(&normal_reference(reference)).1.starts_with(BUILT_TAG_PREFIX)
}

/// Returns the reference under which a registry may have an image. For a pinned version, its tag proves nothing.
pub fn registry_reference(host: &HostFacts, image: &str) -> Option<String> {
    let Some((tag, version)) = ImageVersion::split(image) else { return Some(image.to_owned()) };
    let prefix = format!("{}@", split_tag(tag).0);
    host.image_versions.get(&version)?.iter().find(|name| name.starts_with(&prefix)).cloned()
}

/// Returns the images of running apps that only this host has, and that another one can keep.
pub fn unreplicated(view: &ClusterView<'_>) -> Vec<Single> {
    let Some(local_host) = view.hosts.get(view.me) else { return Vec::new() };
    // A host that has just failed may only be restarting.
    let is_elsewhere = |image: &String| {
        let mut others = view.hosts.iter().filter(|(host, _)| **host != view.me);
        others.any(|(host, found)| found.facts.has_image(image) && !view.is_gone(host))
    };
    let winners = view.state.apps().filter_map(|app| view.state.winner(app));
    let running = winners.filter(|revision| revision.intent == Intent::Run);
    let mut found = BTreeMap::new();
    for (_, deployment) in running.flat_map(|revision| revision.all_deployments()) {
        for container in deployment.containers() {
            let exact = container.exact_image(&local_host.facts.platform);
            let image = normal_reference(&exact);
            if !local_host.facts.has_image(&image) || is_elsewhere(&image) {
                continue;
            }
            found.entry(image).or_insert_with_key(|image| Single {
                image: exact,
                may_be_pulled: !is_local(container),
                hosts: candidate_hosts(view, image, deployment, &local_host.facts.platform),
            });
        }
    }
    found.into_values().filter(|single| !single.hosts.is_empty()).collect()
}

/// Returns the images that this host lacks for replicas that a burst may place here. Each is on another host already.
pub fn needed_for_bursts(view: &ClusterView<'_>) -> Vec<Single> {
    let is_usable =
        |me: &&HostView<'_>| me.availability() == Availability::Active && !me.facts.disk_full;
    let Some(me) = view.hosts.get(view.me).filter(is_usable) else { return Vec::new() };
    let winners = view.state.apps().filter_map(|app| view.state.winner(app));
    let deployments =
        winners.filter(|it| it.intent == Intent::Run).flat_map(|it| it.deployments.values());
    let scaled = deployments
        .filter(|it| it.autoscale.as_ref().is_some_and(|rules| rules.requests_max().is_some()));
    let containers =
        scaled.filter(|it| unfit(it, view.me, me).is_none()).flat_map(Deployment::containers);
    let images = containers.map(|container| container.exact_image(&me.facts.platform));
    let missing = images.filter(|image| {
        !me.facts.has_image(&normal_reference(image)) && !view.image_sources(image).is_empty()
    });
    missing.map(|image| Single { image, may_be_pulled: false, hosts: Vec::new() }).collect()
}

/// Returns the other hosts that can keep an image, starting with the hosts on which the image's service can run.
fn candidate_hosts(
    view: &ClusterView<'_>,
    image: &str,
    deployment: &Deployment,
    platform: &str,
) -> Vec<HostId> {
    let eligible = view.hosts.iter().filter(|(host, found)| {
        **host != view.me
            && found.liveness == Liveness::Alive
            && found.facts.platform == platform
            && !found.facts.disk_full
    });
    let mut eligible: Vec<_> = eligible.collect();
    eligible.sort_by_cached_key(|(host, found)| {
        let is_drained = found.availability() == Availability::Drain;
        (is_drained, unfit(deployment, host, found).is_some(), Reverse(weight(image, host)))
    });
    eligible.into_iter().map(|(host, _)| HostId::clone(host)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, deployment, host, revision};

    const SITE: &str = "shop-site:muster-0123456789ab";

    /// Returns a cluster in which only the first host has the image of an app.
    fn cluster(n_hosts: usize, image: &str) -> Cluster {
        let mut cluster = Cluster::new(n_hosts);
        cluster.submit(revision(1, &[("site", deployment(image, 1))]));
        let images = [normal_reference(image), "unused:1".to_owned()];
        cluster.change(1, |facts| facts.images = images.into());
        cluster
    }

    #[test]
    fn image_needs_a_copy_while_no_other_host_has_it() {
        assert_eq!(cluster(1, SITE).look(unreplicated), []);
        let mut cluster = cluster(3, SITE);
        cluster.change(2, |facts| facts.images = [SITE.to_owned()].into());
        assert_eq!(cluster.look(unreplicated), []);
        cluster.liveness.insert(host(2), Liveness::Dead);
        assert_eq!(cluster.look(unreplicated), [], "it may only be restarting");
        cluster.kill(2);
        let single = Single { image: SITE.to_owned(), may_be_pulled: false, hosts: vec![host(3)] };
        assert_eq!(cluster.look(unreplicated), [single]);
    }

    #[test]
    fn copies_go_to_hosts_with_the_same_platform_and_free_space() {
        let mut cluster = cluster(5, "redis");
        cluster.drain(2);
        cluster.change(3, |facts| facts.platform = "linux/arm64".to_owned());
        cluster.change(4, |facts| facts.disk_full = true);
        let hosts = vec![host(5), host(2)];
        let single = Single { image: "redis".to_owned(), may_be_pulled: true, hosts };
        assert_eq!(cluster.look(unreplicated), [single]);
    }

    #[test]
    fn attempts_back_off_and_registry_lookups_are_delayed() {
        let attempts = |image: &str| {
            let (found, mut schedule) = (cluster(2, image).look(unreplicated), Schedule::default());
            let is_due = |at: &u64| !schedule.due(Moment(at * 1000), found.clone()).is_empty();
            (0..100).filter(is_due).collect::<Vec<u64>>()
        };
        assert_eq!(attempts(SITE), [0, 10, 30, 70]);
        assert_eq!(attempts("redis"), [60, 70, 90]);
    }
}
