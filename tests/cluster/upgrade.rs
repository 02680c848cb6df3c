//! Upgrades a cluster from the released version to this one, host by host, and back, while clients request
//! pages. Meanwhile, agents and command lines of both versions have to work together.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cluster::{Cluster, LATER, MUSTER, SOON};
use crate::lab::{Ended, Visitors, say, wait_for};
use crate::updates::pages;

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const PORT: u16 = 8081;
/// Variable with the path of the released program.
const RELEASED: &str = "MUSTER_RELEASED";
/// Timeout of a client in seconds. While a host has no agent, for about a second, packets to other hosts are
/// lost. TCP repeats the first one after 1, 3 and 7 s.
const PATIENCE: &str = "10";
/// A service with data. Its container must survive the whole test.
const STORE: &str = "  store:
    image: busybox:1
    command: [sleep, \"100000\"]
    stop_signal: SIGKILL
    volumes: [\"data:/data\"]
volumes: { data: {} }
";

/// A cluster in which each host has its own version.
struct Mixed<'lab> {
    cluster: &'lab Cluster,
    released: String,
    programs: [String; 3],
    /// Version of the app, which its page shows.
    version: u32,
}

#[test]
#[ignore = "needs the released program: `make test-upgrade` builds it"]
fn a_cluster_is_upgraded_host_by_host_and_back_and_fails_no_request() {
    let released = std::env::var(RELEASED);
    let released = released.expect("`make test-upgrade` builds the released program and names it");
    let Some(cluster) = Cluster::bare(HOSTS.len()) else { return };
    let programs = HOSTS.map(|_| released.clone());
    let mut mixed = Mixed { cluster: &cluster, released, programs, version: 0 };
    mixed.form();
    let store = mixed.store();
    let visitors = Visitors::with_patience(&cluster, &HOSTS, PORT, PATIENCE);
    for program in [MUSTER.to_owned(), mixed.released.clone()] {
        for (index, host) in HOSTS.into_iter().enumerate() {
            mixed.replace(index, &program);
            // From the host that has changed, and from the next one, which still has the other version.
            mixed.update_from(index);
            mixed.update_from((index + 1) % HOSTS.len());
            mixed.hosts_reach_each_other();
            assert_eq!(mixed.store(), store, "the service with data was restarted");
            let failures = visitors.failures();
            assert!(failures.is_empty(), "{host} got {program}: {failures:#?}");
        }
    }
    let visits = visitors.leave();
    assert_eq!(visits.failed, 0, "{visits:?}");
    assert!(visits.served > 100, "{visits:?}");
    say(&format!("upgraded and back under {} requests, none failed", visits.served));
    mixed.released_follows_a_crash();
}

impl Mixed<'_> {
    /// Runs `muster` on a host, in the version of that host.
    fn muster(&self, index: usize, arguments: &[&str]) -> Ended {
        let folder = self.cluster.folder("pages");
        let command = [&[self.programs[index].as_str()], arguments].concat();
        self.cluster.exec_in(HOSTS[index], &folder, &command)
    }

    fn start(&self, index: usize) {
        let command = [self.programs[index].as_str(), "agent"];
        self.cluster.spawn_in(HOSTS[index], "agent", Path::new("/"), &command);
        self.await_answer(index);
    }

    fn await_answer(&self, index: usize) {
        wait_for(&format!("the agent of {} answers", HOSTS[index]), SOON, || {
            !self.muster(index, &["nodes"]).stderr.contains("/run/muster.sock")
        });
    }

    /// Has this version write its state in plaintext, as the released one needs it.
    fn decrypt_state(&self, index: usize) {
        let command = [MUSTER, "agent", "--state-key", "none"];
        self.cluster.spawn_in(HOSTS[index], "agent", Path::new("/"), &command);
        self.await_answer(index);
        self.cluster.control(&["stop", HOSTS[index], "agent", "TERM"]);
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
        self.all_see_all();
        for host in HOSTS {
            self.cluster.load(host, &["python:3.11-slim", "busybox:1"]);
        }
        self.update_from(0);
    }

    /// Stops the agent of a host and starts that of another version.
    fn replace(&mut self, index: usize, program: &str) {
        let before = self.containers();
        self.cluster.control(&["stop", HOSTS[index], "agent", "TERM"]);
        if program == self.released {
            self.decrypt_state(index);
        }
        program.clone_into(&mut self.programs[index]);
        self.start(index);
        self.all_see_all();
        // Before any other change.
        for host in HOSTS {
            self.cluster.await_settled(host, "pages");
        }
        assert_eq!(self.containers(), before, "replacing the agent restarts no container");
    }

    /// Replaces a crashed agent of this version by the released one. What the crashed one left in the kernel must
    /// do no harm.
    fn released_follows_a_crash(&mut self) {
        self.replace(0, MUSTER);
        self.cluster.control(&["stop", HOSTS[0], "agent", "KILL"]);
        self.decrypt_state(0);
        self.programs[0].clone_from(&self.released);
        self.start(0);
        self.all_see_all();
        // Connections are spread over three replicas, two of them on other hosts.
        wait_for("every replica answers through the host", SOON, || {
            (0..12).all(|_| self.cluster.page(HOSTS[0], PORT).is_some())
        });
    }

    fn all_see_all(&self) {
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
        assert!(text.contains(STORE), "the place for another service is there");
        self.cluster.compose("pages", &text);
        self.muster(index, &["up"]).success();
        // The released version has no `--wait`.
        self.cluster.await_settled(HOSTS[index], "pages");
        for host in HOSTS {
            wait_for(&format!("{host} serves version {version}"), LATER, || {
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
    fn hosts_reach_each_other(&self) {
        for (index, host) in HOSTS.into_iter().enumerate() {
            for replica in ["1", "2", "3"] {
                let command = ["exec", "-T", "--index", replica, "page", "cat", "/etc/hostname"];
                self.muster(index, &command).success();
            }
            let stats = self.muster(index, &["stats", "--no-stream", "--json"]).success();
            let stats: serde_json::Value = serde_json::from_str(&stats).expect("it is JSON");
            assert_eq!(stats["silent"], serde_json::json!([]), "all hosts answer {host}");
            self.muster(index, &["logs", "--tail", "1"]).success();
        }
    }
}
