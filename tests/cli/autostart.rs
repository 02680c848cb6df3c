//! `up` without a running agent.

use crate::harness::Sandbox;

const SHOP: &str = "services:\n  web:\n    image: nginx:1.27\n";

#[test]
fn up_starts_an_agent_and_a_single_host_cluster() {
    let mut sandbox = Sandbox::with_file(SHOP);
    // Without Docker the agent still starts, and says what is missing.
    let docker = format!("unix://{}/no-docker.sock", sandbox.project().display());
    sandbox.set("MUSTER_DOCKER", &docker);
    let output = sandbox.end_of(sandbox.isolated("up").spawn().unwrap());
    assert_eq!(output.code, 1, "{}", output.stderr);
    let started = "started an agent, which created a cluster with this host, `";
    assert!(output.stderr.starts_with(started), "{}", output.stderr);
    assert!(output.stderr.contains("its log is `[DIR]/data/agent.log`"), "{}", output.stderr);
    assert!(output.stderr.contains("error: no response from Docker on"), "{}", output.stderr);
}

#[test]
fn agent_start_failure_reports_the_reason() {
    let mut sandbox = Sandbox::with_file(SHOP);
    sandbox.set("MUSTER_LISTEN", "nowhere");
    let output = sandbox.end_of(sandbox.isolated("up").spawn().unwrap());
    assert_eq!(output.code, 3, "{}", output.stderr);
    assert!(
        output.stderr.starts_with("error: the agent stopped immediately: "),
        "{}",
        output.stderr
    );
    assert!(output.stderr.contains("invalid value 'nowhere'"), "{}", output.stderr);
    let hint = "hint: check its log in `[DIR]/data/agent.log`";
    assert!(output.stderr.contains(hint), "{}", output.stderr);
}
