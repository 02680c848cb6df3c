//! Connectivity of this host to all others, for diagnostics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::event_loop::clock::wall_millis;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, HostSummary, PeerReport, RouteReport, TunnelReport};
use muster_logic::core::Core;
use muster_model::HostId;
use muster_network::overlay::{PeerState, Tunnels};
use muster_swarm::{Path, Route};
use muster_views as views;

impl Cluster {
    /// Contacts every other host in parallel.
    pub(crate) async fn probe_peers(&self) -> Result<Vec<PeerReport>, ApiError> {
        if let Some(tunnels) = &self.tunnels {
            tunnels.refresh().await;
        }
        let states = self.tunnels.as_ref().map(Tunnels::states);
        let mut others = self.core.query(others).await?;
        for (host, report) in &mut others {
            let state = states.as_ref().and_then(|all| all.iter().find(|peer| peer.host == *host));
            report.tunnel = state.map(tunnel);
        }
        let calls = others.into_iter().map(|(id, report)| self.report(id, report));
        Ok(futures_util::future::join_all(calls).await)
    }

    /// Returns all hosts, each with the route to it.
    pub(crate) async fn hosts_with_routes(&self) -> Result<Vec<HostSummary>, ApiError> {
        let mut routes = routes(self).await?;
        let hosts = self.core.query(views::host_list).await?.into_iter();
        Ok(hosts
            .map(|summary| HostSummary { route: routes.remove(&summary.id), ..summary })
            .collect())
    }

    async fn report(&self, host: HostId, mut report: PeerReport) -> PeerReport {
        // The first response may include the time to connect.
        let _ = self.call(&host, &calls::Clock, RPC_TIMEOUT).await;
        let (sent, start) = (wall_millis(), Instant::now());
        match self.call(&host, &calls::Clock, RPC_TIMEOUT).await {
            Ok(theirs) => {
                let took = start.elapsed();
                let ours = sent + u64::try_from(took.as_millis() / 2).unwrap_or_default();
                report.skew_ms = Some(theirs.cast_signed().saturating_sub(ours.cast_signed()));
                report.round_trip_us = u64::try_from(took.as_micros()).ok();
                report.mtu = self.transport.mtu(&host);
            }
            Err(error) => report.error = Some(ApiError::from(error).message),
        }
        report
    }
}

/// Returns how packets currently reach the other hosts.
pub(crate) async fn routes(cluster: &Cluster) -> Result<BTreeMap<HostId, RouteReport>, ApiError> {
    let transport = cluster.transport.clone();
    let routes = move |core: &Core| {
        let view = core.view();
        let report = |(host, path): (HostId, Path)| {
            let (address, via) = match path.route? {
                Route::Direct(address) => (Some(address), None),
                Route::Relayed(relay) => (None, Some(view.host_name(&relay))),
            };
            let (sent, lost) = transport.sent_and_lost(&host).unwrap_or_default();
            let round_trip_us = path.round_trip.map(micros);
            Some((host, RouteReport { address, via, round_trip_us, sent, lost }))
        };
        transport.paths().all().into_iter().filter_map(report).collect()
    };
    cluster.core.query(routes).await
}

/// Converts a time for the API.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns every other host, without results.
fn others(core: &Core) -> Vec<(HostId, PeerReport)> {
    let view = core.view();
    let others = view.hosts.iter().filter(|(id, _)| **id != core.me());
    let others = others.map(|(id, host)| {
        let report = PeerReport {
            name: host.facts.name.clone(),
            address: core.membership().address(id).unwrap_or(host.facts.address),
            liveness: host.liveness,
            round_trip_us: None,
            skew_ms: None,
            mtu: None,
            error: None,
            tunnel: None,
        };
        ((*id).clone(), report)
    });
    others.collect()
}

/// Returns the API's view of the tunnel to another host.
pub(crate) fn tunnel(state: &PeerState) -> TunnelReport {
    let counts = state.counts;
    let (sent, lost) = state.sent_and_lost;
    TunnelReport {
        open: state.open,
        packet_max: state.packet_max as u64,
        round_trip_us: state.round_trip.map(micros),
        sent,
        lost,
        carried_out: (counts.sent, counts.sent_bytes),
        carried_in: (counts.received, counts.received_bytes),
        dropped: counts.no_tunnel + counts.full + counts.too_large,
        refused: counts.foreign,
    }
}
