//! A muster cluster on lab hosts, driven through the real binary as a user would.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Duration;

use muster::api::{AppDetail, Liveness, Node};

use super::{CommandOutput, LONG_TIMEOUT, Lab, SHORT_TIMEOUT, repository_file, wait_for};

/// The binary under test. The file is in the repository, which every host sees.
pub(crate) const MUSTER: &str = env!("CARGO_BIN_EXE_muster");

/// The label by which containers of a Service are found.
const SERVICE_LABEL: &str = "muster.service";

/// A [`Lab`] whose hosts run agents.
pub(crate) struct Cluster(Lab);

impl Deref for Cluster {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.0
    }
}

impl Cluster {
    /// Returns one cluster of `n_hosts` hosts.
    pub(crate) fn form(n_hosts: usize) -> Self {
        let cluster = Self::agents(n_hosts);
        cluster.init_and_join(&[]);
        cluster
    }

    /// Like [`Self::form`], with these images on every host.
    #[track_caller]
    pub(crate) fn with_images(n_hosts: usize, images: &[&str]) -> Self {
        let cluster = Self::form(n_hosts);
        cluster.load_everywhere(images);
        cluster
    }

    /// Joins all hosts into one cluster. `options` are passed to `init`.
    #[track_caller]
    pub(crate) fn init_and_join(&self, options: &[&str]) {
        let hosts = self.hosts();
        self.muster("h1", &[&["cluster", "init"], options].concat()).success();
        for host in &hosts[1..] {
            let token = self.token();
            self.muster(host, &["cluster", "join", &token]).success();
        }
        self.await_alive("h1", hosts.len());
    }

    /// Hosts with agents that belong to no cluster yet.
    pub(crate) fn agents(n_hosts: usize) -> Self {
        let cluster = Self::bare(n_hosts);
        for host in cluster.hosts() {
            cluster.start_agent(&host);
        }
        cluster
    }

    /// Hosts without agents.
    pub(crate) fn bare(n_hosts: usize) -> Self {
        Self(Lab::start(n_hosts))
    }

    /// Starts the agent of a host and waits until it answers.
    pub(crate) fn start_agent(&self, host: &str) {
        self.start_agent_with(host, &[]);
    }

    /// Boots a host and starts its agent.
    pub(crate) fn boot(&self, host: &str) {
        self.control(&["boot", host]);
        self.start_agent(host);
    }

    /// Stops the agent of a host with a signal, and starts it again.
    pub(crate) fn restart_agent(&self, host: &str, signal: &str) {
        self.control(&["stop", host, "agent", signal]);
        self.start_agent(host);
    }

    /// Starts an agent with extra options, and waits until it answers.
    pub(crate) fn start_agent_with(&self, host: &str, options: &[&str]) {
        self.start_binary(host, MUSTER, options);
    }

    /// Starts an agent from any muster binary, and waits until it answers.
    pub(crate) fn start_binary(&self, host: &str, program: &str, options: &[&str]) {
        // Many labs share few cores. Without priority, agents would miss each other's probes.
        let nice = repository_file("tests/lab/nice.sh");
        let agent = [nice.to_str().expect("the path is text"), "-10", program, "agent"];
        let start = || self.spawn_in(host, "agent", Path::new("/"), &[&agent, options].concat());
        start();
        // An older version may want the port before the datapath has closed it. systemd would start it again.
        let mut may_restart = program != MUSTER;
        let socket = self.docker_socket(host).0.join("run/muster.sock");
        wait_for(&format!("the agent of {host} answers"), SHORT_TIMEOUT, || {
            if may_restart && !self.is_running(host, "agent") {
                may_restart = false;
                start();
            }
            // `nodes` is the spelling that released programs know too.
            socket.exists()
                && !self.exec(host, &[program, "nodes"]).stderr.contains("/run/muster.sock")
        });
    }

    /// Creates a join token.
    #[track_caller]
    pub(crate) fn token(&self) -> String {
        self.muster("h1", &["access", "token", "create"]).success()
    }

    /// Runs `muster` on a host.
    pub(crate) fn muster(&self, host: &str, arguments: &[&str]) -> CommandOutput {
        self.exec(host, &[&[MUSTER], arguments].concat())
    }

    /// Runs `muster` in a folder on a host.
    pub(crate) fn muster_in(&self, host: &str, folder: &Path, arguments: &[&str]) -> CommandOutput {
        self.exec_in(host, folder, &[&[MUSTER], arguments].concat())
    }

    /// Runs a shell command in a folder on a host. `MUSTER` stands for the binary.
    pub(crate) fn shell(&self, host: &str, folder: &Path, line: &str) -> CommandOutput {
        self.exec_in(host, folder, &["sh", "-c", &line.replace("MUSTER", MUSTER)])
    }

    /// Runs a shell command as an operator outside the hosts, with a home directory in `folder`.
    pub(crate) fn operator(&self, folder: &Path, line: &str) -> CommandOutput {
        let home = folder.join("home");
        let home = home.display();
        self.shell("outside", folder, &format!("mkdir -p {home}; export HOME={home}; {line}"))
    }

    /// Returns the output of `muster host ls` on a host.
    #[track_caller]
    pub(crate) fn nodes(&self, host: &str) -> Vec<Node> {
        self.muster(host, &["host", "ls", "--json"]).json()
    }

    /// Returns the output of `muster ps` on a host, or `None` if it does not know the app.
    pub(crate) fn ps(&self, host: &str, app: &str) -> Option<AppDetail> {
        let output = self.muster(host, &["ps", "--json", "-p", app]);
        serde_json::from_str(&output.stdout).ok()
    }

    /// Waits until a host sees `n_hosts` live hosts.
    #[track_caller]
    pub(crate) fn await_alive(&self, host: &str, n_hosts: usize) -> Duration {
        wait_for(&format!("{host} sees {n_hosts} live hosts"), SHORT_TIMEOUT, || {
            let text = self.muster(host, &["host", "ls", "--json"]).stdout;
            serde_json::from_str::<Vec<Node>>(&text).is_ok_and(|nodes| {
                nodes.iter().filter(|node| node.liveness == Liveness::Alive).count() == n_hosts
            })
        })
    }

    /// Waits until a host reports that an app has settled.
    #[track_caller]
    pub(crate) fn await_settled(&self, host: &str, app: &str) -> Duration {
        wait_for(&format!("`{app}` is settled"), LONG_TIMEOUT, || {
            self.ps(host, app).is_some_and(|detail| detail.settled)
        })
    }

    /// Asks Docker for the ids of a service's running containers on a host.
    #[track_caller]
    pub(crate) fn containers(&self, host: &str, service: &str) -> Vec<String> {
        self.labelled(host, &format!("{SERVICE_LABEL}={service}"))
    }

    /// Runs a script in a service's container with `docker exec`. Retries while a standby update has it paused.
    #[track_caller]
    pub(crate) fn docker_exec(&self, host: &str, service: &str, script: &str) -> String {
        let id = self.containers(host, service).remove(0);
        let mut last = None;
        wait_for("the container is not paused", SHORT_TIMEOUT, || {
            let output = last.insert(self.exec(host, &["docker", "exec", &id, "sh", "-c", script]));
            // If the pause begins between its two requests, Docker only reports the status.
            let text = format!("{}{}", output.stdout, output.stderr);
            output.code == 0 || !text.contains("paused") && !text.contains("received 409")
        });
        last.expect("it was awaited").success()
    }

    /// Asks Docker for a service's running containers per host. Omits hosts without any.
    #[track_caller]
    pub(crate) fn spread(&self, hosts: &[&str], service: &str) -> BTreeMap<String, usize> {
        let counts =
            hosts.iter().map(|host| (host.to_string(), self.containers(host, service).len()));
        counts.filter(|(_, n)| *n > 0).collect()
    }

    /// The one host where a Service runs.
    #[track_caller]
    pub(crate) fn host_of(&self, service: &str) -> String {
        let hosts = self.hosts();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let spread = self.spread(&hosts, service);
        assert_eq!(spread.len(), 1, "`{service}` runs on {spread:?}");
        spread.into_keys().next().expect("counted above")
    }

    /// The one host where a Service runs, and one where it does not.
    #[track_caller]
    pub(crate) fn host_and_other(&self, service: &str) -> [String; 2] {
        let service_host = self.host_of(service);
        let other_host = self.hosts().into_iter().find(|host| *host != service_host);
        [service_host, other_host.expect("there are two")]
    }

    /// Fetches the page at a host's port from outside. Returns `None` if the request fails.
    pub(crate) fn page(&self, host: &str, port: u16) -> Option<String> {
        let url = format!("http://{}:{port}/", self.address(host));
        let output = self.exec("outside", &["curl", "-fsS", "-m", "5", &url]);
        (output.code == 0).then_some(output.stdout)
    }

    /// Writes a Compose file and deploys it from a host. Returns its folder.
    #[track_caller]
    pub(crate) fn up(&self, host: &str, app: &str, text: &str, options: &[&str]) -> PathBuf {
        let folder = self.compose(app, text);
        self.muster_in(host, &folder, &[&["up"], options].concat()).success();
        folder
    }

    /// Writes a Compose file into a folder of its own.
    pub(crate) fn compose(&self, app: &str, text: &str) -> PathBuf {
        let folder = self.folder(app);
        std::fs::write(folder.join("compose.yaml"), text).expect("the folder is ours");
        folder
    }
}

/// The folder of an example.
pub(crate) fn example(name: &str) -> PathBuf {
    repository_file("compose-examples").join(name)
}
