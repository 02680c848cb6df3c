//! Has another host copy each image that apps need and that is only on this host and in no registry.
//! [`muster_logic::placement::spare_images`] schedules these copies. Also prefetches images for snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use super::logins::login;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{ApiError, CopyImage};
use muster_logic::placement::spare_images::{
    Schedule, Single, needed_for_bursts, registry_reference, unreplicated,
};
use muster_model::{AppName, PullPolicy, ServiceName};

/// How often this host looks for images that need a second copy.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for a copy. A request to a failed host ends sooner, with its connection.
const COPY_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// Runs until the agent stops.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    cluster.await_members().await;
    let mut schedule = Schedule::default();
    loop {
        let Ok(found) = cluster.core.query(|core| unreplicated(&core.view())).await else { return };
        for single in schedule.due(cluster.core.now().moment, found) {
            agent.make_spare(&cluster, single).await;
        }
        cluster.core.pause_up_to(POLL_INTERVAL, IDLE_INTERVAL).await;
    }
}

/// Copies the images that a burst would otherwise have to wait for. Runs until the agent stops.
pub(crate) async fn prefetch(_: Agent, cluster: Arc<Cluster>) {
    let mut schedule = Schedule::default();
    while let Ok(found) = cluster.core.query(|core| needed_for_bursts(&core.view())).await {
        for Single { image, .. } in schedule.due(cluster.core.now().moment, found) {
            if let Err(error) = cluster.keep_image(&image).await {
                tracing::warn!(image, %error, "cannot copy an image in advance");
            }
        }
        cluster.core.pause(POLL_INTERVAL).await;
    }
}

impl Agent {
    /// Has the hosts that run a service copy an image.
    pub(crate) async fn copy_to_service(
        &self,
        cluster: &Cluster,
        app: AppName,
        CopyImage { service, image }: CopyImage,
    ) -> Result<(), ApiError> {
        let hosts = cluster.core.query(move |core| {
            let (plan, service) = (core.state().plan(&app), ServiceName::new(service));
            let replicas = plan.into_iter().flat_map(|plan| plan.of_service(&service));
            replicas.map(|it| it.host.clone()).collect::<BTreeSet<_>>()
        });
        let request = &calls::KeepImage(image);
        let copies = hosts.await?.into_iter().map(|host| async move {
            match host == cluster.host {
                true => cluster.keep_image(&request.0).await,
                false => Ok(cluster.call(&host, request, COPY_TIMEOUT).await.map(drop)?),
            }
        });
        try_join_all(copies).await.map(drop)
    }

    async fn make_spare(&self, cluster: &Cluster, single: Single) {
        let Single { image, may_be_pulled, hosts } = single;
        let reference = image.clone();
        let remote =
            cluster.core.query(move |core| registry_reference(core.facts(), &reference)).await;
        if may_be_pulled && let Ok(Some(remote)) = &remote {
            let login = login(&cluster.core, remote).await;
            // Treat an unreachable registry as not having the image: a failover could not pull from it.
            if self.registry_cache.get_or_fetch(&*self.engine, remote, login.as_ref()).await.is_ok()
            {
                return;
            }
        }
        let request = calls::KeepImage(image.clone());
        for host in hosts {
            match cluster.call(&host, &request, COPY_TIMEOUT).await {
                Ok(_) => return tracing::info!(image, %host, "copied an image to a second host"),
                Err(error) => tracing::warn!(image, %host, %error, "cannot copy an image"),
            }
        }
    }
}

impl Cluster {
    /// Copies an image from another host. Cleanup keeps it for as long as a revision needs it.
    pub(crate) async fn keep_image(&self, image: &str) -> Result<(), ApiError> {
        self.fetch_image(image, PullPolicy::Never).await.map_err(ApiError::cluster)?;
        self.observer.refresh().await;
        Ok(())
    }
}
