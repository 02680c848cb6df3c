//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use crate::{
        apps::{history, preview, views},
        containers::requests,
    };
}

pub(crate) mod apps {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use muster_views::{history, preview};

    /// The views, and the decisions that were among them.
    #[doc(hidden)]
    pub mod views {
        pub use muster_engine_requests as engine_requests;
        pub use muster_logic::volumes::standby::health as standby_health;
        pub use muster_views::*;

        pub mod dns_zone {
            pub use crate::dns::records::{PORT, VERSION_NAME, build};
        }

        pub mod ingress {
            pub use crate::ingress::middlewares::changes::{Writes, require_support, writes};
            pub use muster_views::ingress::*;
        }

        pub mod sources {
            pub use crate::apps::submit::sources::{accept, restored};
            pub use muster_views::sources::*;
        }
    }
}
