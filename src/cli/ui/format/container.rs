//! Describes replicas as Docker Compose describes containers, for `--format` and scripts. Pure.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Row, row};
use muster_api::ReplicaView;
use muster_model::{Health, Held, MountSource, Phase, PublishedPort, SealedRevision, WallSeconds};

/// State of a container, as Docker names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum State {
    Created,
    Running,
    Paused,
    Restarting,
    Removing,
    Exited,
    Dead,
}

impl State {
    pub(crate) fn of(replica: &ReplicaView) -> Self {
        match (replica.held, replica.phase) {
            (Some(Held::Paused), _) => Self::Paused,
            (Some(Held::Stopped | Held::Killed | Held::Removed), _) => Self::Exited,
            (None, Some(Phase::Running)) => Self::Running,
            (None, Some(Phase::Backoff)) => Self::Restarting,
            (None, Some(Phase::Stopping)) => Self::Removing,
            (None, Some(Phase::Completed | Phase::Failed)) => Self::Exited,
            (None, Some(Phase::Pending | Phase::Pulling | Phase::Starting) | None) => Self::Created,
        }
    }

    /// Returns true if Docker lists such a container without `--all`.
    pub(crate) fn is_active(self) -> bool {
        match self {
            Self::Running | Self::Paused | Self::Restarting => true,
            Self::Created | Self::Removing | Self::Exited | Self::Dead => false,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Restarting => "restarting",
            Self::Removing => "removing",
            Self::Exited => "exited",
            Self::Dead => "dead",
        }
    }
}

/// Adds the fields that come from the Compose file.
pub(crate) fn add_spec(fields: &mut Row, replica: &ReplicaView, revision: &SealedRevision) {
    let deployment = revision.deployment(&replica.replica.service);
    let spec = deployment.map(|deployment| &deployment.container);
    let args = spec.into_iter().flat_map(|spec| spec.entrypoint.iter().chain(&spec.command));
    let args: Vec<&str> = args.flatten().map(String::as_str).collect();
    let labels = spec.into_iter().flat_map(|spec| &spec.labels);
    let labels: Vec<String> = labels.map(|(key, value)| format!("{key}={value}")).collect();
    let mounts = spec.into_iter().flat_map(|spec| &spec.mounts);
    let volumes = mounts.clone().filter(|mount| matches!(mount.source, MountSource::Volume { .. }));
    let volumes = volumes.count();
    let mounts = mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume { name, .. } => {
            Some(revision.volumes.get(name).map_or(name.as_str(), |volume| volume.name.as_str()))
        }
        MountSource::Bind { path, .. } => Some(path.as_str()),
        MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
    });
    let index = replica.replica.index;
    let values =
        deployment.and_then(|deployment| deployment.template_values(&revision.app, index, None));
    let mounts = mounts.map(|name| match &values {
        Some(values) => values.fill(name),
        None => Cow::Borrowed(name),
    });
    fields.extend(row([
        // Quoted as in Docker Compose.
        ("Command", format!("{:?}", args.join(" ")).into()),
        ("Labels", labels.join(",").into()),
        ("LocalVolumes", volumes.to_string().into()),
        ("Mounts", mounts.collect::<Vec<_>>().join(",").into()),
        // Docker Compose does not measure it either.
        ("Size", "0B".into()),
    ]));
    if let Some(name) = fields.get("Name").cloned() {
        fields.insert("Names".to_owned(), name);
    }
}

/// Returns when a container was created.
pub(crate) fn created(replica: &ReplicaView, now: WallSeconds) -> WallSeconds {
    let since = WallSeconds(now.0.saturating_sub(replica.age_seconds));
    replica.past.created.unwrap_or(since)
}

/// Formats a time as Docker does: `2026-12-24 08:00:00 +0100 CET`.
pub(crate) fn date(at: WallSeconds) -> String {
    let seconds = i64::try_from(at.0).unwrap_or(i64::MAX);
    let time = jiff::Timestamp::from_second(seconds).unwrap_or_default();
    let time = time.to_zoned_datetime(jiff::tz::TimeZone::system());
    time.strftime("%Y-%m-%d %H:%M:%S %z %Z").to_string()
}

/// Formats a time as Docker does: `5 minutes ago`.
pub(crate) fn ago(now: WallSeconds, at: WallSeconds) -> String {
    format!("{} ago", elapsed(now.0.saturating_sub(at.0)))
}

/// Returns the health that Docker reports.
pub(crate) fn health(replica: &ReplicaView) -> Health {
    if replica.past.awaits_ports { Health::None } else { replica.health }
}

/// Returns words such as `Up 5 minutes (healthy)`.
pub(crate) fn status(replica: &ReplicaView, now: WallSeconds) -> String {
    let code = replica.exit_code.or(replica.past.last_exit).unwrap_or_default();
    let ended_at = replica.past.ended.map(|ended_at| now.0.saturating_sub(ended_at.0));
    let age = &elapsed(ended_at.unwrap_or(replica.age_seconds));
    match State::of(replica) {
        State::Running => match health(replica) {
            Health::None => format!("Up {age}"),
            Health::Starting => format!("Up {age} (health: starting)"),
            Health::Healthy => format!("Up {age} (healthy)"),
            Health::Unhealthy => format!("Up {age} (unhealthy)"),
        },
        State::Paused => format!("Up {age} (Paused)"),
        State::Restarting => format!("Restarting ({code}) {age} ago"),
        State::Exited => format!("Exited ({code}) {age} ago"),
        State::Created => "Created".to_owned(),
        State::Removing => "Removal In Progress".to_owned(),
        State::Dead => "Dead".to_owned(),
    }
}

/// Formats ports such as `0.0.0.0:8080->80/tcp`.
pub(crate) fn ports(ports: &[PublishedPort]) -> String {
    let one = |range: &muster_model::PortRange| {
        let (port, published, targets) = (&range.first, range.published(), range.targets());
        let address = match port.host_ip {
            Some(IpAddr::V6(ip)) => format!("[{ip}]"),
            Some(IpAddr::V4(ip)) => ip.to_string(),
            None => "0.0.0.0".to_owned(),
        };
        format!("{address}:{published}->{targets}/{}", port.protocol.as_str())
    };
    muster_model::PortRange::group(ports).iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Formats a duration as Docker does: `5 minutes`, `About an hour`.
pub(crate) fn elapsed(seconds: u64) -> String {
    let minutes = seconds / 60;
    // Docker rounds hours, and truncates everything else.
    let hours = (seconds + 1800) / 3600;
    match (seconds, minutes, hours) {
        (0, ..) => "Less than a second".to_owned(),
        (1, ..) => "1 second".to_owned(),
        (2..60, ..) => format!("{seconds} seconds"),
        (_, 1, _) => "About a minute".to_owned(),
        (_, 2..60, _) => format!("{minutes} minutes"),
        (.., 1) => "About an hour".to_owned(),
        (.., 2..48) => format!("{hours} hours"),
        (.., 48..336) => format!("{} days", hours / 24),
        (.., 336..1_440) => format!("{} weeks", hours / 24 / 7),
        (.., 1_440..17_520) => format!("{} months", hours / 24 / 30),
        (..) => format!("{} years", hours / 24 / 365),
    }
}

/// Summarises states as `docker compose ls` does: `exited(1), running(2)`.
pub(crate) fn summary(states: impl IntoIterator<Item = State>) -> String {
    let mut counts = BTreeMap::new();
    for state in states {
        *counts.entry(state.as_str()).or_insert(0_usize) += 1;
    }
    let parts = counts.into_iter().map(|(state, count)| format!("{state}({count})"));
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;
    use muster_model::{Past, Phase};

    #[test]
    fn durations_match_docker() {
        const DAY: u64 = 86_400;
        for (seconds, expected) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (3_599, "59 minutes"),
            (3_600, "About an hour"),
            (5_400, "2 hours"),
            (47 * 3_600, "47 hours"),
            (2 * DAY, "2 days"),
            (14 * DAY, "2 weeks"),
            (60 * DAY, "2 months"),
            (730 * DAY, "2 years"),
        ] {
            assert_eq!(elapsed(seconds), expected, "{seconds}");
        }
    }

    #[test]
    fn status_includes_container_times() {
        let now = WallSeconds(100_000);
        let mut replica = samples::replica("web", 1);
        replica.age_seconds = 180;
        assert_eq!(status(&replica, now), "Up 3 minutes");
        assert_eq!(ago(now, created(&replica, now)), "3 minutes ago");
        replica.health = Health::Starting;
        assert_eq!(status(&replica, now), "Up 3 minutes (health: starting)");
        replica.past.awaits_ports = true;
        assert_eq!(status(&replica, now), "Up 3 minutes");
        (replica.phase, replica.exit_code) = (Some(Phase::Failed), Some(2));
        let (created_at, ended) = (Some(WallSeconds(10_000)), Some(WallSeconds(100_000 - 7_200)));
        replica.past = Past { created: created_at, ended, ..Past::default() };
        assert_eq!(status(&replica, now), "Exited (2) 2 hours ago");
        assert_eq!(ago(now, created(&replica, now)), "25 hours ago");
        assert!(date(WallSeconds(0)).starts_with("19"), "{}", date(WallSeconds(0)));
    }

    #[test]
    fn states_are_counted() {
        let states = [State::Running, State::Exited, State::Running];
        assert_eq!(summary(states), "exited(1), running(2)");
        assert_eq!(summary([]), "");
    }
}
