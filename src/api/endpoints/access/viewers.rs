//! API for what viewers see, used by `muster access viewers`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::StoredChanged;
use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};

endpoints! {
    impl Backend {
        /// Returns what the viewers of the cluster and of projects see.
        fn viewer_settings() -> ViewerSettings, unsupported: "hide variables from viewers" {
            GET "/v1/viewers", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Changes what viewers see, and stores that durably on min(2, live) hosts.
        fn set_viewer_settings(
            principal: &Principal, settings: ViewerSettings
        ) -> StoredChanged, unsupported: "hide variables from viewers" {
            POST "/v1/viewers/set", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// What viewers see. The default is the setting of a new cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ViewerSettings {
    /// Whether viewers see the values of environment variables. They never see the values of secret variables.
    pub show_variables: bool,
}
