//! Recognizes addresses that only a host itself can reach. Agents must not connect to them on behalf of a member. Pure.

use std::net::IpAddr;

use url::Host;

/// Returns the address that a host name stands for without any lookup: it is a literal in any notation, or a name of
/// the loopback.
pub(crate) fn fixed_address(host: &str) -> Option<IpAddr> {
    match Host::parse(host).ok()? {
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
        Host::Domain(name) => {
            let name = name.trim_end_matches('.').trim_end_matches(".localdomain");
            let last = name.rsplit('.').next()?;
            let is_loopback = ["localhost", "ip6-localhost", "ip6-loopback"].contains(&last);
            is_loopback.then_some([127, 0, 0, 1].into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::addresses::is_host_only;

    #[test]
    fn all_loopback_notations_are_recognized() {
        let is_it = |host: &str| fixed_address(host).is_some_and(is_host_only);
        for host in ["localhost", "a.LOCALHOST.", "127.1", "2130706433", "0", "[::ffff:7f00:1]"] {
            assert!(is_it(host), "{host}");
        }
        for host in ["web", "localhost.example.org", "192.0.2.1"] {
            assert!(!is_it(host), "{host}");
        }
    }
}
