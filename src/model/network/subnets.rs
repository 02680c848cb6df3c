//! Current and former subnets of a host, which gets a new one if another host has the same.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

/// The subnet of a host, and its former ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subnets {
    /// The current subnet.
    pub now: Ipv4Net,
    /// Former subnets. Older containers still use the resolver's address in them.
    pub former: Vec<Ipv4Net>,
}

impl Subnets {
    /// Creates the value for a host without former subnets.
    pub fn new(now: Ipv4Net) -> Self {
        Self { now, former: Vec::new() }
    }

    /// Returns the current position of a network block that was assigned in a former subnet.
    pub fn place(&self, subnet: Ipv4Net) -> Ipv4Net {
        if self.now.contains(&subnet) {
            return subnet;
        }
        let Some(former) = self.former.iter().find(|former| former.contains(&subnet)) else {
            return subnet;
        };
        let offset = u32::from(subnet.network()) - u32::from(former.network());
        let moved = Ipv4Addr::from(u32::from(self.now.network()) + offset);
        Ipv4Net::new(moved, subnet.prefix_len()).unwrap_or(subnet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_offset_when_the_subnet_moves() {
        let net = |text: &str| text.parse::<Ipv4Net>().unwrap();
        let former = vec![net("10.208.0.0/20"), net("10.208.16.0/20")];
        let subnets = Subnets { now: net("10.209.32.0/20"), former };
        for (before, after) in [
            ("10.208.0.64/26", "10.209.32.64/26"),
            ("10.208.31.128/27", "10.209.47.128/27"),
            ("10.209.33.0/26", "10.209.33.0/26"),
            ("172.17.0.0/16", "172.17.0.0/16"),
        ] {
            assert_eq!(subnets.place(net(before)), net(after), "{before}");
        }
    }
}
