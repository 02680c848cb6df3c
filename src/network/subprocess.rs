//! Runs external programs (`nft`, `iptables`, `modprobe`) with an argument vector and a timeout. Never uses a shell.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::NetworkError;

/// Timeout. Applying a large table takes `nft` a few hundred milliseconds, and `iptables` may wait for its lock for as
/// many seconds as `-w` allows.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the output of a running program is left in its pipe. `nft list` writes each word separately, and would wake
/// this process for each of them.
const READ_DELAY: Duration = Duration::from_millis(100);
/// Maximum length of a program's error message in characters.
const DETAIL_MAX: usize = 600;
/// Folders to search in addition to `PATH`, which some service managers shorten.
const SYSTEM_FOLDERS: [&str; 4] = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];

pub(super) fn is_installed(program: &str) -> bool {
    find(program).is_some()
}

/// Returns the path of a program.
pub(super) fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain(SYSTEM_FOLDERS.iter().map(PathBuf::from));
    folders.map(|folder| folder.join(program)).find(|file| is_executable(file))
}

fn is_executable(file: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

/// Runs the program with `input` on its standard input and returns its standard output.
pub(super) async fn run(
    program: &'static str,
    arguments: &[&str],
    input: Option<&str>,
) -> Result<String, NetworkError> {
    let failed = |detail: String| NetworkError::Program { program, detail };
    let file = find(program).ok_or(NetworkError::Missing { program })?;
    let (reader, writer) = std::io::pipe().map_err(|error| failed(error.to_string()))?;
    let mut child = Command::new(file)
        .args(arguments)
        // Some messages are compared with English text.
        .env("LC_ALL", "C")
        .stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(writer)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    let stdin = child.stdin.take();
    let feed = async {
        if let (Some(mut stdin), Some(input)) = (stdin, input) {
            // A program that exits before reading all input explains the reason on standard error.
            stdin.write_all(input.as_bytes()).await.ok();
        }
    };
    let (exited, mut stdout) = (Notify::new(), Vec::new());
    let wait = async {
        let output = tokio::join!(feed, child.wait_with_output()).1;
        exited.notify_one();
        output
    };
    let read = async {
        _ = timeout(READ_DELAY, exited.notified()).await;
        pipe::Receiver::from_owned_fd(reader.into())?.read_to_end(&mut stdout).await
    };
    let (output, _) = match timeout(COMMAND_TIMEOUT, async { tokio::try_join!(wait, read) }).await {
        Ok(output) => output.map_err(|error| failed(error.to_string()))?,
        Err(_) => return Err(failed(format!("timed out after {} s", COMMAND_TIMEOUT.as_secs()))),
    };
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let detail: String = stderr.trim().replace('\n', " ").chars().take(DETAIL_MAX).collect();
    Err(failed(if detail.is_empty() { output.status.to_string() } else { detail }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_is_complete_whether_or_not_it_fits_the_pipe() {
        for length in [0, 10, 1 << 20] {
            let text = "x".repeat(length);
            assert!(run("cat", &[], Some(&text)).await.unwrap() == text, "{length} bytes");
        }
    }
}
