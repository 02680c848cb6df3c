//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod errors {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::errors::ErrorMessage as Complaint;
}

pub(crate) mod foreign {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::compose_cli::unsupported::{Handling as Answer, UnsupportedOption as Foreign};
}

pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use crate::{commands::completion, compose_cli::unsupported as foreign, ui::printer};
}
