//! Asks the router for a port mapping, but only if this host is behind NAT and its packets have to be relayed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::address_towards;
use crate::cluster::Cluster;
use muster_network::PortMapping;
use muster_swarm::{Path, Route};

/// Interval between checks. A path has to be relayed at two checks in a row, since hole punching usually succeeds.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Backoff after a refusal: starts at the first and doubles up to the second.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// Runs until the agent stops.
pub(super) async fn run(cluster: Arc<Cluster>, listen: SocketAddr) {
    let (mut was_needed, mut backoff) = (false, BACKOFF_RANGE.0);
    loop {
        let is_relayed = |path: &Path| matches!(path.route, Some(Route::Relayed(_)));
        let paths = cluster.transport.paths();
        let mut changes = paths.changes();
        while !paths.all().values().any(is_relayed) && changes.changed().await.is_ok() {
            was_needed = false;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_translated = cluster.addresses.borrow().outside().any(|at| at.is_ipv4());
        let is_needed = is_translated && paths.all().values().any(is_relayed);
        if !(std::mem::replace(&mut was_needed, is_needed) && is_needed) {
            continue;
        }
        let Ok(Some(router)) = muster_network::default_router().await else { continue };
        let Some(local) = address_towards(listen, router.into()) else { continue };
        match PortMapping::request(router, local).await {
            Ok(mapping) => {
                tracing::info!(%router, port = mapping.port(), "the router is forwarding a port");
                maintain_mapping(&cluster, mapping).await;
                backoff = BACKOFF_RANGE.0;
            }
            Err(error) => {
                if backoff == BACKOFF_RANGE.0 {
                    tracing::info!(%router, %error, "the router is not forwarding a port");
                }
                tokio::time::sleep(backoff).await;
                backoff = BACKOFF_RANGE.1.min(backoff * 2);
            }
        }
    }
}

/// Announces a mapping and renews it, until that fails or this host moves.
async fn maintain_mapping(cluster: &Cluster, mut mapping: PortMapping) {
    let mut addresses = cluster.addresses.subscribe();
    let current = addresses.borrow().default;
    loop {
        cluster.addresses.send_modify(|known| known.mapped = Some(mapping.port()));
        let moved = async { drop(addresses.wait_for(|known| known.default != current).await) };
        if tokio::time::timeout(mapping.renew_after(), moved).await.is_ok() {
            break;
        }
        if let Err(error) = mapping.renew().await {
            tracing::info!(%error, "the router is no longer forwarding a port");
            break;
        }
    }
    cluster.addresses.send_modify(|known| known.mapped = None);
}
