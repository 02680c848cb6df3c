//! Standby copies whose files somebody deletes or edits.

use super::*;

const COPIED: &str = "pool/notes/.data.standby-*";

/// Starts an app with the files `one` and `two` on h1, and waits for its copy on h2.
fn protect<'c>(cluster: &'c Cluster, every: &str) -> App<'c> {
    let app = App::start(cluster, "notes", "./data:/data", "");
    app.write("h1", "two");
    sh(cluster, "h1", &format!("MUSTER volume protect -y --every {every}")).success();
    app
}

#[test]
fn copy_that_lost_a_file_does_not_take_over() {
    let cluster = &with_disks(2, &["busybox:1"]);
    let app = protect(cluster, "1h");
    cluster.control(&["kill", "h1"]);
    wait_for("the copy has passed a verification", LONG_TIMEOUT, || {
        cluster.output_of("h2", "agent").contains("integrity=Intact")
    });
    sh(cluster, "h2", &format!("mv {COPIED}/two pool/")).success();
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume ls", "h2, damaged");
    await_output(cluster, "h2", "MUSTER volume failover --dry-run notes", "damaged");
    await_output(cluster, "h2", "MUSTER volume failover -y --detach notes && echo done", "done");
    let await_reason =
        |text: &str| wait_for(text, LONG_TIMEOUT, || app.reason("h2").contains(text));
    await_reason("has lost 1 of its files");
    sh(cluster, "h2", &format!("cd {COPIED} && touch stray")).success();
    await_reason("have changed in name");
    assert!(cluster.containers("h2", "notes").is_empty());

    sh(cluster, "h2", &format!("mv pool/two {COPIED}/ && rm {COPIED}/stray")).success();
    app.assert_runs("h2", "one two");
}

#[test]
fn intact_copy_takes_over_instead_of_a_newer_damaged_one() {
    let cluster = &with_disks(3, &["busybox:1"]);
    let app = App::start(cluster, "notes", "./data:/data", "");
    app.write("h1", "two");
    sh(cluster, "h1", "MUSTER volume protect -y --every 1h --copies 2 --failover auto").success();
    let whatif = sh(cluster, "h1", "MUSTER host whatif --json h1").success();
    let whatif: String = whatif.split_whitespace().collect();
    let (chosen, other) = if whatif.contains(r#""to":"h2""#) { ("h2", "h3") } else { ("h3", "h2") };
    assert!(whatif.contains(&format!(r#""to":"{chosen}""#)), "{whatif}");
    // The agent would repair its copy while h1 is up.
    cluster.control(&["stop", chosen, "agent", "STOP"]);
    sh(cluster, chosen, &format!("rm {COPIED}/two")).success();
    cluster.control(&["kill", "h1"]);
    cluster.control(&["stop", chosen, "agent", "CONT"]);
    app.assert_runs(other, "one two");
}

#[test]
fn original_can_be_recovered_while_its_damaged_copy_blocks_the_failover() {
    let cluster = &with_disks(2, &["busybox:1"]);
    let app = protect(cluster, "1h");
    app.write("h1", "three");
    cluster.control(&["kill", "h1"]);
    sh(cluster, "h2", &format!("truncate -s 0 {COPIED}/two")).success();
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume failover -y --detach notes && echo done", "done");
    cluster.boot("h1");
    let mut command = None;
    wait_for("`ps` names the original", LONG_TIMEOUT, || {
        let reason = app.reason("h2");
        let found = reason.split('`').find_map(|it| it.strip_prefix("muster volume recover"));
        command = found.map(|name| format!("MUSTER volume recover --yes{name}"));
        command.is_some()
    });
    assert!(cluster.containers("h2", "notes").is_empty());

    let recovery = sh(cluster, "h2", &command.expect("it was awaited"));
    assert!(!recovery.stderr.contains("cannot fail over"), "{}", recovery.stderr);
    recovery.success();
    app.assert_runs("h2", "one three two");
}

#[test]
fn update_replaces_a_file_that_the_copy_has_lost() {
    let cluster = &with_disks(2, &["busybox:1"]);
    let app = protect(cluster, "10s");
    sh(cluster, "h2", &format!("rm {COPIED}/two")).success();
    app.await_copy("h2", "two");
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume failover -y notes && echo done", "done");
    app.assert_runs("h2", "one two");
}

/// Starts an app on h1 with `one` and `two` in its folder, and `row` in its volume.
fn protect_with_a_volume(cluster: &Cluster) -> App<'_> {
    let app = App::start(cluster, "notes", "./data:/data, rows:/rows", "volumes: {rows: }\n");
    app.write("h1", "two");
    cluster.docker_exec("h1", "notes", "touch /rows/row");
    sh(cluster, "h1", "MUSTER volume protect -y --every 1h").success();
    app
}

/// Blocks a failover by deleting a file from the copy, runs `damage`, and expects `files` after `volume forget`.
fn assert_forget_keeps(damage: &str, files: &str) {
    let cluster = &with_disks(2, &["busybox:1"]);
    let app = protect_with_a_volume(cluster);
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    sh(cluster, "h2", &format!("rm {COPIED}/two")).success();
    await_output(cluster, "h2", "MUSTER volume failover -y --detach notes && echo done", "done");
    let forget = "volume forget /srv/pool/notes/data";
    wait_for("`ps` names the command", LONG_TIMEOUT, || app.reason("h2").contains(forget));
    sh(cluster, "h2", damage).success();

    sh(cluster, "h2", "MUSTER volume forget -y notes_rows").assert_exit(1, "no host is missing");
    sh(cluster, "h2", &format!("MUSTER {forget} -y")).success();
    app.assert_runs("h2", files);
    assert_eq!(cluster.docker_exec("h2", "notes", "ls /rows"), "row");
    wait_for("`ps` reports the loss", LONG_TIMEOUT, || {
        app.reason("h2").contains("files were missing from the copy of `/srv/pool/notes/data`")
    });
}

#[test]
fn forget_continues_with_the_remaining_files_and_the_other_volumes() {
    assert_forget_keeps("true", "one");
}

#[test]
fn forget_of_a_deleted_part_keeps_the_other_volumes() {
    assert_forget_keeps(&format!("rm -r {COPIED}"), "");
}

#[test]
fn old_volume_becomes_a_local_copy_once_its_disk_is_back() {
    const VOLUMES: &str = "/var/lib/docker/volumes";
    let cluster = &with_disks(2, &["busybox:1"]);
    cluster.control(&["disk", "h1", VOLUMES, "add"]);
    reboot(cluster, "h1", "plug");
    let app = protect_with_a_volume(cluster);
    cluster.docker_exec("h1", "notes", "touch /rows/late && sync -f /rows");
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume failover -y notes && echo done", "done");
    app.assert_runs("h2", "one two");

    cluster.control(&["disk", "h1", VOLUMES, "unplug"]);
    cluster.boot("h1");
    await_output(cluster, "h1", "readlink pool/notes/data", "moved-to-h2");
    cluster.control(&["kill", "h1"]);
    cluster.control(&["disk", "h1", VOLUMES, "plug"]);
    cluster.boot("h1");
    await_output(cluster, "h1", &format!("ls {VOLUMES}/notes_rows.old-*/_data"), "late");
}
