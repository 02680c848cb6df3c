//! Apps that do not fit into one message between agents.

use std::fmt::Write;
use std::fs;

use crate::support::Cluster;

/// Files of 1 MB: together more than the 16 MiB that a message may have.
const CONFIGS: usize = 18;
/// Lines of each file.
const LINES: usize = 50_000;

#[test]
fn non_coordinator_accepts_an_app_larger_than_one_message() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let small = "services:\n  web: {image: busybox:1, command: sleep 1d, stop_signal: SIGKILL}\n";
    let folder = cluster.up("h1", "large", small, &[]);
    let coordinator = cluster.ps("h1", "large").expect("it runs").summary.coordinator;
    let nodes = cluster.nodes("h1");
    let other =
        nodes.iter().find(|node| Some(&node.id) != coordinator.as_ref()).expect("there are two");

    let (mut mounted, mut configs) = (String::new(), String::new());
    for n in 0..CONFIGS {
        let text: String = (0..LINES).fold(String::new(), |mut text, line| {
            writeln!(text, "config {n:02} {line:09}").expect("it is a string");
            text
        });
        fs::write(folder.join(format!("{n}.txt")), text).expect("the folder is ours");
        write!(mounted, "c{n}, ").expect("it is a string");
        writeln!(configs, "  c{n}: {{file: ./{n}.txt}}").expect("it is a string");
    }
    let large = small.replace("}", &format!(", configs: [{mounted}]}}")) + "configs:\n" + &configs;
    cluster.compose("large", &large);
    cluster.muster_in(&other.name, &folder, &["up", "--wait"]).success();

    let expected = cluster.shell("h1", &folder, "cat $(seq -f %g.txt 0 17) | md5sum").success();
    let id = cluster.containers(&cluster.host_of("web"), "web").remove(0);
    let read = "cat $(seq 0 17 | sed s/^/\\\\/c/) | md5sum";
    let found = cluster.docker(&cluster.host_of("web"), &["exec", &id, "sh", "-c", read]);
    assert_eq!(found, expected, "the configs arrived as they are");
    let coordinator_now = cluster.ps(&other.name, "large").expect("it runs").summary.coordinator;
    assert_eq!(coordinator_now, coordinator, "its home took it from the other host");
}
