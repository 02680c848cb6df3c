//! Hosts are added when replicas do not fit, and removed when empty. Uses the provider from the documentation, and a
//! pool of machines that the test powers on.

use std::fs;
use std::path::{Path, PathBuf};

use muster::api::ProviderView;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, repository_file, wait_for};

/// The provider's stand-in for ssh. It delegates to the test, because only the test can enter a machine.
const FAKE_SSH: &str = r#"#!/bin/sh
set -eu
call=$(mktemp "${0%/*}/calls/XXXXXX")
cat >"$call.input"
printf '%s\n' "$@" >"$call.words"
mv "$call.words" "$call.request"
until [ -e "$call.code" ]; do sleep 0.1; done
cat "$call.output"
exit "$(cat "$call.code")"
"#;

/// One on each host.
const ONE_PER_HOST: &str = "services:
  wide:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    deploy:
      replicas: 2
      placement: { max_replicas_per_node: 1 }
";

/// Machines that stay off until they are first accessed.
struct MachinePool<'c> {
    cluster: &'c Cluster,
    folder: PathBuf,
    /// All tokens seen so far.
    tokens: Vec<String>,
}

impl<'c> MachinePool<'c> {
    /// Installs the provider and an empty machine pool where every host sees them.
    fn new(cluster: &'c Cluster) -> Self {
        let folder = cluster.folder("provider");
        for name in ["calls", "shelf"] {
            fs::create_dir(folder.join(name)).expect("the folder is ours");
        }
        let source = repository_file("docs/reference/provider.sh");
        fs::copy(source, folder.join("provider")).expect("the folder is ours");
        write_program(&folder.join("remote"), FAKE_SSH);
        let at = folder.display();
        let conf = format!("SHELF={at}/shelf\nREMOTE={at}/remote\n");
        fs::write(folder.join("provider.conf"), conf).expect("the folder is ours");
        Self { cluster, folder, tokens: Vec::new() }
    }

    fn program(&self) -> String {
        self.folder.join("provider").display().to_string()
    }

    fn place(&self, machine: &str) -> PathBuf {
        self.folder.join("shelf").join(machine)
    }

    /// Runs the provider's commands on the machines.
    fn serve(&mut self) {
        let calls = fs::read_dir(self.folder.join("calls")).expect("it is there");
        for request in calls.map(|call| call.expect("it is there").path()) {
            if request.extension().is_none_or(|extension| extension != "request") {
                continue;
            }
            let words = fs::read_to_string(&request).expect("it is there");
            let words: Vec<&str> = words.lines().collect();
            let [machine, "muster", arguments @ ..] = words.as_slice() else {
                panic!("the provider says {words:?}")
            };
            let input = request.with_extension("input");
            if arguments.contains(&"join") {
                let token = fs::read_to_string(&input).expect("it is there").trim().to_owned();
                assert!(token.len() > 20, "a token comes by standard input");
                assert!(!words.iter().any(|word| word.contains(&token)), "{words:?}");
                self.tokens.push(token);
            }
            self.switch_on(machine);
            let run = "input=$1; shift; exec \"$@\" <\"$input\"";
            let input = input.display().to_string();
            let command = [&["sh", "-c", run, "sh", &input, MUSTER], arguments].concat();
            let output = self.cluster.exec(machine, &command);
            fs::write(request.with_extension("output"), output.stdout + &output.stderr)
                .expect("the folder is ours");
            fs::remove_file(&request).expect("it is ours");
            let code = request.with_extension("new");
            fs::write(&code, output.code.to_string()).expect("the folder is ours");
            fs::rename(&code, request.with_extension("code")).expect("the folder is ours");
        }
    }

    fn switch_on(&self, machine: &str) {
        if self.cluster.is_running(machine, "agent") {
            return;
        }
        let n = machine.strip_prefix('h').expect("machines are called so");
        self.cluster.control(&["up", n]);
        self.cluster.start_agent(machine);
    }

    #[track_caller]
    fn wait_for(&mut self, what: &str, mut condition: impl FnMut(&Cluster) -> bool) {
        let took = wait_for(what, LONG_TIMEOUT, || {
            self.serve();
            condition(self.cluster)
        });
        println!("{what}: {took:?}");
    }
}

fn write_program(path: &Path, text: &str) {
    use std::os::unix::fs::PermissionsExt;
    fs::write(path, text).expect("the folder is ours");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("it is ours");
}

fn provider(cluster: &Cluster, host: &str) -> ProviderView {
    cluster.muster(host, &["host", "provider", "--json"]).json()
}

#[test]
fn provider_adds_a_host_when_full_and_removes_it_when_empty() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let mut shelf = MachinePool::new(&cluster);
    refused(&cluster);
    fs::write(shelf.place("h3"), "").expect("the folder is ours");
    let program = shelf.program();
    let times = ["--pending", "2s", "--empty", "5s", "--pause", "1s", "--join-within", "60s"];
    let set = [&["host", "provider", "set", &program, "--max", "4"], times.as_slice()].concat();
    let set = cluster.muster("h1", &set);
    assert!(set.code == 0 && !set.stderr.contains("warning"), "{set:?}");

    cluster.up("h2", "wide", ONE_PER_HOST, &[]);
    cluster.muster("h2", &["scale", "-p", "wide", "--detach", "wide=3"]).success();
    shelf.wait_for("a third host runs the third replica", |cluster| {
        cluster.is_running("h3", "agent")
            && cluster.spread(&["h1", "h2", "h3"], "wide").values().sum::<usize>() == 3
    });
    cluster.await_settled("h2", "wide");
    let shown = cluster.muster("h2", &["host", "provider"]).success();
    assert!(shown.contains("`h3` joined as machine 1"), "{shown}");
    assert_eq!(shelf.tokens.len(), 1, "it was asked for once");
    let nodes = cluster.nodes("h1");
    let third = nodes.iter().find(|node| node.name == "h3").expect("it is a member");
    assert_eq!(third.labels["muster.provider"], "1");

    cluster.muster("h2", &["scale", "-p", "wide", "wide=2"]).success();
    shelf.wait_for("the third host is given back", |cluster| cluster.nodes("h1").len() == 2);
    assert_eq!(fs::read_to_string(shelf.place("h3")).expect("it is there"), "", "it is free");
    wait_for("nothing of the cluster is left on it", SHORT_TIMEOUT, || {
        cluster.docker("h3", &["ps", "--all", "--quiet"]).is_empty()
    });
    let events = cluster.muster("h2", &["events"]).success();
    for message in ["requesting machine 1: ", "`h3` joined as", "`h3` was removed"] {
        assert!(events.contains(message), "{message}: {events}");
    }

    fs::remove_file(shelf.place("h3")).expect("it is there");
    cluster.muster("h1", &["scale", "-p", "wide", "--detach", "wide=3"]).success();
    shelf.wait_for("it is said that there are no more", |cluster| {
        let problem = provider(cluster, "h1").problem;
        problem.is_some_and(|problem| problem == "the provider refused: the shelf is empty")
    });
    let shown = cluster.muster("h2", &["host", "provider"]);
    assert!(shown.stderr.contains("the shelf is empty"), "{shown:?}");
    cluster.muster("h1", &["host", "provider", "off"]).success();
    assert_eq!(provider(&cluster, "h2").command, None);
    for host in ["h1", "h2", "h3"] {
        let log = cluster.output_of(host, "agent");
        assert!(!log.contains(&shelf.tokens[0]), "the agent of {host} wrote the token down");
    }
}

fn refused(cluster: &Cluster) {
    let cases = [
        (["set", "provider", "--max", "3"], "is not an absolute path"),
        (["set", "/nowhere/provider", "--max", "3"], "cannot use `/nowhere/provider` here"),
        (["set", "/etc/hostname", "--max", "3"], "is not an executable file"),
        (["set", "/bin/sh", "--max", "0"], "the minimum of 1 hosts exceeds the maximum of 0"),
    ];
    for (arguments, message) in cases {
        let arguments = [&["host", "provider"], arguments.as_slice()].concat();
        let output = cluster.muster("h1", &arguments);
        assert_eq!(output.code, 1, "{arguments:?}: {output:?}");
        assert!(output.stderr.contains(message) && output.stderr.contains("hint: "), "{output:?}");
    }
    assert_eq!(provider(cluster, "h2").command, None);
}
