//! Checks that concern only this machine.

use std::io::{self, Write};
use std::net::UdpSocket;
use std::path::Path;
use std::{fs, process};

use ipnet::Ipv4Net;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::docker_chains;
use super::firewall::{self, Firewall, Port};
use super::kernel::{self, Limit, setting};
use super::subject::{AgentState, Subject};
use muster_api::Finding;
use muster_docker::api::{DockerApi, EngineReport};
use muster_docker::{Engine, EngineError, EngineInfo};
use muster_model::{Overlay, PortMode, Protocol, PublishedPort};
use muster_network::NetworkError;
use muster_runtime::telemetry::chain;

/// With less free space, writing state or pulling images is about to fail.
const FREE_SPACE_MIN: u64 = 200 << 20;
/// With less free space, a few images fill the disk.
const FREE_SPACE_LOW: u64 = 2 << 30;

/// Size of the test file that is written to check a disk, in bytes: as much as a small change to the state.
const TEST_FILE_SIZE: usize = 64 << 10;

/// Runs all checks of this machine.
pub async fn examine(subject: &Subject) -> Vec<Finding> {
    let report = match DockerApi::connect(&subject.docker) {
        Ok(engine) => tokio::try_join!(engine.report(), engine.info()),
        Err(error) => Err(error),
    };
    let chains = if report.is_ok() { docker_chains::check().await } else { None };
    let subject = subject.clone();
    let mut findings = blocking(move || run_checks(&subject, &report)).await;
    findings.extend(chains);
    findings
}

/// Changes the kernel settings of [fixable](Finding::fixable) findings. Returns the result of each change.
pub async fn fix(agent: AgentState) -> Vec<Finding> {
    blocking(move || kernel::fix(agent == AgentState::Member)).await
}

/// Checks whether the firewall allows the ingress and dashboard ports.
pub async fn check_ports(ports: Vec<Port>) -> Vec<Finding> {
    if ports.is_empty() {
        return Vec::new();
    }
    let examine = move |firewall: Firewall| firewall.check("web ports", &ports);
    blocking(move || Firewall::enabled().into_iter().flat_map(examine).collect()).await
}

/// Opens ports in the firewall. Returns the result of each change.
pub async fn open_ports(ports: Vec<Port>) -> Vec<Finding> {
    let open = move |firewall: Firewall| firewall.open(&ports);
    blocking(move || Firewall::enabled().into_iter().filter_map(open).collect()).await
}

/// Checks read many files and run programs, which must not block an agent.
async fn blocking(work: impl FnOnce() -> Vec<Finding> + Send + 'static) -> Vec<Finding> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| {
        vec![Finding::problem("doctor", error.to_string(), "report this as a bug")]
    })
}

fn run_checks(
    subject: &Subject,
    report: &Result<(EngineReport, EngineInfo), EngineError>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    match report {
        Ok((report, info)) => match info.offers.unsupported {
            Some(kind) => findings.push(Finding::problem("docker", kind.to_string(), kind.hint())),
            None => findings.extend(check_docker(report)),
        },
        Err(error) => findings.push(no_docker(error)),
    }
    findings.push(check_port(subject));
    findings.push(check_privileges());
    findings.push(check_firewall_program());
    let preflight = muster_network::preflight(subject.pool, subject.overlay);
    findings.push(check_addresses(subject.pool, preflight));
    findings.push(check_forwarding(&setting("net.ipv4.ip_forward"), subject.agent));
    findings.push(check_bridges(setting("net.bridge.bridge-nf-call-iptables").is_some()));
    findings.extend(kernel::limits().iter().map(Limit::check));
    findings.extend(check_firewalls(subject));
    findings.push(check_state(&subject.data_dir));
    if let Ok((_, EngineInfo { folder, offers, .. })) = report {
        let separate = offers.containerd_folder.as_ref();
        findings.extend(check_disk_space("images", separate.unwrap_or(folder)));
        findings.extend(separate.and_then(|_| check_disk_space("volumes", folder)));
    }
    findings.extend(check_disk_space("state", &subject.data_dir));
    findings
}

/// Checks whether other hosts get through the firewall. The agent takes care of its own interfaces.
fn check_firewalls(subject: &Subject) -> Vec<Finding> {
    let (enabled, ports) = (Firewall::enabled(), Port::for_agent(subject.listen.port()));
    if enabled.is_empty() {
        return vec![Finding::ok("firewall", "neither `ufw` nor `firewalld` is enabled here")];
    }
    let examine = |firewall: &Firewall| match firewall.check_loaded() {
        Some(problem) => vec![problem],
        None => firewall.check("firewall", &ports),
    };
    let mut findings: Vec<_> = enabled.iter().flat_map(examine).collect();
    if enabled.contains(&Firewall::Firewalld) && subject.overlay == Overlay::Direct {
        findings.extend(firewall::check_pool(subject.pool));
    }
    findings
}

fn no_docker(error: &EngineError) -> Finding {
    let hint = match rustix::process::geteuid().is_root() {
        true => "start it (`systemctl start docker`), or pass its address with `--docker`",
        false => "use `sudo`; if Docker is stopped, start it (`systemctl start docker`)",
    };
    Finding::problem("docker", error.sentence(), hint)
}

/// Evaluates what Docker reports about itself.
pub(super) fn check_docker(report: &EngineReport) -> Vec<Finding> {
    let EngineReport { version, api_version, live_restore, cgroups, warnings, folder: _ } = report;
    let mut findings =
        vec![Finding::ok("docker", format!("Docker {version} answers, API {api_version}"))];
    let found = match live_restore {
        true => "containers keep running while Docker restarts",
        false => "off, Docker's default: containers restart with Docker",
    };
    findings.push(Finding::ok("live-restore", found));
    let limits = warnings.iter().filter(|message| {
        let message = message.to_ascii_lowercase();
        message.contains("memory limit") || message.contains("cpu cfs quota")
    });
    let missing: Vec<&str> = limits.map(String::as_str).collect();
    findings.push(match missing.as_slice() {
        [] => {
            Finding::ok("cgroups", format!("version {cgroups}; memory and CPU limits are enforced"))
        }
        missing => Finding::warning(
            "cgroups",
            missing.join("; "),
            "memory and CPU limits are not enforced; on a Raspberry Pi, add `cgroup_enable=memory` \
             to the kernel command line",
        ),
    });
    findings
}

pub(super) fn check_port(subject: &Subject) -> Finding {
    let port = subject.listen.port();
    let wanted = PublishedPort {
        host_ip: Some(subject.listen.ip()),
        published: port,
        target: port,
        protocol: Protocol::Udp,
        mode: PortMode::Host,
    };
    let occupant =
        muster_network::ports_taken(&[wanted]).into_iter().next().map(|(_, occupant)| occupant);
    let is_agents = match &occupant {
        Some(occupant) => {
            occupant.contains("muster")
                || occupant.ends_with(&format!("(process {})", process::id()))
        }
        // When an agent checks itself, its socket for both address families has no occupant.
        None => {
            UdpSocket::bind(subject.listen).is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse)
        }
    };
    match (occupant, subject.agent) {
        (_, AgentState::Alone | AgentState::Member) if is_agents => {
            Finding::ok("port", format!("the agent is listening on {port}/udp"))
        }
        (Some(occupant), AgentState::None) if occupant.contains("muster-datapath") => {
            Finding::ok("port", format!("`muster datapath` holds {port}/udp for the next agent"))
        }
        (None, AgentState::None | AgentState::Alone) => {
            Finding::ok("port", format!("{port}/udp is free"))
        }
        (None, AgentState::Member) => Finding::warning(
            "port",
            format!("the agent is not listening on {port}/udp"),
            "pass the port the agent was started with as `--listen`",
        ),
        (Some(occupant), _) => Finding::problem(
            "port",
            format!("{port}/udp is already in use by {occupant}"),
            "stop that program, or start the agent with `--listen 0.0.0.0:PORT`",
        ),
    }
}

fn check_privileges() -> Finding {
    if rustix::process::geteuid().is_root() {
        Finding::ok("rights", "root")
    } else {
        Finding::warning(
            "rights",
            "not running as root: some of the following checks are incomplete",
            "use `sudo`",
        )
    }
}

fn check_firewall_program() -> Finding {
    match muster_network::has_nft() {
        true => Finding::ok("nftables", "`nft` is installed"),
        false => Finding::problem(
            "nftables",
            "`nft` is not installed",
            "install it, for example with `apt-get install nftables`",
        ),
    }
}

/// Checks for addresses and routes that conflict with the pool.
pub(super) fn check_addresses(pool: Ipv4Net, preflight: Result<(), NetworkError>) -> Finding {
    match preflight {
        // The other requirements have checks of their own.
        Ok(()) => Finding::ok(
            "addresses",
            format!("no address or route of this machine overlaps the pool {pool}"),
        ),
        Err(NetworkError::NotRoot | NetworkError::Missing { .. }) => {
            Finding::warning("addresses", "not checked", "fix the problems above first")
        }
        Err(error) => {
            let hint = error.hint().unwrap_or("check the kernel log");
            Finding::problem("addresses", chain(&error), hint)
        }
    }
}

/// Checks that the kernel forwards packets between containers and other hosts.
pub(super) fn check_forwarding(value: &Option<String>, agent: AgentState) -> Finding {
    let check = "forwarding";
    match (value.as_deref(), agent) {
        (Some("1"), _) => Finding::ok(check, "`net.ipv4.ip_forward` is 1"),
        (Some(_), AgentState::None | AgentState::Alone) => {
            Finding::ok(check, "`net.ipv4.ip_forward` is 0; the agent will enable it")
        }
        (Some(_), AgentState::Member) => {
            let found = "`net.ipv4.ip_forward` is 0: containers cannot reach other hosts";
            let remedy = "run `muster doctor --fix`, or `sysctl -w net.ipv4.ip_forward=1`; if it \
                          happens again, find out which program disables it";
            Finding { fixable: true, ..Finding::problem(check, found, remedy) }
        }
        (None, _) => Finding::problem(
            check,
            "cannot read `net.ipv4.ip_forward`",
            "check that the kernel supports IPv4 and that /proc/sys is mounted",
        ),
    }
}

/// Checks that a container sees the real source address of connections from the same host.
pub(super) fn check_bridges(is_loaded: bool) -> Finding {
    match is_loaded {
        true => Finding::ok("bridges", "the kernel module `br_netfilter` is loaded"),
        false => Finding::warning(
            "bridges",
            "the kernel module `br_netfilter` is not loaded",
            "the agent loads it if possible; without it, connections to a service from a container \
             on the same host appear to come from the host",
        ),
    }
}

/// Checks that the agent can write its state.
pub(super) fn check_state(folder: &Path) -> Finding {
    let path = folder.display();
    match can_write(folder) {
        Ok(true) => Finding::ok("state", format!("`{path}` is writable")),
        Ok(false) => {
            Finding::ok("state", format!("`{path}` does not exist yet and can be created"))
        }
        Err(error) => {
            let remedy = match error.kind() {
                io::ErrorKind::StorageFull => "free some space on its disk",
                _ => "choose a folder that root can write to with `--data-dir`",
            };
            Finding::problem("state", format!("cannot write to `{path}`: {error}"), remedy)
        }
    }
}

/// Returns whether the folder exists. Writes a test file to it, or to where it would be created, and leaves nothing
/// behind.
fn can_write(folder: &Path) -> io::Result<bool> {
    let found = folder.ancestors().find(|folder| folder.exists());
    let found = found.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    if !found.is_dir() {
        return Err(io::Error::from(io::ErrorKind::NotADirectory));
    }
    rustix::fs::access(found, rustix::fs::Access::WRITE_OK)?;
    let unnamed = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    match rustix::fs::open(found, unnamed, Mode::RUSR | Mode::WUSR) {
        Ok(file) => {
            let mut file = fs::File::from(file);
            file.write_all(&[1; TEST_FILE_SIZE])?;
            file.sync_data()?;
        }
        // Not every file system supports unnamed files.
        Err(Errno::OPNOTSUPP | Errno::ISDIR | Errno::NOENT) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(found == folder)
}

fn check_disk_space(what: &'static str, folder: &Path) -> Option<Finding> {
    let found = folder.ancestors().find(|folder| folder.exists())?;
    Some(disk_space_finding(what, folder, muster_os::disk_space(found)?.0))
}

pub(super) fn disk_space_finding(what: &'static str, folder: &Path, free: u64) -> Finding {
    let mib = free >> 20;
    let found = format!("{mib} MiB free for {what} in `{}`", folder.display());
    let remedy = "free some space: `docker system df` shows what Docker uses, and `muster image \
                  prune --all` removes unused images";
    match free {
        0..FREE_SPACE_MIN => Finding::problem("disk", found, remedy),
        FREE_SPACE_MIN..FREE_SPACE_LOW => Finding::warning("disk", found, remedy),
        _ => Finding::ok("disk", found),
    }
}
