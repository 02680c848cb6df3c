//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::open_beneath as below;
