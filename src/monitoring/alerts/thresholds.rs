//! Compares the usage of machines with the thresholds of channels. Pure.
//!
//! Older versions cannot read alerts of a new kind, so these have existing kinds and a subject such as `h1:cpu>95`.
//! Channels with different percentages thus have different alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_api::MachineUsage;
use muster_logic::alerts::{Notice, OpenAlerts};
use muster_model::{Alert, AlertKind, Channel, HostResource, Moment, Threshold};

/// Percentage points below the threshold at which an alert ends; at most half of the threshold.
const HYSTERESIS: f64 = 5.0;
/// Longest gap between measurements that does not restart a duration. An overloaded host may miss a request.
const GAP_MAX: Duration = Duration::from_secs(120);

/// The usage of every host by name; `None` if it is unknown.
pub type Readings = BTreeMap<String, Option<MachineUsage>>;

/// The name of a channel, and the subject of an alert.
type Key = (String, String);

/// Checks the thresholds of a new channel.
///
/// # Errors
///
/// A message for users.
pub fn check(channel: &Channel) -> Result<(), String> {
    if channel.is_heartbeat() && !channel.thresholds.is_empty() {
        return Err("a heartbeat gets no alerts: set thresholds on another channel".to_owned());
    }
    let mut percentages = channel.thresholds.values().flatten().map(|one| one.percent);
    match percentages.find(|percent| !Threshold::PERCENTAGES.contains(percent)) {
        Some(percent) => {
            Err(format!("invalid threshold `{percent}`: use a percentage from 1 to 99"))
        }
        None => Ok(()),
    }
}

/// The thresholds that are exceeded.
#[derive(Debug, Default)]
pub struct Breaches {
    /// The first and last measurement above each threshold.
    above: BTreeMap<Key, (Moment, Moment)>,
    firing: BTreeMap<Key, Alert>,
}

impl Breaches {
    /// Processes new measurements. `open` includes what an earlier sender has reported.
    pub fn observe(
        &mut self,
        now: Moment,
        readings: &Readings,
        channels: &BTreeMap<String, Channel>,
        open: &OpenAlerts,
    ) {
        self.above.retain(|_, (_, last)| now.since(*last) <= GAP_MAX);
        let sent = open.values().flat_map(|open| {
            let key = |channel: &String| (channel.clone(), open.alert.subject.clone());
            open.channels.iter().map(move |channel| (key(channel), open.alert.clone()))
        });
        let sent: BTreeMap<Key, Alert> = sent.collect();
        // Without a measurement, nothing is resolved.
        let is_unknown =
            |alert: &Alert| host_of(alert).and_then(|host| readings.get(host)) == Some(&None);
        self.firing = sent.clone().into_iter().filter(|(_, alert)| is_unknown(alert)).collect();
        let known = readings.iter().filter_map(|(host, usage)| Some(gauges(host, usage.as_ref()?)));
        for gauge in known.flatten() {
            for (name, channel) in channels {
                let Some(threshold) = channel.effective_thresholds().remove(&gauge.resource) else {
                    continue;
                };
                let (alert, limit) = (gauge.alert(threshold), f64::from(threshold.percent));
                let key = (name.clone(), alert.subject.clone());
                let has_lasted = self
                    .time_above(&key, now, gauge.percent > limit)
                    .is_some_and(|time| time.as_secs() >= threshold.for_seconds.into());
                let has_recovered = gauge.percent <= limit - HYSTERESIS.min(limit / 2.0);
                if has_lasted || (sent.contains_key(&key) && !has_recovered) {
                    self.firing.insert(key, alert);
                }
            }
        }
    }

    fn time_above(&mut self, key: &Key, now: Moment, is_above: bool) -> Option<Duration> {
        let first = self.above.remove(key).map_or(now, |(first, _)| first);
        is_above.then(|| {
            self.above.insert(key.clone(), (first, now));
            now.since(first)
        })
    }

    /// Returns the alerts of all channels.
    pub fn alerts(&self) -> impl Iterator<Item = &Alert> {
        self.firing.values()
    }

    /// Returns false for a notice about the threshold of another channel.
    pub fn concerns(&self, channel: &str, Notice { alert, is_resolved, .. }: &Notice) -> bool {
        *is_resolved
            || host_of(alert).is_none()
            || self.firing.contains_key(&(channel.to_owned(), alert.subject.clone()))
    }
}

/// Returns the host of an alert about a threshold, and `None` for other alerts.
fn host_of(alert: &Alert) -> Option<&str> {
    let (host, rest) = alert.subject.split_once(':')?;
    let has_kind = [AlertKind::DiskFull, AlertKind::ServiceUnhealthy].contains(&alert.kind);
    (has_kind && rest.contains('>')).then_some(host)
}

/// One measured value.
struct Gauge<'a> {
    host: &'a str,
    resource: HostResource,
    /// `cpu`, `memory` or a mount point.
    name: &'a str,
    percent: f64,
}

fn gauges<'a>(host: &'a str, usage: &'a MachineUsage) -> impl Iterator<Item = Gauge<'a>> {
    let MachineUsage { cpu_percent, memory, disks } = usage;
    [(HostResource::Cpu, "cpu", *cpu_percent), (HostResource::Memory, "memory", memory.percent())]
        .into_iter()
        .chain(disks.iter().map(|(path, disk)| (HostResource::Disk, path.as_str(), disk.percent())))
        .map(move |(resource, name, percent)| Gauge { host, resource, name, percent })
}

impl Gauge<'_> {
    fn alert(&self, Threshold { percent: limit, .. }: Threshold) -> Alert {
        let Self { host, resource, name, percent } = self;
        let (kind, what) = match resource {
            HostResource::Cpu => (AlertKind::ServiceUnhealthy, "CPU".to_owned()),
            HostResource::Memory => (AlertKind::ServiceUnhealthy, "memory".to_owned()),
            HostResource::Disk => (AlertKind::DiskFull, format!("disk `{name}`")),
        };
        let message =
            format!("host `{host}` uses {percent:.0}% of its {what} (threshold: {limit}%)");
        Alert { kind, subject: format!("{host}:{name}>{limit}"), message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::UsedBytes;
    use muster_logic::alerts::record;
    use muster_model::{Receiver, WallSeconds};

    /// `steps` has the CPU usage of each minute, with `?` for unknown, `gone` for a removed host, and `+` before the
    /// first one of a new sender. `expected` has `!` where a threshold of 80% for 2 minutes fires.
    #[track_caller]
    fn check(steps: &str, expected: &str) {
        let channel = |for_seconds| Channel {
            receiver: Receiver::Command { program: String::new() },
            after_seconds: 0,
            thresholds: [(HostResource::Cpu, Some(Threshold { percent: 80, for_seconds }))].into(),
        };
        let channels =
            [("chat".to_owned(), channel(120)), ("slow".to_owned(), channel(3600))].into();
        let (mut breaches, mut open, mut found) =
            (Breaches::default(), OpenAlerts::new(), String::new());
        for (minute, step) in (0..).zip(steps.split(' ')) {
            if step.starts_with('+') {
                breaches = Breaches::default();
            }
            let memory = UsedBytes { used: 1, total: 2 };
            let usage = step.parse().ok().map(|cpu_percent| MachineUsage {
                cpu_percent,
                memory,
                disks: BTreeMap::new(),
            });
            let readings = Readings::from_iter((step != "gone").then(|| ("h1".to_owned(), usage)));
            breaches.observe(Moment(minute * 60_000), &readings, &channels, &open);
            let notice = |alert| Notice { alert, since: WallSeconds(0), is_resolved: false };
            let notices: Vec<_> = breaches.alerts().cloned().map(notice).collect();
            assert!(
                notices
                    .iter()
                    .all(|it| breaches.concerns("chat", it) && !breaches.concerns("slow", it))
            );
            found.push(if notices.is_empty() { '.' } else { '!' });
            open.clear();
            record(&mut open, "chat", notices);
        }
        assert_eq!(found, expected);
    }

    #[test]
    fn usage_must_stay_above_the_threshold_for_its_duration() {
        check("81 81 81", "..!");
        check("99 99 80 99 99 99", ".....!");
    }

    #[test]
    fn alert_ends_five_points_below_the_threshold_even_with_another_sender() {
        check("81 81 81 76 81 75 81", "..!!!..");
        check("81 81 81 +76 +? +75", "..!!!.");
    }

    #[test]
    fn unknown_usage_neither_starts_nor_ends_an_alert() {
        check("81 ? 81 ? ? ? gone", "..!!!!.");
        check("81 ? ? ? 81", ".....");
    }
}
