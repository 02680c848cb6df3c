//! Adds to a revision what only the cluster knows: the images behind its tags, which of its external networks are on
//! the LAN, and what its Docker sockets may show.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use crate::access::projects::confine;
use crate::cluster::Cluster;
use crate::errors::refusal;
use crate::handle::Agent;
use crate::images::logins::login;
use muster_api::{Advice, ApiError, Principal, Refusal};
use muster_logic::core::Core;
use muster_logic::placement::{hardware, image_pins, lans};
use muster_logic::view::ClusterView;
use muster_model::{DockerSocket, Intent, Liveness, Revision, SealedRevision, normal_reference};
use muster_views::preview::unseal;

impl Agent {
    /// Returns the completed revision, and why it cannot run.
    pub(super) async fn resolve(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        sealed: SealedRevision,
    ) -> Result<(SealedRevision, Vec<Refusal>), ApiError> {
        if sealed.intent != Intent::Run {
            return Ok((sealed, Vec::new()));
        }
        let (mut revision, is_member) = (unseal(&sealed)?, principal.member().is_some());
        let complete = move |core: &Core| {
            let view = core.view();
            confine::limit_sockets(core.state(), &mut revision, is_member);
            lans::resolve(&view, &mut revision);
            let refusals =
                lans::problems(&view, &revision).into_iter().map(|(service, network, problem)| {
                    refusal(
                        format!(
                            "service `{service}` cannot join the LAN network `{network}`: {problem}"
                        ),
                        problem.hint(),
                    )
                });
            let refusals = refusals.chain(unsupported_socket(&view, &revision)).collect();
            (revision, refusals)
        };
        let (revision, refusals) = cluster.core.on_snapshot(complete).await?;
        Ok((self.with_pins(cluster, revision).await?.into(), refusals))
    }

    /// Pins each tag to an image on a host, or else to its digest in the registry.
    async fn with_pins(&self, cluster: &Cluster, revision: Revision) -> Result<Revision, ApiError> {
        let pin = |mut revision: Revision, digests| {
            cluster.core.on_snapshot(move |core: &Core| {
                let view = core.view();
                let mut tags = image_pins::pin(&view, &mut revision, &digests);
                // An engine without versions may have it.
                tags.retain(|tag| {
                    !core.facts().has_image(&normal_reference(tag))
                        && view.image_sources(tag).is_empty()
                });
                (revision, tags)
            })
        };
        let (revision, tags) = pin(revision, BTreeMap::new()).await?;
        let lookups = tags.into_iter().map(|tag| async {
            let login = login(&cluster.core, &tag).await;
            let found = self.registry_cache.get_or_fetch(&*self.engine, &tag, login.as_ref()).await;
            Some((tag, found.ok()?.digest)).filter(|(_, digest)| !digest.is_empty())
        });
        let digests: BTreeMap<_, _> = join_all(lookups).await.into_iter().flatten().collect();
        Ok(if digests.is_empty() { revision } else { pin(revision, digests).await?.0 })
    }
}

/// An older host would start the container without a read-only socket.
fn unsupported_socket(view: &ClusterView<'_>, revision: &Revision) -> Option<Refusal> {
    let host = view
        .hosts
        .values()
        .find(|host| host.liveness != Liveness::Dead && !host.facts.docker_api)?;
    let (service, _) = revision.all_deployments().find(|(_, it)| {
        it.container
            .docker_socket(&revision.app)
            .is_some_and(|socket| socket != DockerSocket::Cluster)
    })?;
    let message = format!(
        "service `{service}` has `x-docker-api: read-only`, but host `{}` runs an older version",
        host.facts.name
    );
    Some(refusal(message, "upgrade muster on all hosts and try again"))
}

/// Names the devices that no host has, and the external networks that turned out to be on the LAN.
pub(super) fn advice(view: &ClusterView<'_>, revision: &Revision) -> Vec<Advice> {
    let notes = revision.all_deployments().filter_map(|(service, deployment)| {
        let hint = format!(
            "connect `{}`, or correct its path",
            hardware::unavailable_device(view, deployment)?
        );
        Some(Advice {
            message: format!("no host has all devices of `{service}`"),
            hint: Some(hint),
        })
    });
    let lans = revision.all_deployments().flat_map(|(service, deployment)| {
        deployment.container.lans.values().filter_map(move |lan| {
            let (name, driver) = (lan.external.as_ref()?, &lan.network.driver);
            let message = format!(
                "`{name}` is a {driver} network, so `{service}` has its own address on the LAN"
            );
            Some(Advice { message, hint: None })
        })
    });
    notes.chain(lans).collect()
}
