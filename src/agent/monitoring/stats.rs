//! Collects and adds up the resource usage of an app on all live hosts.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{
    ApiError, AppDetail, AppStats, HostStats, ReplicaStats, ServiceStats, SilentHost,
};
use muster_model::{AppName, ReplicaId};
use muster_views as views;

impl Cluster {
    /// Returns the resource usage of an app on all live hosts.
    ///
    /// # Errors
    ///
    /// If the app does not exist.
    pub(crate) async fn merged_stats(&self, app: &AppName) -> Result<AppStats, ApiError> {
        let (name, wall) = (app.clone(), self.core.now().wall);
        let detail = self.core.query(move |core| views::app(core, &name, wall)).await??;
        let request = calls::Stats(app.clone());
        let local = async { Ok(self.local_stats(Some(app)).await) };
        let (reports, silent) = self.call_all(local, &request, RPC_TIMEOUT).await?;
        Ok(merge(detail, reports.into_iter().map(|(_, stats)| stats).collect(), silent))
    }

    /// Measures the resource usage on this host.
    pub(crate) async fn local_stats(&self, app: Option<&AppName>) -> HostStats {
        self.usage.refresh().await;
        self.usage.stats(app, &self.settings.name)
    }
}

/// Combines the results of all hosts.
pub(crate) fn merge(
    detail: AppDetail,
    reports: Vec<HostStats>,
    silent: Vec<SilentHost>,
) -> AppStats {
    let mut endpoints: BTreeMap<ReplicaId, u64> = BTreeMap::new();
    let (mut replicas, mut services) = (Vec::new(), Vec::new());
    for HostStats { replicas: of_host, services: to, endpoints: given } in reports {
        replicas.extend(of_host);
        services.extend(to);
        for (replica, connections) in given {
            *endpoints.entry(replica).or_default() += connections;
        }
    }
    for one in &mut replicas {
        one.connections = endpoints.get(&one.replica).copied().unwrap_or_default();
    }
    replicas.sort_by(|a, b| (&a.replica, &a.host).cmp(&(&b.replica, &b.host)));
    let summaries = detail.services.iter().map(|service| {
        let matching: Vec<&ReplicaStats> =
            replicas.iter().filter(|replica| replica.replica.service == service.service).collect();
        let to: Vec<_> = services.iter().filter(|to| to.service == service.service).collect();
        let sum = |value: fn(&ReplicaStats) -> Option<f64>| -> f64 {
            total(matching.iter().filter_map(|replica| value(replica)))
        };
        ServiceStats {
            service: service.service.clone(),
            ready: service.ready,
            wanted: service.wanted,
            measured: u32::try_from(matching.len()).unwrap_or(u32::MAX),
            cpus: sum(|replica| replica.cpus),
            memory: matching.iter().map(|replica| replica.usage.memory).sum(),
            received_per_second: sum(|replica| replica.received_per_second),
            sent_per_second: sum(|replica| replica.sent_per_second),
            connections: to.iter().map(|to| to.connections).sum(),
            connections_per_second: total(to.iter().filter_map(|to| to.per_second)),
        }
    });
    let services = summaries.collect();
    AppStats { app: detail.summary.app, services, replicas, silent }
}

/// Adds up numbers. Returns 0 for an empty list, while `sum` returns -0.
fn total(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, |sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;
    use muster_api::{ServiceConnections, ServiceView};
    use muster_model::Usage;

    fn detail() -> AppDetail {
        samples::detail(Vec::new(), vec![ServiceView { ready: 2, ..samples::service("web", 2) }])
    }

    /// A host with one replica that uses half a CPU from the second measurement on.
    fn host(name: &str, index: u32, twice: bool, connections: &[(u32, u64)]) -> HostStats {
        let replica = |index| ReplicaId { app: "shop".into(), service: "web".into(), index };
        let one = ReplicaStats {
            replica: replica(index),
            host: name.to_owned(),
            container: format!("shop-web-{index}"),
            usage: Usage { memory: 100, ..Usage::default() },
            cpus: twice.then_some(0.5),
            received_per_second: twice.then_some(10.0),
            sent_per_second: twice.then_some(20.0),
            connections: 0,
        };
        let to = ServiceConnections {
            app: "shop".into(),
            service: "web".into(),
            by_port: true,
            connections: connections.iter().map(|(_, n)| n).sum(),
            per_second: twice.then_some(3.0),
        };
        let endpoints = connections.iter().map(|(index, n)| (replica(*index), *n)).collect();
        HostStats { replicas: vec![one], services: vec![to], endpoints }
    }

    #[test]
    fn connections_are_summed_across_source_hosts() {
        let reports =
            vec![host("beta", 2, true, &[(1, 5), (2, 7)]), host("alpha", 1, true, &[(1, 1)])];
        let stats = merge(detail(), reports, Vec::new());
        let shown: Vec<_> =
            stats.replicas.iter().map(|replica| (&*replica.host, replica.connections)).collect();
        assert_eq!(shown, [("alpha", 6), ("beta", 7)]);
        let web = &stats.services[0];
        assert_eq!((web.connections, web.connections_per_second), (13, 6.0));
        assert_eq!((web.measured, web.cpus, web.memory), (2, 1.0, 200));
        assert_eq!((web.received_per_second, web.sent_per_second), (20.0, 40.0));
    }

    #[test]
    fn single_sample_has_no_rate_and_silent_hosts_are_listed() {
        let silent = SilentHost { host: "beta".to_owned(), reason: "gone".to_owned() };
        let stats = merge(detail(), vec![host("alpha", 1, false, &[])], vec![silent.clone()]);
        assert_eq!(format!("{:.1}", stats.services[0].cpus), "0.0");
        assert_eq!(stats.replicas[0].cpus, None);
        assert_eq!(stats.silent, [silent]);
    }
}
