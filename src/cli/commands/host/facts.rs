//! Examines a machine over SSH, without changing it.

use std::net::IpAddr;

use super::ssh::Machine;
use crate::errors::CliError;
use muster_api::Node;
use muster_docker::Unsupported;
use muster_doctor::Firewall;

/// Where the binary is installed.
pub(crate) const BINARY_PATH: &str = "/usr/local/bin/muster";

/// Prints each property as a line `KEY VALUE`, followed by the hosts of the cluster as JSON.
const SCRIPT: &str = r#"
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin:/snap/bin
say() { if [ -n "$2" ]; then printf '%s %s\n' "$1" "$2"; fi; }
has() { command -v "$1" >/dev/null 2>&1; }
say system "$(uname -s)"
say machine "$(uname -m)"
say name "$(uname -n)"
say clock "$(date +%s)"
say free "$(df -Pk /var/lib | awk 'NR == 2 { print $4 }')"
say addresses "$(ip -o address 2>/dev/null | awk '{ sub("/.*", "", $4); printf "%s ", $4 }')"
if [ -r /etc/os-release ]; then . /etc/os-release; say distribution "$ID $ID_LIKE"; fi
if [ -d /run/systemd/system ]; then say systemd yes; fi
if has docker; then say docker "$(docker version --format '{{.Server.Version}}' 2>/dev/null || echo stopped)"; fi
if has docker; then say docker-info "$(docker info --format '{{.DockerRootDir}} {{.SecurityOptions}}' 2>/dev/null)"; fi
if ! has docker && has dockerd; then say docker stopped; say docker-cli missing; fi
if has nft; then say nft yes; fi
if ! has git; then say git missing; fi
if has ufw && ufw status | grep -q 'Status: active'; then say firewall ufw; fi
if has firewall-cmd && firewall-cmd --state >/dev/null 2>&1; then say firewall firewalld; fi
if [ -e /usr/local/bin/muster ]; then say program "$(sha256sum </usr/local/bin/muster | cut -c -64)"; fi
if [ -d /run/systemd/system ]; then
  service=$(systemctl show --property=ExecStart --value muster.service)
  path=$(printf %s "$service" | sed -n 's/^{ path=\([^ ;]*\) .*/\1/p')
  if [ -x "$path" ]; then
    say service "$path $(printf %s "$service" | sed -n 's/.*argv\[\]=[^ ]* agent *\(.*\) ; ignore_errors.*/\1/p')"
    agent=$(systemctl show --property=MainPID --value muster.service)
    if [ "$agent" != 0 ]; then say service-hash "$(sha256sum <"/proc/$agent/exe" | cut -c -64)"; fi
  fi
fi
if [ ! -S /run/muster.sock ] && has ss && [ -n "$(ss -Hlun 'sport = :7400')" ]; then say port used; fi
if has ss; then
  say listening "$(ss -Hltnp | awk '!/"muster"|"exe"/ { sub(".*:", "", $4); printf "%s ", $4 }')"
fi
# The old spelling, which every release knows.
nodes() { "${path:-muster}" --socket /run/muster.sock nodes --json; }
[ -x "$path" ] || path=
if ! listed=$(nodes 2>/dev/null) && [ -n "$(ls -A /var/lib/muster 2>/dev/null)" ]; then
  # In every release, this is how an agent says that it has no cluster.
  nodes 2>&1 | grep -q '^error: this host ' || say agent silent
fi
printf 'nodes\n%s\n' "$listed"
exit 0
"#;

/// State of a machine.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct MachineFacts {
    /// `Linux`.
    pub(crate) os: String,
    /// Processor, such as `x86_64`.
    pub(crate) arch: String,
    /// Host name.
    pub(crate) name: String,
    /// Unix time.
    pub(crate) clock: u64,
    /// Free space for programs and state in kB.
    pub(crate) free_kb: u64,
    pub(crate) addresses: Vec<IpAddr>,
    /// The distribution and those that it resembles, such as `ubuntu debian`.
    pub(crate) distribution: String,
    pub(crate) has_systemd: bool,
    /// Version of Docker; empty if it does not run, and `None` if it is not installed.
    pub(crate) docker: Option<String>,
    /// Whether the machine has Docker's engine, but not the `docker` command.
    pub(crate) lacks_docker_cli: bool,
    pub(crate) unsupported_docker: Option<Unsupported>,
    pub(crate) has_nft: bool,
    pub(crate) lacks_git: bool,
    pub(crate) firewall: Option<Firewall>,
    /// Hash of the installed binary.
    pub(crate) binary_hash: Option<String>,
    /// The binary of the agent's service, and its options.
    pub(crate) service: Option<(String, String)>,
    /// Hash of the binary that runs.
    pub(crate) service_hash: Option<String>,
    /// Whether another program uses the agent's port.
    pub(crate) port_is_used: bool,
    /// TCP ports on which other programs listen.
    pub(crate) listening: Vec<u16>,
    /// Whether agent state exists but the agent does not respond, so its cluster membership is unknown.
    pub(crate) has_silent_agent: bool,
    /// The hosts of the machine's cluster, if it has one.
    pub(crate) nodes: Vec<Node>,
}

impl MachineFacts {
    /// Examines a machine.
    ///
    /// # Errors
    ///
    /// If the connection breaks.
    pub(crate) async fn gather(machine: &Machine) -> Result<Self, CliError> {
        Ok(Self::parse(&machine.run(SCRIPT).await?))
    }

    /// Returns the entry of this machine in the cluster's list of hosts.
    pub(crate) fn local_node(&self) -> Option<&Node> {
        // Names and addresses are ambiguous: a machine that rejoined may still have its old, dead entry.
        self.nodes.iter().find(|node| node.this)
    }

    fn parse(stdout: &str) -> Self {
        let mut survey = Self::default();
        let (properties, nodes) = stdout.split_once("\nnodes\n").unwrap_or((stdout, ""));
        for line in properties.lines() {
            let Some((key, value)) = line.split_once(' ') else { continue };
            match key {
                "system" => value.clone_into(&mut survey.os),
                "machine" => value.clone_into(&mut survey.arch),
                "name" => value.clone_into(&mut survey.name),
                "clock" => survey.clock = value.parse().unwrap_or_default(),
                "free" => survey.free_kb = value.parse().unwrap_or_default(),
                "addresses" => {
                    let all = value.split_whitespace();
                    survey.addresses = all.filter_map(|address| address.parse().ok()).collect();
                }
                "distribution" => value.clone_into(&mut survey.distribution),
                "systemd" => survey.has_systemd = true,
                "docker" if value == "stopped" => survey.docker = Some(String::new()),
                "docker" => survey.docker = Some(value.to_owned()),
                "docker-cli" => survey.lacks_docker_cli = true,
                "docker-info" => {
                    let (folder, options) = value.split_once(" [").unwrap_or((value, ""));
                    survey.unsupported_docker = Unsupported::detect(folder, options);
                }
                "nft" => survey.has_nft = true,
                "git" => survey.lacks_git = true,
                "firewall" if value == "ufw" => survey.firewall = Some(Firewall::Ufw),
                "firewall" => survey.firewall = Some(Firewall::Firewalld),
                "program" => survey.binary_hash = Some(value.to_owned()),
                "service" => {
                    let (path, options) = value.split_once(' ').unwrap_or((value, ""));
                    survey.service = Some((path.to_owned(), options.trim().to_owned()));
                }
                "service-hash" => survey.service_hash = Some(value.to_owned()),
                "agent" => survey.has_silent_agent = true,
                "port" => survey.port_is_used = true,
                "listening" => {
                    let all = value.split_whitespace();
                    survey.listening = all.filter_map(|port| port.parse::<u16>().ok()).collect();
                }
                _ => {}
            }
        }
        // Without a cluster, there is no list.
        survey.nodes = serde_json::from_str(nodes).unwrap_or_default();
        survey
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_lines_parse_as_absent_features() {
        let stdout = "system Linux\nmachine aarch64\nname pi\nclock 1700000000\nfree 4000000\n\
                    addresses 127.0.0.1 10.0.0.7 fe80::1 \ndistribution raspbian debian\nsystemd yes\n\
                    docker stopped\nfirewall ufw\nlistening 22 80 \nnodes\n";
        let expected = MachineFacts {
            os: "Linux".to_owned(),
            arch: "aarch64".to_owned(),
            name: "pi".to_owned(),
            clock: 1_700_000_000,
            free_kb: 4_000_000,
            addresses: ["127.0.0.1", "10.0.0.7", "fe80::1"].map(|one| one.parse().unwrap()).into(),
            distribution: "raspbian debian".to_owned(),
            has_systemd: true,
            docker: Some(String::new()),
            firewall: Some(Firewall::Ufw),
            listening: vec![22, 80],
            ..MachineFacts::default()
        };
        assert_eq!(MachineFacts::parse(stdout), expected);
    }
}
