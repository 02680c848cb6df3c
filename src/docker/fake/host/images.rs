//! Registries, and listing and removing images.

use super::{FakeHost, no_image, refused};
use crate::fake::FakeImage;
use crate::{EngineError, RegistryImage};
use muster_model::{LocalImage, stable_hash};

/// Size of every image in bytes.
const IMAGE_SIZE: u64 = 50_000_000;

fn digest(image: &FakeImage) -> String {
    format!("sha256:{:064x}", stable_hash(&[format!("{image:?}")]))
}

impl FakeHost {
    /// Implements [`Engine::pull`](crate::Engine::pull). Also finds an image by the digest of its tag.
    pub fn pull(&mut self, reference: &str) -> Result<(), EngineError> {
        self.check()?;
        let tag = reference.split('@').next().unwrap_or(reference);
        let found = self.registry.get(reference).or_else(|| {
            let image = self.registry.get(tag)?;
            reference.ends_with(&digest(image)).then_some(image)
        });
        let image = found.cloned().ok_or_else(|| no_image(reference))?;
        self.images.insert(reference.to_owned(), image);
        Ok(())
    }

    /// Implements [`Engine::registry_image`](crate::Engine::registry_image). The digest depends on the image's
    /// behaviour.
    pub fn registry_image(&self, reference: &str) -> Result<RegistryImage, EngineError> {
        self.check()?;
        let image = self.registry.get(reference).ok_or_else(|| no_image(reference))?;
        Ok(RegistryImage { digest: digest(image), platforms: [image.platform.clone()].into() })
    }

    /// Implements [`Engine::local_images`](crate::Engine::local_images).
    pub fn local_images(&self) -> Result<Vec<LocalImage>, EngineError> {
        self.check()?;
        let image = |reference: &String| {
            let users = self
                .containers
                .values()
                .filter(|container| container.request.spec.image == *reference);
            LocalImage {
                id: format!("fake:{reference}"),
                references: [reference.clone()].into(),
                size: IMAGE_SIZE,
                own_size: IMAGE_SIZE,
                containers: users.count() as u32,
                ..LocalImage::default()
            }
        };
        Ok(self.images.keys().map(image).collect())
    }

    /// Implements [`Engine::remove_image`](crate::Engine::remove_image).
    pub fn remove_image(&mut self, name: &str) -> Result<(), EngineError> {
        let images = self.local_images()?;
        if images.iter().any(|image| image.is_called(name) && image.containers > 0) {
            return Err(refused(&format!("remove image `{name}`"), 409, "a container uses it"));
        }
        self.images.remove(name);
        Ok(())
    }

    /// Implements [`Engine::push`](crate::Engine::push).
    pub fn push(&mut self, image: &str, target: &str) -> Result<(), EngineError> {
        let pushed = self.export(image)?;
        self.images.insert(target.to_owned(), pushed.clone());
        self.registry.insert(target.to_owned(), pushed);
        Ok(())
    }
}
