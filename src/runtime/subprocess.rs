//! Runs a program of the user with text on its standard input, a timeout and limited output, then kills all remaining
//! processes of its process group. Uses no shell.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

/// Maximum size of the program's output and of its error output, in bytes.
const OUTPUT_MAX: u64 = 64 * 1024;

/// Result of a program.
#[derive(Debug)]
pub struct ProgramOutput {
    /// Its exit code; `None` if it was killed by a signal.
    pub code: Option<i32>,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// Its error output.
    pub stderr: Vec<u8>,
}

/// Checks whether the agent may run a program.
///
/// # Errors
///
/// If it does not exist, is not executable, or could be modified by a user other than root.
#[cfg(unix)]
pub fn check_executable(program: &str) -> Result<(), String> {
    let found = std::fs::metadata(program);
    let found = found.map_err(|error| format!("cannot use `{program}` here: {error}"))?;
    let muster_os::Stat { mode, uid: owner, .. } = muster_os::Stat::of(&found);
    if !found.is_file() || mode & 0o111 == 0 {
        return Err(format!("`{program}` is not an executable file"));
    }
    if owner != 0 && owner != rustix::process::geteuid().as_raw() {
        return Err(format!("`{program}` is not owned by root"));
    }
    if mode & 0o022 != 0 {
        return Err(format!("`{program}` is writable by users other than its owner"));
    }
    Ok(())
}

/// A value to remove from output; empty if there is none.
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    /// Returns the output without the secret. Applied before the output is truncated or logged.
    pub fn redact(&self, ended: ProgramOutput) -> ProgramOutput {
        if self.0.is_empty() {
            return ended;
        }
        let clean =
            |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(&self.0, "***").into_bytes();
        ProgramOutput {
            code: ended.code,
            stdout: clean(&ended.stdout),
            stderr: clean(&ended.stderr),
        }
    }
}

/// Kills a process group when dropped. A program that should continue has to start a session of its own.
struct ProcessGroup(Option<u32>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group_id) = self.0 {
            muster_os::kill_group(group_id);
        }
    }
}

/// Runs the program.
///
/// # Errors
///
/// An error message if it cannot be started, times out or writes too much. It may already have had effects.
pub async fn call(
    program: &str,
    arguments: &[&str],
    input: &str,
    limit: Duration,
) -> Result<ProgramOutput, String> {
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/");
    run(command, program, input, limit).await
}

/// Runs a prepared command. `program` names it in errors.
///
/// # Errors
///
/// See [`call`].
pub async fn run(
    mut command: Command,
    program: &str,
    input: &str,
    limit: Duration,
) -> Result<ProgramOutput, String> {
    muster_os::set_own_group(command.as_std_mut());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run `{program}`: {error}"))?;
    let group = ProcessGroup(child.id());
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let feed = async move {
        if let Some(mut stdin) = stdin {
            // A program that exits before reading all input explains the reason in its output.
            stdin.write_all(input.as_bytes()).await.ok();
        }
    };
    let read = async { tokio::join!(feed, read(stdout), read(stderr), child.wait()) };
    let Ok(((), stdout, stderr, status)) = tokio::time::timeout(limit, read).await else {
        return Err(format!("no response from `{program}` within {} s", limit.as_secs()));
    };
    drop(group);
    let status = status.map_err(|error| format!("cannot wait for `{program}` to exit: {error}"))?;
    if stdout.len() as u64 > OUTPUT_MAX {
        return Err(format!("the output of `{program}` exceeds {OUTPUT_MAX} bytes"));
    }
    Ok(ProgramOutput { code: status.code(), stdout, stderr })
}

/// Reads up to one byte more than the limit.
async fn read(pipe: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        // After an error, use what was read. Closing the pipe then stops the writers.
        pipe.take(OUTPUT_MAX + 1).read_to_end(&mut bytes).await.ok();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::time::Instant;

    use super::*;

    /// Creates a script owned by the current user.
    fn script(folder: &tempfile::TempDir, text: &str) -> String {
        let path = folder.path().join("provider");
        fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path.display().to_string()
    }

    async fn run(text: &str, input: &str, limit: Duration) -> Result<ProgramOutput, String> {
        let folder = tempfile::tempdir().unwrap();
        let program = script(&folder, text);
        check_executable(&program).unwrap();
        call(&program, &["a b", "c"], input, limit).await
    }

    const LONG_TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn program_receives_arguments_and_stdin() {
        let output =
            run("cat; echo $#$1 >&2; exit 3", "what is asked", LONG_TIMEOUT).await.unwrap();
        assert_eq!(output.code, Some(3));
        assert_eq!(output.stdout, b"what is asked");
        assert_eq!(output.stderr, b"2a b\n");
    }

    #[tokio::test]
    async fn timeout_kills_the_process_group() {
        let folder = tempfile::tempdir().unwrap();
        let pid = folder.path().join("pid");
        let text = format!("sleep 1000 & echo $! > {}; wait", pid.display());
        let error = run(&text, "", Duration::from_secs(2)).await.unwrap_err();
        assert!(error.ends_with("provider` within 2 s"), "{error}");
        let child = fs::read_to_string(&pid).unwrap();
        let stat = format!("/proc/{}/stat", child.trim());
        let start = Instant::now();
        let is_over = || fs::read_to_string(&stat).is_ok_and(|stat| stat.contains(") Z"));
        while Path::new(&stat).exists() && !is_over() {
            assert!(start.elapsed() < LONG_TIMEOUT, "`sleep` goes on");
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn oversized_output_is_rejected() {
        let error = run("yes", "", LONG_TIMEOUT).await.unwrap_err();
        assert!(error.contains("exceeds 65536 bytes"), "{error}");
    }

    #[test]
    fn program_writable_by_others_is_not_run() {
        let folder = tempfile::tempdir().unwrap();
        let program = script(&folder, "true");
        for (mode, message) in
            [(0o777, "is writable by users other than"), (0o644, "is not an executable file")]
        {
            fs::set_permissions(&program, fs::Permissions::from_mode(mode)).unwrap();
            assert!(check_executable(&program).unwrap_err().contains(message), "{mode:o}");
        }
        assert!(
            check_executable("/nowhere/provider")
                .unwrap_err()
                .contains("cannot use `/nowhere/provider` here")
        );
        assert!(check_executable("/tmp").unwrap_err().contains("is not an executable file"));
    }

    #[test]
    fn token_is_redacted() {
        let secret = Secret("hidden".to_owned());
        let stderr = b"+ join hidden --name x".to_vec();
        let output = ProgramOutput { code: Some(1), stdout: b"\"hidden\"".to_vec(), stderr };
        let output = secret.redact(output);
        assert_eq!(output.stdout, b"\"***\"");
        assert_eq!(output.stderr, b"+ join *** --name x");
    }
}
