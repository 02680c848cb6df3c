//! Join tokens: a text that lets one host join. Contains the issuer's addresses, a pin to authenticate it, and a
//! secret.
//!
//! `muster-` followed by the base32 encoding of version, 4 bytes of checksum, pin, secret and addresses. The checksum
//! tells typing mistakes from tokens that the issuer rejects.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use super::random::random_bytes;
use data_encoding::BASE32_NOPAD;
use sha2::{Digest, Sha256};

const PREFIX: &str = "muster-";
const VERSION: u8 = 1;
const CHECKSUM_LEN: usize = 4;
/// Length of version, checksum, pin, secret and number of addresses.
const HEADER_LEN: usize = 1 + CHECKSUM_LEN + 32 + 16 + 1;
/// Maximum number of addresses, so that the token fits on a line.
const ADDRESSES_MAX: usize = 8;
/// Number of hexadecimal digits in the id of a token.
const ID_LENGTH: usize = 12;

/// Why a text is not a valid token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a token at all.
    #[error("this is not a join token")]
    NotAToken,
    /// Characters are wrong or missing.
    #[error("this join token has a typo or is incomplete")]
    Mistyped,
    /// The token was created by a newer version of muster.
    #[error("this join token has version {0}, which this version of muster does not support")]
    Newer(u8),
}

impl TokenError {
    /// Returns a hint for users.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotAToken => "create a token with `muster access token create` on a cluster host",
            Self::Mistyped => "copy the whole line that `muster access token create` printed",
            Self::Newer(_) => "install the muster version that the other hosts use",
        }
    }
}

/// A 128-bit random secret shared by the issuer and the invited host.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub(super) [u8; 16]);

impl Secret {
    /// Generates a secret.
    pub fn random() -> Self {
        Self(random_bytes())
    }

    /// Returns the hash that the issuer stores.
    pub(super) fn hash(&self) -> String {
        muster_model::sha256_hex(&self.0)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A join token. Its text is secret: anyone who has it can join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// Addresses of the issuer, the only host that accepts the token.
    pub addresses: Vec<SocketAddr>,
    /// SHA-256 of the cluster CA's certificate.
    pub pin: [u8; 32],
    /// The secret.
    pub secret: Secret,
}

impl Token {
    /// Returns the token's id in lists and the audit log: enough to identify the token, but not to guess it.
    pub fn id(&self) -> String {
        id_of(&self.secret.hash())
    }

    /// Returns true if a text has the form of an id.
    pub fn is_id(text: &str) -> bool {
        text.len() == ID_LENGTH && text.bytes().all(|digit| digit.is_ascii_hexdigit())
    }
}

/// Returns the id of the token whose secret has this hash.
pub(super) fn id_of(hash: &str) -> String {
    hash.chars().take(ID_LENGTH).collect()
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut body = Vec::with_capacity(HEADER_LEN + self.addresses.len() * 19);
        body.extend_from_slice(&self.pin);
        body.extend_from_slice(&self.secret.0);
        let addresses = &self.addresses[..self.addresses.len().min(ADDRESSES_MAX)];
        body.push(u8::try_from(addresses.len()).expect("eight fits"));
        for address in addresses {
            match address.ip() {
                IpAddr::V4(ip) => {
                    body.push(4);
                    body.extend_from_slice(&ip.octets());
                }
                IpAddr::V6(ip) => {
                    body.push(6);
                    body.extend_from_slice(&ip.octets());
                }
            }
            body.extend_from_slice(&address.port().to_be_bytes());
        }
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&checksum(VERSION, &body));
        bytes.extend_from_slice(&body);
        write!(f, "{PREFIX}{}", BASE32_NOPAD.encode(&bytes).to_ascii_lowercase())
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        // The terminal may have inserted line breaks when the token was copied.
        let text: String = text.chars().filter(|c| !c.is_whitespace()).collect();
        let text = text.to_ascii_lowercase();
        let encoded = text.strip_prefix(PREFIX).ok_or(TokenError::NotAToken)?;
        let bytes = BASE32_NOPAD.decode(encoded.to_ascii_uppercase().as_bytes());
        let bytes = bytes.map_err(|_| TokenError::Mistyped)?;
        let (version, rest) = bytes.split_first().ok_or(TokenError::Mistyped)?;
        let (sum, body) = rest.split_at_checked(CHECKSUM_LEN).ok_or(TokenError::Mistyped)?;
        // The checksum has the same position in every version, so that a typing mistake in the version is not reported
        // as a newer token.
        if sum != checksum(*version, body) {
            return Err(TokenError::Mistyped);
        }
        if *version != VERSION {
            return Err(TokenError::Newer(*version));
        }
        parse_body(body).ok_or(TokenError::Mistyped)
    }
}

fn parse_body(body: &[u8]) -> Option<Token> {
    let (pin, rest) = body.split_first_chunk::<32>()?;
    let (secret, rest) = rest.split_first_chunk::<16>()?;
    let (n_addresses, mut rest) = rest.split_first()?;
    let mut addresses = Vec::new();
    for _ in 0..*n_addresses {
        let (family, after) = rest.split_first()?;
        let (ip, after) = match family {
            4 => {
                let (octets, after) = after.split_first_chunk::<4>()?;
                (IpAddr::V4(Ipv4Addr::from(*octets)), after)
            }
            6 => {
                let (octets, after) = after.split_first_chunk::<16>()?;
                (IpAddr::V6(Ipv6Addr::from(*octets)), after)
            }
            _ => return None,
        };
        let (port, after) = after.split_first_chunk::<2>()?;
        addresses.push(SocketAddr::new(ip, u16::from_be_bytes(*port)));
        rest = after;
    }
    // Ignore additional fields, which later versions may add.
    let usable = !addresses.is_empty() && addresses.len() <= ADDRESSES_MAX;
    usable.then_some(Token { addresses, pin: *pin, secret: Secret(*secret) })
}

fn checksum(version: u8, body: &[u8]) -> [u8; CHECKSUM_LEN] {
    let mut digest = Sha256::new();
    digest.update([version]);
    digest.update(body);
    let sum = digest.finalize();
    let mut check = [0; CHECKSUM_LEN];
    check.copy_from_slice(&sum[..CHECKSUM_LEN]);
    check
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Token {
        let addresses =
            vec!["192.168.1.10:7400".parse().unwrap(), "[2001:db8::7]:7401".parse().unwrap()];
        Token { addresses, pin: [7; 32], secret: Secret([9; 16]) }
    }

    #[test]
    fn token_round_trips_through_text() {
        let text = sample().to_string();
        assert!(text.starts_with("muster-"), "{text}");
        assert_eq!(text.parse(), Ok(sample()));
        let broken_by_a_terminal = format!(" {}\n{}\n", &text[..40], &text[40..]);
        assert_eq!(broken_by_a_terminal.parse(), Ok(sample()));
        assert_eq!(text.to_ascii_uppercase().parse(), Ok(sample()));
    }

    #[test]
    fn any_changed_character_is_detected() {
        let text = sample().to_string();
        for index in PREFIX.len()..text.len() {
            let mut letters: Vec<u8> = text.clone().into_bytes();
            letters[index] = if letters[index] == b'a' { b'b' } else { b'a' };
            let changed = String::from_utf8(letters).unwrap();
            assert_eq!(changed.parse::<Token>(), Err(TokenError::Mistyped), "letter {index}");
        }
    }

    #[test]
    fn truncated_token_is_detected() {
        let text = sample().to_string();
        for length in PREFIX.len()..text.len() {
            assert_eq!(text[..length].parse::<Token>(), Err(TokenError::Mistyped), "{length}");
        }
    }

    #[test]
    fn arbitrary_text_is_rejected() {
        for text in ["", "hello", "SWMTKN-1-abc", "muster"] {
            assert_eq!(text.parse::<Token>(), Err(TokenError::NotAToken), "{text}");
        }
    }

    #[test]
    fn newer_token_version_is_reported() {
        let body = [1, 2, 3];
        let mut bytes = vec![9];
        bytes.extend_from_slice(&checksum(9, &body));
        bytes.extend_from_slice(&body);
        let text = format!("muster-{}", BASE32_NOPAD.encode(&bytes));
        assert_eq!(text.parse::<Token>(), Err(TokenError::Newer(9)));
    }
}
