//! Collects the values that [`muster_monitoring::metrics`] formats for Prometheus.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::event_loop::counters::MessageCounter;
use crate::handle::Agent;
use crate::ingress::certificates as web;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_model::WallSeconds;
use muster_monitoring::metrics::{CoreSnapshot, MemberSnapshot, Snapshot, process_usage, render};
use muster_network::overlay::Tunnels;
use muster_views as views;

impl Agent {
    /// Returns the metrics in the Prometheus text format.
    ///
    /// # Errors
    ///
    /// When the agent is stopping.
    pub(crate) async fn metrics_text(&self, cluster: Option<&Cluster>) -> Result<String, ApiError> {
        let (memory, open_fds) = process_usage();
        let member = match cluster {
            Some(cluster) => Some(self.member_snapshot(cluster).await?),
            None => None,
        };
        Ok(render(&Snapshot { started: self.started, memory, open_fds, member }))
    }

    async fn member_snapshot(&self, cluster: &Cluster) -> Result<MemberSnapshot, ApiError> {
        let (name, wall) = (cluster.settings.name.clone(), cluster.core.now().wall);
        let names = |core: &Core| -> BTreeMap<_, String> {
            let view = core.view();
            let hosts = view.hosts.iter();
            hosts.map(|(id, host)| ((*id).clone(), host.facts.name.clone())).collect()
        };
        let query = move |core: &Core| (names(core), core_snapshot(core, &name, wall));
        let (names, seen) = cluster.core.query(query).await?;
        if let Some(tunnels) = &cluster.tunnels {
            tunnels.refresh().await;
        }
        let states = cluster.tunnels.as_ref().map(Tunnels::states).unwrap_or_default();
        let tunnels = states.into_iter().map(|state| {
            let id = state.host.to_string();
            (names.get(&state.host).cloned().unwrap_or(id), state)
        });
        let counts = &cluster.counters;
        let (writes, syncs) = cluster.store.counts();
        let gossip = [&counts.probes_sent, &counts.messages_sent, &counts.received];
        Ok(MemberSnapshot {
            cluster: cluster.identity.cluster().to_owned(),
            host: cluster.settings.name.clone(),
            id: cluster.host.to_string(),
            core: seen,
            stats: cluster.local_stats(None).await,
            exec_sessions: self.exec_limiter.in_use(),
            gossip: gossip.map(MessageCounter::read),
            store: (writes, syncs, cluster.store.is_failing()),
            resolver: cluster.resolver.counts(),
            tunnels: tunnels.collect(),
            requests: cluster.ingress.report().await,
            certificates: web::expiries(cluster).await?,
        })
    }
}

fn core_snapshot(core: &Core, host: &str, wall: WallSeconds) -> CoreSnapshot {
    let view = core.view();
    let mut hosts: Vec<_> =
        view.hosts.values().map(|host| (host.facts.name.clone(), host.liveness)).collect();
    hosts.sort();
    // Two hosts may have the same name until somebody renames one; then report the one with the better state.
    hosts.dedup_by(|later, first| later.0 == first.0);
    CoreSnapshot {
        hosts,
        services: views::all_services(core),
        replicas: views::replicas_on(core, host, wall),
        backups: crate::volumes::backups::views(core),
        received_changes: core.received(),
        n_state_problems: core.state_problems().len(),
    }
}
