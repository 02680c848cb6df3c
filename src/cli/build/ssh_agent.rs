//! Provides a private key to a build through a temporary SSH agent, so that the key never leaves this machine.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::errors::CliError;

/// An SSH agent with one key. Dropping it stops the agent.
pub(super) struct SshAgent {
    _agent: Child,
    socket: PathBuf,
}

impl SshAgent {
    /// Starts the agent. `ssh-add` prompts for the passphrase if the key has one.
    ///
    /// # Errors
    ///
    /// If OpenSSH is not installed, or the key is invalid.
    pub(super) async fn serve(key: &Path) -> Result<Self, CliError> {
        if !key.exists() {
            return Err(CliError::user(format!("the SSH key `{}` does not exist", key.display())));
        }
        let failed = |program: &str, error: std::io::Error| {
            CliError::user(format!("cannot run `{program}`: {error}"))
                .hint("install OpenSSH, or use the socket of an agent instead of a key")
        };
        // `ssh-agent` chooses a socket path that only this user can access, and prints it.
        let mut agent = Command::new("ssh-agent")
            .args(["-D", "-s"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| failed("ssh-agent", error))?;
        let output = agent.stdout.take().expect("it is piped");
        let mut line = String::new();
        let read = BufReader::new(output).read_line(&mut line).await;
        read.map_err(|error| failed("ssh-agent", error))?;
        let socket = parse_socket(&line).ok_or_else(|| {
            CliError::user(format!(
                "cannot find the socket in the output of `ssh-agent`: {}",
                line.trim()
            ))
        })?;
        let added = Command::new("ssh-add")
            .arg("-q")
            .arg(key)
            .env("SSH_AUTH_SOCK", &socket)
            .stdout(Stdio::null())
            .status()
            .await
            .map_err(|error| failed("ssh-add", error))?;
        if !added.success() {
            let message = format!("`ssh-add` rejected the SSH key `{}`", key.display());
            return Err(CliError::user(message).hint("check its permissions and passphrase"));
        }
        Ok(Self { _agent: agent, socket })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.socket.clone()
    }
}

/// Returns the path in `SSH_AUTH_SOCK=…; export SSH_AUTH_SOCK;`.
fn parse_socket(line: &str) -> Option<PathBuf> {
    let path = line.strip_prefix("SSH_AUTH_SOCK=")?.split(';').next()?;
    Some(PathBuf::from(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_is_parsed_from_ssh_agent_output() {
        let line = "SSH_AUTH_SOCK=/tmp/ssh-a/agent.1; export SSH_AUTH_SOCK;\n";
        assert_eq!(parse_socket(line), Some("/tmp/ssh-a/agent.1".into()));
        assert_eq!(parse_socket("error"), None);
    }
}
