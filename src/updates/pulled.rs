//! The digests that `muster pull` has found for tags. [`source`](crate::source) adds them to the images of a revision,
//! so all hosts run the same version, and a newer one is rolled out like any other change.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use muster_logic::state::State;
use muster_model::{
    StoredChange, StoredInfo, StoredKind, StoredName, WallSeconds, normal_reference, stable_hash,
};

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

/// Returns the digest that the cluster uses for a tag.
pub fn digest(state: &State, reference: &str) -> Option<String> {
    let reference = normal_reference(reference);
    let pulled: Option<PinnedDigest> = state.stored_json(&name(&reference));
    pulled.filter(|pulled| pulled.reference == reference).map(|pulled| pulled.digest)
}

/// Returns the changes that pin a tag to another digest, and delete the records of tags that no revision uses.
pub fn changes(
    state: &State,
    (reference, digest): (&str, &str),
    now: WallSeconds,
) -> Vec<StoredChange> {
    let reference = normal_reference(reference);
    let needed = tags(state);
    // Names with a dot belong to `store`.
    let known = state
        .stored()
        .filter(|(name, _)| name.kind == StoredKind::Image && !name.name.contains('.'));
    let old = known.filter(|(name, _)| {
        let pulled: Option<PinnedDigest> = state.stored_json(name);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::resolve;
    use muster_logic::testing::{deployment, host, revision};
    use muster_model::Revision;

    const TAG: &str = "docker.io/library/redis";
    const NEW: &str = "sha256:22";

    fn using(image: &str) -> Revision {
        let mut db = deployment("db", 1);
        db.container.image = image.to_owned();
        revision(1, &[("db", db)])
    }

    fn image(revision: &Revision) -> &str {
        &revision.deployments[&"db".into()].container.image
    }

    /// Pins a tag to each of these digests in turn.
    fn pull(state: &mut State, versions: &[(&str, &str)]) {
        for version in versions {
            for change in changes(state, *version, WallSeconds(1)) {
                state.store(&change);
            }
        }
    }

    #[test]
    fn tag_resolves_to_the_last_pulled_digest() {
        let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
        pull(&mut state, &[(TAG, "sha256:11"), (TAG, NEW)]);
        for (written, expected) in [
            ("redis", "redis@sha256:22"),
            ("redis:latest", "redis:latest@sha256:22"),
            ("redis:7", "redis:7"),
            ("redis:latest@sha256:00", "redis:latest@sha256:00"),
        ] {
            let mut revision = using(written);
            resolve(&state, &mut revision);
            assert_eq!(image(&revision), expected);
        }
    }

    #[test]
    fn unreferenced_tag_is_dropped_on_the_next_pull() {
        let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
        pull(&mut state, &[("redis:6", "sha256:66"), ("redis:7", "sha256:77")]);
        assert_eq!(digest(&state, "redis:6"), None);
        state.add_revision(using("redis:7@sha256:77"));
        crate::tests::store(&mut state, crate::store::policy_name(), &true);
        pull(&mut state, &[("redis:8", "sha256:88")]);
        assert!(state.stored_text(&crate::store::policy_name()).is_some());
        assert_eq!(digest(&state, "redis:7").as_deref(), Some("sha256:77"));
    }
}
