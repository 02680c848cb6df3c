//! Copying images between hosts: all kinds of references work, and only missing layers are copied.
//!
//! `make test-engines` also runs these tests with the containerd image store.

use std::path::Path;

use crate::support::{Cluster, MUSTER, SHORT_TIMEOUT, wait_for};

/// Size of the layer that differs between two versions of an image. Its content is incompressible.
const CHANGED_LAYER_SIZE: u64 = 3_000_000;
/// Size of the layer that all versions share.
const BASE_LAYER_SIZE: u64 = 20_000_000;

/// Builds an image on the first host: the base image and one more layer.
fn build(cluster: &Cluster, folder: &Path, tag: &str) {
    let file = format!(
        "FROM busybox:1\nRUN head -c {BASE_LAYER_SIZE} /dev/urandom > /base\n\
         RUN head -c {CHANGED_LAYER_SIZE} /dev/urandom > /data && echo {tag}\n"
    );
    std::fs::write(folder.join("Dockerfile"), file).expect("the folder exists");
    cluster.exec_in("h1", folder, &["docker", "build", "-q", "-t", tag, "."]).success();
}

/// Returns a service that only runs on one host.
fn service_on(host: &str, image: &str) -> String {
    format!(
        "services:
  idle:
    image: {image}
    command: sleep 1000
    init: true
    deploy: {{ placement: {{ constraints: ['node.hostname=={host}'] }} }}
"
    )
}

/// Returns the number of bytes that a host has received.
fn received(cluster: &Cluster, host: &str) -> u64 {
    let line = "cat /sys/class/net/eth0/statistics/rx_bytes";
    cluster.exec(host, &["sh", "-c", line]).success().trim().parse().expect("a number")
}

#[test]
fn only_missing_layers_are_transferred() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    let images = cluster.folder("images");
    build(&cluster, &images, "web:1");
    build(&cluster, &images, "web:2");

    let moved = ["web:1", "web:2"].map(|image| {
        let before = received(&cluster, "h2");
        cluster.up("h1", "web", &service_on("h2", image), &["--wait"]);
        assert_eq!(cluster.containers("h2", "idle").len(), 1);
        received(&cluster, "h2") - before
    });
    let [first, second] = moved;
    assert!(
        first > CHANGED_LAYER_SIZE + BASE_LAYER_SIZE,
        "{first} bytes for the first version: not from the other host"
    );
    assert!(
        second > CHANGED_LAYER_SIZE && second < CHANGED_LAYER_SIZE * 2,
        "{second} bytes for the second version"
    );
}

#[test]
fn image_transfer_works_for_any_reference_form() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    cluster.docker("h1", &["tag", "busybox:1", "busybox:latest"]);
    cluster.docker("h1", &["tag", "busybox:1", "busybox:other"]);
    let id = cluster.docker("h1", &["inspect", "-f", "{{.Id}}", "busybox:1"]);
    let mut names = vec!["busybox".to_owned(), "docker.io/library/busybox:1".to_owned()];
    let store = cluster.docker("h1", &["info", "-f", "{{.DriverStatus}}"]);
    if store.contains("io.containerd.snapshotter") {
        // Only this store has digests without a registry.
        names.push(format!("busybox:1@{id}"));
    }
    for name in names {
        cluster.up("h1", "named", &service_on("h2", &name), &["--wait"]);
        assert_eq!(cluster.containers("h2", "idle").len(), 1, "{name}");
    }
    let images = cluster.docker("h2", &["images", "--format", "{{.Repository}}:{{.Tag}}"]);
    assert!(!images.contains("busybox:other"), "a tag that no file names: {images}");
}

#[test]
fn images_transfer_between_docker_and_containerd_stores() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["busybox:1"]);
    if !cluster.upgrade("h2", "28-containerd") {
        return;
    }
    let run = |host: &str, image: &str| {
        cluster.up("h1", host, &service_on(host, image), &["--wait"]);
        let [container] = &cluster.containers(host, "idle")[..] else { panic!("there is one") };
        container.clone()
    };
    let remote = run("h2", "busybox:1");
    cluster.docker("h2", &["exec", &remote, "sh", "-c", "echo changed > /added"]);
    cluster.docker("h2", &["commit", &remote, "back:1"]);
    let local = run("h1", "back:1");
    assert_eq!(cluster.docker("h1", &["exec", &local, "cat", "/added"]), "changed");

    // An interrupted transfer leaves an image without its last layer, which must be copied again.
    let truncate = r#"set -e; docker save back:1 | tar -x; docker rmi back:1
        rm "$(grep -o 'blobs/sha256/[0-9a-f]*"]' manifest.json | tr -d '"]')"
        tar -c * | docker load || true; docker image inspect back:1"#;
    cluster.shell("h2", &cluster.folder("truncated"), truncate).success();
    let again = run("h2", "back:1");
    assert_eq!(cluster.docker("h2", &["exec", &again, "cat", "/added"]), "changed");
}

#[test]
fn unused_images_are_removed() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.docker("h1", &["tag", "busybox:1", "web:1"]);
    cluster.docker("h2", &["tag", "busybox:1", "mine:1"]);
    cluster.control(&["stop", "h2", "agent"]);
    let options = [MUSTER, "agent", "--keep-images", "1s"];
    cluster.spawn_in("h2", "agent", Path::new("/"), &options);
    cluster.await_alive("h1", 2);
    let folder = cluster.compose("web", &service_on("h2", "web:1"));
    let up = || cluster.muster_in("h1", &folder, &["up"]).success();
    let images = || cluster.docker("h2", &["images", "--format", "{{.Repository}}:{{.Tag}}"]);
    up();
    cluster.muster_in("h1", &folder, &["down"]).success();
    up();
    assert!(images().contains("web:1"), "the history of `web` still needs it");
    cluster.muster_in("h1", &folder, &["down", "-v"]).success();
    wait_for("the image is removed", SHORT_TIMEOUT, || !images().contains("web:1"));
    let left = images();
    assert!(left.contains("busybox:1") && left.contains("mine:1"), "the user's own: {left}");
}
