//! Standby copies from which somebody deletes files.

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
    sh(cluster, "h2", &format!("mv {COPIED}/two pool/")).success();
    cluster.await_alive("h2", 1);
    await_output(cluster, "h2", "MUSTER volume failover -y --detach notes && echo done", "done");
    wait_for("`ps` has the reason", LONG_TIMEOUT, || {
        app.reason("h2").contains("some of its files")
    });
    assert!(cluster.containers("h2", "notes").is_empty());

    sh(cluster, "h2", &format!("mv pool/two {COPIED}/")).success();
    app.assert_runs("h2", "one two");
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
