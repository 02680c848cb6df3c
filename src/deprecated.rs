//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.
//!
//! Each module is re-exported by the module that it is named after.

#![allow(deprecated, reason = "old names refer to each other")]

pub(crate) mod views {
    use crate::api::ApiError;
    use crate::logic::state::State;
    use crate::model::AppName;

    #[doc(hidden)]
    #[deprecated = "use `ApiError::unknown_app`"]
    pub fn unknown_app(_: &State, app: &AppName) -> ApiError {
        ApiError::unknown_app(app)
    }
}

pub(crate) mod wire {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::wire::is_disconnect as is_break;

    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    use crate::api::{ApiError, builds};
    use crate::docker::{BuildImage, BuildKitOptions};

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

pub(crate) mod preview {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::agent::preview::{
        SubmitOptions as Wish, plan_changes as shown, unseal as opened,
    };
}

pub(crate) mod api {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::{
        ClusterEvent as Happening, ClusterEventKind as HappeningKind, FollowItem as Told,
        LeaveResponse as Left, NameRequest as Named, PathResults as Found, Permissions as Me,
        PinnedReplica as Stays, Principal as Asker, RolloutDecision as Decided,
        ServiceConnections as HandedOutTo, SkippedRunView as LeftOutView, StatResponse as Looked,
    };
}

pub(crate) mod access {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::access::Principal as Asker;
}

pub(crate) mod console {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::console::REQUEST_SIZE_MAX as QUESTION_MAX;
}

pub(crate) mod server {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::server::OperatorServer as Calls;
}

pub(crate) mod tunnel {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::api::tunnel::relay_stream as carry;
}

pub(crate) mod errors {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::cli::errors::ErrorMessage as Complaint;
}

pub(crate) mod foreign {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::cli::foreign::{Handling as Answer, UnsupportedOption as Foreign};
}

pub(crate) mod local {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::dashboard::local::{LINK_TTL as LINK_LIFE, SESSION_TTL as SESSION_LIFE};
}

pub(crate) mod doctor {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::doctor::AgentState as Standing;
}
