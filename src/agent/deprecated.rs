//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use crate::{
        apps::{history, preview, views},
        containers::requests,
    };
}
