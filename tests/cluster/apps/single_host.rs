//! The first-run experience: one host and no agent yet.

use std::path::Path;

use crate::support::{Cluster, MUSTER, SHORT_TIMEOUT, example, wait_for};

#[test]
fn up_with_no_agent_starts_a_cluster_of_one() {
    let cluster = Cluster::bare(1);
    cluster.load("h1", &["busybox:1"]);
    cluster.muster_in("h1", &example("hello"), &["up"]).success();
    wait_for("the page answers", SHORT_TIMEOUT, || {
        cluster.page("h1", 8000).is_some_and(|page| page.starts_with("Hello from "))
    });
    let nodes = cluster.nodes("h1");
    assert_eq!(nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>(), ["h1"]);

    let logs = cluster.muster_in("h1", &example("hello"), &["logs"]);
    assert_eq!(logs.code, 0, "{logs:?}");
    cluster.muster_in("h1", &example("hello"), &["down"]).success();
    assert_eq!(cluster.docker("h1", &["ps", "-aq"]), "");
}

#[test]
fn other_commands_report_a_missing_agent() {
    let cluster = Cluster::bare(1);
    for command in [&["host", "ls"][..], &["ls"], &["ps", "-p", "app"], &["down", "-p", "app"]] {
        let output = cluster.exec_in("h1", Path::new("/"), &[&[MUSTER], command].concat());
        assert_eq!(output.code, 1, "{command:?}: {output:?}");
        let errors: Vec<&str> =
            output.stderr.lines().filter(|line| line.starts_with("error")).collect();
        assert_eq!(errors.len(), 1, "{command:?}: {output:?}");
        assert!(output.stderr.contains("muster agent"), "{command:?} names the remedy: {output:?}");
    }
}
