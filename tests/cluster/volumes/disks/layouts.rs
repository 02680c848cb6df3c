//! Folders that are mount points, like ZFS datasets, or symbolic links to another disk.

use super::*;

const DATASET: &str = "/srv/pool/dataset/data";

/// Backs up and restores an app on h1, moves it to h2, and then fails over to h1.
fn protect_and_move(cluster: &Cluster, app: &App<'_>) {
    let (name, nas) = (app.name, cluster.folder("backups"));
    let set = "mkdir nas && echo 'a b c' >pass && MUSTER backup set $PWD/nas --password-file pass --no-schedule";
    cluster.shell("h1", &nas, set).success();
    weaken_key(cluster, &nas, "nas");
    sh(cluster, "h1", "MUSTER backup run").success();
    app.write("h1", "two");
    sh(cluster, "h1", &format!("MUSTER restore -y {name}")).success();
    app.assert_runs("h1", "one");
    let aside = format!("pool/{name}/data.old-*");
    sh(cluster, "h1", &format!("MUSTER volume promote -y {aside}")).success();
    app.assert_runs("h1", "one two");

    sh(cluster, "h1", &format!("MUSTER volume mv pool/{name}/data h2")).success();
    app.assert_runs("h2", "one two");
    app.write("h2", "three");
    sh(cluster, "h1", "MUSTER volume protect -y --every 10s").success();
    app.await_copy("h1", "three");
    cluster.control(&["kill", "h2"]);
    cluster.await_alive("h1", 1);
    await_output(cluster, "h1", &format!("MUSTER volume promote -y {name} && echo done"), "done");
    app.assert_runs("h1", "one three two");
    cluster.boot("h2");
    await_output(cluster, "h2", &format!("cat {aside}/three"), "three");
    app.await_copy("h2", "three");
}

/// Waits until `doctor` reports a problem with a text.
#[track_caller]
fn await_problem(cluster: &Cluster, host: &str, text: &str) {
    await_output(cluster, host, "MUSTER doctor | grep ^problem", text);
}

#[test]
fn mount_point_is_backed_up_moved_and_taken_over() {
    let cluster = &with_disks(2, &["busybox:1", RESTIC]);
    for host in ["h1", "h2"] {
        cluster.control(&["disk", host, DATASET, "add"]);
    }
    sh(cluster, "h1", &format!("rmdir {DATASET}/lost+found && chown 70 {DATASET}")).success();
    let app = App::start(cluster, "dataset", "./data:/data", "");
    protect_and_move(cluster, &app);
    let describe = format!("mountpoint -q {DATASET} && stat -c %u {DATASET} && ls -A {DATASET}");
    assert_eq!(sh(cluster, "h1", &describe).success(), "70\none\nthree\ntwo");
    assert_eq!(sh(cluster, "h2", &describe).success(), "0");

    cluster.control(&["disk", "h1", &format!("{DATASET}/inner"), "add"]);
    await_output(cluster, "h1", "MUSTER backup run 2>&1", "contains the mount point");
}

#[test]
fn folder_does_not_move_back_to_a_host_whose_disk_is_missing() {
    let cluster = &with_disks(2, &["busybox:1"]);
    let app = App::start(cluster, "back", "./data:/data", "");
    let mv = |to: &str| sh(cluster, "h2", &format!("MUSTER volume mv /srv/pool/back/data {to}"));
    mv("h2").success();
    await_output(cluster, "h1", "readlink pool/back/data", "moved-to-h2");
    // The old copy is the last data of h1 on that disk.
    sh(cluster, "h1", "MUSTER volume rm -y pool/back/data.old-*").success();

    disk(cluster, "h1", "unplug");
    mv("h1").assert_exit(1, "belongs on the disk `/srv/pool`, which is not mounted");
    disk(cluster, "h1", "plug");
    mv("h1").success();
    app.assert_runs("h1", "one");
}

#[test]
fn mount_point_without_room_gets_neither_a_move_nor_a_failover() {
    let cluster = &with_disks(2, &["busybox:1"]);
    cluster.control(&["disk", "h2", DATASET, "add", "8"]);
    let app = App::start(cluster, "dataset", "./data:/data", "");
    let grow = |megabytes: u32| {
        sh(cluster, "h1", &format!("head -c {megabytes}M /dev/urandom >{DATASET}/big")).success();
    };
    grow(10);
    let mv = |to: &str| sh(cluster, "h1", &format!("MUSTER volume mv {DATASET} {to}"));
    mv("h2").assert_exit(3, "enlarge or unmount it");
    app.assert_runs("h1", "big one");

    // These files fit by their size, but not by their number, so the install fails. Its remains must not pass for the
    // data.
    grow(1);
    sh(cluster, "h1", &format!("cd {DATASET} && mkdir many && cd many && seq 3000 | xargs touch"))
        .success();
    mv("h2").assert_exit(3, "No space left on device");
    app.assert_runs("h1", "big many one");
    assert_eq!(app.reason("h1"), "");

    grow(10);
    let protect = format!("rm -r {DATASET}/many; MUSTER volume protect -y --every 10s");
    sh(cluster, "h1", &format!("MUSTER volume rm -y {DATASET}.incoming; {protect}"))
        .assert_exit(1, &format!("in `{DATASET}`"));
    grow(1);
    sh(cluster, "h1", &protect).success();
    let n_refusals = || cluster.output_of("h2", "agent").matches("enlarge or unmount it").count();
    let before = n_refusals();
    sh(cluster, "h1", &format!("head -c 10M /dev/urandom >pool/more && mv pool/more {DATASET}"))
        .success();
    wait_for("the update is refused", LONG_TIMEOUT, || n_refusals() > before);
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume promote -y dataset && echo done", "done");
    app.assert_runs("h2", "big one");
}

#[test]
fn failover_that_cannot_be_installed_is_a_problem_until_it_completes() {
    let cluster = &with_disks(2, &["busybox:1"]);
    cluster.control(&["disk", "h2", DATASET, "add", "8"]);
    let app = App::start(cluster, "dataset", "./data:/data", "");
    sh(cluster, "h1", "MUSTER volume protect -y --every 10s").success();
    app.await_copy("h2", "one");
    cluster.control(&["kill", "h1"]);
    cluster.await_alive("h2", 1);
    sh(cluster, "h2", &format!("mount -o remount,ro {DATASET}")).success();
    await_output(cluster, "h2", "MUSTER volume promote -y --detach dataset && echo done", "done");
    let problem = "from `h1` to `h2` is not complete";
    await_problem(cluster, "h2", problem);
    wait_for("`ps` has the reason", SHORT_TIMEOUT, || app.reason("h2").contains("Read-only"));

    sh(cluster, "h2", &format!("mount -o remount,rw {DATASET}")).success();
    app.assert_runs("h2", "one");
    assert!(!sh(cluster, "h2", "MUSTER doctor").stdout.contains(problem));
}

#[test]
fn link_is_backed_up_moved_and_taken_over_on_the_disk_of_its_target() {
    let cluster = &with_disks(2, &["busybox:1", RESTIC]);
    for host in ["h1", "h2"] {
        cluster.control(&["disk", host, "/srv/large", "add"]);
        let link = "mkdir -p pool/linked large/photos && ln -s /srv/large/photos pool/linked/data";
        sh(cluster, host, link).success();
    }
    let app = App::start(cluster, "linked", "./data:/data", "");
    protect_and_move(cluster, &app);
    assert_eq!(sh(cluster, "h1", "ls large/photos | xargs").success(), "one three two");
    assert_eq!(sh(cluster, "h2", "readlink large/photos").success(), "/proc/muster/moved-to-h1");
    for host in ["h1", "h2"] {
        assert_eq!(sh(cluster, host, "find pool -name one").success(), "");
    }
}

#[test]
fn services_wait_for_a_replaced_disk_that_other_data_has_left() {
    let cluster = with_disks(2, &["busybox:1"]);
    let [staying, _] = ["staying", "leaving"].map(|name| App::with_folder(&cluster, name, "", ""));
    sh(&cluster, "h1", &format!("MUSTER volume mv {POOL}/leaving/data h2")).success();
    let disk_id = || {
        let list = sh(&cluster, "h1", "cat /var/lib/muster/data.json").success();
        serde_json::from_str::<serde_json::Value>(&list).expect("it is JSON")[POOL]["id"].as_u64()
    };
    wait_for("the host remembers the disk", LONG_TIMEOUT, || disk_id().is_some());
    let before = disk_id();

    reboot(&cluster, "h1", "wipe");
    wait_for("the host has noticed the other disk", LONG_TIMEOUT, || disk_id() != before);
    cluster.restart_agent("h1", "TERM");
    staying.await_waiting("has disappeared");
}
