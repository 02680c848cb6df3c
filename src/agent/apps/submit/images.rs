//! Checks that the images of a revision are available, and for which platforms.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::cluster::Cluster;
use crate::handle::{Agent, with_short_timeout};
use crate::images::logins::login;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use muster_api::{ApiError, Refusal};
use muster_docker::EngineError;
use muster_logic::placement::spare_images::is_built_image;
use muster_model::{
    HostId, Intent, Liveness, PullPolicy, Revision, SealedRevision, normal_reference,
};
use muster_views::preview::unseal;

/// Maximum number of registry requests in parallel.
const CONCURRENCY: usize = 8;

/// Returns why an image is not available from its registry, and a hint.
pub(crate) fn not_in_registry(error: &EngineError) -> (String, String) {
    match error {
        EngineError::Denied { registry, .. } => {
            let hint =
                format!("log in with `muster image registry login {registry}`, and check the name");
            (error.to_string(), hint)
        }
        EngineError::Unreachable { .. } => {
            (error.sentence(), "start Docker on that host, and try again".to_owned())
        }
        error => {
            let hint = "check the name, or load the image on one host with `docker load`; the \
                        others will copy it from there";
            (error.sentence(), hint.to_owned())
        }
    }
}

impl Agent {
    pub(super) async fn image_refusals(
        &self,
        cluster: &Cluster,
        revision: &Revision,
    ) -> Result<Vec<Refusal>, ApiError> {
        let images: BTreeMap<String, PullPolicy> = revision
            .all_deployments()
            .flat_map(|(_, deployment)| deployment.containers())
            .map(|container| (container.image.clone(), container.pull_policy))
            .collect();
        let missing: Vec<Option<(String, PullPolicy, Refusal)>> = stream::iter(images)
            .map(|(image, policy)| async move {
                let refusal = self.image_refusal(cluster, &image, policy).await?;
                Ok::<_, ApiError>(refusal.map(|refusal| (image, policy, refusal)))
            })
            .buffered(CONCURRENCY)
            .try_collect()
            .await?;
        // Query all images in parallel, so that a hanging host costs its timeout only once.
        let checks = missing.into_iter().flatten().map(|(image, policy, refusal)| async move {
            let on_peer = policy != PullPolicy::Always && self.is_on_peer(cluster, &image).await?;
            Ok::<_, ApiError>((!on_peer).then_some(refusal))
        });
        Ok(try_join_all(checks).await?.into_iter().flatten().collect())
    }

    /// Returns why an image is unavailable, as far as this host knows.
    async fn image_refusal(
        &self,
        cluster: &Cluster,
        image: &str,
        policy: PullPolicy,
    ) -> Result<Option<Refusal>, ApiError> {
        let known = self.hosts_with(cluster, image).await?;
        if !known.is_empty() && policy != PullPolicy::Always {
            return Ok(None);
        }
        let (message, hint) = if policy == PullPolicy::Never {
            let message = format!("no host has image `{image}`, and `pull_policy: never`");
            let hint = "make it available on one host with `docker load` or `docker build`";
            (message, hint.to_owned())
        } else {
            let login = login(&cluster.core, image).await;
            match self.registry_cache.get_or_fetch(&*self.engine, image, login.as_ref()).await {
                Ok(_) => return Ok(None),
                Err(_) if is_built_image(image) => (
                    format!("no host has the built image `{image}`"),
                    "run `muster up` in the project folder, which builds it again".to_owned(),
                ),
                Err(error) => not_in_registry(&error),
            }
        };
        Ok(Some(Refusal { message, hint: Some(hint), image: Some(image.to_owned()) }))
    }

    /// Returns the revision with the platforms of each image. Returns `None` if all live hosts have the same platform,
    /// as nothing has to be determined.
    pub(crate) async fn with_platforms(
        &self,
        cluster: &Cluster,
        revision: &SealedRevision,
    ) -> Result<Option<Revision>, ApiError> {
        let differ = cluster.core.query(|core| {
            let view = core.view();
            let live = view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
            let platforms = live.map(|host| host.facts.platform.clone());
            platforms.filter(|platform| !platform.is_empty()).collect::<BTreeSet<_>>().len() > 1
        });
        if revision.intent != Intent::Run || !differ.await? {
            return Ok(None);
        }
        let mut revision = unseal(revision)?;
        let images: BTreeSet<String> =
            revision.deployments.values().map(|d| d.container.image.clone()).collect();
        let known: BTreeMap<String, BTreeSet<String>> = stream::iter(images)
            .map(|image| async {
                let platforms = self.platforms_of(cluster, &image).await;
                (image, platforms)
            })
            .buffered(CONCURRENCY)
            .collect()
            .await;
        for deployment in revision.deployments.values_mut() {
            let offered = known.get(&deployment.container.image).cloned();
            deployment.placement.offered = offered.unwrap_or_default();
        }
        Ok(Some(revision))
    }

    /// Returns the platforms of an image from its registry, or else of the hosts that have it; empty if unknown.
    async fn platforms_of(&self, cluster: &Cluster, image: &str) -> BTreeSet<String> {
        let login = login(&cluster.core, image).await;
        let registry = self.registry_cache.get_or_fetch(&*self.engine, image, login.as_ref());
        let registry = tokio::time::timeout(RPC_TIMEOUT, registry).await;
        if let Ok(Ok(image)) = registry
            && !image.platforms.is_empty()
        {
            return image.platforms;
        }
        let local =
            with_short_timeout(self.engine.image(image)).await.and_then(Result::ok).flatten();
        // An image that was built on several hosts exists for the platform of each of them.
        let others = cluster.core.query(|core| {
            let view = core.view();
            let live = view.hosts.iter().filter(|&(id, host)| {
                *id != core.me()
                    && host.liveness == Liveness::Alive
                    && !host.facts.platform.is_empty()
            });
            live.map(|(id, host)| (HostId::clone(id), host.facts.platform.clone()))
                .collect::<Vec<_>>()
        });
        let request = &calls::CheckImage(image.to_owned());
        let others =
            others.await.unwrap_or_default().into_iter().map(|(host, platform)| async move {
                let answer = cluster.call(&host, request, RPC_TIMEOUT).await;
                matches!(answer, Ok(true)).then_some(platform)
            });
        let remote = join_all(others).await.into_iter().flatten();
        local.into_iter().map(|image| image.platform).chain(remote).collect()
    }

    /// Returns true if another live host has received the image so recently that this one does not know it yet.
    async fn is_on_peer(&self, cluster: &Cluster, image: &str) -> Result<bool, ApiError> {
        let request = calls::CheckImage(image.to_owned());
        let peers = cluster.core.query(live_members).await?;
        let others = peers.iter().filter(|peer| **peer != cluster.host);
        let answers = others.map(|peer| cluster.call(peer, &request, RPC_TIMEOUT));
        let answers = join_all(answers).await;
        Ok(answers.iter().any(|answer| matches!(answer, Ok(true))))
    }

    /// Returns true if this host's engine has the image now.
    pub(crate) async fn has_image(&self, reference: &str) -> bool {
        let image = with_short_timeout(self.engine.image(reference)).await;
        image.is_some_and(|image| image.is_ok_and(|image| image.is_some()))
    }

    /// Returns the names of the live hosts that have an image.
    pub(crate) async fn hosts_with(
        &self,
        cluster: &Cluster,
        reference: &str,
    ) -> Result<Vec<String>, ApiError> {
        // This host may just have received the image.
        let local = self.has_image(reference).await;
        let reference = normal_reference(reference);
        cluster
            .core
            .query(move |core| {
                let view = core.view();
                let hosts = view.hosts.iter().filter(|&(id, host)| {
                    host.liveness == Liveness::Alive
                        && (host.facts.images.contains(&reference) || (local && *id == core.me()))
                });
                hosts.map(|(_, host)| host.facts.name.clone()).collect()
            })
            .await
    }
}
