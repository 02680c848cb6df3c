//! Decides what a machine needs to become a host, and refuses machines that cannot be one.

use std::collections::BTreeSet;

use super::facts::MachineFacts;
use crate::commands::dashboard;
use crate::errors::{CliError, ErrorMessage, Kind};
use muster_doctor::{Firewall, Port};
use muster_model::HostId;
use muster_runtime::config::DEFAULT_PORT;

/// Maximum difference between two clocks in seconds. A machine that is further behind rejects new certificates, because
/// they are not valid yet.
const CLOCK_SKEW_MAX: u64 = 60;
/// Free space that a host needs for the binary and its state, in kB.
const FREE_KB_MIN: u64 = 500_000;
/// Download timeout for Git. Git is optional, so it must not hold up an offline machine.
const GIT_DOWNLOAD_SECONDS: u32 = 60;

/// Installs `$packages`. A new machine often runs apt by itself, and `apt-get update` does not wait for its lock.
/// `$seconds` limits each download, because apt tries an unreachable mirror again for every file.
const APT_SCRIPT: &str = r#"
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
fetch() {
  ${seconds:+timeout $seconds} apt-get -qq "$@" && return
  [ $? != 124 ] || echo "the package mirror took more than $seconds s" >&2
  return 1
}
for n in $(seq 150); do
  said=$(fetch update 2>&1) && break
  if [ "$n" = 150 ] || ! echo "$said" | grep -q 'Could not get lock'; then echo "$said" >&2; exit 1; fi
  sleep 2
done
install() { apt-get install -y -qq -o DPkg::Lock::Timeout=300 "$@"; }
[ -z "$seconds" ] || fetch install -y --download-only $packages || exit
install $packages || exit
# Debian 13 only recommends it.
command -v docker >/dev/null || install docker-cli
"#;

/// What to do on a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Copy the binary.
    Binary,
    /// Install packages of the distribution with this command.
    Packages { names: Vec<&'static str>, command: String },
    /// Install Git with this command. A host works without it, except that it cannot poll repositories.
    Git(String),
    /// Start Docker, now and with the machine.
    Docker,
    /// Run the agent as a service.
    Agent,
    /// Open ports in the firewall.
    OpenPorts(Firewall, Vec<Port>),
    /// Create a cluster.
    Create,
    /// Join the cluster.
    Join,
}

impl Step {
    /// Describes the step in the imperative.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Binary => "copy muster to /usr/local/bin".to_owned(),
            Self::Packages { names, .. } => format!("install the packages {}", names.join(", ")),
            Self::Git(_) => "install Git".to_owned(),
            Self::Docker => "start Docker".to_owned(),
            Self::Agent => "run the agent as a service".to_owned(),
            Self::OpenPorts(firewall, ports) => format!("open {} in {firewall}", Port::list(ports)),
            Self::Create => "create a cluster".to_owned(),
            Self::Join => "join the cluster".to_owned(),
        }
    }
}

/// What the user asked for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SetupOptions<'w> {
    /// Whether to install Docker where it is missing.
    pub(crate) install_docker: bool,
    /// Local Unix time at the start and end of the survey, which can be slow.
    pub(crate) inspected_at: (u64, u64),
    /// Ids of the cluster's hosts, or `None` for the machine that creates the cluster.
    pub(crate) members: Option<&'w BTreeSet<HostId>>,
}

/// Returns the steps to make a machine a host, in order. Empty if it already is one.
///
/// # Errors
///
/// All reasons why it cannot become a host.
pub(crate) fn steps(
    target: &str,
    survey: &MachineFacts,
    wanted: &SetupOptions<'_>,
) -> Result<Vec<Step>, CliError> {
    let is_member = match wanted.members {
        None => !survey.nodes.is_empty(),
        Some(members) => survey.nodes.iter().any(|node| members.contains(&node.id)),
    };
    if is_member {
        return Ok(Vec::new());
    }
    let family = DistroFamily::detect(&survey.distribution);
    let mut reasons = blockers(survey, wanted, family);
    if !survey.nodes.is_empty() {
        let hint = "run `muster cluster leave` on that machine";
        reasons.push(("it belongs to another cluster".to_owned(), hint.to_owned()));
    }
    if !reasons.is_empty() {
        let complaints = reasons.into_iter().map(|(message, hint)| ErrorMessage {
            message: format!("`{target}`: {message}"),
            hint: Some(hint),
        });
        return Err(CliError { kind: Kind::User, complaints: complaints.collect(), excerpt: None });
    }
    let mut steps = vec![Step::Binary];
    let has_docker = survey.docker.is_some() && !survey.lacks_docker_cli;
    let has_nft = survey.has_nft;
    if !(has_docker && has_nft) {
        steps.extend(family.map(|family| family.install(survey)));
    }
    steps.extend(family.filter(|_| survey.lacks_git).map(DistroFamily::install_git));
    if survey.docker.as_ref().is_none_or(String::is_empty) {
        steps.push(Step::Docker);
    }
    steps.extend(survey.firewall.map(|firewall| Step::OpenPorts(firewall, ports(survey))));
    let last = if wanted.members.is_some() { Step::Join } else { Step::Create };
    steps.extend([Step::Agent, last]);
    Ok(steps)
}

/// Drops the copy if the machine has the binary with this hash. [`steps`] does not know it, because nothing is
/// downloaded for machines that are refused.
pub(crate) fn skip_installed(steps: &mut Vec<Step>, survey: &MachineFacts, hash: &str) {
    if survey.binary_hash.as_deref() == Some(hash) {
        steps.retain(|step| *step != Step::Binary);
    }
}

/// Returns the ports that muster may need, except for those that would expose another program.
fn ports(survey: &MachineFacts) -> Vec<Port> {
    let [udp, tcp] = Port::for_agent(DEFAULT_PORT);
    let web = Port::for_ingress().into_iter().chain([Port::for_dashboard(dashboard::DEFAULT_PORT)]);
    let free = [tcp].into_iter().chain(web).filter(|port| !survey.listening.contains(&port.number));
    [udp].into_iter().chain(free).collect()
}

/// Returns all reasons why a machine cannot become a host, each with a hint.
fn blockers(
    survey: &MachineFacts,
    wanted: &SetupOptions<'_>,
    family: Option<DistroFamily>,
) -> Vec<(String, String)> {
    let mut reasons = Vec::new();
    let mut refuse = |message: String, hint: &str| reasons.push((message, hint.to_owned()));
    if survey.os != "Linux" {
        refuse(format!("it runs {}, not Linux", survey.os), "hosts need Linux");
        return reasons;
    }
    if !survey.has_systemd {
        let hint =
            "install muster by hand, and run `muster agent` with the machine's service manager";
        refuse("it does not use systemd".to_owned(), hint);
    }
    let by_hand = "install Docker Engine (https://docs.docker.com/engine/install), then try again";
    match &survey.docker {
        None if family.is_none() => refuse("it has no Docker".to_owned(), by_hand),
        None if !wanted.install_docker => {
            refuse("it has no Docker".to_owned(), "add `--install-docker`, or install it yourself");
        }
        Some(version) if is_old(version) => {
            refuse(format!("its Docker {version} is older than 20.10"), "upgrade Docker");
        }
        Some(_) if survey.lacks_docker_cli && family != Some(DistroFamily::Debian) => {
            refuse("it has no `docker` command".to_owned(), by_hand);
        }
        _ if family.is_none() && !survey.has_nft => {
            refuse("it has no `nft` command".to_owned(), "install the package `nftables`");
        }
        Some(_) | None => {}
    }
    if let Some(docker) = survey.unsupported_docker {
        refuse(docker.to_string(), docker.hint());
    }
    if survey.port_is_used {
        let hint = "stop the program that `ss -lunp` shows";
        refuse(format!("another program uses UDP port {DEFAULT_PORT}"), hint);
    }
    if survey.free_kb < FREE_KB_MIN {
        let text = format!("it has only {} MB of free space in /var/lib", survey.free_kb / 1000);
        refuse(text, "free at least 500 MB");
    }
    let (before, after) = wanted.inspected_at;
    let apart = before.saturating_sub(survey.clock).max(survey.clock.saturating_sub(after));
    if apart > CLOCK_SKEW_MAX {
        let hint = "run `timedatectl set-ntp true` on the machine whose clock is wrong";
        refuse(format!("its clock differs from this machine's by {apart} s"), hint);
    }
    reasons
}

/// Returns true for versions before 20.10.
fn is_old(version: &str) -> bool {
    let mut parts = version.split('.').map_while(|part| part.parse::<u32>().ok());
    parts.next().is_some_and(|major| (major, parts.next().unwrap_or(u32::MAX)) < (20, 10))
}

/// Distributions with the same package manager, and with Docker in their packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DistroFamily {
    Debian,
    Fedora,
    Amazon,
    Arch,
    Suse,
}

impl DistroFamily {
    /// Determines the family from `ID` and `ID_LIKE` of os-release(5).
    fn detect(distribution: &str) -> Option<Self> {
        let names: Vec<&str> = distribution.split_whitespace().collect();
        // Derived from Fedora, but packaged with Podman instead of Docker.
        if names.contains(&"rhel") || names.contains(&"centos") {
            return None;
        }
        names.into_iter().find_map(|name| match name {
            "debian" | "ubuntu" => Some(Self::Debian),
            "amzn" => Some(Self::Amazon),
            "fedora" => Some(Self::Fedora),
            "arch" => Some(Self::Arch),
            "suse" | "opensuse" => Some(Self::Suse),
            _ => None,
        })
    }

    /// Returns the step that installs the missing packages.
    fn install(self, survey: &MachineFacts) -> Step {
        let package = match self {
            Self::Debian => "docker.io",
            Self::Fedora => "moby-engine",
            Self::Amazon | Self::Arch | Self::Suse => "docker",
        };
        let names = [
            (survey.docker.is_none(), package),
            (survey.lacks_docker_cli, "docker-cli"),
            (!survey.has_nft, "nftables"),
        ];
        let names: Vec<&str> =
            names.into_iter().filter(|(is_missing, _)| *is_missing).map(|(_, name)| name).collect();
        Step::Packages { command: self.command(&names.join(" "), None), names }
    }

    /// Returns the step that installs Git with what it needs for HTTPS and SSH.
    fn install_git(self) -> Step {
        let names = match self {
            Self::Debian => "git ca-certificates openssh-client",
            Self::Fedora | Self::Amazon | Self::Suse => "git-core openssh-clients",
            Self::Arch => "git openssh",
        };
        Step::Git(self.command(names, Some(GIT_DOWNLOAD_SECONDS)))
    }

    fn command(self, all: &str, download_seconds: Option<u32>) -> String {
        let seconds = download_seconds.map(|it| it.to_string()).unwrap_or_default();
        match self {
            Self::Debian => format!("packages='{all}' seconds={seconds}{APT_SCRIPT}"),
            Self::Fedora | Self::Amazon => format!("dnf install -y -q {all}"),
            Self::Arch => format!("pacman -Sy --noconfirm --needed {all}"),
            Self::Suse => format!("zypper --non-interactive install {all}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready_machine() -> MachineFacts {
        MachineFacts {
            os: "Linux".to_owned(),
            arch: "x86_64".to_owned(),
            clock: 1000,
            free_kb: 1_000_000,
            distribution: "debian".to_owned(),
            has_systemd: true,
            docker: Some("27.5.1".to_owned()),
            has_nft: true,
            ..MachineFacts::default()
        }
    }

    fn describe_steps(survey: &MachineFacts, install_docker: bool) -> Result<Vec<String>, String> {
        let members = BTreeSet::new();
        let members = Some(&members);
        let wanted = SetupOptions { install_docker, inspected_at: (900, 1010), members };
        let mut steps = steps("pi", survey, &wanted).map_err(|error| error.to_string())?;
        skip_installed(&mut steps, survey, "new");
        Ok(steps.iter().map(Step::describe).collect())
    }

    #[test]
    fn steps_install_only_missing_parts() {
        let joins = ["run the agent as a service", "join the cluster"];
        let expected = [&["copy muster to /usr/local/bin"], &joins[..]].concat();
        assert_eq!(describe_steps(&ready_machine(), false).unwrap(), expected);
        let current = MachineFacts { binary_hash: Some("new".to_owned()), ..ready_machine() };
        assert_eq!(describe_steps(&current, false).unwrap(), joins);
        let bare = MachineFacts { docker: None, has_nft: false, ..current.clone() };
        let install = ["install the packages docker.io, nftables", "start Docker"];
        assert_eq!(describe_steps(&bare, true).unwrap(), [&install[..], &joins].concat());
        let without_git = MachineFacts { lacks_git: true, ..current.clone() };
        assert_eq!(
            describe_steps(&without_git, false).unwrap(),
            [&["install Git"], &joins[..]].concat()
        );
        let closed = MachineFacts { firewall: Some(Firewall::Ufw), ..current };
        let open = ["open 7400/udp, 7400/tcp, 80/tcp, 443/tcp, 7443/tcp in ufw"];
        assert_eq!(describe_steps(&closed, false).unwrap(), [&open[..], &joins].concat());
    }

    #[test]
    fn ports_of_other_programs_stay_closed() {
        let survey = MachineFacts { listening: vec![22, 80, 7443], ..ready_machine() };
        assert_eq!(Port::list(&ports(&survey)), "7400/udp, 7400/tcp, 443/tcp");
    }

    #[test]
    fn package_names_match_the_distribution() {
        let check = |survey: MachineFacts, expected: &str| {
            let steps = describe_steps(&survey, true).unwrap();
            assert_eq!(steps[1], format!("install the packages {expected}"));
        };
        let bare = || MachineFacts { docker: None, ..ready_machine() };
        check(MachineFacts { distribution: "fedora".into(), ..bare() }, "moby-engine");
        check(MachineFacts { distribution: "amzn fedora".into(), ..bare() }, "docker");
        let stopped = MachineFacts { docker: Some(String::new()), ..ready_machine() };
        check(MachineFacts { lacks_docker_cli: true, ..stopped }, "docker-cli");
    }

    #[test]
    fn slow_survey_is_not_reported_as_clock_skew() {
        assert!(describe_steps(&MachineFacts { clock: 900, ..ready_machine() }, false).is_ok());
        assert!(describe_steps(&MachineFacts { clock: 1071, ..ready_machine() }, false).is_err());
    }

    #[test]
    fn unsuitable_machine_is_rejected_with_every_reason() {
        let check = |survey: MachineFacts, expected: &str| {
            assert_eq!(describe_steps(&survey, false).unwrap_err(), expected);
        };
        let mac = MachineFacts { os: "Darwin".to_owned(), ..ready_machine() };
        check(mac, "`pi`: it runs Darwin, not Linux");
        check(MachineFacts { docker: None, ..ready_machine() }, "`pi`: it has no Docker");
        let snap = muster_docker::Unsupported::Snap;
        check(
            MachineFacts { unsupported_docker: Some(snap), ..ready_machine() },
            &format!("`pi`: {snap}"),
        );
        let old = MachineFacts { docker: Some("19.03.8".to_owned()), ..ready_machine() };
        check(old, "`pi`: its Docker 19.03.8 is older than 20.10");
        let several = MachineFacts { clock: 1, port_is_used: true, ..ready_machine() };
        check(
            several,
            "`pi`: another program uses UDP port 7400; \
             `pi`: its clock differs from this machine's by 899 s",
        );
        let no_docker = MachineFacts {
            docker: None,
            distribution: "rocky rhel centos fedora".into(),
            ..ready_machine()
        };
        assert!(describe_steps(&no_docker, true).is_err(), "the distribution has no Docker");
    }
}
