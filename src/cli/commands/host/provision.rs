//! Runs the setup steps on a machine and reports the current step.

use std::net::SocketAddr;

use super::binaries::Binary;
use super::facts::BINARY_PATH;
use super::ssh::{Machine, shell_quote};
use super::steps::Step;
use crate::errors::CliError;
use crate::ui::progress_line::ProgressLine;
use muster_api::Status;

/// Writes standard input to `$path` if it has the checksum `$hash` and runs there.
const COPY_SCRIPT: &str = r#"
new=$(mktemp "$(dirname "$path")/.muster.XXXXXX")
trap 'rm -f "$new"' EXIT
cat >"$new" && chmod 755 "$new" || exit
[ "$(sha256sum <"$new" | cut -c -64)" = "$hash" ] || { echo "error: the binary arrived incomplete" >&2; exit 1; }
said=$("$new" version 2>&1) || {
  echo "error: muster does not run there: $(echo "$said" | tail -n 1)" >&2
  echo "hint: use the static binaries of a release, with \`--release\`" >&2
  exit 1
}
mv "$new" "$path"
"#;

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
pub(crate) async fn copy(machine: &Machine, binary: &Binary, to: &str) -> Result<(), CliError> {
    let script = format!("path={}; hash={}; {COPY_SCRIPT}", shell_quote(to), binary.hash);
    machine.run_with(&script, &binary.bytes).await.map(drop)
}

/// Runs all steps that do not need the cluster.
///
/// # Errors
///
/// If a step fails. The next attempt resumes there.
pub(crate) async fn prepare(
    machine: &Machine,
    steps: &[Step],
    binary: &Binary,
    line: &ProgressLine<'_>,
) -> Result<(), CliError> {
    for step in steps {
        let script = match step {
            // The last step needs the cluster.
            Step::Create | Step::Join => break,
            Step::Binary => None,
            Step::Packages { command, .. } => Some(command.clone()),
            Step::Git(command) => {
                line.set_message(&step.describe());
                if let Err(error) = machine.run(command).await {
                    line.warn(&format!(
                        "cannot install Git, which `muster git add` needs: {error}"
                    ));
                }
                continue;
            }
            Step::Docker => Some("systemctl enable --now docker".to_owned()),
            Step::Agent => Some(format!("{BINARY_PATH} agent install")),
            Step::OpenPorts(firewall, ports) => Some(firewall.open_script(ports)),
        };
        line.set_message(&step.describe());
        match script {
            Some(script) => _ = machine.run(&script).await?,
            None => copy(machine, binary, BINARY_PATH).await?,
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
    // The old spelling, because the machine may run an earlier release.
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
    // The old spelling, as for `init`.
    let script = format!("{BINARY_PATH} join - --json{}", naming.options());
    let stdout = machine.run_with(&script, format!("{token}\n").as_bytes()).await?;
    serde_json::from_str(&stdout).map_err(|error| {
        CliError::cluster(format!("unexpected response of `{}`: {error}", machine.target))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
