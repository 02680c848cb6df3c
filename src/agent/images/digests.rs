//! Pins tags to digests for the whole cluster. `muster pull` looks up the digest of a tag, and `up` adds it to the
//! image in the revision. All hosts then run the same version, and a newer one is rolled out like any other change.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{
    ContainerSpec, Revision, SealedRevision, StoredChange, StoredInfo, StoredKind, StoredName,
    WallSeconds, normal_reference, stable_hash,
};
use muster_views::preview::unseal;

/// Commands whose revision comes from the Compose file. The others keep the images of an existing revision.
const FILE_COMMANDS: [&str; 4] = ["up", "create", "plan", "apply"];

/// The digest of a tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct PinnedDigest {
    reference: String,
    digest: String,
}

/// Returns the name of the record for a reference. References contain characters that names cannot have.
fn name(reference: &str) -> StoredName {
    let name = format!("{:016x}", stable_hash(&[reference]));
    StoredName { kind: StoredKind::Image, name }
}

fn read(state: &State, name: &StoredName) -> Option<PinnedDigest> {
    let content = BASE64.decode(state.stored_text(name)?.as_bytes()).ok()?;
    serde_json::from_slice(&content).ok()
}

/// Returns the digest that the cluster uses for a tag.
pub(super) fn digest(state: &State, reference: &str) -> Option<String> {
    let reference = normal_reference(reference);
    let pulled = read(state, &name(&reference)).filter(|pulled| pulled.reference == reference);
    pulled.map(|pulled| pulled.digest)
}

/// Returns the changes that pin a tag to another digest, and delete the records of tags that no revision uses.
pub(super) fn changes(
    state: &State,
    (reference, digest): (&str, &str),
    now: WallSeconds,
) -> Vec<StoredChange> {
    let reference = normal_reference(reference);
    let needed = tags(state);
    let known = state.stored().filter(|(name, _)| name.kind == StoredKind::Image);
    let old = known.filter(|(name, _)| {
        let pulled = read(state, name);
        pulled.is_none_or(|pulled| {
            pulled.reference != reference && !needed.contains(&pulled.reference)
        })
    });
    let mut changes: Vec<_> =
        old.map(|(name, _)| StoredChange { name: name.clone(), file: None }).collect();
    let pulled = PinnedDigest { reference: reference.clone(), digest: digest.to_owned() };
    let content = serde_json::to_vec(&pulled).expect("it has only strings");
    let size = content.len() as u64;
    let info = StoredInfo { created: now, updated: now, size, ..StoredInfo::default() };
    changes
        .push(StoredChange { name: name(&reference), file: Some((info, BASE64.encode(&content))) });
    changes
}

/// Returns the images of all kept revisions without their digests.
fn tags(state: &State) -> BTreeSet<String> {
    let revisions = state.apps().flat_map(|app| state.revisions(app));
    let deployments = revisions.flat_map(|(_, revision)| revision.all_deployments());
    let images = deployments.flat_map(|(_, deployment)| deployment.containers());
    images.filter_map(|container| container.image.split('@').next()).map(normal_reference).collect()
}

/// Adds the pinned digests to images. Returns false if there are none.
fn add_digests(state: &State, revision: &mut Revision) -> bool {
    let jobs = revision.jobs.values_mut().map(|job| &mut job.deployment);
    let mut is_any = false;
    for deployment in revision.deployments.values_mut().chain(jobs) {
        let ContainerSpec { image, hooks, .. } = &mut deployment.container;
        let steps = hooks.pre_start.iter_mut().map(|step| &mut step.container.image);
        for image in std::iter::once(image).chain(steps).filter(|image| !image.contains('@')) {
            if let Some(digest) = digest(state, image) {
                *image = format!("{image}@{digest}");
                is_any = true;
            }
        }
    }
    is_any
}

impl Agent {
    /// Adds the pinned digests to the images of a revision that comes from a Compose file.
    pub(crate) async fn with_digests(
        &self,
        cluster: &Cluster,
        revision: SealedRevision,
    ) -> Result<SealedRevision, ApiError> {
        let is_pulled =
            |core: &Core| core.state().stored().any(|(name, _)| name.kind == StoredKind::Image);
        let command = revision.origin.command.split(' ').next().unwrap_or_default();
        let is_from_file = FILE_COMMANDS.contains(&command);
        if !is_from_file || !cluster.core.query(is_pulled).await? {
            return Ok(revision);
        }
        let mut opened = unseal(&revision)?;
        let add = move |core: &Core| add_digests(core.state(), &mut opened).then_some(opened);
        Ok(cluster.core.on_snapshot(add).await?.map_or(revision, SealedRevision::new))
    }
}

#[cfg(test)]
mod tests;
