//! Alerts. [`muster_logic::alerts`] decides when they are sent.
//!
//! `problems` finds what is wrong in the cluster, and `task` sends it from one host. This file manages the channels.

pub(crate) mod problems;
pub(crate) mod task;
mod usage;
mod whatif;

use async_trait::async_trait;

use super::destinations::check_local;
use crate::apps::stored::managed::read_all;
use crate::apps::stored::not_found;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{
    AddChannel, Alerts, AlertsView, ApiError, ChannelTested, ChannelView, Principal, StoredChanged,
};
use muster_logic::alerts::Notice;
use muster_logic::core::Core;
use muster_model::{
    Alert, AlertKind, Channel, OpenAlert, Receiver, StoredKind, StoredName, Threshold,
};
use muster_monitoring::alerts::{send, thresholds};
use muster_runtime::http_client::DELIVERY_TIMEOUT;

#[async_trait]
impl Alerts for Agent {
    async fn alerts(&self) -> Result<AlertsView, ApiError> {
        let cluster = self.cluster()?;
        let (channels, mut open) = cluster.core.query(task::load).await?;
        let failures = self.delivery_failures(&cluster).await?;
        let view = |(name, channel): (String, Channel)| {
            let (kind, target) = send::describe(&channel.receiver);
            let failures = failures(&StoredName::new(StoredKind::Channel, &name));
            let (kind, after_seconds) = (kind.to_owned(), channel.after_seconds);
            let thresholds = channel.effective_thresholds();
            ChannelView { name, kind, target, after_seconds, thresholds, failures }
        };
        // The stored message is the one that was sent. Its cause may have changed since.
        let wall = cluster.core.now().wall;
        for alert in cluster.core.query(move |core| problems::cluster_alerts(core, wall)).await? {
            open.entry(alert.id()).and_modify(|known| known.alert = alert);
        }
        let mut open: Vec<OpenAlert> = open.into_values().collect();
        open.sort_by_key(|alert| alert.since);
        let channels = channels.into_iter().map(view).collect();
        Ok(AlertsView { channels, open, default_thresholds: Threshold::defaults() })
    }

    async fn add_channel(
        &self,
        principal: &Principal,
        request: AddChannel,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let AddChannel { name, channel, test } = request;
        let checked = async {
            if matches!(channel.receiver, Receiver::Command { .. }) {
                check_local(principal, "a command")?;
            }
            send::check(&channel.receiver).map_err(ApiError::user)?;
            thresholds::check(&channel).map_err(ApiError::user)?;
            if channel.needs_current_agents() {
                cluster.core.query(check_versions).await??;
            }
            if test {
                let hint = "correct the settings, or add the channel anyway with `--no-test`";
                let sent = cluster.send_test(channel.receiver.clone()).await;
                sent.map_err(|error| error.hint(hint))?;
            }
            Ok(channel)
        };
        self.add_destination(principal, StoredName::new(StoredKind::Channel, &name), checked).await
    }

    async fn remove_channel(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError> {
        self.remove_destination(principal, StoredName::new(StoredKind::Channel, name)).await
    }

    async fn test_channel(&self, name: &str) -> Result<ChannelTested, ApiError> {
        let cluster = self.cluster()?;
        let name = StoredName::new(StoredKind::Channel, name);
        let find = move |core: &Core| {
            let found = read_all::<Channel>(core.state(), name.kind).remove(&name.name);
            found.ok_or_else(|| not_found(core.state(), &name))
        };
        cluster.send_test(cluster.core.query(find).await??.receiver).await
    }
}

impl Cluster {
    /// Sends a test message from the host that currently sends alerts.
    async fn send_test(&self, receiver: Receiver) -> Result<ChannelTested, ApiError> {
        let find = |core: &Core| {
            let sender = task::sender(core);
            (core.view().host_name(&sender), sender)
        };
        let (host, sender) = self.core.query(find).await?;
        if sender == self.host {
            send_test_local(self, &receiver).await?;
        } else {
            let request = calls::TestChannel(Box::new(receiver));
            self.call(&sender, &request, 2 * DELIVERY_TIMEOUT).await?;
        }
        Ok(ChannelTested { host })
    }
}

/// Any host may become the sender, and an older one would ignore thresholds and heartbeats.
fn check_versions(core: &Core) -> Result<(), ApiError> {
    let view = core.view();
    let Some(old) = view.hosts.values().find(|host| !host.facts.reports_usage) else {
        return Ok(());
    };
    let message = format!("host `{}` is too old for thresholds and heartbeats", old.facts.name);
    Err(ApiError::user(message).hint("run `muster cluster upgrade` first"))
}

pub(crate) async fn send_test_local(
    cluster: &Cluster,
    receiver: &Receiver,
) -> Result<(), ApiError> {
    let host = &cluster.settings.name;
    let message = "this is a test: cluster alerts will arrive here".to_owned();
    let alert = Alert { kind: AlertKind::Test, subject: host.clone(), message };
    let notice = Notice { alert, since: cluster.core.now().wall, is_resolved: false };
    let sent = send::send(receiver, &task::message(cluster, &[notice])).await;
    sent.map_err(|error| ApiError::user(format!("`{host}` cannot send a test message: {error}")))
}
