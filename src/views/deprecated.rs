//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod history {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use muster_logic::revisions::compare::{differences, fingerprint};
}

pub(crate) mod preview {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::preview::{plan_changes as shown, unseal as opened};
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use muster_logic::revisions::next::{SubmitOptions, SubmitOptions as Wish, next_revision};
}

pub(crate) mod views {
    use muster_api::ApiError;
    use muster_logic::state::State;
    use muster_model::AppName;

    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::host_list::host_list as nodes;

    #[doc(hidden)]
    #[deprecated = "use `ApiError::unknown_app`"]
    pub fn unknown_app(_: &State, app: &AppName) -> ApiError {
        ApiError::unknown_app(app)
    }
}
