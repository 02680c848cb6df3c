//! Adding pinned digests to revisions, and deleting their records.

use super::*;
use muster_logic::testing::{deployment, host, revision};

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
    assert!(!add_digests(&state, &mut using("redis")));
    pull(&mut state, &[(TAG, "sha256:11"), (TAG, NEW)]);
    for (written, expected) in [
        ("redis", "redis@sha256:22"),
        ("redis:latest", "redis:latest@sha256:22"),
        ("redis:7", "redis:7"),
        ("redis:latest@sha256:00", "redis:latest@sha256:00"),
    ] {
        let mut revision = using(written);
        assert_eq!(add_digests(&state, &mut revision), written != expected, "{written}");
        assert_eq!(image(&revision), expected);
    }
}

#[test]
fn unreferenced_tag_is_dropped_on_the_next_pull() {
    let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
    pull(&mut state, &[("redis:6", "sha256:66"), ("redis:7", "sha256:77")]);
    assert_eq!(digest(&state, "redis:6"), None);
    state.add_revision(using("redis:7@sha256:77"));
    pull(&mut state, &[("redis:8", "sha256:88")]);
    assert_eq!(digest(&state, "redis:7").as_deref(), Some("sha256:77"));
}
