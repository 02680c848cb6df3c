//! Remote operators: a real agent with a fake engine, real QUIC, and the binary on both sides. The tests run in their
//! own namespaces, because an agent sets up networks.

use std::io::{BufRead, BufReader};
use std::ops::Deref;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use muster::agent::Agent;
use muster::api::ApiError;
use muster::api::server::Listener;
use muster::config::{AgentConfig, KeepLogs, StateKeyChoice};
use muster::docker::fake::{Behaviour, FakeEngine, FakeImage};
use muster::supervisor::Supervisor;
use tokio::runtime::Runtime;

use crate::harness::{Ended, Sandbox, check, isolated, wait_until};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {replicas: 2}
    secrets: [key]
  api:
    build: ./api
secrets:
  key: {file: ./key}
";

/// A host with an agent whose engine is a fake.
pub(crate) struct Host {
    pub(crate) sandbox: Sandbox,
    config: AgentConfig,
    pub(crate) engine: FakeEngine,
    supervisor: Mutex<Supervisor>,
    pub(crate) runtime: Runtime,
}

impl Host {
    pub(crate) fn new() -> Self {
        Self::at(7400)
    }

    /// Creates the host `one` of a new cluster.
    pub(crate) fn initialized() -> Self {
        let host = Self::new();
        host.succeeds("cluster init --name one");
        host
    }

    /// Creates a host that listens on `port`.
    pub(crate) fn at(port: u16) -> Self {
        let sandbox = Sandbox::with_file(SHOP);
        let engine = FakeEngine::default();
        let output = ("served\n".to_owned(), String::new());
        let behaviour = Behaviour { output, ..Behaviour::default() };
        engine.with(|host| {
            host.add_image("nginx:1.27", FakeImage::new(behaviour));
            host.number_from(u64::from(port) << 16);
        });
        let config = AgentConfig {
            data_dir: sandbox.project().join("../data"),
            state_key: StateKeyChoice::Default,
            socket: sandbox.socket(),
            docker: "unix:///nowhere".to_owned(),
            listen: ([127, 0, 0, 1], port).into(),
            metrics: None,
            keep_images: None,
            keep_logs: KeepLogs::default(),
            image_rate: None,
            port_mapping: false,
        };
        let host = Self {
            sandbox,
            config,
            engine,
            supervisor: Mutex::default(),
            runtime: Runtime::new().unwrap(),
        };
        host.start();
        host
    }

    /// Starts its agent, once its port is free.
    pub(crate) fn start(&self) {
        let start = Instant::now();
        while let Err(error) = self.runtime.block_on(self.try_start()) {
            assert!(start.elapsed() < Duration::from_secs(30), "{error}");
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }

    async fn try_start(&self) -> Result<(), ApiError> {
        let (config, engine) = (self.config.clone(), Arc::new(self.engine.clone()));
        let supervisor = Supervisor::new();
        let listener = Listener::bind(&config.socket).await.unwrap();
        let agent = Agent::new(config, engine, supervisor.clone());
        let agent = agent.with_program(env!("CARGO_BIN_EXE_muster").into());
        agent.resume().await?;
        listener.serve(Arc::new(agent), &supervisor);
        *self.supervisor.lock().unwrap() = supervisor;
        Ok(())
    }

    /// Stops the agent.
    pub(crate) fn stop(&self) {
        let supervisor = self.supervisor.lock().unwrap().clone();
        self.runtime.block_on(supervisor.stop());
    }

    /// Returns this host's current CA, and the names of the hosts that have it.
    fn ca_status(&self) -> (u64, Vec<String>) {
        let ca = self.json("cluster ca --json");
        let hosts = ca["hosts"].as_array().unwrap().iter().filter(|host| host["has_it"] == true);
        let names = hosts.map(|host| host["name"].as_str().unwrap().to_owned());
        (ca["number"].as_u64().unwrap(), names.collect())
    }

    /// Joins the cluster of `member` with a new token.
    #[track_caller]
    pub(crate) fn join(&self, member: &Self, options: &str) {
        self.succeeds(&format!("cluster join {} {options}", member.token("access token create")));
    }

    /// Returns the invitation or token that a command prints.
    #[track_caller]
    pub(crate) fn token(&self, args: &str) -> String {
        let ended = self.succeeds(args);
        ended.stdout.trim().to_owned()
    }

    /// Returns the laptop of a new operator, with the context `lab`. Options may follow the name.
    #[track_caller]
    pub(crate) fn invite(&self, name: &str) -> Sandbox {
        let (laptop, invitation) = (laptop(), self.token(&format!("access invite {name}")));
        laptop.succeeds(&format!("context add lab {invitation}"));
        laptop
    }

    /// Returns the action and result of each audit entry for `actor`.
    fn audit_entries(&self, actor: &str) -> Vec<(String, String)> {
        let log = self.json("access audit --json");
        let entries = log["entries"].as_array().unwrap().iter();
        let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
        let matching = entries.filter(|value| text(&value["who"]).split(' ').next() == Some(actor));
        matching.map(|value| (text(&value["what"]), text(&value["result"]))).collect()
    }
}

impl Deref for Host {
    type Target = Sandbox;

    fn deref(&self) -> &Sandbox {
        &self.sandbox
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A machine outside the cluster, with an equivalent Compose file.
pub(crate) fn laptop() -> Sandbox {
    let mut laptop = Sandbox::with_file(SHOP);
    laptop.set("MUSTER_SOCKET", "");
    laptop.write("api/Dockerfile", "FROM scratch\n");
    laptop.write("key", "very secret");
    laptop
}

#[track_caller]
pub(crate) fn assert_ok(output: &Ended) {
    assert_eq!(output.code, 0, "{}\n{}", output.stdout, output.stderr);
}

#[track_caller]
pub(crate) fn assert_refused(output: &Ended, code: i32, message: &str) {
    assert_eq!(output.code, code, "{}\n{}", output.stdout, output.stderr);
    assert!(output.stderr.contains(message), "{}", output.stderr);
    assert!(output.stderr.contains("hint: "), "{}", output.stderr);
}

#[test]
fn person_is_admitted_works_remotely_and_is_removed() {
    isolated(|| {
        let host = Host::initialized();
        let laptop = laptop();

        // A token of another kind, and one that was used.
        let join = host.token("access token create");
        laptop.refuses(&format!("context add lab {join}"), "this token is for a host");
        let token = host.token("access invite anna");
        host.refuses("access invite no/name", "invalid name `no/name`");
        laptop.succeeds(&format!("context add lab {token}"));
        laptop.refuses(&format!("context add two {token}"), "was already used");
        laptop.refuses(&format!("context add lab {token}"), "context `lab` already exists");
        host.refuses("access invite anna", "there is already a person `anna`");
        check_key_permissions(&laptop);

        check_agent_selection(&laptop);
        check_remote_up(&laptop);
        check_local_only_commands(&laptop);
        check_viewer_is_read_only(&host, &laptop);
        check_operator_removal(&host, &laptop);
    });
}

fn check_key_permissions(laptop: &Sandbox) {
    let contexts = laptop.project().join("../.config/muster/contexts");
    let mode =
        |path: &std::path::Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&contexts), 0o700);
    assert_eq!(mode(&contexts.join("lab.json")), 0o600);
    let text = std::fs::read_to_string(contexts.join("lab.json")).unwrap();
    assert!(!text.contains("authority_key"), "{text}");
    assert_eq!(std::fs::read_dir(contexts).unwrap().count(), 1);
}

fn check_agent_selection(laptop: &Sandbox) {
    let socket = "using the agent on `/run/muster.sock` and no context";
    let output = laptop.run("context ls");
    assert!(output.stdout.contains("lab ") && !output.stdout.contains('*'), "{}", output.stdout);
    assert!(output.stderr.contains(socket), "{}", output.stderr);
    check(&laptop.run("--context lab host ls -q"), 0, "one\n", "");
    // Each command must release its connection slot on the host, which has fewer slots than this.
    for _ in 0..20 {
        check(&laptop.run("--context lab ls -q"), 0, "", "");
    }
    laptop.refuses("--context elsewhere host ls", "context `elsewhere`: no context");
    laptop.refuses("context use elsewhere", "no context `elsewhere`");
    laptop.succeeds("context use lab");
    let output = laptop.run("context ls");
    assert!(output.stdout.contains("lab *"), "{}", output.stdout);
    check(&laptop.run("host ls -q"), 0, "one\n", "");
    let shown = laptop.run("context show --json").json();
    assert_eq!(shown["role"], "operator");
    assert_eq!(shown["members"].as_array().unwrap().len(), 1);
    // The socket wins.
    laptop.refuses("--socket /nowhere.sock nodes", "no agent is running on `/nowhere.sock`");
}

fn check_remote_up(laptop: &Sandbox) {
    let output = laptop.run("up --no-monitor");
    output.assert_exit(0, "app `shop` is up after");
    assert!(!output.stderr.contains("started an agent"), "{}", output.stderr);
    let output = laptop.run("ps -q");
    check(&output, 0, "api/1\nweb/1\nweb/2\n", "");
    let output = laptop.run("logs web --no-log-prefix");
    check(&output, 0, "served\nserved\n", "");
    check(&laptop.run("ls -q"), 0, "shop\n", "");
    let output = laptop.run("events");
    assert!(output.stdout.contains("app `shop` has revision 1"), "{}", output.stdout);
    laptop.succeeds("scale web=3");
    assert_eq!(laptop.run("ps -q web").stdout, "web/1\nweb/2\nweb/3\n");
    assert_eq!(laptop.run("plan").code, 2, "the file says two");
    laptop.succeeds("config -q");
    // The host's Docker is checked, and not that of this machine.
    let doctor = laptop.run("doctor -q").stdout;
    assert!(doctor.contains("`/nowhere`") && !doctor.contains("docker.sock"), "{doctor}");
}

fn check_local_only_commands(laptop: &Sandbox) {
    laptop.refuses("cluster init", "only available on the host itself");
    laptop.refuses("cluster join muster-x", "only available on the host itself");
    laptop.write("bound.yaml", "services:\n  web:\n    image: nginx:1.27\n    volumes: [./x:/x]\n");
    laptop.write("x", "");
    let output = laptop.run("-f bound.yaml up");
    let why = "`services.web.volumes` at bound.yaml:4 cannot be run: no host has the file `./x`";
    assert_refused(&output, 1, why);
    laptop.refuses("access rm anna", "you cannot remove your own access");
}

fn check_viewer_is_read_only(host: &Host, laptop: &Sandbox) {
    // Invited by an operator, from elsewhere.
    let token = laptop.run("access invite ben --role viewer").stdout.trim().to_owned();
    laptop.succeeds(&format!("context add look {token}"));
    check(&host.run("access ls -q"), 0, "anna\nben\n", "");
    let all = laptop.run("access ls");
    assert!(all.stdout.contains("anna ([ID])"), "who invited: {}", all.stdout);
    check(&laptop.run("--context look ps -q web"), 0, "web/1\nweb/2\nweb/3\n", "");
    assert_eq!(laptop.run("--context look plan").code, 2);
    assert_eq!(laptop.run("--context look plan api").code, 0, "secrets it cannot see");
    let message = "permission denied: `ben` has the role `viewer`, which may not change anything";
    for command in ["up", "down", "scale web=1", "access token create", "access invite eve"] {
        laptop.refuses(&format!("--context look {command}"), message);
    }
    laptop.refuses("--context look host drain one", message);
    assert_eq!(laptop.run("ps -q web").stdout, "web/1\nweb/2\nweb/3\n", "nothing was changed");
    let by_ben = host.audit_entries("ben");
    assert!(by_ben.len() >= 6, "{by_ben:?}");
    assert!(
        by_ben.iter().all(|(_, result)| result.starts_with("refused: permission denied: `ben`"))
    );
    let by_anna: Vec<String> =
        host.audit_entries("anna").into_iter().map(|(what, _)| what).collect();
    for what in ["up shop", "scale shop"] {
        assert!(by_anna.iter().any(|one| one == what), "{what}: {by_anna:?}");
    }
    assert!(by_anna.iter().any(|one| one.starts_with("build shop-api:")), "{by_anna:?}");
    assert!(by_anna.iter().any(|one| one.starts_with("operator create ben")), "{by_anna:?}");
}

fn check_operator_removal(host: &Host, laptop: &Sandbox) {
    let mut follow =
        laptop.command("events -f").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follow.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    let start = Instant::now();
    host.succeeds("access rm anna");
    // Its output ends when it exits.
    assert!(lines.all(|line| line.is_ok()));
    let output = laptop.end_of(follow);
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    assert_ne!(output.code, 0, "{}", output.stderr);
    let out = "context `lab`: your access to the cluster was removed";
    for command in ["ps", "up", "access ls"] {
        laptop.refuses(command, out);
    }
    check(&host.run("access ls -q"), 0, "ben\n", "");
    host.refuses("access rm anna", "no person `anna`");
    laptop.succeeds("--context look ls");
    // The name is free again, and the context can be recreated.
    let token = host.token("access invite anna");
    laptop.succeeds("context rm lab");
    assert!(laptop.run("context ls").stdout.contains("look"), "the other one stays");
    laptop.succeeds(&format!("context add lab {token}"));
    check(&laptop.run("--context lab ls -q"), 0, "shop\n", "");
}

#[test]
fn ca_rotation_with_an_offline_host_keeps_remote_access() {
    isolated(|| {
        let (one, two) = (Host::new(), Host::at(7401));
        one.succeeds("cluster init --name one");
        two.join(&one, "--name two");
        let laptop = one.invite("anna");
        let void = one.token("access invite ben");
        wait_until("both hosts in the list", || one.ca_status() == (1, names(&["one", "two"])));
        two.stop();
        let ended = one.succeeds("cluster ca rotate");
        assert!(ended.stdout.contains("has an older one"), "{}", ended.stdout);
        assert_eq!(one.ca_status(), (2, names(&["one"])));
        assert_eq!(one.audit_entries("local").last().unwrap().0, "ca rotate");
        laptop.refuses(&format!("context add late {void}"), "another cluster");
        // An existing operator gets a certificate from the new CA with any command.
        let file = laptop.project().join("../.config/muster/contexts/lab.json");
        let before = std::fs::read_to_string(&file).unwrap();
        check(&laptop.run("--context lab access ls -q"), 0, "anna\n", "");
        let after = std::fs::read_to_string(&file).unwrap();
        let part = |text: &str| {
            let text: serde_json::Value = serde_json::from_str(text).unwrap();
            text["authority_certificate"].clone()
        };
        assert_ne!(part(&before), part(&after));
        check(&laptop.run("--context lab access ls -q"), 0, "anna\n", "");
        // The offline host receives the new CA when it returns.
        two.start();
        wait_until("the CA on the host that was away", || {
            two.ca_status() == (2, names(&["one", "two"])) && one.ca_status() == two.ca_status()
        });
        assert_eq!(two.run("host ls -q").stdout, "one\ntwo\n");
        // The rotation is visible to the very next query.
        let rotated = one.run("cluster ca rotate");
        assert_eq!(rotated.stdout.matches("has it").count(), 2, "{}", rotated.stdout);
        for host in [&one, &two] {
            assert_eq!(host.ca_status(), (3, names(&["one", "two"])));
        }
    });
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
