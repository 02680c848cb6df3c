//! Runs the setup steps on a machine and reports the current one.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::facts::BINARY_PATH;
use super::ssh::{Machine, shell_quote};
use super::steps::{Binary, Step};
use crate::errors::CliError;
use crate::ui::progress_line::ProgressLine;
use muster_api::Status;
use muster_model::sha256_hex;

/// Writes standard input to `$path` if it is a binary that runs there.
const COPY_SCRIPT: &str = r#"
new=$(mktemp "$(dirname "$path")/.muster.XXXXXX")
trap 'rm -f "$new"' EXIT
cat >"$new" && chmod 755 "$new" || exit
said=$("$new" version 2>&1) || {
  echo "error: muster does not run there: $(echo "$said" | tail -n 1)" >&2
  echo "hint: use --program with a build for an older C library, such as one of \`make package\`" >&2
  exit 1
}
mv "$new" "$path"
"#;

/// Length of the ELF header up to and including the processor type.
const ELF_HEADER_LEN: usize = 20;

/// Reads the binary to install, by default this one.
///
/// # Errors
///
/// If it cannot be read, or is not a binary for Linux.
pub(crate) fn read_binary(chosen: Option<&Path>) -> Result<(PathBuf, Binary), CliError> {
    let path = match chosen {
        Some(path) => path.to_owned(),
        None => std::env::current_exe()
            .map_err(|error| CliError::cluster(format!("cannot find this binary: {error}")))?,
    };
    let bytes = std::fs::read(&path)
        .map_err(|error| CliError::user(format!("cannot read `{}`: {error}", path.display())))?;
    let arch = elf_arch(&bytes).ok_or_else(|| {
        CliError::user(format!("`{}` is not a Linux binary for x86_64 or aarch64", path.display()))
            .hint("use the file `muster` that `cargo build --release` creates")
    })?;
    Ok((path, Binary { hash: sha256_hex(&bytes), arch }))
}

/// Returns the processor of a binary as `uname -m` names it, see elf(5).
fn elf_arch(program: &[u8]) -> Option<&'static str> {
    let header = program.get(..ELF_HEADER_LEN).filter(|header| header.starts_with(b"\x7fELF"))?;
    match [header[18], header[19]] {
        [62, 0] => Some("x86_64"),
        [183, 0] => Some("aarch64"),
        _ => None,
    }
}

/// Options for `init` and `join`.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostOptions {
    pub(crate) name: Option<String>,
    pub(crate) labels: Vec<(String, String)>,
    /// Public address, if the machine's own addresses are not reachable.
    pub(crate) advertise: Option<SocketAddr>,
}

impl HostOptions {
    fn options(&self) -> String {
        let mut options = String::new();
        let mut add = |name: &str, value: &str| {
            options.push_str(&format!(" {name} {}", shell_quote(value)));
        };
        if let Some(name) = &self.name {
            add("--name", name);
        }
        if let Some(address) = &self.advertise {
            add("--advertise", &address.to_string());
        }
        for (key, value) in &self.labels {
            add("--label", &format!("{key}={value}"));
        }
        options
    }
}

/// Copies a binary to a path on a machine. An existing file stays if the binary does not run there.
///
/// # Errors
///
/// If it cannot be copied or does not run.
pub(crate) async fn copy(machine: &Machine, program: &Path, to: &str) -> Result<(), CliError> {
    let file = File::open(program)
        .map_err(|error| CliError::user(format!("cannot read `{}`: {error}", program.display())))?;
    let script = format!("path={}; {COPY_SCRIPT}", shell_quote(to));
    machine.run_with(&script, file.into()).await.map(drop)
}

/// Runs all steps that do not need the cluster.
///
/// # Errors
///
/// If a step fails. The next attempt resumes there.
pub(crate) async fn prepare(
    machine: &Machine,
    steps: &[Step],
    program: &Path,
    line: &ProgressLine<'_>,
) -> Result<(), CliError> {
    for step in steps {
        let script = match step {
            // The last step needs the cluster.
            Step::Create | Step::Join => break,
            Step::Binary => None,
            Step::Packages { command, .. } => Some(command.clone()),
            Step::Docker => Some("systemctl enable --now docker".to_owned()),
            Step::Agent => Some(format!("{BINARY_PATH} agent install")),
            Step::OpenPorts(firewall, ports) => Some(firewall.open_script(ports)),
        };
        line.set_message(&step.describe());
        match script {
            Some(script) => _ = machine.run(&script).await?,
            None => copy(machine, program, BINARY_PATH).await?,
        }
    }
    Ok(())
}

/// Creates a cluster on a machine.
///
/// # Errors
///
/// If the agent refuses.
pub(crate) async fn create(machine: &Machine, naming: &HostOptions) -> Result<(), CliError> {
    machine.run(&format!("{BINARY_PATH} init --json{}", naming.options())).await.map(drop)
}

/// Lets a machine join with a token.
///
/// # Errors
///
/// If the agent refuses, or does not reach the cluster.
pub(crate) async fn join(
    machine: &Machine,
    naming: &HostOptions,
    token: &str,
) -> Result<Status, CliError> {
    let script = format!("{BINARY_PATH} join - --json{}", naming.options());
    let stdout = machine.run_with_text(&script, token).await?;
    serde_json::from_str(&stdout).map_err(|error| {
        CliError::cluster(format!("unexpected response of `{}`: {error}", machine.target))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn architecture_is_read_from_the_elf_header() {
        let (_, program) = read_binary(None).unwrap();
        assert_eq!(program.arch, std::env::consts::ARCH);
        assert_eq!(elf_arch(b"#!/bin/sh\necho a script of more than 20 bytes\n"), None);
    }

    #[test]
    fn names_and_labels_are_quoted_for_the_shell() {
        let naming = HostOptions {
            name: Some("it's".to_owned()),
            labels: vec![("disk".to_owned(), "$(reboot)".to_owned())],
            advertise: None,
        };
        assert_eq!(naming.options(), r" --name 'it'\''s' --label 'disk=$(reboot)'");
    }
}
