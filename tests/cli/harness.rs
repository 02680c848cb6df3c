//! A folder with a Compose file, a fake agent, and a way to run the binary and look at the result.

use std::ops::Deref;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use muster::api::fake::FakeBackend;
use muster::api::server::Listener;
use muster::supervisor::Supervisor;
use tokio::runtime::Runtime;

/// A generous timeout that only ends hung tests.
const DEADLINE: Duration = Duration::from_secs(60);

/// Environment variable that is set in the process inside the namespaces.
const INSIDE: &str = "MUSTER_TEST_INSIDE";

/// A command's exit code and output.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Ended {
    /// Asserts the exit code, and that standard error contains `message`.
    #[track_caller]
    pub(crate) fn assert_exit(&self, code: i32, message: &str) {
        assert!(self.code == code && self.stderr.contains(message), "{self:?}");
    }
}

/// A folder to run in.
#[derive(Debug)]
pub(crate) struct Sandbox {
    folder: tempfile::TempDir,
    variables: Vec<(String, String)>,
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("shop")).unwrap();
        Self { folder, variables: Vec::new() }
    }

    /// A sandbox with this Compose file.
    pub(crate) fn with_file(text: &str) -> Self {
        let sandbox = Self::new();
        sandbox.write("compose.yaml", text);
        sandbox
    }

    /// Sets an environment variable for later commands.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// The working directory of commands, which also names the project.
    pub(crate) fn project(&self) -> PathBuf {
        self.folder.path().join("shop")
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.path().join("muster.sock")
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        let path = self.project().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    pub(crate) fn command(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster"));
        command
            .args(args.split_whitespace())
            .current_dir(self.project())
            .env_clear()
            .env("HOME", self.folder.path())
            .env("TMPDIR", self.folder.path())
            .env("MUSTER_SOCKET", self.socket())
            .env("MUSTER_DATA_DIR", self.folder.path().join("data"))
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Returns a command that runs as root in its own namespaces, which isolates its network changes. All its child
    /// processes are killed when it exits.
    pub(crate) fn isolated(&self, args: &str) -> Command {
        let options = ["--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"];
        self.run_by("unshare", &options, args)
    }

    /// A command that another program starts.
    pub(crate) fn run_by(&self, program: &str, options: &[&str], args: &str) -> Command {
        let inner = self.command(args);
        let mut command = Command::new(program);
        command
            .args(options)
            .arg(inner.get_program())
            .args(inner.get_args())
            .current_dir(self.project())
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        for (name, value) in inner.get_envs() {
            command.envs(value.map(|value| (name, value)));
        }
        command
    }

    /// Runs a command to its end. Paths of this sandbox become `[DIR]`, times `[TIME]`, ids of
    /// Revisions `[ID]`.
    pub(crate) fn run(&self, args: &str) -> Ended {
        let child = self.command(args).spawn().unwrap();
        self.end_of(child)
    }

    /// Runs a command that must exit with `code`.
    #[track_caller]
    pub(crate) fn exits(&self, line: &str, code: i32) -> Ended {
        let output = self.run(line);
        assert_eq!(output.code, code, "{line}\n{}\n{}", output.stdout, output.stderr);
        output
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub(crate) fn succeeds(&self, line: &str) -> Ended {
        self.exits(line, 0)
    }

    /// Runs a command that must fail as a user error, with this message and a hint.
    #[track_caller]
    pub(crate) fn refuses(&self, line: &str, message: &str) {
        let stderr = self.exits(line, 1).stderr;
        assert!(stderr.contains(message) && stderr.contains("hint: "), "{stderr}");
    }

    /// Runs a command and parses its JSON output.
    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> serde_json::Value {
        serde_json::from_str(&self.succeeds(line).stdout).expect("it is JSON")
    }

    /// Waits for a command.
    pub(crate) fn end_of(&self, child: Child) -> Ended {
        let pid = child.id();
        let start = Instant::now();
        let watch = std::thread::spawn(move || child.wait_with_output().unwrap());
        while !watch.is_finished() {
            assert!(start.elapsed() < DEADLINE, "process {pid} does not end");
            std::thread::park_timeout(Duration::from_millis(2));
        }
        let output = watch.join().unwrap();
        Ended {
            code: output.status.code().expect("it ended by itself"),
            stdout: self.normal(&output.stdout),
            stderr: self.normal(&output.stderr),
        }
    }

    fn normal(&self, bytes: &[u8]) -> String {
        let text = String::from_utf8(bytes.to_vec()).expect("the output is text");
        let text = text.replace(self.folder.path().to_str().unwrap(), "[DIR]");
        let lines: Vec<String> = text.split('\n').map(normal_line).collect();
        lines.join("\n")
    }
}

fn normal_line(line: &str) -> String {
    let args = line.split(' ').collect::<Vec<_>>();
    let mut normal: Vec<String> = Vec::new();
    for (index, word) in args.iter().enumerate() {
        let bare = word.trim_matches(|c: char| !c.is_ascii_alphanumeric());
        let is_time = args.get(index + 1) == Some(&"s")
            && word.chars().all(|c| c.is_ascii_digit() || c == '.')
            && word.contains('.');
        let is_id = bare.len() >= 12 && bare.chars().all(|c| c.is_ascii_hexdigit());
        if is_time {
            normal.push("[TIME]".to_owned());
        } else if is_id {
            normal.push(word.replace(bare, "[ID]"));
        } else {
            normal.push((*word).to_owned());
        }
    }
    normal.join(" ")
}

/// A sandbox whose socket a fake agent answers on.
pub(crate) struct Cluster {
    pub(crate) sandbox: Sandbox,
    pub(crate) agent: Arc<FakeBackend>,
    supervisor: Supervisor,
    runtime: Runtime,
}

impl Cluster {
    pub(crate) fn new(file: &str) -> Self {
        let sandbox = Sandbox::with_file(file);
        let agent = Arc::new(FakeBackend::new());
        let supervisor = Supervisor::new();
        let runtime = Runtime::new().unwrap();
        runtime.block_on(async {
            let listener = Listener::bind(&sandbox.socket()).await.unwrap();
            listener.serve(agent.clone(), &supervisor);
        });
        Self { sandbox, agent, supervisor, runtime }
    }

    /// A cluster with the app of this file up.
    #[track_caller]
    pub(crate) fn running(file: &str) -> Self {
        let cluster = Self::new(file);
        cluster.succeeds("up");
        cluster
    }

    /// Stops the agent.
    pub(crate) fn stop(&self) {
        self.runtime.block_on(self.supervisor.stop());
    }
}

impl Deref for Cluster {
    type Target = Sandbox;

    fn deref(&self) -> &Sandbox {
        &self.sandbox
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs `body` as root in new namespaces, in a separate process that runs only this test.
pub(crate) fn isolated(body: impl FnOnce()) {
    inside(std::thread::current().name().expect("the thread is named after its test"), body);
}

/// Like [`isolated`], for the test with this name.
pub(crate) fn inside(name: &str, body: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        let up = Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap();
        assert!(up.success());
        return body();
    }
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .env(INSIDE, "1")
        .output()
        .unwrap();
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && out.contains("1 passed"), "{out}\n{err}");
}

/// Waits until a condition holds.
#[track_caller]
pub(crate) fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < DEADLINE, "{what} did not come");
        std::thread::park_timeout(Duration::from_millis(2));
    }
}

/// Checks a whole command: exit code, standard output, standard error.
#[track_caller]
pub(crate) fn check(output: &Ended, code: i32, stdout: &str, stderr: &str) {
    let expected = Ended { code, stdout: stdout.to_owned(), stderr: stderr.to_owned() };
    assert_eq!(
        *output, expected,
        "\n--- code {} stdout ---\n{}--- stderr ---\n{}",
        output.code, output.stdout, output.stderr
    );
}
