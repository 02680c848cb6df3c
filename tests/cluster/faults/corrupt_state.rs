//! An agent starts and serves even if it cannot read some of its state on disk.

use std::collections::BTreeMap;
use std::fs;

use muster::config::StateKeyChoice;
use muster::swarm::state_encryption;
use muster::swarm::store::fake::FakeFiles;
use muster::swarm::store::journal::{Batch, Journal};

use crate::support::{Cluster, PAGE, PORT, SHORT_TIMEOUT, wait_for};

/// Tables of the store: Rows and revisions.
const TABLES: [u8; 2] = [2, 3];

/// Adds entries to a host's state as an unknown version would write them.
fn add_unreadable(cluster: &Cluster, host: &str) {
    let (root, _) = cluster.docker_socket(host);
    let (data, key) = (root.join("var/lib/muster"), root.join("etc/muster/state.key"));
    let encryption = state_encryption(&data, &StateKeyChoice::File(key)).expect("its key is there");
    assert!(encryption.is_on(), "the state of {host} is encrypted");
    let state = data.join("state");
    let mut contents = BTreeMap::new();
    for entry in fs::read_dir(&state).expect("it has a state") {
        let path = entry.expect("it can be read").path();
        if path.extension().is_some_and(|ending| ending == "journal") {
            let generation = path.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
            let generation: u64 = generation.parse().expect("it is a number");
            contents.insert(generation, fs::read(&path).expect("it can be read"));
            fs::remove_file(&path).expect("it can be removed");
        }
    }
    let files = FakeFiles::of(contents);
    let (mut journal, is_damaged) = Journal::open(files.clone(), encryption).expect("the key fits");
    assert!(!is_damaged, "the state of {host} is whole");
    let mut batch = Batch::default();
    for table in TABLES {
        batch.put(table, "of a version to come", b"{\"app\":[1]}".to_vec());
    }
    journal.commit(&batch, true).expect("memory does not fail");
    for (generation, bytes) in files.contents() {
        fs::write(state.join(format!("{generation:010}.journal")), bytes).expect("there is room");
    }
}

#[test]
fn row_51_agent_serves_despite_unreadable_state() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "page", PAGE, &[]);
    let before = cluster.containers("h1", "page");
    assert_eq!(before.len(), 3);

    cluster.control(&["stop", "h1", "agent", "KILL"]);
    wait_for("the agent is gone", SHORT_TIMEOUT, || !cluster.is_running("h1", "agent"));
    add_unreadable(&cluster, "h1");
    cluster.start_agent("h1");
    cluster.await_alive("h1", 2);
    wait_for("`nodes` of another host says so", SHORT_TIMEOUT, || {
        let nodes = cluster.nodes("h2");
        let problems = |name: &str| {
            nodes.iter().find(|node| node.name == name).map(|node| node.state_problems.len())
        };
        (problems("h1"), problems("h2")) == (Some(2), Some(0))
    });
    let doctor = cluster.muster("h1", &["doctor"]).stdout;
    assert!(doctor.contains("cannot read part of its state"), "{doctor}");
    assert!(cluster.page("h1", PORT).is_some(), "the page answers");
    assert_eq!(cluster.containers("h1", "page"), before, "its containers run on");

    let text = PAGE.replace("replicas: 6", "replicas: 8");
    cluster.up("h1", "page", &text, &[]);
    assert_eq!(cluster.containers("h1", "page").len(), 4, "it takes changes");
}
