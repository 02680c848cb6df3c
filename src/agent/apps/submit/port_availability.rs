//! Checks that the published ports of a revision are available. Queries all live hosts in parallel.

use std::collections::BTreeSet;

use super::fan_out::query_all;
use super::ports::{dashboard_conflict, port_conflicts, ports_of, unknown_address, without_sctp};
use crate::cluster::Cluster;
use crate::errors::refusal;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use muster_api::{ApiError, Refusal};
use muster_model::{AppName, HostId, PortMode, PortRange, PublishedPort, Revision};

impl Cluster {
    /// Returns why ports of a revision are unavailable: first by cluster state, then by the answers of all live hosts.
    pub(super) async fn port_refusals(
        &self,
        revision: &Revision,
    ) -> Result<Vec<Refusal>, ApiError> {
        let wanted: BTreeSet<PublishedPort> =
            revision.deployments.values().flat_map(|d| d.ports.iter().cloned()).collect();
        self.unavailable_ports(revision.app.clone(), wanted).await
    }

    /// Returns why an app cannot publish these ports.
    pub(super) async fn unavailable_ports(
        &self,
        app: AppName,
        wanted: BTreeSet<PublishedPort>,
    ) -> Result<Vec<Refusal>, ApiError> {
        let requested = wanted.clone();
        let found = self.core.on_snapshot(move |core| {
            let unsupported = without_sctp(&core.view(), &requested);
            let conflicts = port_conflicts(core, &app, &requested);
            let dashboard = dashboard_conflict(core, &app, &requested);
            (unsupported, conflicts, dashboard, ports_of(core, &app), live_members(core))
        });
        let (unsupported, conflicts, dashboard, ours, peers) = found.await?;
        let mut refusals = Vec::from_iter(dashboard);
        for (port, hosts) in unsupported {
            let message = format!(
                "cannot publish port {}/sctp: the kernel on host {hosts} does not support SCTP",
                port.published
            );
            let hint = "load the kernel module there (`modprobe sctp`) and restart the agent, or \
                        use `tcp`";
            refusals.push(refusal(message, hint));
        }
        for (range, owner) in conflicts {
            let (port, protocol) = (range.published(), range.first.protocol.as_str());
            let message = format!("port {port}/{protocol} is already published by app `{owner}`");
            refusals.push(refusal(message, "publish another port, or stop that app"));
        }
        let numbers = BTreeSet::from_iter(ours.iter().map(|port| (port.published, port.protocol)));
        // Ports that this app already publishes are reserved by muster itself.
        let is_ours = |port: &&PublishedPort| {
            ours.contains(port)
                || numbers.contains(&(port.published, port.protocol))
                    && ours.iter().any(|ours| ours.collides(port))
        };
        let new: Vec<PublishedPort> = wanted.iter().filter(|p| !is_ours(p)).cloned().collect();
        if new.is_empty() || !refusals.is_empty() {
            return Ok(refusals);
        }
        let query_host = |host| self.ports_in_use_on(host, &new);
        let addresses = self.unknown_addresses(&peers, &new);
        let (unheld, taken) = tokio::join!(addresses, query_all(&peers, RPC_TIMEOUT, query_host));
        refusals.extend(
            PortRange::group(&unheld).into_iter().map(|range| unknown_address(range.first)),
        );
        let n_peers = peers.len();
        let names = self.core.query(move |core| {
            let view = core.view();
            peers.iter().map(|peer| view.host_name(peer)).collect::<Vec<_>>()
        });
        // A host that timed out reports no port as taken.
        let taken = taken.into_iter().map(Option::unwrap_or_default);
        let found: Vec<_> = names.await?.into_iter().zip(taken).collect();
        let on = |port: &PublishedPort| {
            found.iter().filter(|(_, taken)| taken.iter().any(|(one, _)| one == port)).count()
        };
        // In host mode, replicas are placed on hosts where the port is free.
        let matters = |port: &PublishedPort| port.mode == PortMode::Ingress || on(port) == n_peers;
        for (host, taken) in &found {
            for (port, detail) in taken.iter().filter(|(port, _)| matters(port)) {
                let (port, protocol) = (port.published, port.protocol.as_str());
                let message =
                    format!("port {port}/{protocol} is already in use on host `{host}`: {detail}");
                let hint = "stop the program that uses it, or publish another port";
                refusals.push(refusal(message, hint));
            }
        }
        Ok(refusals)
    }

    /// Returns the ports that are in use on a host, or nothing if it does not respond in time.
    async fn ports_in_use_on(
        &self,
        host: &HostId,
        ports: &[PublishedPort],
    ) -> Vec<(PublishedPort, String)> {
        if *host == self.host {
            return self.ports_in_use(ports);
        }
        let taken = self.call(host, &calls::CheckPorts(ports.to_vec()), RPC_TIMEOUT).await;
        taken.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the ports of a host");
            Vec::new()
        })
    }
}
