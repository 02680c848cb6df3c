//! Allows our packets through a firewall that drops forwarded packets, as Docker's does. An accept rule in our own
//! table cannot override a drop in another one, so our rules go into the chain that Docker provides for this purpose.
//!
//! They accept packets between containers of the cluster, and from outside to published ports. Our own table decides
//! earlier which containers may reach each other and which may leave the cluster (see [`ruleset`](crate::ruleset)).
//! The last rule drops other connections into our bridges, as Docker does for its own. So they stay closed if another
//! program deletes our table.
//!
//! If a firewall such as `ufw` filters packets to the host itself, another chain lets containers reach the resolver,
//! and the ingress of other hosts reach the sites of services with this host's network.

use crate::overlay::DEVICE as TUN;
use crate::{BRIDGE_PREFIX, NetworkError, nft, subprocess};
use muster_model::addresses::resolver_address;
use muster_model::{NetworkIntent, ipv6_range};

/// Wait up to 5 seconds for the lock of iptables.
const WAIT_ARGS: [&str; 2] = ["-w", "5"];
/// Our chains.
const MUSTER_FORWARD: &str = "MUSTER-FORWARD";
const MUSTER_INPUT: &str = "MUSTER-INPUT";
/// Docker's chain for user rules.
const DOCKER_CHAIN: &str = "DOCKER-USER";
/// Parent chain if something other than Docker drops forwarded packets.
const FORWARD_CHAIN: &str = "FORWARD";
const INPUT_CHAIN: &str = "INPUT";

/// An address family. Each has its own firewall.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    /// Returns the program for single rules, and the one for whole tables.
    fn programs(self) -> (&'static str, &'static str) {
        match self {
            Self::Ipv4 => ("iptables", "iptables-restore"),
            Self::Ipv6 => ("ip6tables", "ip6tables-restore"),
        }
    }

    fn is_installed(self) -> bool {
        subprocess::is_installed(self.programs().0)
    }

    /// Returns a number that changes with its rules. Legacy iptables has none.
    fn generation(self, writer: &nft::Writer) -> Option<u32> {
        let file = subprocess::find(self.programs().0)?.canonicalize().ok()?;
        file.ends_with("xtables-nft-multi").then(|| writer.generation())?
    }

    async fn run(self, arguments: &[&str]) -> Result<String, NetworkError> {
        subprocess::run(self.programs().0, &[WAIT_ARGS.as_slice(), arguments].concat(), None).await
    }
}

/// Remembers the correct content of our chains.
#[derive(Debug, Default)]
pub(crate) struct Chains {
    /// The text they were created from, and their rules as printed by `iptables -S`.
    applied: Option<(String, Vec<String>)>,
    /// The generation of the firewall and the text at the last successful check. While both stay the same, iptables
    /// does not have to be run.
    checked: Option<(u32, String)>,
}

impl Chains {
    /// Returns true if changes cause no events, as with `iptables-legacy`.
    pub(crate) fn needs_polling(&self) -> bool {
        self.checked.is_none()
    }

    /// Adds accept rules where another firewall would drop our packets.
    pub(crate) async fn ensure(
        &mut self,
        writer: &nft::Writer,
        intent: &NetworkIntent,
        family: Family,
    ) -> Result<(), NetworkError> {
        // Read the generation first, so that no later change is missed.
        let text = chains(intent, family);
        let now = family.generation(writer).map(|generation| (generation, text.clone()));
        if now.is_none() || now != self.checked {
            self.checked = None;
            self.repair(text, family).await?;
            self.checked = now;
        }
        Ok(())
    }

    async fn repair(&mut self, text: String, family: Family) -> Result<(), NetworkError> {
        if !family.is_installed() {
            return check_docker().await;
        }
        let filter = Filter::read(family).await?;
        let parent = match filter.parent() {
            // Docker's nftables backend accepts all packets for our bridges, so they still need the last rule.
            None if nft::docker_uses_nftables().await? => Some(FORWARD_CHAIN),
            parent => parent,
        };
        let forward = parent.map(|parent| (parent, MUSTER_FORWARD));
        let filters_input = family == Family::Ipv4 && filter.filters_input();
        let input = filters_input.then_some((INPUT_CHAIN, MUSTER_INPUT));
        let found = filter.managed_rules();
        let is_right =
            matches!(&self.applied, Some((made, rules)) if *made == text && *rules == found);
        if !is_right && forward.or(input).is_some() {
            let arguments = [WAIT_ARGS.as_slice(), &["--noflush"]].concat();
            subprocess::run(family.programs().1, &arguments, Some(&text)).await?;
            self.applied = Some((text, Filter::read(family).await?.managed_rules()));
        }
        for (parent, chain) in forward.into_iter().chain(input) {
            if !filter.jumps(parent, chain) {
                family.run(&["-I", parent, "1", "-j", chain]).await?;
            }
        }
        Ok(())
    }
}

/// Fails if Docker uses its nftables backend, which does not depend on iptables being installed.
async fn check_docker() -> Result<(), NetworkError> {
    match nft::docker_uses_nftables().await? {
        true => Err(NetworkError::DockerNftables),
        false => Ok(()),
    }
}

/// Returns true if Docker's firewall chains exist, in iptables or nftables.
///
/// # Errors
/// If the rules cannot be listed.
pub async fn has_docker_chains() -> Result<bool, NetworkError> {
    Ok(nft::docker_uses_nftables().await? || Filter::read(Family::Ipv4).await?.has("DOCKER"))
}

/// Removes our chains and the jumps to them.
pub(crate) async fn remove(family: Family) -> Result<(), NetworkError> {
    if !family.is_installed() {
        return Ok(());
    }
    let filter = Filter::read(family).await?;
    let jumps = [
        (DOCKER_CHAIN, MUSTER_FORWARD),
        (FORWARD_CHAIN, MUSTER_FORWARD),
        (INPUT_CHAIN, MUSTER_INPUT),
    ];
    for (parent, chain) in jumps {
        if filter.jumps(parent, chain) {
            family.run(&["-D", parent, "-j", chain]).await?;
        }
    }
    for chain in [MUSTER_FORWARD, MUSTER_INPUT] {
        if filter.has(chain) {
            family.run(&["-F", chain]).await?;
            family.run(&["-X", chain]).await?;
        }
    }
    Ok(())
}

/// Returns the input for `iptables-restore`. Declaring a chain flushes it, and all changes are atomic.
fn chains(intent: &NetworkIntent, family: Family) -> String {
    let [pool, subnet] = [intent.pool, intent.subnet].map(|part| match family {
        Family::Ipv4 => part.to_string(),
        Family::Ipv6 => ipv6_range(part).to_string(),
    });
    let bridge = format!("{BRIDGE_PREFIX}+");
    let rules = [
        // From any container of the cluster to a container of this host, and back.
        format!("-s {pool} -d {subnet} -o {bridge}"),
        format!("-s {subnet} -d {pool} -i {bridge}"),
        // Both directions of connections to published ports.
        format!("-m conntrack --ctstate DNAT ! --ctorigdst {pool} --ctreplsrc {pool}"),
        // The same for ports published on another host, where the client keeps its address.
        format!("-d {subnet} -i {TUN} -o {bridge}"),
        format!("-s {subnet} -i {bridge} -o {TUN}"),
    ];
    let mut text = format!("*filter\n:{MUSTER_FORWARD} - [0:0]\n");
    for rule in rules {
        text.push_str(&format!("-A {MUSTER_FORWARD} {rule} -j ACCEPT\n"));
    }
    text.push_str(&format!(
        "-A {MUSTER_FORWARD} ! -i {bridge} -o {bridge} -m conntrack ! --ctstate RELATED,ESTABLISHED -j DROP\n"
    ));
    if family == Family::Ipv4 {
        let resolver = resolver_address(intent.subnet);
        text.push_str(&format!(":{MUSTER_INPUT} - [0:0]\n"));
        for protocol in ["udp", "tcp"] {
            let queries = format!("-s {subnet} -d {resolver} -i {bridge} -p {protocol} --dport 53");
            text.push_str(&format!("-A {MUSTER_INPUT} {queries} -j ACCEPT\n"));
        }
        for port in intent.sites.ports_at(resolver) {
            for host in intent.routes.keys().copied().map(resolver_address) {
                let requests = format!("-s {host} -d {resolver} ! -i {bridge} -p tcp");
                text.push_str(&format!("-A {MUSTER_INPUT} {requests} --dport {port} -j ACCEPT\n"));
            }
        }
    }
    text.push_str("COMMIT\n");
    text
}

/// The `filter` table as printed by `iptables -S`.
struct Filter(String);

impl Filter {
    async fn read(family: Family) -> Result<Self, NetworkError> {
        family.run(&["-S"]).await.map(Self)
    }

    fn has(&self, chain: &str) -> bool {
        self.0.lines().any(|line| line.strip_prefix("-N ") == Some(chain))
    }

    fn managed_rules(&self) -> Vec<String> {
        let is_own =
            |line: &&str| matches!(line.split(' ').nth(1), Some(MUSTER_FORWARD | MUSTER_INPUT));
        self.0.lines().filter(is_own).map(str::to_owned).collect()
    }

    fn jumps(&self, parent: &str, chain: &str) -> bool {
        let jump = format!("-A {parent} -j {chain}");
        self.0.lines().any(|line| line == jump)
    }

    /// Returns true if packets to the host itself may be dropped.
    fn filters_input(&self) -> bool {
        self.0.lines().any(|line| line == "-P INPUT DROP" || line.starts_with("-A INPUT "))
    }

    /// Returns the chain that needs a jump to ours, or `None` if nothing drops forwarded packets.
    fn parent(&self) -> Option<&'static str> {
        let drops = || self.0.lines().any(|line| line == "-P FORWARD DROP");
        match self.has(DOCKER_CHAIN) {
            true => Some(DOCKER_CHAIN),
            false => drops().then_some(FORWARD_CHAIN),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[track_caller]
    fn check_parent(printed: &str, expected: Option<&str>) {
        assert_eq!(Filter(printed.to_owned()).parent(), expected, "{printed}");
    }

    #[test]
    fn docker_chain_is_preferred_and_open_firewall_needs_no_jump() {
        check_parent("-P FORWARD DROP\n-N DOCKER-USER\n", Some("DOCKER-USER"));
        check_parent("-P FORWARD ACCEPT\n-N DOCKER-USER\n", Some("DOCKER-USER"));
        check_parent("-P FORWARD DROP\n", Some("FORWARD"));
        check_parent("-P FORWARD ACCEPT\n-N DOCKER-USER-2\n", None);
    }

    #[test]
    fn only_a_jump_to_our_chain_counts() {
        let filter = Filter("-A DOCKER-USER -j RETURN\n-A FORWARD -j MUSTER-FORWARD\n".to_owned());
        assert!(!filter.jumps(DOCKER_CHAIN, MUSTER_FORWARD));
        assert!(filter.jumps(FORWARD_CHAIN, MUSTER_FORWARD));
    }

    #[test]
    fn only_cluster_traffic_published_ports_and_dns_are_accepted() {
        let intent =
            NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap());
        let text = chains(&intent, Family::Ipv4);
        let rules: Vec<&str> = text.lines().filter(|line| line.ends_with("-j ACCEPT")).collect();
        let expected = [
            "-A MUSTER-FORWARD -s 10.208.0.0/12 -d 10.208.0.0/20 -o mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -s 10.208.0.0/20 -d 10.208.0.0/12 -i mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -m conntrack --ctstate DNAT ! --ctorigdst 10.208.0.0/12 \
             --ctreplsrc 10.208.0.0/12 -j ACCEPT",
            "-A MUSTER-FORWARD -d 10.208.0.0/20 -i muster1 -o mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -s 10.208.0.0/20 -i mst+ -o muster1 -j ACCEPT",
            "-A MUSTER-INPUT -s 10.208.0.0/20 -d 10.208.0.1 -i mst+ -p udp --dport 53 -j ACCEPT",
            "-A MUSTER-INPUT -s 10.208.0.0/20 -d 10.208.0.1 -i mst+ -p tcp --dport 53 -j ACCEPT",
        ];
        assert_eq!(rules, expected);
    }
}
