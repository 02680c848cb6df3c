//! Lists, removes, pulls and pushes images for users.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;

use super::ImageRequest;
use super::cleanup::needed;
use super::logins::login;
use super::transfer::{Counter, Receiver, Source};
use crate::access::audit::AuditChange;
use crate::access::projects::confine::check_pull;
use crate::apps::submit::not_in_registry;
use crate::cluster::Cluster;
use crate::event_loop::progress::Progress;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{
    ApiError, ClusterImages, HostImages, ImageView, Images, ImagesRemoved, Principal, PullImage,
    PulledImage, PushImage, RemoveImages, RemovedImage, Unused,
};
use muster_docker::EngineError;
use muster_logic::core::Core;
use muster_logic::host::operation::OperationId;
use muster_model::{AppName, LocalImage, PullPolicy, normal_reference};
use muster_updates::pulled;

/// Timeout for requests to other hosts. Docker is slow to compute the sizes of images and to remove large ones.
const RPC_TIMEOUT: Duration = Duration::from_secs(60);

#[async_trait]
impl Images for Agent {
    async fn images(&self) -> Result<ClusterImages, ApiError> {
        let cluster = self.cluster()?;
        let local = self.local_images(&cluster);
        let (all, silent) = cluster.call_all(local, &calls::Images, RPC_TIMEOUT).await?;
        let hosts = all.into_iter().map(|(host, images)| HostImages { host, images });
        Ok(ClusterImages { hosts: hosts.collect(), silent })
    }

    async fn remove_images(
        &self,
        principal: &Principal,
        request: RemoveImages,
    ) -> Result<ImagesRemoved, ApiError> {
        let cluster = self.cluster()?;
        let what = match request.unused {
            Some(_) => "image prune".to_owned(),
            None => format!("image rm {}", request.names.join(" ")),
        };
        let call = calls::RemoveImages(request.clone());
        let local = self.remove_local_images(&cluster, &request);
        let (all, silent) = cluster.call_all(local, &call, RPC_TIMEOUT).await?;
        let images = all.into_iter().flat_map(|(_, removed)| removed).collect();
        if !request.dry_run {
            self.audit_change(&principal.by(), AuditChange::of(what), &Ok(())).await;
        }
        Ok(ImagesRemoved { images, silent })
    }

    async fn pull_image(
        &self,
        principal: &Principal,
        request: PullImage,
    ) -> Result<PulledImage, ApiError> {
        let cluster = self.cluster()?;
        let PullImage { reference } = request;
        let image = reference.clone();
        cluster.confine(principal, move |state, member| check_pull(state, member, &image)).await?;
        let what = format!("pull {reference}");
        let result = self.pull_newest(&cluster, reference).await;
        self.audited(principal, what, result).await
    }

    async fn push_image(&self, principal: &Principal, request: PushImage) -> Result<(), ApiError> {
        let cluster = self.cluster()?;
        let what = format!("push {}", request.target);
        let result = self.handle_push(&cluster, &request).await;
        self.audited(principal, what, result).await
    }
}

fn api_error(error: &EngineError) -> ApiError {
    let (message, hint) = not_in_registry(error);
    ApiError::user(message).hint(hint)
}

impl Cluster {
    /// Returns once an image is on this host, for purposes other than starting a replica.
    ///
    /// # Errors
    ///
    /// Why the image is not available.
    pub(crate) async fn fetch_image(&self, image: &str, policy: PullPolicy) -> Result<(), String> {
        let (reference, wanted) = (image.to_owned(), image.to_owned());
        let sources = self.core.query(move |core| core.view().image_sources(&wanted)).await;
        let sources = sources.map_err(|error| error.message)?;
        let login = login(&self.core, image).await;
        // The core ignores the progress of an unknown operation.
        let progress = Progress { id: OperationId(0), core: self.core.clone() };
        let request = ImageRequest { reference, policy, sources, login };
        self.images.fetch(request, &progress).await.map_err(|failure| failure.reason)
    }
}

impl Agent {
    pub(crate) async fn local_images(&self, cluster: &Cluster) -> Result<Vec<ImageView>, ApiError> {
        let images = self.engine.local_images(true).await;
        let images = images.map_err(|error| ApiError::cluster(error.sentence()))?;
        let needed = cluster.core.query(|core| needed(core.state())).await?;
        let view = |image: LocalImage| {
            let apps = image.references.iter().filter_map(|name| needed.get(name)).flatten();
            ImageView { apps: apps.cloned().collect(), image }
        };
        Ok(images.into_iter().map(view).collect())
    }

    pub(crate) async fn remove_local_images(
        &self,
        cluster: &Cluster,
        request: &RemoveImages,
    ) -> Result<Vec<RemovedImage>, ApiError> {
        let images = self.local_images(cluster).await?;
        let mut removed = Vec::new();
        let mut freed_ids = BTreeSet::new();
        for RemovalCandidate { name, image, keep_reason: mut kept } in
            select_images(&images, request)
        {
            if kept.is_none() && !request.dry_run {
                kept = self.engine.remove_image(&name).await.err().map(|error| error.sentence());
            }
            // An image is counted once, however many references it has.
            let is_freed = kept.is_none() && freed_ids.insert(&image.id);
            let freed = if is_freed { image.own_size } else { 0 };
            let host = cluster.settings.name.clone();
            removed.push(RemovedImage { host, image: name, freed, kept });
        }
        if request.unused.is_some() {
            let freed = match request.dry_run {
                true => self.engine.build_cache_size().await,
                false => self.engine.prune_build_cache(Duration::ZERO).await,
            };
            if !matches!(freed, Ok(0)) {
                let (host, image) =
                    (cluster.settings.name.clone(), RemovedImage::BUILD_CACHE.to_owned());
                let kept = freed.as_ref().err().map(EngineError::sentence);
                removed.push(RemovedImage { host, image, freed: freed.unwrap_or_default(), kept });
            }
        }
        if !request.dry_run {
            // Other hosts must not try to copy the removed images from here.
            cluster.observer.refresh().await;
        }
        Ok(removed)
    }

    /// Pulls the current version of a tag to this host, and pins the tag to it for the whole cluster. Other hosts copy
    /// the image from here.
    async fn pull_newest(
        &self,
        cluster: &Cluster,
        reference: String,
    ) -> Result<PulledImage, ApiError> {
        let login = login(&cluster.core, &reference).await;
        let found = self.registry_cache.fetch(&*self.engine, &reference, login.as_ref()).await;
        let digest = found.map_err(|error| api_error(&error))?.digest;
        let is_pinned = reference.contains('@');
        let exact = match is_pinned {
            true => reference.clone(),
            false => format!("{reference}@{digest}"),
        };
        let local = self.engine.image(&exact).await.map_err(|error| api_error(&error))?;
        if local.is_none() {
            cluster.managed_images.record(&normal_reference(&exact)).await;
            let pulled = self.engine.pull(&exact, login.as_ref()).await;
            pulled.map_err(|error| api_error(&error))?;
            cluster.observer.refresh().await;
        }
        if is_pinned {
            return Ok(PulledImage { reference, digest, changed: local.is_none() });
        }
        let (now, name, newest) = (cluster.core.now().wall, reference.clone(), digest.clone());
        let change = move |core: &Core| {
            let state = core.state();
            let is_new = pulled::digest(state, &name).as_ref() != Some(&newest);
            is_new.then(|| pulled::changes(state, (&name, &newest), now))
        };
        let changes = cluster.core.query(change).await?;
        let changed = changes.is_some();
        cluster.change_stored(changes.unwrap_or_default()).await?;
        Ok(PulledImage { reference, digest, changed })
    }

    /// Pushes an image from this host, which copies it from another one if necessary.
    async fn handle_push(&self, cluster: &Cluster, request: &PushImage) -> Result<(), ApiError> {
        let PushImage { image, target } = request;
        if !self.has_image(image).await {
            self.copy_image(cluster, image).await?;
        }
        let login = login(&cluster.core, target).await;
        let pushed = self.engine.push(image, target, login.as_ref()).await;
        pushed.map_err(|error| ApiError::user(error.sentence()))
    }

    async fn copy_image(&self, cluster: &Cluster, image: &str) -> Result<(), ApiError> {
        let reference = normal_reference(image);
        let wanted = reference.clone();
        let sources = cluster.core.query(move |core| core.view().image_sources(&wanted)).await?;
        // Any platform: the image is not run here.
        let receiver = Receiver {
            engine: &*self.engine,
            platform: "",
            reference: image,
            counter: &Counter::default(),
        };
        let mut failure = ApiError::user(format!("no live host has image `{image}`"))
            .hint("build it with `muster build`");
        cluster.managed_images.record(&reference).await;
        for (host, address) in super::nearest_first(&sources, &cluster.transport.paths().all()) {
            let (transport, limit) = (&cluster.transport, &cluster.images.limit);
            let source = Source { transport, host, address: *address, limit };
            match receiver.fetch(&source).await {
                Ok(()) => return Ok(()),
                Err(error) => failure = ApiError::cluster(error.reason),
            }
        }
        Err(failure)
    }
}

/// An image to remove, or the reason for keeping it.
#[derive(Debug)]
struct RemovalCandidate<'i> {
    /// What to remove: a reference, or the id of an image without any.
    name: String,
    image: &'i LocalImage,
    keep_reason: Option<String>,
}

fn select_images<'i>(images: &'i [ImageView], request: &RemoveImages) -> Vec<RemovalCandidate<'i>> {
    let mut chosen = Vec::new();
    for ImageView { image, apps } in images {
        let is_unused = image.containers == 0 && apps.is_empty();
        let is_wanted = match request.unused {
            Some(Unused::All) => is_unused,
            Some(Unused::Untagged) => is_unused && image.references.iter().all(|r| r.contains('@')),
            None => false,
        };
        if is_wanted && image.references.is_empty() {
            chosen.push(RemovalCandidate { name: image.id.clone(), image, keep_reason: None });
        } else if is_wanted {
            let all = image.references.iter();
            chosen.extend(all.map(|name| RemovalCandidate {
                name: name.clone(),
                image,
                keep_reason: None,
            }));
        }
        for name in request.names.iter().filter(|name| image.is_called(name)) {
            let kept = if image.containers > 0 {
                Some(match image.containers {
                    1 => "a container uses it".to_owned(),
                    count => format!("{count} containers use it"),
                })
            } else if !apps.is_empty() && !request.force {
                let apps: Vec<&str> = apps.iter().map(AppName::as_str).collect();
                Some(format!("`{}` may need it for a rollback", apps.join("`, `")))
            } else {
                None
            };
            let reference = normal_reference(name);
            // Docker removes an image by its id only if it has no more than one tag.
            let names: Vec<String> = if image.references.contains(&reference) {
                vec![reference]
            } else if image.references.is_empty() {
                vec![image.id.clone()]
            } else {
                image.references.iter().cloned().collect()
            };
            chosen.extend(names.into_iter().map(|name| RemovalCandidate {
                name,
                image,
                keep_reason: kept.clone(),
            }));
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str, references: &[&str], containers: u32, apps: &[&str]) -> ImageView {
        let references = references.iter().map(|name| (*name).to_owned()).collect();
        let image = LocalImage {
            id: format!("sha256:{}", id.repeat(64)),
            references,
            containers,
            ..LocalImage::default()
        };
        ImageView { image, apps: apps.iter().map(|app| (*app).into()).collect() }
    }

    fn removed(request: &RemoveImages) -> Vec<String> {
        let images = [
            image("a", &["web:1"], 0, &[]),
            image("b", &["web:2"], 0, &["shop"]),
            image("c", &["web:3"], 2, &[]),
            image("d", &[], 0, &[]),
            image("e", &["db@sha256:00"], 0, &[]),
        ];
        let chosen = select_images(&images, request);
        let shown =
            chosen.into_iter().map(
                |RemovalCandidate { name, keep_reason, .. }| match keep_reason {
                    Some(why) => format!("{name} stays: {why}"),
                    None => name.chars().take(14).collect(),
                },
            );
        shown.collect()
    }

    #[test]
    fn only_unused_images_are_pruned() {
        let prune = |unused| removed(&RemoveImages { unused, ..RemoveImages::default() });
        assert_eq!(prune(Some(Unused::Untagged)), ["sha256:ddddddd", "db@sha256:00"]);
        assert_eq!(prune(Some(Unused::All)), ["web:1", "sha256:ddddddd", "db@sha256:00"]);
        assert_eq!(prune(None), [""; 0]);
    }

    #[test]
    fn removing_a_needed_image_is_refused_with_the_reason() {
        let names = ["web:1", "web:2", "web:3", "dddddddddddd", "none"];
        let names = names.map(str::to_owned).to_vec();
        let mut request = RemoveImages { names, ..RemoveImages::default() };
        let kept = "web:3 stays: 2 containers use it";
        let needed = "web:2 stays: `shop` may need it for a rollback";
        assert_eq!(removed(&request), ["web:1", needed, kept, "sha256:ddddddd"]);
        request.force = true;
        assert_eq!(removed(&request), ["web:1", "web:2", kept, "sha256:ddddddd"]);
    }
}
