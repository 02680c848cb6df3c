//! The key that encrypts the state on disk, as users see it.

#[path = "../../support/skip.rs"]
mod skip;

use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::harness::{Sandbox, isolated, wait_until};

const SHOP: &str = "services:\n  web:\n    image: nginx:1.27\n";

/// A machine without Docker.
fn machine() -> Sandbox {
    let mut sandbox = Sandbox::with_file(SHOP);
    let docker = format!("unix://{}/no-docker.sock", sandbox.project().display());
    sandbox.set("MUSTER_DOCKER", &docker);
    sandbox
}

#[test]
fn missing_state_key_gives_a_hint() {
    let sandbox = machine();
    // Makes a cluster of this host.
    sandbox.end_of(sandbox.isolated("up").spawn().unwrap());
    let key = sandbox.project().with_file_name("data.key");
    std::fs::remove_file(&key).unwrap();
    let output = sandbox.end_of(sandbox.isolated("agent").spawn().unwrap());
    assert_eq!(output.code, 3, "{}", output.stderr);
    let error = "error: cannot read the state of this host: the state in `[DIR]/data` is \
                 encrypted, but its key file `[DIR]/data.key` does not exist\n\x20 hint: restore \
                 the key file, or pass its path with `--state-key`; if the key is lost, move \
                 `[DIR]/data` away and start the agent, then join again or run `muster cluster \
                 restore`\n";
    assert!(output.stderr.ends_with(error), "{}", output.stderr);
    assert!(!key.exists());
}

#[test]
fn row_55_agent_crash_writes_no_core_dump() {
    isolated(|| {
        let Rlimit { maximum, .. } = getrlimit(Resource::Core);
        setrlimit(Resource::Core, Rlimit { current: maximum, maximum }).unwrap();
        let sandbox = machine();
        let sleep = Command::new("sleep").arg("100").current_dir(sandbox.project()).spawn();
        if !dumps_core(sleep.unwrap()) {
            return skip::skip("this machine writes no core dumps");
        }
        let mut agent = sandbox.command("agent");
        let agent = agent.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_until("the agent listens", || sandbox.socket().exists());
        assert!(!dumps_core(agent));
    });
}

/// Returns true if a process that aborts leaves a core dump.
fn dumps_core(mut child: Child) -> bool {
    kill_process(Pid::from_child(&child), Signal::ABORT).unwrap();
    let status = child.wait().unwrap();
    assert_eq!(status.signal(), Some(Signal::ABORT.as_raw()));
    status.core_dumped()
}
