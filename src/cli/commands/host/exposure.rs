//! Warns before a machine with a public address becomes a host.

use std::net::IpAddr;

use muster_model::EgressIntent;

/// Returns the warning for a machine that `ssh` reaches at `reached`, and whose interfaces have the addresses `own`.
pub(super) fn warning(target: &str, reached: Option<IpAddr>, own: &[IpAddr]) -> Option<String> {
    // Machines at home have public IPv6 addresses too, behind the router's firewall.
    let own = own.iter().copied().filter(IpAddr::is_ipv4);
    let address = reached.into_iter().chain(own).find(|address| is_public(*address))?;
    Some(format!(
        "`{target}` has the public address {address}, and whoever breaks into a host gets all secrets and root on \
         all other hosts; to only forward ports 80 and 443 to a cluster at home, see docs/guides/tunnels.md"
    ))
}

fn is_public(address: IpAddr) -> bool {
    !EgressIntent::default().closed_ranges().any(|range| range.contains(&address.to_canonical()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_public_address_gets_a_warning() {
        for (reached, own, expected) in [
            ("203.0.113.7", "10.0.0.4", true),
            ("2001:db8::7", "127.0.0.1", true),
            ("100.101.102.103", "127.0.0.1 203.0.113.7", true),
            ("", "203.0.113.7", true),
            ("192.168.1.5", "127.0.0.1 172.17.0.1 2001:db8::7", false),
            ("::1", "", false),
        ] {
            let own: Vec<IpAddr> = own.split_whitespace().map(|it| it.parse().unwrap()).collect();
            assert_eq!(warning("a", reached.parse().ok(), &own).is_some(), expected, "{reached}");
        }
    }
}
