//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod control {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::control::{ControlCommand as Order, ControlResponse as Answer};
}

pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use crate::insecure_tls as anybody;
}
