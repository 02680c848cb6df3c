//! Upgrades a cluster from each release to this one, host by host, and back, while clients request
//! pages. Meanwhile, agents and command lines of both versions have to work together.

use std::collections::BTreeSet;

use crate::apps::updates::pages;
use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, LoadGenerator, MUSTER, SHORT_TIMEOUT, released, wait_for,
};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const PORT: u16 = 8081;
/// Connections that an agent of 1daf47a may reset per restart in the cluster: it deletes the conntrack entry of a
/// handshake that completes while it lists the entries. The visitors have one connection at a time.
pub(crate) const RESETS_OF_1DAF47A: usize = 1;
/// A service with data. Its container must survive the whole test.
const STORE: &str = "  store:
    image: busybox:1
    command: [sleep, \"100000\"]
    stop_signal: SIGKILL
    volumes: [\"data:/data\"]
volumes: { data: {} }
";

/// The state on disk that a release can read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StateFormat {
    Plaintext,
    Encrypted,
}

/// A cluster in which each host has its own version.
struct MixedCluster<'lab> {
    cluster: &'lab Cluster,
    released: String,
    state: StateFormat,
    binaries: [String; 3],
    /// Version of the app, which its page shows.
    version: u32,
}

#[test]
fn upgrade_from_08e459d_and_back_keeps_serving() {
    upgrade_and_back(released("08e459d"), StateFormat::Plaintext, 0);
}

#[test]
fn upgrade_from_1daf47a_and_back_keeps_serving() {
    upgrade_and_back(released("1daf47a"), StateFormat::Encrypted, RESETS_OF_1DAF47A);
}

#[test]
fn upgrade_from_3e3677f_and_back_keeps_serving() {
    upgrade_and_back(released("3e3677f"), StateFormat::Encrypted, 0);
}

#[test]
fn upgrade_from_1daf47a_refuses_moves_until_it_is_complete() {
    move_during_an_upgrade(released("1daf47a"));
}

#[test]
fn upgrade_from_3e3677f_refuses_moves_until_it_is_complete() {
    move_during_an_upgrade(released("3e3677f"));
}

fn move_during_an_upgrade(old: String) {
    let cluster = Cluster::bare(2);
    let folder = cluster.compose("shop", &format!("services:\n{STORE}"));
    let muster = |host: &str, arguments: &[&str]| {
        let program = if host == "h1" { old.as_str() } else { MUSTER };
        cluster.exec_in(host, &folder, &[&[program], arguments].concat()).success()
    };
    cluster.start_binary("h1", &old, &[]);
    cluster.start_agent("h2");
    muster("h1", &["init"]);
    muster("h2", &["join", &muster("h1", &["token", "create"])]);
    cluster.await_alive("h2", 2);
    cluster.load_everywhere(&["busybox:1"]);
    muster("h1", &["up"]);

    let first = cluster.host_of("store");
    let other = if first == "h1" { "h2" } else { "h1" };
    let refused = cluster.exec_in("h2", &folder, &[MUSTER, "volume", "mv", "shop_data", other]);
    refused.assert_exit(1, "cannot move while host `h1` has an older version");
    assert_eq!(cluster.host_of("store"), first);
    cluster.control(&["stop", "h1", "agent", "TERM"]);
    cluster.start_agent("h1");
    cluster.await_alive("h1", 2);

    // The command line of each version orders a move in each direction.
    let mut written = Vec::new();
    for (n, via) in ["h1", "h1", "h2", "h2"].into_iter().enumerate() {
        let to = if cluster.host_of("store") == "h1" { "h2" } else { "h1" };
        let write = format!("echo {n} >>/data/log");
        muster(via, &["exec", "-T", "store", "sh", "-c", &write]);
        written.push(n.to_string());
        muster(via, &["volume", "mv", "shop_data", to, "--replace"]);
        muster(to, &["restart"]);
        cluster.await_settled(via, "shop");
        assert_eq!(cluster.host_of("store"), to);
        let log = muster(via, &["exec", "-T", "store", "cat", "/data/log"]);
        assert_eq!(log, written.join("\n"), "after the move to {to}");
    }
}

/// Each upgrade of an agent may reset `n_resets_max` connections. The start of a released agent in place of this one
/// may fail the request that is in flight.
fn upgrade_and_back(released: String, state: StateFormat, n_resets_max: usize) {
    let cluster = Cluster::bare(HOSTS.len());
    let binaries = HOSTS.map(|_| released.clone());
    let mut mixed = MixedCluster { cluster: &cluster, released, state, binaries, version: 0 };
    mixed.form();
    let store = mixed.store();
    let visitors = LoadGenerator::start(&cluster, &HOSTS, PORT);
    for program in [MUSTER.to_owned(), mixed.released.clone()] {
        for (index, host) in HOSTS.into_iter().enumerate() {
            let n_before = visitors.stats().failed();
            mixed.replace(index, &program);
            // From the host that has changed, and from the next one, which still has the other version.
            mixed.update_from(index);
            mixed.update_from((index + 1) % HOSTS.len());
            mixed.check_connectivity();
            assert_eq!(mixed.store(), store, "the service with data was restarted");
            let visits = visitors.stats();
            let is_fine = match program == MUSTER {
                true => visits.has_only_resets(n_before + n_resets_max),
                false => visits.failed() <= n_before + 1,
            };
            assert!(is_fine, "{host} got {program}: {:#?}", visits.failures);
        }
    }
    let visits = visitors.finish();
    assert!(visits.failed() <= HOSTS.len() * (n_resets_max + 1), "{visits:?}");
    assert!(visits.served > 100, "{visits:?}");
    println!("upgraded and back under {} requests, {} failed", visits.served, visits.failed());
    mixed.downgrade_after_crash();
}

impl MixedCluster<'_> {
    /// Runs `muster` on a host, in the version of that host.
    fn muster(&self, index: usize, arguments: &[&str]) -> CommandOutput {
        let folder = self.cluster.folder("pages");
        let command = [&[self.binaries[index].as_str()], arguments].concat();
        self.cluster.exec_in(HOSTS[index], &folder, &command)
    }

    fn start(&self, index: usize) {
        self.cluster.start_binary(HOSTS[index], &self.binaries[index], &[]);
    }

    /// Makes this version write its state in plaintext, if the release needs that.
    fn prepare_downgrade(&self, index: usize) {
        if self.state == StateFormat::Plaintext {
            self.cluster.start_agent_with(HOSTS[index], &["--state-key", "none"]);
            self.cluster.control(&["stop", HOSTS[index], "agent", "TERM"]);
        }
    }

    /// Forms a cluster of the released version and starts the app.
    fn form(&mut self) {
        for index in 0..HOSTS.len() {
            self.start(index);
        }
        self.muster(0, &["init"]).success();
        for index in 1..HOSTS.len() {
            let token = self.muster(0, &["token", "create"]).success();
            self.muster(index, &["join", &token]).success();
        }
        self.await_membership();
        self.cluster.load_everywhere(&["python:3.11-slim", "busybox:1"]);
        self.update_from(0);
    }

    /// Stops the agent of a host and starts that of another version.
    fn replace(&mut self, index: usize, program: &str) {
        let before = self.containers();
        self.cluster.control(&["stop", HOSTS[index], "agent", "TERM"]);
        if program == self.released {
            self.prepare_downgrade(index);
        }
        program.clone_into(&mut self.binaries[index]);
        self.start(index);
        self.await_membership();
        // Before any other change.
        for host in HOSTS {
            self.cluster.await_settled(host, "pages");
        }
        assert_eq!(self.containers(), before, "replacing the agent restarts no container");
    }

    /// Replaces a crashed agent of this version by the released one. What the crashed one left in the kernel must
    /// do no harm.
    fn downgrade_after_crash(&mut self) {
        self.replace(0, MUSTER);
        self.cluster.control(&["stop", HOSTS[0], "agent", "KILL"]);
        self.prepare_downgrade(0);
        self.binaries[0].clone_from(&self.released);
        self.start(0);
        self.await_membership();
        // Connections are spread over three replicas, two of them on other hosts.
        wait_for("every replica answers through the host", SHORT_TIMEOUT, || {
            (0..12).all(|_| self.cluster.page(HOSTS[0], PORT).is_some())
        });
    }

    fn await_membership(&self) {
        for host in HOSTS {
            self.cluster.await_alive(host, HOSTS.len());
        }
    }

    /// Updates the app from a host and waits until all hosts serve the new version.
    fn update_from(&mut self, index: usize) {
        self.version += 1;
        let version = self.version.to_string();
        let text = pages(self.version)
            .replace("configs:\n  server:", &format!("{STORE}configs:\n  server:"));
        let text = text.replace("start-first }", "start-first, monitor: 500ms }");
        assert!(text.contains(STORE), "the place for another service is there");
        self.cluster.compose("pages", &text);
        self.muster(index, &["up"]).success();
        // 08e459d has no `--wait`.
        self.cluster.await_settled(HOSTS[index], "pages");
        for host in HOSTS {
            wait_for(&format!("{host} serves version {version}"), LONG_TIMEOUT, || {
                self.cluster.page(host, PORT).is_some_and(|page| page.trim() == version)
            });
        }
        assert_eq!(self.muster(index, &["plan"]).code, 0, "all is as the file says");
    }

    /// Returns the containers of the page on all hosts.
    fn containers(&self) -> BTreeSet<String> {
        HOSTS.iter().flat_map(|host| self.cluster.containers(host, "page")).collect()
    }

    /// Returns the host and the container of the service with data.
    fn store(&self) -> (String, Vec<String>) {
        let host = self.cluster.host_of("store");
        let containers = self.cluster.containers(&host, "store");
        (host, containers)
    }

    /// Runs commands that need the agents of all hosts.
    fn check_connectivity(&self) {
        for (index, host) in HOSTS.into_iter().enumerate() {
            for replica in ["1", "2", "3"] {
                let command = ["exec", "-T", "--index", replica, "page", "cat", "/etc/hostname"];
                self.muster(index, &command).success();
            }
            let stats: serde_json::Value =
                self.muster(index, &["stats", "--no-stream", "--json"]).json();
            assert_eq!(stats["silent"], serde_json::json!([]), "all hosts answer {host}");
            self.muster(index, &["logs", "--tail", "1"]).success();
        }
    }
}
