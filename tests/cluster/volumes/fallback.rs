//! The new host of a move fails before a standby copy has been made from it.

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

/// A volume, a folder, an empty folder and a single file, which may be on `h1` or `h2`.
const NOTES: &str = "services:
  notes:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ['data:/d/volume', './full:/d/full', './empty:/d/empty', './file:/d/file']
    deploy: {placement: {constraints: [node.hostname != h3]}}
volumes:
  data:
";
const READ: &str = "cd /d && cat volume/log full/log file && stat -c %u:%a empty && ls empty";

/// Moves the app to `h2`, where it writes `new`. `h1` cannot make a copy, because another volume has that name.
fn move_without_a_copy() -> Cluster {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let sh = |line: &str| cluster.shell("h1", Path::new("/srv"), line).success();
    let write = |host: &str, word: &str| {
        let line = format!("cd /d && echo {word} | tee -a volume/log full/log file");
        cluster.docker_exec(host, "notes", &line);
    };
    sh(&format!("cp -r {} . && cd notes", cluster.compose("notes", NOTES).display()));
    sh("cd notes && mkdir full && touch file && install -d -o 1000 -m 750 empty && MUSTER up");
    sh("MUSTER volume protect --yes --every 1h --failover auto");
    write("h1", "old");
    cluster.docker_exec("h1", "notes", "touch /d/volume/other");
    sh("docker volume create notes_data.standby && MUSTER volume mv notes_data h2");
    write("h2", "new");
    cluster
}

#[test]
fn old_host_takes_over_with_the_files_from_before_the_move() {
    let cluster = move_without_a_copy();
    let sh = |line: &str| cluster.shell("h1", Path::new("/srv/notes"), line).success();
    wait_for("the folders are set aside", LONG_TIMEOUT, || {
        sh("MUSTER volume ls").matches("left by a move").count() == 3
    });
    cluster.control(&["kill", "h2"]);
    wait_for("the app is back", LONG_TIMEOUT, || !cluster.containers("h1", "notes").is_empty());
    assert_eq!(cluster.docker_exec("h1", "notes", READ).trim(), "old\nold\nold\n1000:750");
    assert!(sh("MUSTER ps").contains("failed over from"));

    cluster.boot("h2");
    wait_for("the new host keeps its last writes", LONG_TIMEOUT, || {
        let read = "cat /var/lib/docker/volumes/notes_data.old-*/_data/log";
        cluster.shell("h2", Path::new("/"), read).stdout == "old\nnew\n"
    });
    assert!(cluster.containers("h2", "notes").is_empty());
}

/// Repeats a command on `h1` until it succeeds, and asserts that the old files cannot take over afterwards.
fn assert_no_failover_after(command: &str) {
    let cluster = move_without_a_copy();
    let sh = |line: &str| cluster.shell("h1", Path::new("/srv/notes"), line);
    wait_for("old files are deleted", LONG_TIMEOUT, || sh(command).code == 0);
    // Until the agent notices the deletion, a failover would block instead of being refused.
    wait_for("the old files no longer count", LONG_TIMEOUT, || {
        sh("MUSTER host whatif --json h2").stdout.contains("no usable standby copy")
    });
    cluster.control(&["kill", "h2"]);
    wait_for("a failover is refused", LONG_TIMEOUT, || {
        let output = sh("MUSTER volume failover --yes notes_data");
        assert_ne!(output.code, 0, "{output:?}");
        output.stderr.contains("no live host has a complete copy")
    });
}

#[test]
fn old_files_do_not_take_over_once_a_part_is_deleted() {
    assert_no_failover_after(
        "test -d full.old-* && MUSTER volume rm --yes --host h1 $PWD/full.old-*",
    );
}

#[test]
fn old_files_do_not_take_over_once_a_volume_is_emptied() {
    assert_no_failover_after("rm /var/lib/docker/volumes/notes_data/_data/*");
}

#[test]
fn incomplete_fallback_takes_over_only_after_forget() {
    let cluster = move_without_a_copy();
    let sh = |line: &str| cluster.shell("h1", Path::new("/srv/notes"), line).success();
    sh("rm /var/lib/docker/volumes/notes_data/_data/other");
    cluster.control(&["kill", "h2"]);
    wait_for("`ps` names the command", LONG_TIMEOUT, || {
        sh("MUSTER ps --json").contains("muster volume forget notes_data")
    });
    assert!(cluster.containers("h1", "notes").is_empty());

    sh("MUSTER volume forget --yes notes_data");
    wait_for("the app is back", LONG_TIMEOUT, || !cluster.containers("h1", "notes").is_empty());
    assert_eq!(cluster.docker_exec("h1", "notes", READ).trim(), "old\nold\nold\n1000:750");
}

#[test]
fn old_files_do_not_take_over_once_a_folder_is_emptied() {
    assert_no_failover_after("find full.old-* -name log -delete -print | grep log");
}
