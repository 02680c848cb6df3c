//! Allows our packets through a firewall that drops forwarded packets, as Docker's does. An accept rule in our own
//! table cannot override a drop in another one, so our rules go into the chain that Docker provides for this purpose.
//!
//! They accept packets between containers of the cluster, and from outside to published ports. Our own table decides
//! earlier which containers may reach each other and which may leave the cluster (see [`ruleset`](super::ruleset)).
//! The last rule drops other connections into our bridges, as Docker does for its own. So they stay closed if another
//! program deletes our table.

use super::{BRIDGE_PREFIX, NetworkError, nft, program};
use crate::overlay::DEVICE as TUN;
use muster_core::model::{NetworkIntent, ipv6_range};

/// Wait up to 5 seconds for the lock of iptables.
const WAIT: [&str; 2] = ["-w", "5"];
/// Our chain.
const CHAIN: &str = "MUSTER-FORWARD";
/// Docker's chain for user rules.
const DOCKER_CHAIN: &str = "DOCKER-USER";
/// Parent chain if something other than Docker drops forwarded packets.
const FORWARD_CHAIN: &str = "FORWARD";

/// An address family. Each has its own firewall.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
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
        program::installed(self.programs().0)
    }

    /// Returns a number that changes with its rules. Legacy iptables has none.
    fn generation(self) -> Option<u32> {
        let file = program::find(self.programs().0)?.canonicalize().ok()?;
        file.ends_with("xtables-nft-multi").then(nft::generation)?
    }

    async fn run(self, arguments: &[&str]) -> Result<String, NetworkError> {
        program::run(self.programs().0, &[WAIT.as_slice(), arguments].concat(), None).await
    }
}

/// Remembers the correct content of our chain.
#[derive(Debug, Default)]
pub(super) struct Forwarding {
    /// The text it was created from, and its rules as printed by `iptables -S`.
    made: Option<(String, Vec<String>)>,
    /// The generation of the firewall and the text at the last successful check. While both stay the same, iptables
    /// does not have to be run.
    checked: Option<(u32, String)>,
}

impl Forwarding {
    /// Adds accept rules where another firewall would drop our packets.
    pub(super) async fn ensure(
        &mut self,
        intent: &NetworkIntent,
        family: Family,
    ) -> Result<(), NetworkError> {
        // Read the generation first, so that no later change is missed.
        let text = chain(intent, family);
        let now = family.generation().map(|generation| (generation, text.clone()));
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
        let Some(parent) = filter.parent() else { return check_docker().await };
        let found = filter.rules(CHAIN);
        let is_right =
            matches!(&self.made, Some((made, rules)) if *made == text && *rules == found);
        if !is_right {
            let arguments = [WAIT.as_slice(), &["--noflush"]].concat();
            program::run(family.programs().1, &arguments, Some(&text)).await?;
            self.made = Some((text, Filter::read(family).await?.rules(CHAIN)));
        }
        if !filter.jumps(parent) {
            family.run(&["-I", parent, "1", "-j", CHAIN]).await?;
        }
        Ok(())
    }
}

/// Docker's nftables backend has no chain for user rules.
async fn check_docker() -> Result<(), NetworkError> {
    match nft::docker_uses_nftables().await? {
        true => Err(NetworkError::DockerNftables),
        false => Ok(()),
    }
}

/// Removes our chain and the jumps to it.
pub(super) async fn remove(family: Family) -> Result<(), NetworkError> {
    if !family.is_installed() {
        return Ok(());
    }
    let filter = Filter::read(family).await?;
    for parent in [DOCKER_CHAIN, FORWARD_CHAIN] {
        if filter.jumps(parent) {
            family.run(&["-D", parent, "-j", CHAIN]).await?;
        }
    }
    if filter.has(CHAIN) {
        family.run(&["-F", CHAIN]).await?;
        family.run(&["-X", CHAIN]).await?;
    }
    Ok(())
}

/// Returns the input for `iptables-restore`. Declaring the chain flushes it, and all changes are atomic.
fn chain(intent: &NetworkIntent, family: Family) -> String {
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
    let mut text = format!("*filter\n:{CHAIN} - [0:0]\n");
    for rule in rules {
        text.push_str(&format!("-A {CHAIN} {rule} -j ACCEPT\n"));
    }
    text.push_str(&format!(
        "-A {CHAIN} ! -i {bridge} -o {bridge} -m conntrack ! --ctstate RELATED,ESTABLISHED -j DROP\n"
    ));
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

    fn rules(&self, chain: &str) -> Vec<String> {
        let start = format!("-A {chain} ");
        self.0.lines().filter(|line| line.starts_with(&start)).map(str::to_owned).collect()
    }

    fn jumps(&self, parent: &str) -> bool {
        let jump = format!("-A {parent} -j {CHAIN}");
        self.0.lines().any(|line| line == jump)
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
    fn docker_s_chain_comes_first_and_an_open_firewall_needs_nothing() {
        check_parent("-P FORWARD DROP\n-N DOCKER-USER\n", Some("DOCKER-USER"));
        check_parent("-P FORWARD ACCEPT\n-N DOCKER-USER\n", Some("DOCKER-USER"));
        check_parent("-P FORWARD DROP\n", Some("FORWARD"));
        check_parent("-P FORWARD ACCEPT\n-N DOCKER-USER-2\n", None);
    }

    #[test]
    fn only_a_jump_to_our_chain_counts() {
        let filter = Filter("-A DOCKER-USER -j RETURN\n-A FORWARD -j MUSTER-FORWARD\n".to_owned());
        assert!(!filter.jumps(DOCKER_CHAIN));
        assert!(filter.jumps(FORWARD_CHAIN));
    }

    #[test]
    fn only_packets_of_the_cluster_and_to_published_ports_are_accepted() {
        let intent =
            NetworkIntent::new("10.208.0.0/12".parse().unwrap(), "10.208.0.0/20".parse().unwrap());
        let text = chain(&intent, Family::Ipv4);
        let rules: Vec<&str> = text.lines().filter(|line| line.ends_with("-j ACCEPT")).collect();
        let expected = [
            "-A MUSTER-FORWARD -s 10.208.0.0/12 -d 10.208.0.0/20 -o mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -s 10.208.0.0/20 -d 10.208.0.0/12 -i mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -m conntrack --ctstate DNAT ! --ctorigdst 10.208.0.0/12 \
             --ctreplsrc 10.208.0.0/12 -j ACCEPT",
            "-A MUSTER-FORWARD -d 10.208.0.0/20 -i muster1 -o mst+ -j ACCEPT",
            "-A MUSTER-FORWARD -s 10.208.0.0/20 -i mst+ -o muster1 -j ACCEPT",
        ];
        assert_eq!(rules, expected);
    }
}
