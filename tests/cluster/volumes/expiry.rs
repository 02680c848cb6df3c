//! When a host deletes data that was set aside.

use jiff::{SignedDuration, Timestamp};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const DOCKER_ROOT: &str = "/var/lib/docker";
const VOLUMES_DIR: &str = "/var/lib/docker/volumes";

fn mount_small_disks(cluster: &Cluster, host: &str, folders: &[&str]) {
    cluster.control(&["stop", host, "dockerd"]);
    for folder in folders {
        cluster
            .exec(host, &["mount", "-t", "tmpfs", "-o", "size=100m,X-mount.mkdir", "disk", folder])
            .success();
    }
    cluster.control(&["boot", host]);
}

/// Creates a set-aside volume backdated by `days`, and returns its name.
fn set_aside(cluster: &Cluster, host: &str, reason: &str, days: i64) -> String {
    let at = Timestamp::now() - SignedDuration::from_hours(24 * days);
    let name = format!("shop_data.old-{}", at.strftime("%Y%m%d-%H%M%S"));
    let key = format!("--label=muster.key=muster:{reason}");
    cluster.docker(host, &["volume", "create", "--label=muster.app=muster.former", &key, &name])
}

fn fill_disk(cluster: &Cluster, host: &str, folder: &str) {
    cluster.exec(host, &["fallocate", "-l", "96M", &format!("{folder}/large")]).success();
}

#[test]
fn only_a_full_volume_disk_deletes_old_data_early() {
    let cluster = Cluster::bare(2);
    let exists = |host, name: &str| {
        cluster.exec(host, &["test", "-d", &format!("{VOLUMES_DIR}/{name}")]).code == 0
    };
    // On h1, only the image disk is full.
    mount_small_disks(&cluster, "h1", &[DOCKER_ROOT, VOLUMES_DIR]);
    let [expired, recent] = [8, 6].map(|days| set_aside(&cluster, "h1", "restored", days));
    fill_disk(&cluster, "h1", DOCKER_ROOT);
    mount_small_disks(&cluster, "h2", &[DOCKER_ROOT]);
    let last_copy = set_aside(&cluster, "h2", "host-lost", 5);
    let [older, newer] = [3, 2].map(|days| set_aside(&cluster, "h2", "restored", days));
    fill_disk(&cluster, "h2", &format!("{VOLUMES_DIR}/{older}/_data"));
    // h1 starts first, so any deletion there is due before the one on h2.
    cluster.start_agent("h1");
    cluster.start_agent("h2");
    cluster.init_and_join(&[]);
    wait_for("both disks are full", SHORT_TIMEOUT, || {
        cluster.nodes("h1").iter().all(|node| node.disk_full)
    });

    wait_for("expired data is deleted", SHORT_TIMEOUT, || !exists("h1", &expired));
    wait_for("the oldest data on h2 is deleted", LONG_TIMEOUT, || !exists("h2", &older));
    wait_for("both deletions are reported", SHORT_TIMEOUT, || {
        let events = cluster.muster("h1", &["events", "--since", "1h"]).success();
        events.contains(&expired) && events.contains(&older)
    });
    for (host, name) in [("h1", recent), ("h2", newer), ("h2", last_copy)] {
        assert!(exists(host, &name), "`{name}` was deleted on {host}");
    }
}
