//! Looks up images in registries. Caches the responses, because some registries limit the number of requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use muster_docker::dynamic::Engine;
use muster_docker::{EngineError, RegistryImage};
use muster_model::{RegistryLogin, normal_reference};

/// How long a response is cached. Docker Hub's rate limit applies to six hours.
const CACHE_TTL: Duration = Duration::from_secs(6 * 3600);

/// Responses of registries by reference.
#[derive(Debug, Default)]
pub(crate) struct RegistryCache(Mutex<BTreeMap<String, (Instant, RegistryImage)>>);

impl RegistryCache {
    /// Returns an image from its registry, or a recent response from the cache.
    pub(crate) async fn get_or_fetch(
        &self,
        engine: &dyn Engine,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<RegistryImage, EngineError> {
        match self.cached(&normal_reference(reference)) {
            Some(image) => Ok(image),
            None => self.fetch(engine, reference, login).await,
        }
    }

    /// Queries the registry.
    pub(crate) async fn fetch(
        &self,
        engine: &dyn Engine,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<RegistryImage, EngineError> {
        let image = engine.registry_image(reference, login).await?;
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.insert(normal_reference(reference), (Instant::now(), image.clone()));
        Ok(image)
    }

    fn cached(&self, reference: &str) -> Option<RegistryImage> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, (asked, _)| asked.elapsed() < CACHE_TTL);
        known.get(reference).map(|(_, image)| image.clone())
    }
}
