//! Interactive sessions against a fake agent: pipes, a terminal (from `script`), and restoring the terminal.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use muster::api::{ApiError, LogLine};
use muster::model::Attended;

use crate::fixtures::log_line;
use crate::harness::{Cluster, check, wait_until};

const SHOP: &str = "\
services:
  web: {image: \"nginx:1.27\", deploy: {replicas: 2}}
  broken: {image: \"nginx:1.27\"}
";

/// Runs a command with this input on stdin.
fn with_input(cluster: &Cluster, args: &str, input: &[u8]) -> Output {
    let mut child = cluster.sandbox.command(args).stdin(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_vec();
    // If the command exits before reading everything, only its output is checked.
    let writer = std::thread::spawn(move || stdin.write_all(&input));
    let output = child.wait_with_output().unwrap();
    let _ = writer.join().unwrap();
    output
}

#[test]
fn exec_separates_streams_and_forwards_the_exit_code() {
    let cluster = Cluster::running_quietly(SHOP);
    check(&cluster.run("exec web both"), 3, "out\n", "err\n");
    check(&cluster.run("exec web true"), 0, "", "");
    check(&cluster.run("exec web exit 127"), 127, "", "");
    check(&cluster.run("exec web exit 512"), 1, "", "");
    let args = "exec -T -e A=1 -e B=x=y -u 5:6 -w /srv --privileged --index 2 web ls -l --all";
    check(&cluster.run(args), 0, "", "");
    let last = cluster.agent.state().executed.last().cloned().unwrap();
    assert_eq!(last.hook.command, ["ls", "-l", "--all"]);
    assert_eq!(
        (last.hook.environment["A"].as_str(), last.hook.environment["B"].as_str()),
        ("1", "x=y")
    );
    assert_eq!(last.hook.user.as_deref(), Some("5:6"));
    assert_eq!(last.hook.working_dir.as_deref(), Some("/srv"));
    assert!(last.hook.privileged && !last.detach);
    assert_eq!((last.index, last.terminal), (Some(2), None));
    check(&cluster.run("exec -d web exit 3"), 0, "", "");
    assert!(cluster.agent.state().executed.last().unwrap().detach);
}

#[test]
fn stdin_is_forwarded_unchanged_until_eof() {
    let cluster = Cluster::running_quietly(SHOP);
    let bytes: Vec<u8> = (0..3 << 20).map(|at: usize| (at ^ (at >> 11)) as u8).collect();
    let output = with_input(&cluster, "exec web cat", &bytes);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.stdout == bytes, "{} bytes came back", output.stdout.len());
    // Users pass these flags out of habit, and Docker Compose accepts them.
    let output = with_input(&cluster, "exec -it web cat", b"habit");
    assert_eq!(output.stdout, b"habit");
    let output = with_input(&cluster, "exec --interactive=false web cat", b"not read");
    assert_eq!((output.status.code(), output.stdout), (Some(0), Vec::new()));
}

#[test]
fn exec_errors_are_one_sentence() {
    let cluster = Cluster::running_quietly(SHOP);
    check(&cluster.run("exec nothing ls"), 1, "", "error: app `shop` has no service `nothing`\n");
    let message = "\
error: no replica of `broken` is running: it has failed
  hint: run `muster ps broken` to see their state
";
    check(&cluster.run("exec broken ls"), 1, "", message);
    assert_eq!(cluster.run("exec web").code, 2);
    assert_eq!(cluster.run("exec").code, 2);
    assert_eq!(cluster.run("exec --index x web ls").code, 2);
    let message = "error: the connection closed before the program exited\n";
    check(&cluster.run("exec web broken"), 3, "half", message);
    cluster.agent.state().next_error = Some(ApiError::cluster("host `beta` does not answer"));
    check(&cluster.run("exec web ls"), 3, "", "error: host `beta` does not answer\n");
    let long = format!("exec web {}", "x".repeat(50 * 1024));
    let message = "\
error: the command and its environment variables exceed 48 KiB
  hint: pass large data through standard input
";
    check(&cluster.run(&long), 1, "", message);
}

fn written(index: u32, text: &str, stderr: bool) -> Result<LogLine, ApiError> {
    log_line("web-run", index, "beta", text).map(|line| LogLine { stderr, ..line })
}

#[test]
fn run_attaches_from_the_first_byte() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.agent.state().logs = vec![written(1, "first", false), written(1, "bad", true)];
    let output = with_input(&cluster, "run web cat", b"second\n");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(output.stdout, b"first\nsecond\n");
    assert_eq!(output.stderr, b"bad\n");
    assert_eq!(cluster.agent.state().attached[0].run, 1);
    check(&cluster.run("run -T web exit 4"), 4, "", "");
    check(&cluster.run("run -d web exit 4"), 0, "web-run/3\n", "");
    check(&cluster.run("run --interactive=false web exit 4"), 4, "", "");
    let started: Vec<_> = cluster.agent.state().started.iter().map(|run| run.attended).collect();
    assert_eq!(started, [Some(Attended::Pipes), Some(Attended::Pipes), None, None]);
    assert_eq!(cluster.agent.state().attached.len(), 2);
}

#[test]
fn run_prints_all_output_if_it_cannot_attach() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.agent.state().unattended = true;
    cluster.agent.state().logs = vec![written(1, "first", false)];
    let warning = "\
warning: run 1 of `web-run` no longer accepts a terminal; its input is not forwarded
";
    check(&cluster.run("run web exit 3"), 3, "first\n", warning);
}

/// Runs `line` in a terminal of 100 columns and 30 rows, and records the screen output in a file.
pub(crate) struct Terminal {
    script: std::process::Child,
    pub(crate) stdin: std::process::ChildStdin,
    folder: PathBuf,
}

impl Terminal {
    pub(crate) fn run(cluster: &Cluster, line: &str) -> Self {
        let folder = cluster.sandbox.project();
        let inner = cluster.sandbox.command("");
        let muster = inner.get_program().to_str().unwrap().to_owned();
        let line = line.replace("MUSTER", &muster);
        let line =
            format!("stty cols 100 rows 30; tty > tty; {line}; echo code $?; stty -a; echo al''l");
        let mut command = Command::new("script");
        command
            .args(["--quiet", "--flush", "--command", &line, "shown"])
            .current_dir(&folder)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        for (name, value) in inner.get_envs() {
            command.envs(value.map(|value| (name, value)));
        }
        let mut script = command.spawn().unwrap();
        let stdin = script.stdin.take().unwrap();
        Self { script, stdin, folder }
    }

    pub(crate) fn screen(&self) -> String {
        // The file may not exist yet.
        let text = std::fs::read(self.folder.join("shown")).unwrap_or_default();
        String::from_utf8_lossy(&text).into_owned()
    }

    #[track_caller]
    pub(crate) fn await_screen(&self, needle: &str) {
        wait_until(needle, || self.screen().contains(needle));
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.folder.join(file)).unwrap().trim().to_owned()
    }

    /// Closes the terminal, even if a program is still running.
    pub(crate) fn close(mut self) {
        self.script.kill().unwrap();
        self.script.wait().unwrap();
    }

    /// Waits for the command to exit, and asserts that the terminal was restored.
    #[track_caller]
    pub(crate) fn expect_exit(mut self, code: u8) {
        self.await_screen(&format!("code {code}"));
        // Avoid matching the first line, which echoes the command.
        self.await_screen("all\r\n");
        let shown = self.screen();
        let modes = shown.rsplit("code ").next().unwrap();
        for mode in ["icanon", "isig", "echo", "opost", "icrnl"] {
            let is_set = modes.split_whitespace().any(|word| word.trim_end_matches(';') == mode);
            assert!(is_set, "`{mode}` was not put back: {modes}");
        }
        drop(self.stdin);
        self.script.wait().unwrap();
    }
}

#[test]
fn terminal_size_is_forwarded_and_mode_restored() {
    let cluster = Cluster::running_quietly(SHOP);
    let mut terminal = Terminal::run(&cluster, "MUSTER exec web size");
    terminal.await_screen("30x100");
    let tty = terminal.read("tty");
    let resized = Command::new("stty").args(["-F", &tty, "cols", "132", "rows", "43"]).status();
    assert!(resized.unwrap().success());
    terminal.await_screen("43x132");
    // These keys are forwarded like any others, and do not end this command.
    terminal.stdin.write_all(b"\x03\x1a").unwrap();
    terminal.stdin.write_all(b"q").unwrap();
    terminal.expect_exit(5);
    let requested = cluster.agent.state().executed[0].terminal.unwrap();
    assert_eq!((requested.columns, requested.rows), (100, 30));
}

#[test]
fn terminal_is_restored_when_the_command_is_terminated() {
    for (signal, code) in [("TERM", 130), ("HUP", 130), ("INT", 130)] {
        let cluster = Cluster::running_quietly(SHOP);
        let line = "sh -c 'echo $$ > pid; exec MUSTER run web size'";
        let terminal = Terminal::run(&cluster, line);
        terminal.await_screen("30x100");
        let pid = terminal.read("pid");
        assert!(Command::new("kill").args(["-s", signal, &pid]).status().unwrap().success());
        terminal.expect_exit(code);
        assert_eq!(cluster.agent.state().started[0].attended, Some(Attended::Terminal));
    }
}

#[test]
fn terminal_is_restored_when_the_agent_disconnects() {
    let cluster = Cluster::running_quietly(SHOP);
    let terminal = Terminal::run(&cluster, "MUSTER exec web size");
    terminal.await_screen("30x100");
    cluster.stop();
    terminal.await_screen("the agent is stopping");
    terminal.expect_exit(3);
}
