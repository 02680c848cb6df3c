//! The agent as a service: the unit that `muster agent install` writes, under a real systemd (`systemd.sh`).

use std::path::{Path, PathBuf};

use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, MUSTER, PAGE, PORT, SHORT_TIMEOUT, start_times, wait_for,
};
use crate::volumes::snapshots::RESTIC;

pub(crate) const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/systemd.sh");

/// Starts systemd in a host. `units` holds what is installed in `/etc/systemd/system`.
pub(crate) fn start(cluster: &Cluster, host: &str, units: &Path) {
    let units = units.to_str().expect("the path is text");
    cluster.spawn_in(host, "systemd", Path::new("/"), &[SCRIPT, "start", units]);
    wait_for("systemd has started", SHORT_TIMEOUT, || {
        run(cluster, host, &["systemctl", "is-active", "basic.target"]).code == 0
    });
}

/// Runs a command in a host, in the namespaces of systemd.
pub(crate) fn run(cluster: &Cluster, host: &str, command: &[&str]) -> CommandOutput {
    cluster.exec(host, &[&[SCRIPT, "run"], command].concat())
}

/// A host that systemd runs.
struct Host {
    cluster: Cluster,
    /// What is installed in `/etc/systemd/system`.
    units: PathBuf,
}

impl Host {
    fn boot() -> Self {
        let cluster = Cluster::bare(1);
        let units = cluster.folder("units");
        let host = Self { cluster, units };
        host.start();
        host
    }

    fn start(&self) {
        start(&self.cluster, "h1", &self.units);
    }

    /// Runs a command beside systemd; it must succeed.
    #[track_caller]
    fn run(&self, command: &[&str]) -> String {
        run(&self.cluster, "h1", command).success()
    }

    /// Returns the agent's process once it has said that it is ready. `None` before.
    ///
    /// Reads both properties at once, because the agent may stop between two calls.
    fn agent(&self) -> Option<String> {
        let answer = self.run(&["systemctl", "show", "--property=ActiveState,MainPID", "muster"]);
        let property = |name| answer.lines().find_map(|line| line.strip_prefix(name));
        let process = property("MainPID=").expect("systemd names the process");
        (property("ActiveState=") == Some("active") && process != "0").then(|| process.to_owned())
    }

    /// Does something to the agent and waits until systemd has replaced it.
    #[track_caller]
    fn check_agent_restart(&self, what: &str, command: &[&str]) {
        let before = self.agent().expect("the agent runs");
        self.run(command);
        wait_for(what, LONG_TIMEOUT, || self.agent().is_some_and(|now| now != before));
    }
}

#[test]
fn row_52_systemd_restarts_an_agent_that_exits_or_hangs() {
    let host = Host::boot();
    let cluster = &host.cluster;
    cluster.load("h1", &["busybox:1"]);
    let drop_in = cluster.folder("units/muster.service.d").join("watchdog.conf");
    std::fs::write(drop_in, "[Service]\nWatchdogSec=10\n").expect("the folder is ours");
    host.run(&[MUSTER, "agent", "install"]);
    cluster.muster("h1", &["cluster", "init"]).success();
    cluster.up("h1", "page", PAGE, &[]);
    let before = start_times(cluster, "h1", &["page"]);

    let kill = ["systemctl", "kill", "--kill-who=main", "--signal=KILL", "muster"];
    host.check_agent_restart("a killed agent is replaced", &kill);
    // Only the watchdog notices this.
    let freeze = ["systemctl", "kill", "--kill-who=main", "--signal=STOP", "muster"];
    host.check_agent_restart("a frozen agent is replaced", &freeze);
    host.check_agent_restart("`restart` replaces the agent", &["systemctl", "restart", "muster"]);
    cluster.await_settled("h1", "page");
    assert_eq!(start_times(cluster, "h1", &["page"]), before, "its containers run on");

    cluster.control(&["kill", "h1"]);
    cluster.control(&["boot", "h1"]);
    host.start();
    wait_for("the agent runs after a reboot", SHORT_TIMEOUT, || host.agent().is_some());
    cluster.await_settled("h1", "page");
    assert!(cluster.page("h1", PORT).is_some(), "the page answers");

    host.run(&[MUSTER, "agent", "uninstall"]);
    assert!(host.agent().is_none(), "the agent is stopped");
    assert!(cluster.page("h1", PORT).is_some(), "its containers run on");
}

const SETGID: &str = "services:
  db:
    image: busybox:1
    command: [sh, -c, 'mkdir -p -m 2775 /data/shared; exec sleep 1d']
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
";

#[test]
fn unit_lets_the_agent_copy_a_setgid_folder() {
    let host = Host::boot();
    let cluster = &host.cluster;
    cluster.load("h1", &["busybox:1", RESTIC]);
    host.run(&[MUSTER, "agent", "install"]);
    cluster.muster("h1", &["cluster", "init"]).success();
    let folder = cluster.compose("shared", SETGID);
    let shell = |line: &str| cluster.shell("h1", &folder, line).success();
    shell("mkdir /run/nas && echo secret >pass && MUSTER up");
    shell("MUSTER backup set /run/nas --password-file pass --no-schedule && MUSTER backup run");
    shell("MUSTER exec -T db chmod 700 /data/shared && MUSTER restore -y");
    assert_eq!(shell("MUSTER exec -T db stat -c %a /data/shared"), "2775");
}
