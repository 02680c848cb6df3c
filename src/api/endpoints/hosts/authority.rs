//! API for the cluster's CA.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use muster_model::{HostId, Liveness};

endpoints! {
    impl Backend {
        /// Returns the cluster's CA, and which hosts use it.
        fn authority() -> Authority {
            GET "/v1/ca", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Creates a new CA and sends it to all members.
        fn rotate_authority(principal: &Principal) -> Authority {
            POST "/v1/ca/rotate", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// Response to `muster cluster ca` and `muster cluster ca rotate`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Authority {
    /// The CA's number: starts at 1, and increases with each rotation.
    pub number: u64,
    /// SHA-256 of the CA's certificate, in hexadecimal.
    pub fingerprint: String,
    /// Start of the certificate's validity, in seconds since 1970.
    pub begins: u64,
    /// End of the certificate's validity, in seconds since 1970.
    pub ends: u64,
    /// Every member, and whether it uses this CA.
    pub hosts: Vec<AuthorityHost>,
}

/// A member in [`Authority`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityHost {
    /// Id of the host.
    pub id: HostId,
    /// The host's name.
    pub name: String,
    /// The host's liveness according to this agent.
    pub liveness: Liveness,
    /// Whether the host uses this CA.
    pub has_it: bool,
}
