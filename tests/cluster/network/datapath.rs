//! The process that forwards packets between hosts: without an agent, during an upgrade, and when it fails.

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

const FILE: &str = r#"
services:
  web:
    image: busybox:1
    command: sh -c "echo hello > /tmp/index.html && exec httpd -f -p 80 -h /tmp"
    stop_signal: SIGKILL
    ports: ["8080:80"]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
"#;

fn datapaths(cluster: &Cluster, host: &str) -> Vec<String> {
    let found = cluster.exec(host, &["pgrep", "-fx", "muster datapath"]);
    found.stdout.lines().map(str::to_owned).collect()
}

#[track_caller]
fn await_page(cluster: &Cluster, when: &str) {
    wait_for(when, LONG_TIMEOUT, || cluster.page("h1", 8080).is_some());
}

#[track_caller]
fn await_successor(cluster: &Cluster, old: &str) -> String {
    let is_replaced = || matches!(&datapaths(cluster, "h2")[..], [new] if new != old);
    wait_for("another datapath", LONG_TIMEOUT, is_replaced);
    datapaths(cluster, "h2").remove(0)
}

#[test]
fn packets_flow_without_agents_and_after_the_datapath_is_replaced() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "site", FILE, &[]);
    await_page(&cluster, "a page from the other host");
    let first = datapaths(&cluster, "h2").remove(0);
    let status = cluster.exec("h2", &["cat", &format!("/proc/{first}/status")]).success();
    assert!(
        status.contains("Uid:\t65533\t65533") && status.contains("CapEff:\t0000000000000000"),
        "{status}"
    );

    // Without the agent of h1, there is no handshake: only the old sessions can carry packets.
    for host in ["h1", "h2"] {
        cluster.control(&["stop", host, "agent", "KILL"]);
    }
    await_page(&cluster, "a page without agents");
    cluster.start_agent("h2");
    await_page(&cluster, "a page after a restart");
    assert_eq!(datapaths(&cluster, "h2"), [first.as_str()]);
    let upgraded = cluster.folder("upgraded").join("muster");
    std::fs::copy(MUSTER, &upgraded).unwrap();
    cluster.control(&["stop", "h2", "agent"]);
    cluster.start_binary("h2", upgraded.to_str().unwrap(), &[]);
    let second = await_successor(&cluster, &first);
    await_page(&cluster, "a page after an upgrade");

    cluster.start_agent("h1");
    cluster.await_alive("h1", 2);
    cluster.exec("h2", &["kill", "-KILL", &second]).success();
    let third = await_successor(&cluster, &second);
    await_page(&cluster, "a page after a crash of the datapath");
    cluster.exec("h2", &["ip", "link", "delete", "muster1"]).success();
    await_successor(&cluster, &third);
    await_page(&cluster, "a page after the device was deleted");

    // Like an older agent, which opens the state and then needs the port.
    cluster.control(&["stop", "h2", "agent"]);
    wait_for("the datapath exits", SHORT_TIMEOUT, || {
        cluster.exec("h2", &["cat", "/var/lib/muster/state/lock"]).success();
        datapaths(&cluster, "h2").is_empty()
    });
}
