//! The witness of a cluster with two hosts.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};

endpoints! {
    impl Backend {
        /// Returns the witness without its credentials, and why hosts cannot use it.
        fn witness() -> WitnessView, unsupported: "use a witness" {
            GET "/v1/volumes/witness", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Sets the witness after both hosts have tried it, or removes it.
        fn set_witness(principal: &Principal, request: SetWitness) -> WitnessView, unsupported: "use a witness" {
            POST "/v1/volumes/witness/set", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// `muster volume witness`. Credentials that are left out keep their values, unless the location changes.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SetWitness {
    /// An absolute path, an address such as `s3:https://host/bucket`, or `none` to remove the witness.
    pub location: String,
    /// Variables for S3, such as `AWS_ACCESS_KEY_ID`.
    #[serde(default)]
    pub environment: Option<BTreeMap<String, String>>,
    /// The certificate of a private CA, in PEM.
    #[serde(default)]
    pub ca_certificate: Option<String>,
}

impl SetWitness {
    /// The location that removes the witness.
    pub const NONE: &str = "none";
}

impl fmt::Debug for SetWitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep credentials out of logs.
        f.debug_struct("SetWitness").finish_non_exhaustive()
    }
}

/// The witness of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct WitnessView {
    /// Its folder or address, if the cluster has one.
    pub location: Option<String>,
    /// Why live hosts cannot use it, by their names.
    pub problems: BTreeMap<String, String>,
}
