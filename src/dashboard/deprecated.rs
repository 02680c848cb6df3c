//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod local {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::local::{LINK_TTL as LINK_LIFE, SESSION_TTL as SESSION_LIFE};
}
