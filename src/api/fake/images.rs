//! Images of the fake agent. Each host has `nginx:1.27`. The first one also has an older version that is not needed.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, ClusterImages, HostImages, ImageView, Images, ImagesRemoved, Principal, PullImage,
    PulledImage, PushImage, RemoveImages, RemovedImage, Unused,
};
use muster_model::{LocalImage, WallSeconds};

const USED: &str = "nginx:1.27";
const OLD: &str = "nginx:1.26";

fn image(reference: &str, containers: u32) -> ImageView {
    let image = LocalImage {
        id: format!("sha256:{}", reference.len().to_string().repeat(32)),
        references: [reference.to_owned()].into(),
        size: 50_000_000,
        own_size: 20_000_000,
        created: WallSeconds(1_800_000_000),
        containers,
    };
    ImageView { image, apps: Default::default() }
}

#[async_trait]
impl Images for FakeBackend {
    async fn images(&self) -> Result<ClusterImages, ApiError> {
        drop(self.require_cluster()?);
        let hosts = HOSTS.iter().enumerate().map(|(index, host)| {
            let old = (index == 0).then(|| image(OLD, 0));
            let images = std::iter::once(image(USED, 1)).chain(old).collect();
            HostImages { host: (*host).to_owned(), images }
        });
        Ok(ClusterImages { hosts: hosts.collect(), silent: Vec::new() })
    }

    async fn remove_images(
        &self,
        principal: &Principal,
        request: RemoveImages,
    ) -> Result<ImagesRemoved, ApiError> {
        let all = self.images().await?;
        self.state().askers.push(principal.clone());
        let mut images = Vec::new();
        for HostImages { host, images: here } in all.hosts {
            for image in here.into_iter().map(|view| view.image) {
                let is_named = request.names.iter().any(|name| image.is_called(name));
                let is_unused = request.unused == Some(Unused::All) && image.containers == 0;
                if is_named || is_unused {
                    let kept = (image.containers > 0).then(|| "a container uses it".to_owned());
                    let freed = if kept.is_none() { image.own_size } else { 0 };
                    let name = image.references.into_iter().next().unwrap_or_default();
                    images.push(RemovedImage { host: host.clone(), image: name, freed, kept });
                }
            }
        }
        Ok(ImagesRemoved { images, silent: Vec::new() })
    }

    /// The first pull of an image finds a newer version, later ones do not.
    async fn pull_image(
        &self,
        principal: &Principal,
        request: PullImage,
    ) -> Result<PulledImage, ApiError> {
        let mut state = self.record_change(principal)?;
        let PullImage { reference } = request;
        let digest = format!("sha256:{}", "ab".repeat(32));
        let changed = state.pulled.insert(reference.clone());
        Ok(PulledImage { reference, digest, changed })
    }

    async fn push_image(&self, principal: &Principal, request: PushImage) -> Result<(), ApiError> {
        self.record_change(principal)?.pushed.push((request.image, request.target));
        Ok(())
    }
}
