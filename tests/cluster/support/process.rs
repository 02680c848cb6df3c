//! Runs programs on the machine, with a clean environment and a timeout.

use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::skip;

/// Longer than any single command may take, image builds and transfers included.
const TIMEOUT_SECONDS: &str = "240";

/// Exit code of `timeout` if it had to stop its command.
const TIMED_OUT: i32 = 124;

/// The variables that commands inherit. A proxy or a `COMPOSE_FILE` of whoever runs the tests must not apply.
const INHERITED_ENV: [&str; 6] =
    ["PATH", "HOME", "TMPDIR", "MUSTER_LAB_DIR", "MUSTER_IMAGE_CACHE", "MUSTER_ENGINE_CACHE"];

/// How a command ended and what it wrote.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CommandOutput {
    /// Returns the trimmed standard output of a command that must succeed.
    #[track_caller]
    pub(crate) fn success(self) -> String {
        assert_eq!(self.code, 0, "stdout:\n{}\nstderr:\n{}", self.stdout, self.stderr);
        self.stdout.trim_end().to_owned()
    }

    /// Parses the standard output of a command that must succeed.
    #[track_caller]
    pub(crate) fn json<T: serde::de::DeserializeOwned>(self) -> T {
        let text = self.success();
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    /// Asserts the exit code, and that standard error contains `message`.
    #[track_caller]
    pub(crate) fn assert_exit(&self, code: i32, message: &str) {
        assert!(self.code == code && self.stderr.contains(message), "{self:?}");
    }
}

pub(crate) fn repository_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns a command without a timeout for the lab with this name.
pub(super) fn in_lab(lab: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    let inherited =
        std::env::vars_os().filter(|(name, _)| INHERITED_ENV.iter().any(|it| name == it));
    command.env_clear().envs(inherited).env("MUSTER_LAB_NAME", lab).env("NO_COLOR", "1");
    command.stdin(Stdio::null());
    command
}

/// Like [`in_lab`], with a timeout.
pub(super) fn with_timeout(lab: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = in_lab(lab, "timeout");
    command.args(["--kill-after=5", TIMEOUT_SECONDS]).arg(program);
    command
}

#[track_caller]
pub(super) fn run(command: &mut Command) -> CommandOutput {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let by_signal = || 128 + output.status.signal().expect("it has no exit code");
    let code = output.status.code().unwrap_or_else(by_signal);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let result = CommandOutput { code, stdout: text(&output.stdout), stderr: text(&output.stderr) };
    assert!(code != TIMED_OUT, "timed out: {command:?}\n{result:?}");
    result
}

/// Returns the path of a program from conda-forge, such as `rclone=1.73.3`. Skips the test if it is not available.
#[track_caller]
pub(crate) fn fetch(package: &str) -> Option<String> {
    let folder = run(Command::new(repository_file("tests/lab/fetch.sh")).arg(package)).success();
    if folder.is_empty() {
        skip(&format!("{package} is missing; install micromamba, which fetches it"));
        return None;
    }
    let (program, _) = package.split_once('=').expect("it has a version");
    Some(format!("{folder}/{program}"))
}

/// Returns the path of a released version of muster. The first call builds it, which takes minutes.
#[track_caller]
pub(crate) fn released(commit: &str) -> String {
    let script = repository_file("tests/compat/released.sh");
    run(Command::new(script).args(["program", commit])).success()
}
