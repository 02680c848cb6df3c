//! Checks the host firewalls `ufw` and `firewalld`, and suggests the commands that allow muster's traffic. Changes no
//! rule.

use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, io};

use ipnet::Ipv4Net;

use crate::api::Finding;

const CHECK: &str = "firewall";
/// Where `ufw allow` and `ufw deny` store their rules.
const UFW_RULES: &str = "/etc/ufw/user.rules";
/// Docker's policy in firewalld, which accepts traffic forwarded to its bridges. Only newer engines create it.
const DOCKER_POLICY: &str = "docker-forwarding";

/// Checks whether `ufw` and `firewalld`, if enabled, accept the traffic that a cluster host needs.
pub(super) fn examine(port: u16, pool: Ipv4Net) -> Vec<Finding> {
    let ufw = fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    let has_ufw = ufw.lines().any(|line| line.trim().eq_ignore_ascii_case("ENABLED=yes"));
    let mut findings = Vec::new();
    if has_ufw {
        findings.push(ufw_port(&fs::read_to_string(UFW_RULES).unwrap_or_default(), port));
    }
    if Path::new("/run/firewalld.pid").exists() || Path::new("/run/firewalld").exists() {
        findings.extend(firewalld(port, pool, &ask_firewalld));
    }
    if findings.is_empty() {
        findings.push(Finding::ok(CHECK, "neither `ufw` nor `firewalld` is enabled here"));
    }
    findings
}

/// The agent itself adds rules for containers and known hosts, but it cannot know the addresses of hosts that join
/// later.
pub(super) fn ufw_port(rules: &str, port: u16) -> Finding {
    let is_let_in = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let has = |pair: [&str; 2]| words.windows(2).any(|two| two == pair);
        has(["-p", "udp"]) && has(["--dport", &port.to_string()]) && has(["-j", "ACCEPT"])
    };
    if rules.lines().any(is_let_in) {
        return Finding::ok(CHECK, format!("`ufw` is enabled and allows {port}/udp"));
    }
    Finding::warning(
        CHECK,
        format!(
            "`ufw` is enabled and has no rule for {port}/udp: new hosts cannot join through this \
             one"
        ),
        format!("`ufw allow {port}/udp`"),
    )
}

/// Runs `firewall-cmd` with these arguments and returns whether it succeeded, and its output.
pub(super) type Ask<'a> = dyn Fn(&[&str]) -> io::Result<(bool, String)> + 'a;

/// `ask` runs `firewall-cmd`. firewalld has its own nftables table, and an accept rule in another table does not
/// override its rejects.
pub(super) fn firewalld(port: u16, pool: Ipv4Net, ask: &Ask<'_>) -> Vec<Finding> {
    let look = || -> io::Result<(bool, bool)> {
        let (port_is_open, _) = ask(&[&format!("--query-port={port}/udp")])?;
        let (pool_is_trusted, _) = ask(&["--zone=trusted", &format!("--query-source={pool}")])?;
        let (_, policies) = ask(&["--get-policies"])?;
        let has_policy = policies.split_whitespace().any(|policy| policy == DOCKER_POLICY);
        Ok((port_is_open, pool_is_trusted || has_policy))
    };
    let (port_is_open, pool_is_trusted) = match look() {
        Ok(found) => found,
        Err(error) => {
            let found = format!("`firewalld` is enabled, but `firewall-cmd` failed: {error}");
            return vec![Finding::warning(CHECK, found, "run `firewall-cmd --state`")];
        }
    };
    let add =
        |option: String| format!("`firewall-cmd --permanent {option} && firewall-cmd --reload`");
    let mut findings = Vec::new();
    if !port_is_open {
        findings.push(Finding::warning(
            CHECK,
            format!("`firewalld` does not allow {port}/udp: other hosts cannot reach this one"),
            add(format!("--add-port={port}/udp")),
        ));
    }
    if !pool_is_trusted {
        findings.push(Finding::warning(
            CHECK,
            format!("`firewalld` rejects packets from containers of other hosts ({pool})"),
            add(format!("--zone=trusted --add-source={pool}")),
        ));
    }
    if findings.is_empty() {
        let found = format!("`firewalld` is enabled and allows {port}/udp and {pool}");
        findings.push(Finding::ok(CHECK, found));
    }
    findings
}

/// Runs `firewall-cmd` and returns whether it succeeded, and its output.
fn ask_firewalld(words: &[&str]) -> io::Result<(bool, String)> {
    let output = Command::new("firewall-cmd").args(words).stdin(Stdio::null()).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.code() {
        Some(0) => Ok((true, text)),
        Some(1) => Ok((false, text)),
        _ => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}
