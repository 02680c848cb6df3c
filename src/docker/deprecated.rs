//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

use std::collections::BTreeSet;

use crate::error::EngineError;
use crate::fake::FakeHost;

/// Expands to the deprecated methods of [`crate::Engine`], which have to be inside the trait.
macro_rules! deprecated_engine_methods {
    () => {
        #[doc(hidden)]
        #[deprecated = "use `registry_image`"]
        fn registry_has(
            &self,
            reference: &str,
        ) -> impl Future<Output = Result<BTreeSet<String>, EngineError>> + Send {
            async move { Ok(self.registry_image(reference, None).await?.platforms) }
        }
    };
}

impl FakeHost {
    #[doc(hidden)]
    #[deprecated = "use `registry_image`"]
    pub fn registry_has(&self, reference: &str) -> Result<BTreeSet<String>, EngineError> {
        Ok(self.registry_image(reference)?.platforms)
    }
}

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::{
    ATTACH_TIMEOUT as ATTACH_MAX, BuildInput as Wanted, BuildInputRequest as BuildAsk,
    BuildKitOptions as KitOptions, ConsoleTarget as ConsoleOf, ExecOutput as Said,
};

pub(crate) mod contract {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::contract::CheckFailure as Broken;
}

pub(crate) mod label {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::label::PRE_STOP as FAREWELL;
}

pub(crate) mod logins {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logins::StoredLogin as Found;
}
