//! Looks for problems regularly, and sends them and the heartbeats while this host is the sender.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::problems;
use super::usage::UsageWatch;
use super::whatif::FailoverWatch;
use crate::apps::stored::managed::read_all;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::ingress::certificates;
use muster_api::ApiError;
use muster_logic::alerts::crashes::Crashes;
use muster_logic::alerts::{self, Notice, OpenAlerts, Tracker};
use muster_logic::core::Core;
use muster_model::{Alert, AlertKind, Channel, HostId, Moment, StoredKind, StoredName};
use muster_monitoring::alerts::message::Message;
use muster_monitoring::alerts::send;
use muster_updates::report::{self, Finding};
use muster_views::sync::Interruptions;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Half of the minute that monitoring services commonly expect, which leaves time for another host to take over.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

type Channels = BTreeMap<String, Channel>;

/// Returns the channels and the open alerts.
pub(super) fn load(core: &Core) -> (Channels, OpenAlerts) {
    (read_all(core.state(), StoredKind::Channel), read_all(core.state(), StoredKind::Alert))
}

/// Returns the host that sends alerts.
pub(super) fn sender(core: &Core) -> HostId {
    let view = core.view();
    let hosts = view.hosts.iter().map(|(id, host)| (*id, host.facts, host.liveness));
    alerts::sender(hosts).unwrap_or(core.me()).clone()
}

pub(super) fn message(cluster: &Cluster, notices: &[Notice]) -> Message {
    Message::new(cluster.identity.cluster(), &cluster.settings.name, notices)
}

/// Returns the weekly report of outdated images.
pub(crate) fn report_message(cluster: &Cluster, findings: &[Finding]) -> Message {
    let since = cluster.core.now().wall;
    let notice =
        |it| Notice { alert: alert(AlertKind::ImageOutdated, it), since, is_resolved: false };
    message(cluster, &findings.iter().map(notice).collect::<Vec<_>>())
}

fn alert(kind: AlertKind, (subject, text): &Finding) -> Alert {
    problems::alert(kind, subject, text)
}

/// Runs until the agent stops, or this host is removed from the cluster.
pub(crate) async fn run(_: Agent, cluster: Arc<Cluster>) {
    cluster.await_members().await;
    let mut sending = AlertSender::default();
    loop {
        cluster.core.pause_or_poll(POLL_INTERVAL, sending.is_active).await;
        // To a host that was removed, all other hosts seem to be down.
        let is_removed = *cluster.removed.borrow();
        if is_removed || sending.tick(&cluster).await.is_err() {
            return;
        }
    }
}

#[derive(Debug, Default)]
struct AlertSender {
    /// Whether there are channels, and this host sends to them.
    is_active: bool,
    tracker: Tracker,
    crashes: Crashes,
    failover: FailoverWatch,
    interruptions: Interruptions,
    usage: UsageWatch,
    /// Heartbeats that are not due: their settings, and when they were last sent.
    heartbeats: BTreeMap<String, (Channel, Moment)>,
    /// Open alerts that could not be written to disk. Without this, they would be sent again in every round.
    unsaved: Option<OpenAlerts>,
    /// Failed channels: the settings that failed, and when to retry.
    retries: BTreeMap<String, (Channel, Moment)>,
}

impl AlertSender {
    /// Returns an error when the agent is stopping.
    async fn tick(&mut self, cluster: &Cluster) -> Result<(), ApiError> {
        let now = cluster.core.now();
        let mut interruptions = std::mem::take(&mut self.interruptions);
        let query = move |core: &Core| {
            let (channels, open) = load(core);
            let has_work = !(channels.is_empty() && open.is_empty()) && sender(core) == *core.me();
            has_work.then(|| {
                let mut current = problems::cluster_alerts(core, now.wall);
                let failures = report::failures(core.state());
                current.extend(failures.iter().map(|it| alert(AlertKind::UpdateFailed, it)));
                let reduced = interruptions.observe(&core.view(), now.moment).into_iter();
                current.extend(reduced.map(|(database, message)| {
                    alert(AlertKind::BackupFailing, &(format!("{database}.sync"), message))
                }));
                (channels, open, current, problems::restarted(core), interruptions)
            })
        };
        let Some((channels, saved, current, restarted, interruptions)) =
            cluster.core.query(query).await?
        else {
            *self = Self::default();
            cluster.failures.clear(|name| name.kind == StoredKind::Channel);
            return Ok(());
        };
        (self.is_active, self.interruptions) = (true, interruptions);
        let looping = self.crashes.observe(now.moment, &restarted);
        // The last alert for a service wins, so crash loops go first.
        let mut found =
            Vec::from_iter(looping.into_iter().map(problems::crash_loop_alert).chain(current));
        found.extend(problems::certificate_alerts(&certificates::view(cluster).await?));
        let mut open = self.unsaved.take().unwrap_or_else(|| saved.clone());
        alerts::retain_channels(&mut open, |name| {
            channels.get(name).is_some_and(|channel| !channel.is_heartbeat())
        });
        found.extend(self.failover.alerts(cluster, &open).await);
        self.usage.refresh(cluster, &channels, &open).await?;
        let breaches = self.usage.breaches.alerts();
        found.extend(breaches.map(|it| problems::alert(it.kind, &it.subject, &it.message)));
        self.tracker.observe(now, found, &open);
        self.deliver(cluster, &channels, &mut open).await;
        if let Err(error) = save(cluster, &saved, &open).await {
            tracing::debug!(%error, "cannot record which alerts were sent");
            self.unsaved = Some(open);
        }
        Ok(())
    }

    /// Sends one message to each channel for which something is due.
    async fn deliver(&mut self, cluster: &Cluster, channels: &Channels, open: &mut OpenAlerts) {
        let now = cluster.core.now().moment;
        self.retries.retain(|name, (failed, _)| channels.get(name) == Some(failed));
        self.heartbeats.retain(|name, (sent, at)| {
            channels.get(name) == Some(sent) && now.since(*at) < HEARTBEAT_INTERVAL
        });
        let is_ready = |name: &String| self.retries.get(name).is_none_or(|(_, at)| *at <= now);
        let deliveries =
            channels.iter().filter(|(name, _)| is_ready(name)).map(|(name, channel)| {
                let mut notices = self.tracker.due(now, name, channel, open);
                notices
                    .retain(|it| !channel.is_heartbeat() && self.usage.breaches.concerns(name, it));
                let is_beat_due = channel.is_heartbeat() && !self.heartbeats.contains_key(name);
                async move {
                    let result = match notices.is_empty() && !is_beat_due {
                        true => Ok(()),
                        false => send::send(&channel.receiver, &message(cluster, &notices)).await,
                    };
                    (name, channel, notices, result)
                }
            });
        let deliveries: Vec<_> = deliveries.collect();
        for (name, channel, notices, result) in join_all(deliveries).await {
            match result {
                Ok(()) => {
                    self.retries.remove(name);
                    if channel.is_heartbeat() {
                        self.heartbeats.entry(name.clone()).or_insert((channel.clone(), now));
                    }
                    alerts::record(open, name, notices);
                }
                Err(error) => {
                    let stored = StoredName::new(StoredKind::Channel, name);
                    let pause = cluster.failures.add(&stored, error.to_string());
                    let retry = (channel.clone(), cluster.core.now().moment + pause);
                    self.retries.insert(name.clone(), retry);
                }
            }
        }
        let is_over = |one: &StoredName| {
            one.kind == StoredKind::Channel && !self.retries.contains_key(&one.name)
        };
        cluster.failures.clear(is_over);
    }
}

/// Stores the differences between two versions of the open alerts.
async fn save(cluster: &Cluster, old: &OpenAlerts, new: &OpenAlerts) -> Result<(), ApiError> {
    let ids: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    for id in ids {
        if old.get(id) != new.get(id) {
            let name = StoredName::new(StoredKind::Alert, id);
            cluster.write_stored(name, new.get(id), |_| true).await?;
        }
    }
    Ok(())
}
