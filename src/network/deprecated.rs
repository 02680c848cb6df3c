//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::{
    ConnectionCount as HandedOut, PathMeasurement as Probed, conflicting_ports as ports_of_others,
    connection_counts as handed_out, preflight_host as preflight_of_any,
};
