//! Services of one app that share no volume. Their data is copied, moved and taken over as one set.

use super::*;

/// `files` stores numbered files, and `rows` records each one that it has seen there.
const GALLERY: &str = "\
services:
  files:
    image: busybox:1
    command: [sh, -c, 'httpd -h /data; while :; do n=$$(($$(cat /data/last) + 1)); echo $$n >/data/next; mv /data/next /data/last; sleep 0.1; done']
    stop_signal: SIGKILL
    volumes: [./uploads:/data]
  rows:
    image: busybox:1
    command: [sh, -c, 'while sleep 0.1; do wget -qO /data/next files/last && mv /data/next /data/last; done']
    stop_signal: SIGKILL
    volumes: [rows:/data]
volumes: {rows: }
";

/// Starts the app on h1, and waits for its copy.
fn start_gallery(cluster: &Cluster, failover: &str) {
    let source = cluster.compose("gallery", GALLERY);
    let protect = format!("MUSTER volume protect -y --every 10s --failover {failover}");
    let up = format!("cp -r {} {POOL} && cd {POOL}/gallery && MUSTER up", source.display());
    sh(cluster, "h1", &format!("{protect} && {up} && {protect}")).success();
    assert_eq!(["files", "rows"].map(|service| cluster.host_of(service)), ["h1", "h1"]);
}

fn await_gallery(cluster: &Cluster, host: &str) {
    wait_for(&format!("both services run on {host}"), LONG_TIMEOUT, || {
        ["files", "rows"].iter().all(|service| !cluster.containers(host, service).is_empty())
    });
}

/// Returns the last row and the last file in a host's copy, if it has both.
fn copied(cluster: &Cluster, host: &str) -> Option<(u32, u32)> {
    // Read the rows first, so that a concurrent update can only make the files newer.
    let rows = "/var/lib/docker/volumes/*.standby/_data/gallery_rows/last";
    let found = sh(cluster, host, &format!("cat {rows} pool/gallery/.uploads.standby-*/last"));
    let mut numbers = found.stdout.lines().filter_map(|line| line.parse().ok());
    numbers.next().zip(numbers.next())
}

#[test]
fn data_of_an_app_is_copied_at_one_moment_and_promoted_by_one_command() {
    let cluster = &with_disks(2, &["busybox:1"]);
    start_gallery(cluster, "manual");
    let other = App::with_folder(cluster, "other", "read_only: false", "");
    other.await_copy("h2", "one");
    wait_for("the copy has rows", LONG_TIMEOUT, || copied(cluster, "h2").is_some());
    let copies = "docker volume ls -q | grep -v folder-data | grep -c standby";
    assert_eq!(sh(cluster, "h2", copies).success(), "1");
    await_output(cluster, "h2", "MUSTER volume ls | grep '^gallery  *rows '", "h2, ");
    sh(cluster, "h2", "MUSTER volume failover -y gallery").assert_exit(1, "is on a failed host");
    sh(cluster, "h2", "MUSTER host forget --yes h1")
        .assert_exit(1, "`muster host drain --with-volumes h1`");

    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume failover --dry-run gallery", "`gallery_rows` will");
    let (row, file) = copied(cluster, "h2").expect("the copy is complete");
    assert!(row <= file, "row {row} has no file: the last one is {file}");
    sh(cluster, "h2", "MUSTER volume failover -y h1").success();
    await_gallery(cluster, "h2");
    other.assert_runs("h2", "one");
}

#[test]
fn set_is_never_split_by_a_move_or_a_missing_disk() {
    let cluster = &with_disks(3, &["busybox:1"]);
    start_gallery(cluster, "auto");
    let has_copy = |host: &&str| copied(cluster, host).is_some();
    wait_for("there is a copy", LONG_TIMEOUT, || ["h2", "h3"].iter().any(has_copy));
    let [keeper, target] = if has_copy(&"h2") { ["h2", "h3"] } else { ["h3", "h2"] };

    // The final sync waits for this container.
    sh(cluster, "h1", "docker run -d -v gallery_rows:/data:ro busybox:1 sleep 1d").success();
    sh(cluster, "h1", &format!("MUSTER volume mv --timeout 1s gallery_rows {target}"));
    await_output(cluster, target, "MUSTER ps -p gallery", "its data is moving");
    cluster.control(&["kill", "h1"]);
    await_gallery(cluster, keeper);
    assert_ne!(sh(cluster, target, "ls pool/gallery/uploads/last").code, 0);

    wait_for("there is a new copy", LONG_TIMEOUT, || has_copy(&target));
    cluster.boot("h1");
    sh(cluster, keeper, "MUSTER volume protect -y --timeout 2m").success();
    disk(cluster, keeper, "unplug");
    await_gallery(cluster, target);
    assert!(cluster.containers(keeper, "rows").is_empty());
}

#[test]
fn restore_and_recover_wait_for_every_app_that_uses_the_volume() {
    let cluster = &with_disks(1, &["busybox:1", RESTIC]);
    let owner = App::start(cluster, "owner", "data:/data", "volumes: {data: }\n");
    let more = "    entrypoint: [sh, -c, 'rm -f /ready; cp /data/one /ready; exec sleep 1d']
    healthcheck: {test: 'test -e /ready', interval: 1s, retries: 600}
volumes: {data: {external: true, name: owner_data}}
";
    App::start(cluster, "reader", "data:/data", more);
    let nas = cluster.folder("backups");
    let set = "mkdir nas && echo 'a b c' >pass && MUSTER backup set $PWD/nas --password-file pass --no-schedule";
    cluster.shell("h1", &nas, set).success();
    weaken_key(cluster, &nas, "nas");
    owner.write("h1", "two");
    cluster.docker_exec("h1", "owner", "rm /data/one");
    sh(cluster, "h1", "MUSTER backup run").success();

    // The second app cannot start without the deleted file; the first can.
    sh(cluster, "h1", "MUSTER restore -y --timeout 25s owner").assert_exit(3, "reader");
    owner.assert_runs("h1", "two");
    let old = "$(docker volume ls -q | grep owner_data.old-)";
    sh(cluster, "h1", &format!("MUSTER volume recover -y --timeout 25s {old}"))
        .assert_exit(3, "reader");
}
