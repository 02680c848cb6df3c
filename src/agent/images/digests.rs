//! Gives submitted revisions the digests of `muster pull` and the images of automatic updates. [`muster_updates::source`]
//! decides which.

use crate::cluster::Cluster;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_model::{Intent, SealedRevision};
use muster_updates::source;
use muster_views::preview::unseal;

impl Cluster {
    /// Replaces the references of a Compose file with the images that they stand for.
    pub(crate) async fn with_digests(
        &self,
        revision: SealedRevision,
    ) -> Result<SealedRevision, ApiError> {
        if revision.intent != Intent::Run {
            return Ok(revision);
        }
        let mut opened = unseal(&revision)?;
        let resolve = move |core: &Core| {
            source::resolve(core.state(), &mut opened);
            opened.into()
        };
        self.core.on_snapshot(resolve).await
    }
}
