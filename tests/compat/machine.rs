//! Machines without Docker that run this version on the files of a release. Their clocks show the time at which the
//! release wrote these files, so that sessions and certificates do not expire, and no schedule becomes due.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::facts::{RELEASES, released, text};
use crate::harness::{Sandbox, inside, wait_until};

/// Address of the host in `state/`, which its tokens and the contexts contain.
pub(crate) const ADDRESS: &str = "10.77.32.11";

/// The folder with the repositories, as in `state.sh`.
const NAS: &str = "/run/nas";

/// Time from the last entry of the audit log until `state.sh` has certainly stopped the agent.
const SHUTDOWN_SECONDS: i64 = 120;

/// An agent of this version.
pub(crate) struct Agent<'s> {
    pub(crate) sandbox: &'s Sandbox,
    process: Child,
}

impl<'s> Agent<'s> {
    pub(crate) fn start(sandbox: &'s Sandbox, port: u16, options: &str) -> Self {
        let mut command = sandbox.command(&format!("agent --listen 0.0.0.0:{port} {options}"));
        // Shown if the test fails.
        let process = command.stdout(Stdio::null()).stderr(Stdio::inherit()).spawn().unwrap();
        let agent = Self { sandbox, process };
        wait_until("the agent answers", || agent.ask("/v1/status").is_some());
        agent
    }

    /// Sends a GET request. Returns `None` unless the response is JSON without an error.
    pub(crate) fn ask(&self, path: &str) -> Option<Value> {
        serde_json::from_str(&self.get(path)?).ok()
    }

    /// Sends a GET request. Returns the body of a successful response.
    pub(crate) fn get(&self, path: &str) -> Option<String> {
        let mut stream = UnixStream::connect(self.sandbox.socket()).ok()?;
        let head = format!("GET {path} HTTP/1.1\r\nhost: muster\r\nconnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        head.starts_with("HTTP/1.1 200 ").then(|| body.to_owned())
    }
}

impl Drop for Agent<'_> {
    fn drop(&mut self) {
        // It may have ended already; then the test has failed before.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs a test in namespaces of its own, which all of these machines need.
pub(crate) fn isolated(name: &str, test: impl FnOnce()) {
    inside(name, || {
        // libfaketime leaves files in the first, named after process ids, which repeat in each namespace.
        for folder in ["/dev/shm", "/run"] {
            let mounted = Command::new("mount").args(["-t", "tmpfs", "tmpfs", folder]).status();
            assert!(mounted.unwrap().success());
        }
        test();
    });
}

/// Returns a machine with no files, on the day when `release` wrote its state.
pub(crate) fn empty_machine(release: &str) -> Sandbox {
    let audit = text(release, "state/h1/audit.jsonl");
    let last: Value = serde_json::from_str(audit.lines().last().unwrap()).unwrap();
    let then = last["at"].as_i64().unwrap() + SHUTDOWN_SECONDS;
    let mut sandbox = Sandbox::new();
    sandbox.set("MUSTER_DOCKER", "unix:///nowhere/docker.sock");
    sandbox.set("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    sandbox.set("LD_PRELOAD", &libfaketime());
    sandbox.set("FAKETIME", &format!("{:+}", then - jiff::Timestamp::now().as_second()));
    sandbox.set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    sandbox
}

/// Returns the library that `faketime` preloads. The program itself would not pass on signals to the agent.
fn libfaketime() -> String {
    let output =
        Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]).output();
    let output = output.expect("`faketime` is installed; `make setup` does that");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Returns a machine with the files and the address of the host in `state/`.
pub(crate) fn old_machine(release: &str) -> Sandbox {
    let added = Command::new("ip").args(["address", "add", ADDRESS, "dev", "lo"]).status();
    assert!(added.unwrap().success());
    let mut sandbox = empty_machine(release);
    let (state, data) = (released(release, "state"), data_dir(&sandbox));
    copy(&state.join("h1"), &data);
    copy(&state.join("contexts"), &data.with_file_name(".config/muster/contexts"));
    // The first release had no encryption, backups or Git sources.
    if release != RELEASES[0] {
        unpack(&state.join("nas.tar.gz"), Path::new(NAS));
        let key = data.with_extension("key");
        copy_file(&state.join("state.key"), &key);
        sandbox.set("MUSTER_STATE_KEY", key.to_str().unwrap());
    }
    sandbox
}

pub(crate) fn data_dir(sandbox: &Sandbox) -> PathBuf {
    sandbox.project().with_file_name("data")
}

/// Runs a command that has to succeed, and returns its output with ids and times as they are.
#[track_caller]
pub(crate) fn stdout(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Copies a folder. Only the owner can read the copy, as agents require for keys.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    std::fs::set_permissions(to, PermissionsExt::from_mode(0o700)).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            copy_file(&entry.path(), &to);
        }
    }
}

fn copy_file(from: &Path, to: &Path) {
    std::fs::copy(from, to).unwrap();
    std::fs::set_permissions(to, PermissionsExt::from_mode(0o600)).unwrap();
}

pub(crate) fn unpack(archive: &Path, to: &Path) {
    let archive = flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap());
    tar::Archive::new(archive).unpack(to).unwrap();
}
