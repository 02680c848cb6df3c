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
use muster_logic::volumes::standby;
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
            let refusals = refusals
                .chain(unsupported_socket(&view, &revision))
                .chain(taken_standby_name(&revision))
                .collect();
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

/// Names the devices that no host has, and says how services join the LAN.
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
    let mut notes: Vec<Advice> = notes.collect();
    for (service, deployment) in revision.all_deployments() {
        let host = deployment.placement.lan.as_ref().and_then(|lan| lan.host.as_ref());
        let host = host.map(|host| view.host_name(host)).unwrap_or_default();
        for (key, lan) in &deployment.container.lans {
            let address = lan.ipv4.map_or_else(
                || format!("and only runs on `{host}`, which assigns the addresses"),
                |address| format!("with the address {address}"),
            );
            let message = format!(
                "`{service}` joins the LAN through the {} network `{key}` {address}",
                lan.network.driver
            );
            notes.push(Advice { message, hint: None });
        }
    }
    notes.extend(lans::contested(view, revision).iter().map(|address| {
        Advice {
            message: format!("Docker on another host may also assign the static address {address}"),
            hint: Some(
                "set an `ip_range` without it, or give all services on this LAN static addresses"
                    .to_owned(),
            ),
        }
    }));
    notes
}

/// A standby copy is a volume too, and needs its name.
fn taken_standby_name(revision: &Revision) -> Option<Refusal> {
    let protected = revision.volumes.values().filter(|spec| spec.standby.is_some());
    let name = protected
        .map(|spec| format!("{}{}", spec.name, standby::SUFFIX))
        .find(|name| revision.volumes.values().any(|spec| spec.name == *name))?;
    Some(refusal(
        format!("volume `{name}` has the name that a standby copy needs"),
        "give it another `name`, or remove `x-standby`",
    ))
}
