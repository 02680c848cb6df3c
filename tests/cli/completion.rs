//! Completion in shells, man pages, and suggestions for misspelt names.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::harness::{Cluster, Ended, Sandbox, check};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
  db:
    image: postgres:17
  debug:
    image: busybox:1
    profiles: [tools]
";

/// Completes the last word as fish asks for it. Descriptions are removed.
fn complete(sandbox: &Sandbox, args: &[&str]) -> Ended {
    let mut command = sandbox.command("-- muster");
    command.args(args).env("MUSTER_COMPLETE", "fish");
    let mut output = sandbox.end_of(command.spawn().unwrap());
    let names = output.stdout.lines().filter_map(|line| line.split('\t').next());
    output.stdout = names.collect::<Vec<_>>().join(" ");
    output
}

#[track_caller]
fn check_completions(sandbox: &Sandbox, args: &[&str], expected: &str) {
    check(&complete(sandbox, args), 0, expected, "");
}

#[test]
fn names_in_the_compose_file_are_completed_without_an_agent() {
    let sandbox = Sandbox::with_file(SHOP);
    check_completions(&sandbox, &["logs", ""], "db debug web");
    check_completions(&sandbox, &["logs", "web", "d"], "db debug");
    check_completions(&sandbox, &["scale", "w"], "web=");
    check_completions(&sandbox, &["--profile", ""], "tools");
    check_completions(&sandbox, &["rest"], "restart restore");
    check_completions(&sandbox, &["ps", "--serv"], "--services");
    check_completions(&sandbox, &["host", "drain", "--dry"], "--dry-run");
    sandbox.write("other.yaml", "services: {api: {image: x}}");
    check_completions(&sandbox, &["-f", "other.yaml", "exec", ""], "api");
}

#[test]
fn errors_print_nothing() {
    let sandbox = Sandbox::with_file("services: [");
    check_completions(&sandbox, &["logs", "w"], "");
    let mut unknown = sandbox.command("-- muster logs");
    unknown.env("MUSTER_COMPLETE", "dash");
    check(&sandbox.end_of(unknown.spawn().unwrap()), 0, "", "");
}

#[test]
fn names_in_the_cluster_are_completed() {
    let cluster = Cluster::running_quietly(SHOP);
    let sandbox = &cluster.sandbox;
    check_completions(sandbox, &["host", "drain", ""], "alpha beta gamma");
    check_completions(sandbox, &["-p", ""], "shop");
    // The app runs services that the file no longer has.
    sandbox.write("compose.yaml", "services: {api: {image: x}}");
    check_completions(sandbox, &["exec", ""], "api db web");
    check_completions(sandbox, &["exec", "-p", "other", ""], "api");
}

#[test]
fn bash_completes_with_the_printed_script() {
    let sandbox = Sandbox::with_file(SHOP);
    let programs = sandbox.project().join("bin");
    std::fs::create_dir(&programs).unwrap();
    symlink(env!("CARGO_BIN_EXE_muster"), programs.join("muster")).unwrap();
    let path = format!("{}:/usr/bin:/bin", programs.display());
    let script = "source <(muster completion bash)
        COMP_WORDS=(muster logs w) COMP_CWORD=2 COMP_TYPE=9
        _clap_complete_muster muster w logs
        echo \"${COMPREPLY[@]}\"";
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).current_dir(sandbox.project()).env_clear().env("PATH", path);
    let output = bash.env("MUSTER_SOCKET", sandbox.socket()).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "web\n");
}

#[test]
fn man_pages_are_written_to_a_folder() {
    let sandbox = Sandbox::new();
    check(&sandbox.run("completion man man/man1"), 0, "", "");
    let folder = sandbox.project().join("man/man1");
    let page = std::fs::read_to_string(folder.join("muster-host-drain.1")).unwrap();
    assert!(page.contains("drain"), "{page}");
    assert!(folder.join("muster.1").exists());
    assert_eq!(sandbox.run("completion man").code, 2);
    assert_eq!(sandbox.run("completion bash folder").code, 2);
}

#[test]
fn closest_name_is_suggested() {
    let cluster = Cluster::running_quietly(SHOP);
    for (message, expected) in [
        ("up wbe", "  hint: did you mean `web`?"),
        ("ps wbe", "  hint: did you mean `web`?"),
        ("stop bd", "  hint: did you mean `db`?"),
        ("config --hash wbe", "  hint: did you mean `web`?"),
        ("host drain btea", "  hint: did you mean `beta`?"),
        ("lgos", "'logs'"),
        ("ps --servics", "  tip: a similar argument exists: '--services'"),
    ] {
        let output = cluster.run(message);
        assert!(
            output.code > 0 && output.stderr.contains(expected),
            "{message}: {}",
            output.stderr
        );
    }
}
