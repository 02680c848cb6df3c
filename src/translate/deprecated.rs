//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::{AppliedBy as By, LocationIndex as Places};

pub(crate) mod autoscale_names {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::extensions::autoscale::AutoscaleConfig as Asked;
}

#[doc(hidden)]
#[deprecated = "moved"]
pub use crate::extensions::{autoscale, backup, ingress, reload, standby};
