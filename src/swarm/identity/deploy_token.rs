//! A deploy token: the credentials of a member and the addresses of the hosts in one line, for CI jobs.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use super::{Credentials, HostKey, Identity, IdentityError};
use muster_model::{HostId, Role, WallSeconds};

/// Lets people and secret scanners recognize a token.
const PREFIX: &str = "muster_deploy_";
/// Maximum number of hosts in a token. CI services limit the size of variables.
const MEMBERS_MAX: usize = 16;

/// Whoever has it can act as the member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DeployToken {
    /// Key and certificates.
    #[serde(flatten)]
    pub credentials: Credentials,
    /// The hosts, in the order to try them.
    pub members: Vec<(HostId, SocketAddr)>,
}

impl DeployToken {
    /// Returns true if a text starts like a deploy token, even if the rest is damaged.
    pub fn has_prefix(text: &str) -> bool {
        text.trim_start().starts_with(PREFIX)
    }

    /// Parses a token. Ignores white space, which terminals and forms add to long lines.
    pub fn parse(text: &str) -> Option<Self> {
        let text: String = text.split_whitespace().collect();
        let json = BASE64URL_NOPAD.decode(text.strip_prefix(PREFIX)?.as_bytes()).ok()?;
        serde_json::from_slice(&json).ok()
    }
}

impl fmt::Display for DeployToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_vec(self).expect("it contains only strings");
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&json))
    }
}

impl Identity {
    /// Creates a key, and certifies it for a member with this name. The cluster keeps no copy of the key.
    ///
    /// # Errors
    ///
    /// If the key or the certificate cannot be created.
    pub fn deploy_token(
        &self,
        name: &str,
        (now, lifetime): (WallSeconds, Duration),
        mut members: Vec<(HostId, SocketAddr)>,
    ) -> Result<DeployToken, IdentityError> {
        let key = HostKey::generate()?;
        let public_key = key.public_key().try_into().expect("an Ed25519 key has 32 bytes");
        let grant = self.grant_for(public_key, name, Role::Member, (now, lifetime))?;
        let credentials = Credentials::new(key, grant).expect("the grant is for this key");
        members.truncate(MEMBERS_MAX);
        Ok(DeployToken { credentials, members })
    }
}
