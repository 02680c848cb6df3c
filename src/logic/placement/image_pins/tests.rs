//! Which image `up` through host 1 chooses when hosts have different ones under a tag.

use super::*;
use crate::testing::{Cluster, deployment, revision};
use muster_model::ImageVersion;

const TAG: &str = "app:latest";

/// Gives the tag on a host to an image that was built at this second.
fn build(cluster: &mut Cluster, host: usize, at: u64) {
    cluster.change(host, |facts| {
        facts.image_versions = [(ImageVersion::new(at, ""), [TAG.to_owned()].into())].into()
    });
}

/// Submits a service, and returns the build time of its pinned image.
fn submit(cluster: &mut Cluster, sequence: u64, service: Deployment) -> Option<u64> {
    let mut next = revision(sequence, &[("app", service)]);
    cluster.look(|view| pin(view, &mut next, &BTreeMap::new()));
    cluster.submit(next.clone());
    created(&next.deployments[&"app".into()].container.image_pin()?)
}

fn up(cluster: &mut Cluster, sequence: u64) -> Option<u64> {
    submit(cluster, sequence, deployment(TAG, 1))
}

#[test]
fn tag_follows_its_source_host_in_both_directions() {
    let mut cluster = Cluster::new(2);
    build(&mut cluster, 2, 90);
    for (sequence, at) in [(1, 20), (2, 30), (3, 10)] {
        build(&mut cluster, 1, at);
        assert_eq!(up(&mut cluster, sequence), Some(at));
    }
}

#[test]
fn stale_copy_on_this_host_does_not_downgrade() {
    let mut cluster = Cluster::new(2);
    build(&mut cluster, 2, 20);
    assert_eq!(up(&mut cluster, 1), Some(20));
    build(&mut cluster, 1, 10);
    assert_eq!(up(&mut cluster, 2), Some(20));
    cluster.kill(2);
    assert_eq!(up(&mut cluster, 3), Some(20));
    build(&mut cluster, 1, 30);
    assert_eq!(up(&mut cluster, 4), Some(30));
}

#[test]
fn running_service_gets_its_first_pin_with_its_next_change() {
    let mut cluster = Cluster::running(1, revision(1, &[("app", deployment(TAG, 1))]));
    build(&mut cluster, 1, 20);
    assert_eq!(up(&mut cluster, 2), None);
    let mut changed = deployment(TAG, 1);
    changed.container.tty = true;
    assert_eq!(submit(&mut cluster, 3, changed), Some(20));
}

#[test]
fn invented_pin_is_replaced() {
    let mut cluster = Cluster::new(2);
    build(&mut cluster, 1, 20);
    let mut service = deployment(TAG, 1);
    let digest = Some("sha256:other".to_owned());
    service.container.set_image_pin(Some(&ImagePin { tag: TAG.into(), local: None, digest }));
    assert_eq!(submit(&mut cluster, 1, service), Some(20));
}

#[test]
fn tag_missing_on_all_hosts_is_pinned_to_its_digest() {
    let (cluster, mut next) = (Cluster::new(1), revision(1, &[("app", deployment(TAG, 1))]));
    assert_eq!(
        cluster.look(|view| pin(view, &mut next, &BTreeMap::new())),
        [TAG.to_owned()].into()
    );
    cluster.look(|view| pin(view, &mut next, &[(TAG.to_owned(), "sha256:1".to_owned())].into()));
    assert_eq!(
        next.deployments[&"app".into()].container.exact_image("linux/arm64"),
        "app@sha256:1"
    );
}
