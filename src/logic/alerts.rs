//! Decides which host sends alerts, and when a channel is notified of a problem or its resolution. Of the problems
//! themselves, only those of [`crashes`] are detected here.
//!
//! The cluster stores which alerts were sent, so another host can take over without repeating them.

pub mod crashes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::core::Now;
use crate::membership::coordinator::weight;
use muster_model::{
    Alert, AppName, Channel, HostFacts, HostId, Liveness, Moment, OpenAlert, WallSeconds,
};

/// A problem that returns within this time counts as the same one, such as a replica that runs briefly between crashes.
const DEDUP_WINDOW: Duration = Duration::from_secs(30);

/// Separates the app from the time in the subject of a failover alert.
const FAILOVER_SEPARATOR: &str = ".failover@";

/// Returns the subject of a failover alert. The time makes it unique for each failover.
pub fn failover_subject(app: &AppName, at: WallSeconds) -> String {
    format!("{app}{FAILOVER_SEPARATOR}{}", at.0)
}

/// Open alerts by id.
pub type OpenAlerts = BTreeMap<String, OpenAlert>;

/// Returns the host that sends alerts: the first live one in rendezvous order, preferring those that can record what
/// they have sent.
pub fn sender<'h>(
    hosts: impl Iterator<Item = (&'h HostId, &'h HostFacts, Liveness)>,
) -> Option<&'h HostId> {
    let eligible = hosts.filter(|(_, facts, liveness)| facts.alerts && *liveness != Liveness::Dead);
    let best = eligible.max_by_key(|(host, facts, _)| {
        (!facts.store_failing && !facts.steps_aside, weight("alerts", host), *host)
    });
    best.map(|(host, _, _)| host)
}

/// A message for a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// The problem.
    pub alert: Alert,
    /// When it was first seen.
    pub since: WallSeconds,
    /// Whether it is over.
    pub is_resolved: bool,
}

/// The problems that the sending host has seen recently.
#[derive(Debug, Default)]
pub struct Tracker {
    seen: BTreeMap<String, TrackedAlert>,
}

#[derive(Debug)]
struct TrackedAlert {
    alert: Alert,
    first_seen: Now,
    /// When it disappeared; `None` while it persists.
    absent_since: Option<Moment>,
}

impl Tracker {
    /// Processes the problems that exist now.
    pub fn observe(&mut self, now: Now, problems: Vec<Alert>, open: &OpenAlerts) {
        let is_recent = |seen: &TrackedAlert| {
            seen.absent_since.is_none_or(|at| now.moment.since(at) < DEDUP_WINDOW)
        };
        self.seen.retain(|id, seen| is_recent(seen) || open.contains_key(id));
        // Sent by another host. This one may not know about the problem yet.
        for (id, OpenAlert { alert, .. }) in open {
            let new = || TrackedAlert { alert: alert.clone(), first_seen: now, absent_since: None };
            self.seen.entry(id.clone()).or_insert_with(new);
        }
        for seen in self.seen.values_mut() {
            seen.absent_since.get_or_insert(now.moment);
        }
        for alert in problems {
            let id = alert.id();
            let first_seen = self.seen.get(&id).map_or(now, |seen| seen.first_seen);
            self.seen.insert(id, TrackedAlert { alert, first_seen, absent_since: None });
        }
    }

    /// Returns the pending notices for a channel.
    pub fn due(
        &self,
        now: Moment,
        name: &str,
        channel: &Channel,
        open: &OpenAlerts,
    ) -> Vec<Notice> {
        let after = Duration::from_secs(channel.after_seconds);
        let notice = |(id, seen): (&String, &TrackedAlert)| {
            let known = open.get(id);
            // Send failover alerts at once, or a second failover could replace the first during the delay.
            let is_due = seen.alert.subject.contains(FAILOVER_SEPARATOR)
                || now.since(seen.first_seen.moment) >= after;
            let since = known.map_or(seen.first_seen.wall, |known| known.since);
            match (known.filter(|known| known.channels.contains(name)), seen.absent_since) {
                (None, None) if is_due => {
                    Some(Notice { alert: seen.alert.clone(), since, is_resolved: false })
                }
                (Some(sent), Some(at)) if now.since(at) >= after.min(DEDUP_WINDOW) => {
                    Some(Notice { alert: sent.alert.clone(), since, is_resolved: true })
                }
                (_, _) => None,
            }
        };
        self.seen.iter().filter_map(notice).collect()
    }
}

/// Records that a channel has received notices.
pub fn record(open: &mut OpenAlerts, channel: &str, notices: Vec<Notice>) {
    for Notice { alert, since, is_resolved } in notices {
        let entry = open.entry(alert.id());
        let known = entry.or_insert(OpenAlert { alert, since, channels: BTreeSet::new() });
        match is_resolved {
            true => known.channels.remove(channel),
            false => known.channels.insert(channel.to_owned()),
        };
    }
    open.retain(|_, known| !known.channels.is_empty());
}

/// Forgets what was sent to channels that no longer exist.
pub fn retain_channels(open: &mut OpenAlerts, exists: impl Fn(&str) -> bool) {
    open.retain(|_, known| {
        known.channels.retain(|channel| exists(channel));
        !known.channels.is_empty()
    });
}

#[cfg(test)]
mod tests;
