//! Adds to a revision what only the cluster knows: the images behind its tags, which of its external networks are on
//! the LAN, which routes get the default middleware, and what its Docker sockets may show.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::errors::refusal;
use crate::handle::Agent;
use crate::images::logins::login;
use muster_api::{Advice, ApiError, Principal, Refusal};
use muster_logic::core::Core;
use muster_logic::ingress::middlewares;
use muster_logic::placement::{hardware, image_pins, lans};
use muster_logic::view::ClusterView;
use muster_logic::volumes::standby;
use muster_model::{DockerSocket, Intent, Liveness, Revision, SealedRevision, normal_reference};
use muster_projects::complete::{keep_paths, limit_sockets};
use muster_updates::databases;
use muster_views::preview::unseal;

impl Agent {
    /// Returns the completed revision, why it cannot run, and the tags for [`Agent::pin_from_registry`]. Only reads the
    /// cluster's state.
    pub(super) async fn resolve(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        sealed: SealedRevision,
    ) -> Result<(SealedRevision, Vec<Refusal>, BTreeSet<String>), ApiError> {
        let is_member = principal.member().is_some();
        if sealed.intent != Intent::Run && !is_member {
            return Ok((
                cluster.with_middlewares(principal, sealed).await?,
                Vec::new(),
                BTreeSet::new(),
            ));
        }
        let mut revision = unseal(&sealed)?;
        let complete = move |core: &Core| {
            let view = core.view();
            middlewares::prepare(core.state(), &mut revision, is_member);
            limit_sockets(core.state(), &mut revision, is_member);
            if is_member {
                keep_paths(core.state(), &mut revision);
            }
            if revision.intent != Intent::Run {
                return (revision.into(), Vec::new(), BTreeSet::new());
            }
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
            let mut tags = image_pins::pin(&view, &mut revision, &BTreeMap::new());
            // An engine without versions may have the image.
            tags.retain(|tag| {
                !core.facts().has_image(&normal_reference(tag))
                    && view.image_sources(tag).is_empty()
            });
            (revision.into(), refusals, tags)
        };
        cluster.core.on_snapshot(complete).await
    }

    /// Pins the tags that no host has to their digests in the registry.
    pub(super) async fn pin_from_registry(
        &self,
        cluster: &Cluster,
        sealed: SealedRevision,
        tags: BTreeSet<String>,
    ) -> Result<SealedRevision, ApiError> {
        let lookups = tags.into_iter().map(|tag| async {
            let login = login(&cluster.core, &tag).await;
            let found = self.registry_cache.get_or_fetch(&*self.engine, &tag, login.as_ref()).await;
            Some((tag, found.ok()?.digest)).filter(|(_, digest)| !digest.is_empty())
        });
        let digests: BTreeMap<_, _> = join_all(lookups).await.into_iter().flatten().collect();
        if digests.is_empty() {
            return Ok(sealed);
        }
        let mut revision = unseal(&sealed)?;
        let pin = move |core: &Core| {
            image_pins::pin(&core.view(), &mut revision, &digests);
            revision.into()
        };
        cluster.core.on_snapshot(pin).await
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

/// Names the devices that no host has, says how services join the LAN, and warns of risky image changes.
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
    notes.extend(databases::advice(view.state, revision));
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

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{mounting, revision, volume};
    use muster_model::StandbyRules;

    #[test]
    fn standby_suffix_is_only_refused_beside_a_volume_with_a_standby_copy() {
        let check = |protected: &str| {
            let db = mounting(&["data", "data.standby", "logs"].map(volume));
            let mut revision = revision(1, &[("db", db)]);
            revision.volumes.get_mut(protected).unwrap().standby = Some(StandbyRules::default());
            taken_standby_name(&revision).map(|refusal| refusal.message)
        };
        assert!(check("data").unwrap().starts_with("volume `shop_data.standby` has the name"));
        assert_eq!([check("logs"), check("data.standby")], [None, None]);
    }
}
