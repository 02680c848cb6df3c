//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod doctor {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::AgentState as Standing;
}
