//! Faults of the disk with the agent's state, while the data is on a healthy one.

use super::*;

const STATE: &str = "/var/lib/muster";

/// Returns a cluster in which the state of h1 has a disk of its own.
fn with_state_disk(n_hosts: usize) -> Cluster {
    let cluster = Cluster::bare(n_hosts);
    state_disk(&cluster, "add");
    for host in cluster.hosts() {
        disk(&cluster, &host, "add");
        cluster.start_agent(&host);
    }
    cluster.init_and_join(&[]);
    cluster.load_everywhere(&["busybox:1"]);
    cluster
}

/// Starts an app on h1 that can fail over to h2.
fn start_with_auto_failover(cluster: &Cluster) -> App<'_> {
    sh(cluster, "h1", "MUSTER host drain --detach h3").success();
    let app = App::with_folder(cluster, "photos", AUTO, "");
    app.await_copy("h2", "one");
    await_output(cluster, "h2", "MUSTER host whatif h1", "after 20 s");
    app
}

fn state_disk(cluster: &Cluster, action: &str) {
    cluster.control(&["disk", "h1", STATE, action]);
}

#[test]
fn copies_are_updated_while_the_state_disk_of_the_owner_is_full() {
    let cluster = &with_state_disk(2);
    let app = App::with_folder(cluster, "photos", EVERY, "");
    app.await_copy("h2", "one");
    state_disk(cluster, "fill");
    app.write("h1", "two");
    app.await_copy("h2", "two");
}

#[test]
fn row_24_isolated_owner_stops_its_services_although_its_state_disk_has_stalled() {
    let cluster = &with_state_disk(3);
    let app = start_with_auto_failover(cluster);
    state_disk(cluster, "stall");
    for other in ["h2", "h3"] {
        cluster.control(&["partition", "h1", other]);
    }
    app.assert_runs("h2", "one");
    assert!(cluster.containers("h1", "photos").is_empty(), "there are two writers");

    app.write("h2", "two");
    state_disk(cluster, "resume");
    for other in ["h2", "h3"] {
        cluster.control(&["rejoin", "h1", other]);
    }
    app.await_copy("h1", "two");
    assert!(cluster.containers("h1", "photos").is_empty());
}

#[test]
fn copy_that_fell_behind_during_a_stall_does_not_take_over_by_itself() {
    let cluster = &with_state_disk(3);
    let app = start_with_auto_failover(cluster);
    state_disk(cluster, "stall");
    app.write("h1", "two");
    await_output(cluster, "h2", "MUSTER host whatif h1", "overdue");
    app.assert_runs("h1", "one two");
    state_disk(cluster, "resume");
    await_output(cluster, "h2", "MUSTER host whatif h1", "after 20 s");
}

#[test]
fn host_without_its_state_disk_creates_no_cluster_and_resumes_once_it_is_mounted() {
    let cluster = &with_state_disk(1);
    let app = App::with_folder(cluster, "photos", "", "");
    cluster.control(&["kill", "h1"]);
    state_disk(cluster, "unplug");
    cluster.control(&["boot", "h1"]);

    // The first `up` starts an agent, and the second finds it running.
    let missing = "its state is missing from `/var/lib/muster`";
    for _ in 0..2 {
        cluster.muster_in("h1", &cluster.folder("photos"), &["up"]).assert_exit(1, missing);
    }
    let findings = cluster.muster("h1", &["doctor", "--json"]);
    assert!(findings.code != 0 && findings.stdout.contains(missing), "{findings:?}");

    state_disk(cluster, "plug");
    app.assert_runs("h1", "one");
}

#[test]
fn host_that_has_lost_its_state_can_start_over() {
    let cluster = &with_state_disk(1);
    cluster.control(&["kill", "h1"]);
    state_disk(cluster, "wipe");
    cluster.boot("h1");
    cluster.muster("h1", &["ls"]).assert_exit(1, "its state is missing");
    sh(cluster, "h1", "MUSTER cluster init && MUSTER ls && MUSTER cluster leave --yes").success();

    cluster.restart_agent("h1", "TERM");
    cluster.muster("h1", &["ls"]).assert_exit(1, "does not belong to a cluster");
}
