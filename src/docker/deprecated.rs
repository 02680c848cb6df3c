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
