//! Runs commands on other machines with the `ssh` program, so that the user's configuration, keys and known hosts
//! apply.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::errors::CliError;

/// Seconds to wait for a machine to respond.
const CONNECT_TIMEOUT_SECONDS: u32 = 15;
/// How long a connection stays open if this program is killed.
const CONTROL_PERSIST: &str = "ControlPersist=2h";
/// File beside the control sockets with the messages of `ssh`.
const STDERR_FILE: &str = "stderr";

/// Folder with the control sockets of the SSH connections. Closes the connections when it is dropped.
///
/// Without a folder, each command opens its own connection.
#[derive(Debug)]
pub(crate) struct ControlSockets(Option<PathBuf>);

impl ControlSockets {
    /// Tries to create the folder, which only this user can enter.
    pub(crate) fn create() -> Self {
        // Its `ssh` has no `ControlMaster`.
        if cfg!(windows) {
            return Self(None);
        }
        // The path of a socket has at most 103 bytes on macOS, so the folder is not below TMPDIR.
        let mut mktemp = std::process::Command::new("mktemp");
        let output = mktemp.args(["-d", "/tmp/muster-ssh-XXXXXXXX"]).output();
        let output = output.ok().filter(|output| output.status.success());
        Self(output.map(|output| String::from_utf8_lossy(&output.stdout).trim_end().into()))
    }
}

impl Drop for ControlSockets {
    fn drop(&mut self) {
        let Some(folder) = &self.0 else { return };
        let sockets = fs::read_dir(folder).into_iter().flatten().flatten();
        for socket in sockets.filter(|entry| entry.file_name() != STDERR_FILE) {
            let mut exit = std::process::Command::new("ssh");
            exit.args(["-O", "exit", "-o"]).arg(control_path(&socket.path())).arg("any");
            // If this fails, the connection ends after `CONTROL_PERSIST`.
            _ = exit.stdout(Stdio::null()).stderr(Stdio::null()).status();
        }
        _ = fs::remove_dir_all(folder);
    }
}

/// A machine that the user can log in to.
#[derive(Debug)]
pub(crate) struct Machine {
    /// As the user named it.
    pub(crate) target: String,
    address: Address,
    identity: Option<PathBuf>,
    /// Value of `ControlPath`.
    socket: PathBuf,
    /// Whether commands need `sudo`.
    sudo: bool,
}

/// Arguments of `ssh` for a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Address {
    port: Option<String>,
    destination: String,
}

impl Address {
    /// Parses `[USER@]HOST[:PORT]`. An IPv6 address with a port needs brackets.
    fn parse(target: &str) -> Result<Self, CliError> {
        let (user, host) = match target.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, target),
        };
        let (host, port) = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((host, rest)) => (host, rest.strip_prefix(':')),
            None => match host.split_once(':') {
                Some((name, port)) if !port.contains(':') => (name, Some(port)),
                _ => (host, None),
            },
        };
        let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
        let is_bad = |text: &str| {
            text.is_empty() || text.starts_with('-') || text.contains(char::is_whitespace)
        };
        if is_bad(host) || user.is_some_and(is_bad) || port.is_some_and(|port| !is_port(port)) {
            return Err(CliError::user(format!("invalid machine `{target}`"))
                .hint("use something like `root@203.0.113.7`, or `admin@server:2222`"));
        }
        let destination = user.map_or_else(|| host.to_owned(), |user| format!("{user}@{host}"));
        Ok(Self { port: port.map(str::to_owned), destination })
    }

    /// Returns the arguments as a user types them.
    fn display_args(&self) -> String {
        let port = self.port.as_ref().map(|port| format!("-p {port} ")).unwrap_or_default();
        port + &self.destination
    }
}

impl Machine {
    /// Connects to a machine. On a terminal, `ssh` may ask for a password or whether the host's key is known.
    ///
    /// # Errors
    ///
    /// If it cannot be reached, refuses the user, or the user cannot become root.
    pub(crate) async fn connect(
        target: &str,
        identity: Option<&Path>,
        sockets: &ControlSockets,
    ) -> Result<Self, CliError> {
        let mut machine = Self {
            target: target.to_owned(),
            address: Address::parse(target)?,
            identity: identity.map(Path::to_owned),
            socket: sockets.0.as_ref().map_or_else(|| "none".into(), |folder| folder.join("%C")),
            sudo: false,
        };
        let login = machine.log_in(sockets).await.map_err(|error| spawn_error(&error))?;
        if !login.status.success() {
            let stderr = String::from_utf8_lossy(&login.stderr);
            let message = format!("cannot connect to `{target}`: {}", last_line(&stderr));
            return Err(CliError::user(message)
                .hint(format!("check that `ssh {}` works", machine.address.display_args())));
        }
        if machine.run("id -u").await?.trim() != "0" {
            machine.sudo = true;
            machine.run("true").await.map_err(|_| {
                CliError::user(format!(
                    "`{target}` does not let you become root without a password"
                ))
                .hint("connect as root, or allow `sudo` without a password for this user")
            })?;
        }
        Ok(machine)
    }

    /// Opens the shared connection, or only tries the login if there are no control sockets.
    async fn log_in(&self, sockets: &ControlSockets) -> io::Result<Output> {
        let Some(folder) = &sockets.0 else {
            return self.ssh(&[]).arg("true").stdin(Stdio::null()).output().await;
        };
        // Not a pipe, because the process in the background would keep it open.
        let path = folder.join(STDERR_FILE);
        let mut command = self.ssh(&["-fN", "-o", "ControlMaster=yes", "-o", CONTROL_PERSIST]);
        let status = command.stdout(Stdio::null()).stderr(File::create(&path)?).status().await?;
        Ok(Output { status, stdout: Vec::new(), stderr: fs::read(&path)? })
    }

    /// Runs a shell script as root and returns its output.
    ///
    /// # Errors
    ///
    /// If it fails.
    pub(crate) async fn run(&self, script: &str) -> Result<String, CliError> {
        self.run_with(script, &[]).await
    }

    /// Runs a shell script as root with this standard input.
    ///
    /// # Errors
    ///
    /// If it fails.
    pub(crate) async fn run_with(&self, script: &str, input: &[u8]) -> Result<String, CliError> {
        let mut command = self.ssh(&["-o", "ControlMaster=no"]);
        let sudo = if self.sudo { "sudo -n " } else { "" };
        command.arg(format!("{sudo}sh -c {}", shell_quote(script)));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().map_err(|error| spawn_error(&error))?;
        let mut stdin = child.stdin.take().expect("it is piped");
        let write = async move {
            stdin.write_all(input).await?;
            stdin.flush().await
        };
        // If the script stops reading, its own error says more than a broken pipe.
        let (_, output) = tokio::join!(write, child.wait_with_output());
        let Output { status, stdout, stderr } = output.map_err(|error| spawn_error(&error))?;
        if status.success() {
            return Ok(String::from_utf8_lossy(&stdout).into_owned());
        }
        let stderr_text = String::from_utf8_lossy(&stderr);
        let hint = stderr_text.lines().find_map(|line| line.trim().strip_prefix("hint: "));
        let error = CliError::cluster(format!("`{}`: {}", self.target, last_line(&stderr_text)));
        Err(error.hint_if(hint))
    }

    /// Returns the IP address that `ssh` connects to, or `None` if it uses a jump host or a proxy.
    pub(crate) async fn address(&self) -> Option<IpAddr> {
        let output = self.ssh(&["-G"]).output().await.ok()?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let value = |key| stdout.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        if value("proxyjump").or(value("proxycommand")).is_some_and(|value| value != "none") {
            return None;
        }
        let mut found = tokio::net::lookup_host((value("hostname")?, 22)).await.ok()?;
        found.next().map(|address| address.ip())
    }

    fn ssh(&self, options: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command.args(options).arg("-o").arg(control_path(&self.socket));
        if let Some(port) = &self.address.port {
            command.args(["-p", port]);
        }
        command.args(["-o", "ServerAliveInterval=5", "-o", "Compression=yes"]);
        command.arg("-o").arg(format!("ConnectTimeout={CONNECT_TIMEOUT_SECONDS}"));
        if !io::stdin().is_terminal() {
            command.args(["-o", "BatchMode=yes"]);
        }
        if let Some(identity) = &self.identity {
            command.arg("-i").arg(identity);
        }
        command.arg("--").arg(&self.address.destination);
        command
    }
}

/// Returns the option that selects a control socket.
fn control_path(socket: &Path) -> OsString {
    let mut option = OsString::from("ControlPath=");
    option.push(socket);
    option
}

fn spawn_error(error: &io::Error) -> CliError {
    CliError::user(format!("cannot run `ssh`: {error}"))
        .hint("install it; the package is called `openssh-client` on Debian and Ubuntu")
}

/// Returns the line that most likely contains the reason: an error message of muster, or else the last line.
fn last_line(stderr: &str) -> &str {
    let lines = || stderr.lines().map(str::trim).filter(|line| !line.is_empty());
    let error = lines().find_map(|line| line.strip_prefix("error: "));
    error.or_else(|| lines().next_back()).unwrap_or("no error message")
}

/// Quotes a text for a shell.
pub(crate) fn shell_quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_parses_like_ssh_with_an_optional_port() {
        let check = |target: &str, port: Option<&str>, destination: &str| {
            let expected =
                Address { port: port.map(str::to_owned), destination: destination.to_owned() };
            assert_eq!(Address::parse(target), Ok(expected));
        };
        check("pi", None, "pi");
        check("root@203.0.113.7", None, "root@203.0.113.7");
        check("root@203.0.113.7:2222", Some("2222"), "root@203.0.113.7");
        check("root@2001:db8::7", None, "root@2001:db8::7");
        check("root@[2001:db8::7]:22", Some("22"), "root@2001:db8::7");
        for target in ["", "-oProxyCommand=x", "root@", "@pi", "root@-x", "pi:0", "pi:ssh", "a b"] {
            assert!(Address::parse(target).is_err(), "{target}");
        }
    }

    #[test]
    fn last_line_prefers_a_muster_error() {
        let stderr = "warning: old\nerror: no agent is running\n  hint: start one\n";
        assert_eq!(last_line(stderr), "no agent is running");
        let stderr = "Warning: added\nPermission denied (publickey).\n\n";
        assert_eq!(last_line(stderr), "Permission denied (publickey).");
    }
}
