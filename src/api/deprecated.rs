//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#![allow(deprecated, reason = "old names refer to each other")]

pub(crate) mod tunnel {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::tunnel::relay_stream as carry;
}

pub(crate) mod console {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::console::REQUEST_SIZE_MAX as QUESTION_MAX;
}

pub(crate) mod wire {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::wire::is_disconnect as is_break;

    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    use crate::{ApiError, builds};
    use muster_docker::{BuildImage, BuildKitOptions};

    #[doc(hidden)]
    #[deprecated = "use `api::builds::BUILD_HEADER`"]
    pub const BUILD_HEADER: &str = builds::BUILD_HEADER;

    #[doc(hidden)]
    #[deprecated = "use `api::builds::BuildOptions`"]
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(from = "BuildImage")]
    pub struct BuildOptions {
        pub reference: String,
        pub dockerfile: String,
        pub args: BTreeMap<String, String>,
        pub target: Option<String>,
        pub labels: BTreeMap<String, String>,
        pub pull: bool,
        pub no_cache: bool,
        pub network: Option<String>,
        pub shm_size: Option<i32>,
    }

    impl BuildOptions {
        pub fn to_header(&self) -> String {
            builds::BuildOptions { image: self.clone().into(), host: None }.to_header()
        }

        pub fn from_header(value: &[u8]) -> Result<Self, ApiError> {
            Ok(builds::BuildOptions::from_header(value)?.image.into())
        }
    }

    impl From<BuildImage> for BuildOptions {
        fn from(image: BuildImage) -> Self {
            Self {
                reference: image.reference,
                dockerfile: image.dockerfile,
                args: image.args,
                target: image.target,
                labels: image.labels,
                pull: image.pull,
                no_cache: image.no_cache,
                network: image.network,
                shm_size: image.shm_size,
            }
        }
    }

    impl From<BuildOptions> for BuildImage {
        fn from(options: BuildOptions) -> Self {
            Self {
                reference: options.reference,
                dockerfile: options.dockerfile,
                args: options.args,
                target: options.target,
                labels: options.labels,
                pull: options.pull,
                no_cache: options.no_cache,
                network: options.network,
                shm_size: options.shm_size,
                kit: BuildKitOptions::default(),
            }
        }
    }
}

#[cfg(unix)]
pub(crate) mod server {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::server::OperatorServer as Calls;
}

pub(crate) mod api {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::{
        ClusterEvent as Happening, ClusterEventKind as HappeningKind, FollowItem as Told,
        LeaveResponse as Left, NameRequest as Named, PathResults as Found, Permissions as Me,
        PinnedReplica as Stays, Principal as Asker, RolloutDecision as Decided,
        ServiceConnections as HandedOutTo, SkippedRunView as LeftOutView, StatResponse as Looked,
    };
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::{
        DeviceView as NodeDevice, HostSummary as Node, InventoryView as NodeInventory,
    };
}

pub(crate) mod access {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::access::Principal as Asker;
}
