//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::{AppliedBy as By, LocationIndex as Places};

pub(crate) mod autoscale {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::autoscale::AutoscaleConfig as Asked;
}
