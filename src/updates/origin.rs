//! Finds what the cluster knows about the origin of an image.
//!
//! Docker loses the registry's digest when an image is copied, restored or loaded, and the containerd image store makes
//! up a different digest. The [`ImageVersion`] survives all these steps, and can also be computed from what a registry
//! has.

use std::collections::BTreeSet;

use muster_logic::state::State;
use muster_model::{
    AppName, ContainerSpec, HostFacts, ImageVersion, ServiceName, normal_reference, split_tag,
};

/// An image that a host had under a tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Build {
    /// The image.
    pub version: ImageVersion,
    /// The build's platform.
    pub platform: String,
    /// The build's key in [`Check::origins`](crate::store::Check::origins).
    pub key: String,
    /// The digests that any host or revision has for it in this repository.
    pub digests: BTreeSet<String>,
}

/// Returns true if the digest of a container's image was given by its registry, not by a host.
pub fn is_from_registry(container: &ContainerSpec) -> bool {
    container.image.contains('@') || container.image_pin().is_some_and(|pin| pin.local.is_none())
}

/// Returns the build that a service runs, unless it [is from a registry](is_from_registry).
pub fn build(
    state: &State,
    app: &AppName,
    service: &ServiceName,
    container: &ContainerSpec,
) -> Option<Build> {
    let tag = normal_reference(&container.image);
    let (version, platform) = match container.image_pin() {
        _ if is_from_registry(container) => return None,
        Some(pin) => pin.local.map(|local| (local.version, local.platform))?,
        // Services from before pins run what their host has.
        None => {
            let host = &state.plan(app)?.of_service(service).first()?.host;
            let (_, facts) = state.hosts().find(|(id, _)| *id == host)?;
            (version_on(facts, &tag)?.clone(), facts.platform.clone())
        }
    };
    let prefix = format!("{}@", split_tag(&tag).0);
    let on_hosts = state.hosts().filter_map(|(_, facts)| facts.image_versions.get(&version));
    let mut references: Vec<String> = on_hosts.flatten().cloned().collect();
    // Reading all revisions is slow, and rarely needed.
    if container.image_pin().is_some_and(|pin| pin.digest.is_none()) {
        let revisions = state.apps().flat_map(|app| state.revisions(app));
        let all = revisions.flat_map(|(_, it)| it.all_deployments()).map(|(_, it)| &it.container);
        let pins =
            all.filter(|it| it.image == container.image).filter_map(ContainerSpec::image_pin);
        let same = pins.filter(|pin| pin.local.as_ref().is_some_and(|it| it.version == version));
        references.extend(same.filter_map(|pin| pin.by_digest()));
    }
    let digests = references.iter().filter_map(|it| it.strip_prefix(&prefix)).map(str::to_owned);
    Some(Build { key: version.reference(&tag), digests: digests.collect(), version, platform })
}

/// Returns when the image with a reference was built, if a host has it.
pub fn created(state: &State, reference: &str) -> Option<u64> {
    let reference = normal_reference(reference);
    state.hosts().filter_map(|(_, facts)| version_on(facts, &reference)?.created()).min()
}

fn version_on<'f>(facts: &'f HostFacts, reference: &str) -> Option<&'f ImageVersion> {
    facts.image_versions.iter().find(|(_, all)| all.contains(reference)).map(|(version, _)| version)
}
