//! Errors of joining, with hints for users.

use std::net::SocketAddr;

use super::{JoinRefused, VERSION};
use crate::identity::IdentityError;

/// Why a host could not join. Nothing changed on it. Each variant documents whether the token was used up.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No address of the token answered. The token is still valid.
    #[error("no response from UDP {}", list(addresses))]
    Unreachable {
        /// The addresses that were tried.
        addresses: Vec<SocketAddr>,
    },
    /// The host that answered belongs to another cluster than the token. The token is still valid.
    #[error("the host at {address} belongs to another cluster than the token")]
    OtherCluster {
        /// Address of the host.
        address: SocketAddr,
    },
    /// The host that answered is not a member, or does not speak this protocol.
    #[error("the host at {address} did not prove that it is a member of the cluster")]
    Untrusted {
        /// Address of the host.
        address: SocketAddr,
        /// The cause.
        #[source]
        cause: ConnectionFailure,
    },
    /// The issuer does not know the token.
    #[error("the host at {address} does not know this token")]
    Unknown {
        /// Address of the host.
        address: SocketAddr,
    },
    /// The token was already used.
    #[error("this token was already used")]
    Used,
    /// The token has expired.
    #[error("this token has expired")]
    Expired,
    /// The token is for another purpose. It is still valid.
    #[error("this token is for {0}")]
    OtherPurpose(String),
    /// The protocol versions differ. The token is still valid.
    #[error(
        "the host at {address} uses join protocol version {theirs}, but this one uses {VERSION}"
    )]
    Version {
        /// Address of the host.
        address: SocketAddr,
        /// The other host's protocol version.
        theirs: u32,
    },
    /// The issuer cannot admit hosts at the moment. The token is still valid.
    #[error("the host at {address} cannot admit hosts: {reason}")]
    Unable {
        /// Address of the host.
        address: SocketAddr,
        /// The reason.
        reason: String,
    },
    /// The cluster rejected this host or its token. The token was not used up.
    #[error("{}", .0.message)]
    Refused(JoinRefused),
    /// The connection broke, or the response was invalid. The token may have been used up.
    #[error("no valid response from the host at {address}: {reason}")]
    Broken {
        /// Address of the host.
        address: SocketAddr,
        /// What went wrong.
        reason: String,
    },
    /// No UDP socket could be opened.
    #[error("cannot open a UDP socket")]
    Socket(#[source] std::io::Error),
    /// No key could be generated.
    #[error("cannot generate a key")]
    Key(#[from] IdentityError),
}

/// Describes why a connection failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConnectionFailure(pub(super) String);

impl JoinError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<String> {
        self.hint_with("muster access token create")
    }

    /// Returns a hint for somebody who uses an operator token.
    pub fn hint_for_operator(&self) -> Option<String> {
        self.hint_with("muster access invite NAME")
    }

    fn hint_with(&self, command: &str) -> Option<String> {
        let text = match self {
            Self::Unreachable { addresses } => {
                let port = addresses
                    .first()
                    .map_or(muster_runtime::config::DEFAULT_PORT, SocketAddr::port);
                return Some(format!(
                    "check that the agent is running there, and that no firewall blocks UDP port \
                     {port}"
                ));
            }
            Self::OtherCluster { .. } => &format!(
                "create a token with `{command}` on a host of the right cluster; `muster cluster ca \
                 rotate` invalidates older tokens"
            ),
            Self::Untrusted { .. } | Self::Version { .. } => {
                "check that both hosts run the same version of muster"
            }
            Self::Unknown { .. } => &format!(
                "only the host that created a token accepts it; create a new one with `{command}`"
            ),
            Self::Used | Self::Expired => &format!(
                "create a new token with `{command}`; each token has a limited lifetime and number \
                 of uses"
            ),
            Self::OtherPurpose(_) => {
                "use a token from `muster access token create` with `muster cluster join`, and one from \
                 `muster access invite` with `muster context add`"
            }
            Self::Unable { .. } => {
                "try the same token again; for details, see the agent log on that host"
            }
            Self::Broken { .. } => &format!("try again with a new token from `{command}`"),
            Self::Refused(refused) => return refused.hint.clone(),
            Self::Socket(_) | Self::Key(_) => return None,
        };
        Some(text.to_owned())
    }
}

fn list(addresses: &[SocketAddr]) -> String {
    let parts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    parts.join(" or ")
}
