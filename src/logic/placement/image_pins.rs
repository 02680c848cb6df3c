//! Decides which image each tag of a submitted revision means. Does not ask registries, and copies nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::spare_images::is_built;
use crate::plan::volume_affinity::data_of;
use crate::view::ClusterView;
use muster_model::{
    ContainerAction, ContainerSpec, Deployment, HostId, ImagePin, Liveness, LocalPin, PullPolicy,
    Revision, normal_reference, split_tag,
};

/// Maximum length of a tag that leaves room for the version. Docker allows 128 characters.
const TAG_MAX: usize = 85;

/// Pins the tags of a revision. `digests` has the answers of registries by tag. Returns the tags that need one.
pub fn pin(
    view: &ClusterView<'_>,
    revision: &mut Revision,
    digests: &BTreeMap<String, String>,
) -> BTreeSet<String> {
    let mut history: Vec<_> = view.state.revisions(&revision.app).map(|(_, old)| old).collect();
    history.sort_by_key(|old| Reverse(old.sequence()));
    let earlier = || history.iter().flat_map(|old| old.all_deployments());
    let is_supported =
        view.hosts.values().all(|host| host.facts.pins_images || host.liveness == Liveness::Dead);
    let is_rollback = revision.origin.is_rollback();
    let (current, plan) = (view.state.winner(&revision.app), view.plans.get(&revision.app));
    let mut unresolved = BTreeSet::new();
    for (service, deployment) in revision.all_deployments_mut() {
        let before = current.and_then(|current| current.deployment(service));
        let is_frozen =
            is_rollback || before.is_some_and(|before| keeps_containers(before, deployment));
        let data_host = || Some(data_of(current?, &plan?.pins, before?).pop()?.1);
        deployment.for_each_container(|container| {
            let tag = container.image.clone();
            // Hosts give the tag to the pinned image, so clients may repeat a pin but not invent one.
            let repeated = container
                .image_pin()
                .filter(|pin| earlier().any(|(_, old)| pins(old, &tag).any(|known| known == *pin)));
            if repeated.is_some() || is_frozen || !can_be_pinned(container) {
                return container.set_image_pin(repeated.as_ref());
            }
            let mut own =
                earlier().filter(|(name, _)| *name == service).flat_map(|(_, old)| pins(old, &tag));
            let pin = match own.next() {
                previous if !is_supported => previous,
                previous => {
                    let pin = previous.and_then(|previous| follow(view, previous));
                    let pin = pin.or_else(|| first(view, &tag, data_host())).or_else(|| {
                        let digest = Some(digests.get(&tag)?.clone());
                        Some(ImagePin { tag: tag.clone(), local: None, digest })
                    });
                    if pin.is_none() && container.pull_policy != PullPolicy::Never {
                        unresolved.insert(tag.clone());
                    }
                    pin
                }
            };
            container.set_image_pin(pin.as_ref());
        });
    }
    unresolved
}

fn pins(deployment: &Deployment, tag: &str) -> impl Iterator<Item = ImagePin> {
    deployment
        .containers()
        .filter(move |container| container.image == tag)
        .filter_map(ContainerSpec::image_pin)
}

fn can_be_pinned(container: &ContainerSpec) -> bool {
    let is_exact = container.image.contains('@') || is_built(container);
    !is_exact
        && container.pull_policy != PullPolicy::Always
        && split_tag(&container.image).1.len() <= TAG_MAX
}

/// Returns true if nothing else replaces the containers. A first pin alone must not restart them.
fn keeps_containers(before: &Deployment, now: &Deployment) -> bool {
    let mut requests = now.request.iter().filter(|request| request.number == 0);
    let files = if now.reload.is_some() { &before.container.files } else { &now.container.files };
    before.container == ContainerSpec { files: files.clone(), ..now.container.clone() }
        && !requests.any(|request| request.action == ContainerAction::Recreate)
}

/// Returns the image that has a tag on a live host.
fn on_host(view: &ClusterView<'_>, host: &HostId, tag: &str) -> Option<ImagePin> {
    let facts = view.hosts.get(host).filter(|host| host.liveness == Liveness::Alive)?.facts;
    let reference = normal_reference(tag);
    let (version, references) =
        facts.image_versions.iter().find(|(_, all)| all.contains(&reference))?;
    let mut digests = references.iter().filter_map(|reference| reference.split_once('@'));
    let digest = digests
        .find(|(name, _)| *name == split_tag(&reference).0)
        .map(|(_, digest)| digest.to_owned());
    let local =
        LocalPin { version: version.clone(), host: host.clone(), platform: facts.platform.clone() };
    Some(ImagePin { tag: tag.to_owned(), local: Some(local), digest })
}

fn created(pin: &ImagePin) -> Option<u64> {
    pin.local.as_ref()?.version.created()
}

/// Returns the first pin of a service: the image that has written its data, or else this host's, or else the newest.
fn first(view: &ClusterView<'_>, tag: &str, data_host: Option<HostId>) -> Option<ImagePin> {
    let preferred = data_host.iter().chain([view.me]).find_map(|host| on_host(view, host, tag));
    preferred.or_else(|| {
        view.hosts.keys().filter_map(|host| on_host(view, host, tag)).max_by_key(created)
    })
}

/// Returns the successor of a pin, or `None` if its image is lost. The tag may move either way on the host that the
/// pin came from. This host only wins with a newer image, so that a stale copy does not downgrade a database.
fn follow(view: &ClusterView<'_>, previous: ImagePin) -> Option<ImagePin> {
    let source = previous.local.as_ref();
    let by_digest = previous.by_digest();
    let all = view.hosts.values().flat_map(|host| &host.facts.image_versions);
    let copies: Vec<_> = all
        .filter(|(version, references)| {
            source.is_some_and(|source| source.version == **version)
                || by_digest.as_ref().is_some_and(|it| references.contains(it))
        })
        .map(|(version, _)| version)
        .collect();
    let differs = |pin: &ImagePin| {
        pin.local.as_ref().is_some_and(|local| {
            !copies.contains(&&local.version)
                && source.is_none_or(|source| source.platform == local.platform)
        })
    };
    let built = created(&previous).or(copies.iter().filter_map(|version| version.created()).max());
    let here = on_host(view, view.me, &previous.tag).filter(|pin| created(pin) > built);
    let there = source.and_then(|source| on_host(view, &source.host, &previous.tag));
    let moved = here.into_iter().chain(there).filter(differs).max_by_key(created);
    moved.or((!copies.is_empty() || by_digest.is_some()).then_some(previous))
}

#[cfg(test)]
mod tests;
