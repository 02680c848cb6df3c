//! Fetches pinned images. A tag that a host already has is never moved: it may belong to the user.

use std::sync::Arc;

use super::cleanup::ManagedImages;
use super::{ImageFetcher, ImageRequest};
use crate::event_loop::progress::Progress;
use muster_docker::dynamic::Engine;
use muster_logic::core::Core;
use muster_model::{Failure, ImagePin, ImageVersion, normal_reference};

impl ImageFetcher {
    /// Fetches the image that the tag in `by_tag` is pinned to. Returns its reference on this host.
    pub(crate) async fn fetch_pinned(
        &self,
        engine: &dyn Engine,
        by_tag: ImageRequest,
        pin: ImagePin,
        progress: &Progress,
    ) -> Result<String, Failure> {
        let locate = move |core: &Core| {
            let by_version = pin.by_version(&core.facts().platform);
            let is_foreign = pin.local.is_some() && by_version.is_none();
            let references = by_version.into_iter().chain(pin.by_digest());
            (is_foreign, Vec::from_iter(references.map(|it| (core.view().image_sources(&it), it))))
        };
        let (is_foreign, candidates) =
            progress.core.query(locate).await.map_err(|error| error.message)?;
        let (tag, mut failure) = (by_tag.reference.clone(), None);
        for (sources, reference) in candidates {
            let request = ImageRequest { reference: reference.clone(), sources, ..by_tag.clone() };
            match self.fetch(request, progress).await {
                Ok(()) if claim_tag(engine, &self.managed, &reference, &tag).await? => {
                    return Ok(tag);
                }
                Ok(()) => return Ok(reference),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        match failure.filter(|_| !is_foreign) {
            Some(failure) => Err(failure),
            // A local build for another platform has no counterpart here, except by its tag.
            None => self.fetch(by_tag, progress).await.map(|()| tag),
        }
    }
}

/// Gives a tag to an image unless another one has it. Returns true if the image has the tag.
async fn claim_tag(
    engine: &dyn Engine,
    managed: &Arc<ManagedImages>,
    image: &str,
    tag: &str,
) -> Result<bool, Failure> {
    let Some(image) = engine.image(image).await? else { return Ok(false) };
    if let Some(tagged) = engine.image(tag).await? {
        return Ok(tagged.id == image.id);
    }
    managed.record(&normal_reference(tag)).await;
    engine.tag(&image.id, tag).await?;
    Ok(true)
}

/// Renames an image that was copied by version to its own tag, if that is free.
pub(super) async fn restore_tag(
    engine: &dyn Engine,
    managed: &Arc<ManagedImages>,
    reference: &str,
) -> Result<(), Failure> {
    if let Some((tag, _)) = ImageVersion::split(reference)
        && claim_tag(engine, managed, reference, tag).await?
    {
        engine.remove_image(reference).await?;
    }
    Ok(())
}

/// Returns the reason for users if an image cannot be fetched by version.
pub(super) fn unavailable(reference: &str) -> String {
    let tag = ImageVersion::split(reference).map_or(reference, |(tag, _)| tag);
    format!(
        "the version of image `{tag}` that this revision runs is not available; `muster up` switches to the current one"
    )
}
