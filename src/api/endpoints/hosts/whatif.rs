//! Predictions of host failures.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::CLUSTER_TIMEOUT;
use muster_model::AppName;

endpoints! {
    impl Backend {
        /// Predicts what would happen if a host lost power now.
        fn whatif(host: &str) -> Prediction, unsupported: "predict failures" {
            GET "/v1/nodes/{host}/whatif", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Predicts the failure of each live host, one at a time.
        fn whatif_all() -> Vec<Prediction>, unsupported: "predict failures" {
            GET "/v1/whatif", Look, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// The consequences of a host's failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Prediction {
    /// The host's name.
    pub host: String,
    /// The impacts in one line.
    pub summary: String,
    /// The impacts, severe ones first.
    pub impacts: Vec<Impact>,
}

impl Prediction {
    /// Returns true if no impact is severe.
    pub fn recovers(&self) -> bool {
        self.impacts.iter().all(|impact| !impact.severe)
    }
}

/// What a host's failure means for a replica, for data or for an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Impact {
    /// What happens.
    pub kind: ImpactKind,
    /// The app, unless the subject belongs to the cluster.
    pub app: Option<AppName>,
    /// A replica such as `shop/web/1`, a volume, a path or an address.
    pub subject: String,
    /// A description for users.
    pub detail: String,
    /// Whether a service stays down until somebody acts, or the only copy of data is lost.
    pub severe: bool,
    /// The host that takes over a replica, or has the standby copy of data.
    pub to: Option<String>,
    /// For data with a standby copy or backup: its age in seconds. Later writes would be lost.
    pub lost_seconds: Option<u64>,
    /// The databases in this data, such as `shop/db`, that are in sync and would lose no commit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_sync: Vec<String>,
    /// How to prevent or repair the impact.
    pub remedy: Option<String>,
}

/// The type of an [`Impact`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ImpactKind {
    /// Data is lost if the host never returns.
    DataLoss,
    /// A replica waits for the host.
    Wait,
    /// No other host can run a replica.
    NoRoom,
    /// An address stops answering.
    Unreachable,
    /// A replica starts on another host.
    Move,
    /// A floating address moves to another host.
    AddressMove,
    /// A run, or the replica of a global service, ends.
    Stop,
}
