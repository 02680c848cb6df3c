//! A block of IP addresses such as `10.208.0.0/12`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

/// Addresses with the same first `prefix` bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Network {
    address: IpAddr,
    prefix: u8,
}

/// Why a [`Network`] is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// Neither an address nor `ADDRESS/PREFIX`.
    #[error("`{text}` is not an address block such as `10.208.0.0/12`")]
    Syntax {
        /// The input.
        text: String,
    },
    /// The prefix is longer than the address.
    #[error("prefix /{prefix} is too long for {address}")]
    Prefix {
        /// The address before the slash.
        address: IpAddr,
        /// The prefix length in bits.
        prefix: u8,
    },
}

impl Network {
    /// Returns the block around `address`; ignores its bits after `prefix`. Does not convert an IPv4-mapped IPv6
    /// address, since its prefix would have another meaning.
    ///
    /// # Errors
    /// [`NetworkError::Prefix`] if the prefix is longer than the address.
    pub fn new(address: IpAddr, prefix: u8) -> Result<Self, NetworkError> {
        if prefix > width(address) {
            return Err(NetworkError::Prefix { address, prefix });
        }
        Ok(Self { address, prefix })
    }

    /// Returns a block with a single address.
    #[must_use]
    pub fn host(address: IpAddr) -> Self {
        Self { address, prefix: width(address) }
    }

    /// Returns the address from which the block was created.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Returns the prefix length in bits.
    #[must_use]
    pub fn prefix(&self) -> u8 {
        self.prefix
    }

    /// Returns true if the block contains `address`. Treats IPv4-mapped addresses (`::ffff:10.0.0.1`) as IPv4.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        IpNet::new(self.address, self.prefix).is_ok_and(|net| net.contains(&address.to_canonical()))
    }
}

fn width(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => 32,
        IpAddr::V6(_) => 128,
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let syntax = || NetworkError::Syntax { text: text.to_owned() };
        let Some((address, prefix)) = text.split_once('/') else {
            return text.parse().map(Self::host).map_err(|_| syntax());
        };
        let address = address.parse().map_err(|_| syntax())?;
        Self::new(address, prefix.parse().map_err(|_| syntax())?)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(network: &str, address: &str, inside: bool) {
        let network: Network = network.parse().unwrap();
        assert_eq!(network.contains(address.parse().unwrap()), inside, "{address} in {network}");
    }

    #[track_caller]
    fn check_rejected(text: &str, message: &str) {
        assert_eq!(text.parse::<Network>().unwrap_err().to_string(), message);
    }

    #[test]
    fn network_contains_addresses_with_its_prefix() {
        check("10.208.0.0/12", "10.208.0.0", true);
        check("10.208.0.0/12", "10.223.255.255", true);
        check("10.208.0.0/12", "10.224.0.0", false);
        check("0.0.0.0/0", "203.0.113.9", true);
        check("10.0.0.1", "10.0.0.1", true);
        check("10.0.0.1", "10.0.0.2", false);
        check("fd00::/8", "fd12::1", true);
        check("fd00::/8", "fe80::1", false);
        check("::/0", "::1", true);
    }

    #[test]
    fn other_family_matches_only_if_ipv4_mapped() {
        check("0.0.0.0/0", "fd00::1", false);
        check("::/0", "10.0.0.1", false);
        check("10.0.0.0/8", "::ffff:10.1.2.3", true);
    }

    #[test]
    fn invalid_network_is_rejected_with_the_reason() {
        check_rejected("10.0.0.0/33", "prefix /33 is too long for 10.0.0.0");
        check_rejected("10.0.0/8", "`10.0.0/8` is not an address block such as `10.208.0.0/12`");
        check_rejected(
            "10.0.0.0/x",
            "`10.0.0.0/x` is not an address block such as `10.208.0.0/12`",
        );
    }
}
