//! Tests the network paths between all hosts on request. Sends a few packets and changes nothing.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};

use super::dns_check;
use super::peers::{micros, routes, tunnel};
use crate::cluster::Cluster;
use crate::rpc::calls;
use muster_api::{
    ApiError, HostPaths, NetworkReport, PathReport, PathResults, ResolverReport, RoundTrips,
    RouteReport, RouterReport,
};
use muster_logic::core::Core;
use muster_logic::membership::location::Addresses;
use muster_model::addresses::resolver_address;
use muster_model::{HostId, Liveness};
use muster_network::PathMeasurement;
use muster_network::overlay::Tunnels;

/// Maximum number of paths tested in parallel. Each uses a thread, for two seconds if there is no response.
const CONCURRENCY: usize = 16;
/// Maximum number of concurrent requests to test this host's paths. Others wait.
pub(crate) const REQUESTS_MAX: usize = 2;
/// Number of requests per agent.
const N_PINGS: u16 = 3;
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for another host's results: more than sixteen rounds without any response.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);

/// A host to test.
#[derive(Debug, Clone)]
struct Target {
    host: HostId,
    name: String,
    pool_address: Ipv4Addr,
}

impl Cluster {
    /// Returns the results of all hosts, each for its own paths. Skips dead hosts.
    ///
    /// # Errors
    ///
    /// When the agent is stopping.
    pub(crate) async fn probe_network(&self) -> Result<NetworkReport, ApiError> {
        let mut hosts = self.core.query(hosts).await?;
        let calls = hosts.iter().map(|(id, report)| async move {
            if *id == self.host {
                return self.probe_paths().await.map_err(|error| error.message);
            }
            if report.liveness == Liveness::Dead {
                return Err("it is considered dead and was not contacted".to_owned());
            }
            let found = self.call(id, &calls::Paths, PEER_TIMEOUT).await;
            found.map_err(|error| ApiError::from(error).message)
        });
        let found = futures_util::future::join_all(calls).await;
        for ((_, report), found) in hosts.iter_mut().zip(found) {
            match found {
                Ok(found) => report.found = Some(found),
                Err(error) => report.error = Some(error),
            }
        }
        let mut hosts: Vec<HostPaths> = hosts.into_iter().map(|(_, report)| report).collect();
        hosts.sort_by(|a, b| a.host.cmp(&b.host));
        Ok(NetworkReport { overlay: self.settings.overlay, hosts })
    }

    /// Tests the paths from this host.
    pub(crate) async fn probe_paths(&self) -> Result<PathResults, ApiError> {
        // The semaphore is never closed.
        let _guard = self.path_test_permits.acquire().await;
        let targets = self.core.query(targets).await?;
        let mut routes = routes(self).await?;
        let paths = stream::iter(targets).map(move |target| {
            let route = routes.remove(&target.host);
            self.probe_path(target, route)
        });
        let paths = paths.buffer_unordered(CONCURRENCY).collect::<Vec<_>>();
        let (mut paths, resolver) = tokio::join!(paths, self.probe_resolver());
        paths.sort_by(|a, b| a.to.cmp(&b.to));
        Ok(PathResults { paths, resolver, router: router(&self.addresses.borrow()) })
    }

    /// Tests this host's DNS resolver.
    pub(crate) async fn probe_resolver(&self) -> ResolverReport {
        dns_check::report(resolver_address(self.settings.subnet)).await
    }

    async fn probe_path(&self, target: Target, route: Option<RouteReport>) -> PathReport {
        let from = resolver_address(self.settings.subnet);
        let to = target.pool_address;
        let probe =
            async { tokio::task::spawn_blocking(move || muster_network::probe(from, to)).await };
        let (probed, (agent, agent_error)) = tokio::join!(probe, self.ping_agent(&target.host));
        let (probed, error) = match probed {
            Ok(Ok(probed)) => (probed, None),
            Ok(Err(error)) => (PathMeasurement::default(), Some(error.to_string())),
            Err(error) => (PathMeasurement::default(), Some(error.to_string())),
        };
        let states = self.tunnels.as_ref().map(Tunnels::states).unwrap_or_default();
        let state = states.iter().find(|state| state.host == target.host);
        PathReport {
            to: target.name,
            agent,
            agent_error,
            packets: round_trips(probed.sent, &probed.times),
            packets_error: error.or(probed.unsent),
            mtu: probed.mtu,
            tunnel: state.map(tunnel),
            route,
        }
    }

    async fn ping_agent(&self, host: &HostId) -> (RoundTrips, Option<String>) {
        let mut times = Vec::new();
        for _ in 0..N_PINGS {
            let start = Instant::now();
            match self.call(host, &calls::Clock, PING_TIMEOUT).await {
                Ok(_) => times.push(start.elapsed()),
                // Further requests would also time out.
                Err(error) => {
                    let error = ApiError::from(error).message;
                    return (round_trips(N_PINGS, &times), Some(error));
                }
            }
        }
        (round_trips(N_PINGS, &times), None)
    }
}

/// Describes the router that translates this host's packets, if there is one.
fn router(addresses: &Addresses) -> Option<RouterReport> {
    Some(RouterReport {
        address: addresses.outside().next()?.ip(),
        port: addresses.local.first().unwrap_or(&addresses.original).port(),
        varying_ports: addresses.has_varying_ports(),
        mapped: addresses.mapped,
    })
}

/// Returns every known host without results.
fn hosts(core: &Core) -> Vec<(HostId, HostPaths)> {
    let view = core.view();
    let all = view.hosts.iter().map(|(id, host)| {
        let report = HostPaths {
            host: host.facts.name.clone(),
            address: host.facts.address,
            liveness: host.liveness,
            found: None,
            error: None,
        };
        ((*id).clone(), report)
    });
    all.collect()
}

fn targets(core: &Core) -> Vec<Target> {
    let view = core.view();
    let others = view.hosts.iter().filter(|(id, _)| **id != core.me());
    let others = others.map(|(id, host)| Target {
        host: (*id).clone(),
        name: host.facts.name.clone(),
        pool_address: resolver_address(host.facts.subnet),
    });
    others.collect()
}

fn round_trips(sent: u16, times: &[Duration]) -> RoundTrips {
    let n = u32::try_from(times.len()).unwrap_or(u32::MAX);
    RoundTrips {
        sent,
        answered: u16::try_from(times.len()).unwrap_or(u16::MAX),
        min_us: times.iter().min().copied().map(micros),
        avg_us: (n > 0).then(|| micros(times.iter().sum::<Duration>() / n.max(1))),
        max_us: times.iter().max().copied().map(micros),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_summarized() {
        let times = [3, 1, 5].map(Duration::from_millis);
        let found = round_trips(4, &times);
        assert_eq!((found.sent, found.answered), (4, 3));
        let times = (found.min_us, found.avg_us, found.max_us);
        assert_eq!(times, (Some(1_000), Some(3_000), Some(5_000)));
        let silence = round_trips(4, &[]);
        assert_eq!((silence.answered, silence.min_us, silence.avg_us), (0, None, None));
    }
}
