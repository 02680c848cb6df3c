//! Admits joining hosts: decides on behalf of the token's issuer once the token was verified.

pub(crate) mod reserved_subnets;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use bytes::Bytes;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::rpc::client::live_members;
use crate::rpc::encode;
use muster_logic::core::Event;
use muster_model::{HostId, Liveness, Overlay};
use muster_swarm::{JoinHello, JoinRefused};

/// Data for an admitted host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct JoinResponse {
    /// The cluster's address pool.
    pub(crate) pool: Ipv4Net,
    /// The new host's subnet.
    #[serde(rename = "slice")]
    pub(crate) subnet: Ipv4Net,
    /// How packets between containers on different hosts are transported.
    #[serde(default, skip_serializing_if = "Overlay::is_direct")]
    pub(crate) overlay: Overlay,
    /// Other members.
    pub(crate) members: Vec<(HostId, SocketAddr)>,
}

/// Decides whether to admit a host with a valid token. Other hosts will reach it at `address`.
///
/// # Errors
///
/// The reason for rejecting it, for the user of `muster cluster join`.
pub(crate) async fn admit(
    cluster: &Cluster,
    address: SocketAddr,
    hello: JoinHello,
) -> Result<Bytes, JoinRefused> {
    let JoinHello { host, name, agent_version } = hello;
    let name = name.unwrap_or_else(|| host.to_string());
    let (asked_host, asked_name) = (host.clone(), name.clone());
    let query = cluster.core.query(move |core| {
        let view = core.view();
        let others = view.hosts.iter().filter(|(id, _)| **id != &asked_host);
        let namesake = others
            .clone()
            .find(|(_, other)| other.facts.name == asked_name && other.liveness != Liveness::Dead);
        let used: BTreeSet<Ipv4Net> = others.map(|(_, other)| other.facts.subnet).collect();
        let members = core.membership().members().keys().filter(|id| **id != asked_host);
        let members = members.filter_map(|id| Some((id.clone(), core.membership().address(id)?)));
        let removed = core.state().is_removed(&asked_host);
        let namesake = namesake.map(|(id, _)| (*id).clone());
        (removed, namesake, used, members.collect::<Vec<_>>(), live_members(core))
    });
    let (removed, namesake, used, members, alive) =
        query.await.map_err(|error| JoinRefused { message: error.message, hint: error.hint })?;
    if removed {
        return Err(JoinRefused {
            message: format!("the key of this host ({host}) was removed from the cluster"),
            hint: Some("join with a new key, which `muster cluster join` creates".to_owned()),
        });
    }
    if let Some(other) = namesake {
        return Err(JoinRefused {
            message: format!("a live host is already named `{name}` (id {other})"),
            hint: Some("choose another name for this one with `--name`".to_owned()),
        });
    }
    let pool = cluster.settings.pool;
    let subnet = cluster
        .reserved_subnets
        .reserve((&cluster.host, &alive), pool, &host, &used)
        .ok_or_else(|| JoinRefused {
            message: format!("the pool {pool} is exhausted: every subnet is assigned to a host"),
            hint: None,
        })?;
    cluster.core.event(Event::Joined(host.clone(), address)).await;
    tracing::info!(%host, name, %address, %subnet, agent_version, "admitting a host");
    let overlay = cluster.settings.overlay;
    Ok(encode(&JoinResponse { pool, subnet, overlay, members }))
}
