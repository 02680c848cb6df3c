//! Checks whether the host firewalls `ufw` and `firewalld` allow the ports of muster, and opens them.

mod rules;
mod scripts;

use std::process::{Command, Stdio};
use std::{fmt, fs, io};

use ipnet::Ipv4Net;

use self::rules::{firewalld_allows, ufw_allows};
use muster_api::Finding;
use muster_model::{Protocol, WEB_PORTS};

/// Where `ufw allow` and `ufw deny` store their rules.
const UFW_RULES: &str = "/etc/ufw/user.rules";
/// Docker's policy in firewalld, which accepts traffic forwarded to its bridges. Only newer engines create it.
const DOCKER_POLICY: &str = "docker-forwarding";

/// A host firewall.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Firewall {
    /// Common on Debian and Ubuntu.
    Ufw,
    /// Common on Fedora and RHEL.
    Firewalld,
}

/// A port that must be reachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Port {
    /// Port number.
    pub number: u16,
    /// TCP or UDP.
    pub protocol: Protocol,
    /// What happens while it is closed.
    effect: &'static str,
}

impl Port {
    /// Returns the ports of an agent. Nothing listens on the TCP port: a refused connection shows that the host is on.
    pub fn for_agent(number: u16) -> [Self; 2] {
        let effect = "other hosts cannot connect to this one";
        let udp = Self { number, protocol: Protocol::Udp, effect };
        let effect = "other hosts cannot tell whether this one is on, which `failover: auto` needs";
        [udp, Self { number, protocol: Protocol::Tcp, effect }]
    }

    /// Returns the HTTP and HTTPS ports.
    pub fn for_ingress() -> [Self; 2] {
        let effect = "clients cannot reach sites on this host";
        WEB_PORTS.map(|number| Self { number, protocol: Protocol::Tcp, effect })
    }

    /// Returns the dashboard's TCP port.
    pub fn for_dashboard(number: u16) -> Self {
        let effect = "browsers cannot reach the dashboard on this host";
        Self { number, protocol: Protocol::Tcp, effect }
    }

    /// Returns the TCP port of a webhook.
    pub fn for_webhook(number: u16) -> Self {
        let effect = "Git servers cannot deliver webhooks to this host";
        Self { number, protocol: Protocol::Tcp, effect }
    }

    /// Returns true if another program listens on it. The UDP port has a check of its own.
    #[cfg(target_os = "linux")]
    fn exposes_another_program(self) -> bool {
        let Self { number, protocol, effect: _ } = self;
        let port = muster_model::PublishedPort {
            host_ip: None,
            published: number,
            target: number,
            protocol,
            mode: muster_model::PortMode::Host,
        };
        protocol == Protocol::Tcp && !muster_network::conflicting_ports(&[port].into()).is_empty()
    }

    /// Joins ports for a message.
    pub fn list(ports: &[Self]) -> String {
        ports.iter().map(Self::to_string).collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol.as_str())
    }
}

impl fmt::Display for Firewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ufw => "ufw",
            Self::Firewalld => "firewalld",
        })
    }
}

impl Firewall {
    /// Returns the firewalls that are enabled on this machine.
    pub(super) fn enabled() -> Vec<Self> {
        let ufw = fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
        let has_ufw = ufw.lines().any(|line| line.trim().eq_ignore_ascii_case("ENABLED=yes"));
        // The folder stays after firewalld has stopped.
        let has_firewalld = fs::exists("/run/firewalld").is_ok_and(|exists| exists)
            && firewall_cmd(&["--state"]).is_ok();
        let all = [(Self::Ufw, has_ufw), (Self::Firewalld, has_firewalld)];
        all.into_iter().filter_map(|(firewall, is_on)| is_on.then_some(firewall)).collect()
    }

    /// Returns the ports that no rule allows.
    fn closed(self, ports: &[Port]) -> io::Result<Vec<Port>> {
        let (rules, allows): (String, fn(&str, Port) -> bool) = match self {
            Self::Ufw => (fs::read_to_string(UFW_RULES)?, ufw_allows),
            Self::Firewalld => (firewalld_ports()?, firewalld_allows),
        };
        Ok(ports.iter().copied().filter(|port| !allows(&rules, *port)).collect())
    }

    /// Reports a firewall whose rules are not in the kernel, as after `systemctl restart nftables`.
    pub(super) fn check_loaded(self) -> Option<Finding> {
        let (chain, command) = match self {
            Self::Ufw => ("ufw-user-input", "ufw --force enable"),
            Self::Firewalld => ("INPUT_direct", "firewall-cmd --reload"),
        };
        let is_loaded = run("iptables", &["-w", "5", "-S"]).ok()?.contains(chain)
            || self == Self::Firewalld
                && run("nft", &["list", "tables"]).ok()?.contains("firewalld");
        let found = format!("`{self}` is enabled, but its rules are gone: all ports are open");
        (!is_loaded).then(|| Finding::problem("firewall", found, format!("run `{command}`")))
    }

    /// Checks whether it allows the ports.
    #[cfg(target_os = "linux")]
    pub(super) fn check(self, check: &str, ports: &[Port]) -> Vec<Finding> {
        let closed = match self.closed(ports) {
            Ok(closed) => closed,
            Err(error) => {
                let found = format!("cannot read the rules of `{self}`: {error}");
                return vec![Finding::warning(check, found, "use `sudo`")];
            }
        };
        if closed.is_empty() {
            let found = format!("`{self}` has rules that allow {}", Port::list(ports));
            return vec![Finding::ok(check, found)];
        }
        let finding = |port: Port| {
            let found = format!("`{self}` does not allow {port}: {}", port.effect);
            let command = match self {
                Self::Ufw => format!("ufw allow {port}"),
                Self::Firewalld => {
                    format!("firewall-cmd --permanent --add-port={port} && firewall-cmd --reload")
                }
            };
            let remedy = format!("run `muster doctor --fix`, or `{command}`");
            Finding { fixable: true, ..Finding::warning(check, found, remedy) }
        };
        closed.into_iter().map(finding).collect()
    }

    /// Opens any closed ports. Returns `None` if nothing changed.
    #[cfg(target_os = "linux")]
    pub(super) fn open(self, ports: &[Port]) -> Option<Finding> {
        let open = || -> io::Result<Vec<Port>> {
            let mut closed = self.closed(ports)?;
            closed.retain(|port| !port.exposes_another_program());
            if !closed.is_empty() {
                run("sh", &["-c", &self.open_script(&closed)])?;
                let left = self.closed(&closed)?;
                closed.retain(|port| !left.contains(port));
            }
            Ok(closed)
        };
        match open() {
            Ok(opened) if opened.is_empty() => None,
            Ok(opened) => {
                Some(Finding::ok("firewall", format!("opened {} in `{self}`", Port::list(&opened))))
            }
            Err(error) => {
                let found = format!("cannot open ports in `{self}`: {error}");
                Some(Finding::problem("firewall", found, "open them manually"))
            }
        }
    }
}

/// Checks whether firewalld forwards container traffic from other hosts with the direct overlay.
pub(super) fn check_pool(pool: Ipv4Net) -> Option<Finding> {
    let has = |arguments: &[&str], word: &str| {
        firewall_cmd(arguments).is_ok_and(|list| list.split_whitespace().any(|one| one == word))
    };
    let is_forwarded = has(&["--zone=trusted", "--list-sources"], &pool.to_string())
        || has(&["--get-policies"], DOCKER_POLICY);
    (!is_forwarded).then(|| {
        Finding::warning(
            "firewall",
            format!("`firewalld` rejects packets from containers of other hosts ({pool})"),
            format!(
                "`firewall-cmd --permanent --zone=trusted --add-source={pool} && firewall-cmd \
                 --reload`"
            ),
        )
    })
}

/// Returns the ports of firewalld's default zone, including those of the relevant services.
fn firewalld_ports() -> io::Result<String> {
    let mut ports = firewall_cmd(&["--list-ports"])?;
    for service in firewall_cmd(&["--list-services"])?.split_whitespace() {
        if ["muster", "http", "https"].contains(&service) {
            ports += &firewall_cmd(&[&format!("--info-service={service}")])?;
        }
    }
    Ok(ports)
}

fn firewall_cmd(arguments: &[&str]) -> io::Result<String> {
    run("firewall-cmd", arguments)
}

/// Returns the output of a program that succeeds.
fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}
