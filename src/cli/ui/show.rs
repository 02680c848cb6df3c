//! Formats tables, sizes, ages, ports and states for users. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::printer::{self, Paint};
pub(crate) use super::table::{Column, table, table_if_any};
use super::wrap;
use muster_api::{Action, Change, ReplicaView, RolloutView, ScalingView, ServiceView};
use muster_model::{
    AppName, Health, Liveness, Phase, PortMode, PublishedPort, ReplicaId, Stage, folder_of_key,
};

/// Actions with their colours, in the order of a summary.
const ACTIONS: [(&str, Paint); 7] = [
    ("create", Paint::Green),
    ("replace", Paint::Yellow),
    (RELOAD, Paint::Yellow),
    ("move", Paint::Yellow),
    ("remove", Paint::Red),
    ("stay", Paint::Magenta),
    ("wait", Paint::Magenta),
];
const RELOAD: &str = "reload";

/// Formats the changes of a plan.
pub(crate) fn plan(changes: &[Change], width: Option<u16>) -> String {
    let rows = changes.iter().map(|change| {
        vec![
            action_label(change).to_owned(),
            change.subject.clone(),
            or_dash(&change.host),
            change.reason.clone(),
        ]
    });
    let columns = [
        Column::new("ACTION"),
        Column::new("SUBJECT"),
        Column::new("HOST"),
        Column::wrapping("REASON"),
    ];
    let text = table(&columns, &rows.collect::<Vec<_>>(), width);
    let lines: Vec<String> = text.lines().map(|line| paint_first_word(line, &ACTIONS)).collect();
    lines.join("\n")
}

/// Colours the first word of a line, if it is one of `words`.
pub(crate) fn paint_first_word(line: &str, words: &[(&str, Paint)]) -> String {
    let found = words
        .iter()
        .find(|(word, _)| line.strip_prefix(*word).is_some_and(|rest| rest.starts_with(' ')));
    match found {
        Some((word, paint)) => format!("{}{}", paint.on(word), &line[word.len()..]),
        None => line.to_owned(),
    }
}

fn action_label(change: &Change) -> &'static str {
    match change.action {
        Action::Create => "create",
        Action::Replace if change.reload => RELOAD,
        Action::Replace => "replace",
        Action::Move => "move",
        Action::Remove => "remove",
        Action::Stay => "stay",
        Action::Wait => "wait",
    }
}

/// Returns a summary such as `3 to create, 1 to remove`. Empty without changes.
pub(crate) fn plan_summary(changes: &[Change]) -> String {
    let parts = ACTIONS.into_iter().filter_map(|(which, _)| {
        let count = changes.iter().filter(|change| action_label(change) == which).count();
        (count > 0).then(|| format!("{count} to {which}"))
    });
    list(parts)
}

/// Formats the services of an app with their addresses and ports.
pub(crate) fn services(services: &[ServiceView], width: Option<u16>) -> String {
    let rows = services.iter().map(|service| {
        vec![
            service.service.to_string(),
            ready(service),
            addresses(service.addresses.values()),
            or_dash(&endpoints(service)),
        ]
    });
    let columns = [
        Column::new("SERVICE"),
        Column::new("READY"),
        Column::wrapping("ADDRESS"),
        Column::wrapping("PORTS"),
    ];
    table(&columns, &rows.collect::<Vec<_>>(), width)
}

/// Like [`services`], without the addresses, which only containers can reach.
pub(crate) fn service_summary(services: &[ServiceView], width: Option<u16>) -> String {
    let rows = services.iter().map(|service| {
        vec![service.service.to_string(), ready(service), or_dash(&endpoints(service))]
    });
    let columns = [Column::new("SERVICE"), Column::new("READY"), Column::wrapping("PORTS")];
    table(&columns, &rows.collect::<Vec<_>>(), width)
}

/// Returns the sites and published ports of a service.
fn endpoints(service: &ServiceView) -> String {
    let ports = ports(&service.ports);
    let ports = (!ports.is_empty()).then_some(ports);
    // Routes with different rules can have the same URL.
    let mut seen = BTreeSet::new();
    list(service.urls.iter().filter(|url| seen.insert(*url)).chain(&ports))
}

/// Returns `2/3`, and how many replicas have completed.
fn ready(service: &ServiceView) -> String {
    let ServiceView { ready, wanted, completed, .. } = service;
    if let Some(held) = service.held {
        return held.as_str().to_owned();
    }
    match *completed {
        0 => format!("{ready}/{wanted}"),
        all if all == *wanted => format!("{ready}/{wanted} completed"),
        some => format!("{ready}/{wanted}, {some} completed"),
    }
}

/// Describes the update of a service, or returns `None` if there is none.
pub(crate) fn rollout(service: &ServiceView) -> Option<String> {
    let name = &service.service;
    let RolloutView { stage, from, updated, total, failed: _, reason, failed_container: _ } =
        service.rollout.as_ref()?;
    let to = from.map(|from| format!(" to revision {from}")).unwrap_or_default();
    let why = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    Some(match stage {
        Stage::Rolling => {
            format!("service `{name}` is being updated: {updated} of {total} replicas are new")
        }
        Stage::Canary => format!(
            "service `{name}` has a canary on {updated} of {total} replicas; update the others \
             with `muster rollout promote {name}`, or go back with `muster rollout abort {name}`"
        ),
        Stage::Paused => format!(
            "the update of service `{name}` is paused at {updated} of {total} replicas{why}; \
             continue with `muster rollout promote {name}`, or go back with `muster rollout abort \
             {name}`"
        ),
        Stage::RollingBack => format!("service `{name}` is being rolled back{to}{why}"),
        Stage::RollbackPaused => {
            format!("the rollback of service `{name}`{to} failed as well{why}")
        }
        Stage::RolledBack => format!("service `{name}` was rolled back{to}{why}"),
    })
}

/// Describes the autoscaling of a service, or returns `None` if there is nothing to report.
pub(crate) fn scaling(service: &ServiceView) -> Option<String> {
    let (name, wanted) = (&service.service, service.wanted);
    let ScalingView { min, max, hold, last } = service.scaling.as_ref()?;
    let replicas = count(wanted as usize, "replica");
    let summary = format!("service `{name}` is autoscaled to {replicas} ({min} to {max})");
    match (hold, last) {
        (Some(reason), _) => Some(format!("{summary}, and stays there: {reason}")),
        (None, Some(last)) => Some(format!("{summary}, from {}: {}", last.from, last.reason)),
        (None, None) => None,
    }
}

/// Formats a Unix time in UTC.
pub(crate) fn time(seconds: u64) -> String {
    let signed = i64::try_from(seconds).unwrap_or(i64::MAX);
    let time = jiff::Timestamp::from_second(signed);
    time.map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

/// Formats ports such as `8080->80/tcp`. In host mode, only hosts with a replica listen.
pub(crate) fn ports(ports: &[PublishedPort]) -> String {
    let one = |range: &muster_model::PortRange| {
        let (port, published, targets) = (&range.first, range.published(), range.targets());
        let ip = match port.host_ip {
            Some(std::net::IpAddr::V6(ip)) => format!("[{ip}]:"),
            Some(std::net::IpAddr::V4(ip)) => format!("{ip}:"),
            None => String::new(),
        };
        let mode = match port.mode {
            PortMode::Ingress => "",
            PortMode::Host => " (its host)",
        };
        format!("{ip}{published}->{targets}/{}{mode}", port.protocol.as_str())
    };
    list(muster_model::PortRange::group(ports).iter().map(one))
}

/// Formats addresses without duplicates.
pub(crate) fn addresses<'a>(addresses: impl Iterator<Item = &'a std::net::Ipv4Addr>) -> String {
    or_dash(&list(addresses.collect::<BTreeSet<_>>()))
}

/// Describes the state of a replica without the reason.
pub(crate) fn phase(replica: &ReplicaView) -> String {
    if let Some(held) = replica.held {
        return held.as_str().to_owned();
    }
    let Some(phase) = replica.phase else { return "waiting".to_owned() };
    match phase {
        Phase::Pending => "pending".to_owned(),
        Phase::Pulling => "pulling".to_owned(),
        Phase::Starting => "starting".to_owned(),
        Phase::Running => match replica.health {
            Health::None => "running".to_owned(),
            Health::Starting => "running (health: starting)".to_owned(),
            Health::Healthy => "running (healthy)".to_owned(),
            Health::Unhealthy => "running (unhealthy)".to_owned(),
        },
        Phase::Stopping => "stopping".to_owned(),
        Phase::Completed => "completed".to_owned(),
        Phase::Failed => "failed".to_owned(),
        Phase::Backoff if replica.restarts == 0 => "restarting".to_owned(),
        Phase::Backoff => format!("restarting ({})", times(replica.restarts)),
    }
}

/// Returns `alive`, `suspect` or `dead`.
pub(crate) fn liveness(liveness: Liveness) -> &'static str {
    match liveness {
        Liveness::Alive => "alive",
        Liveness::Suspect => "suspect",
        Liveness::Dead => "dead",
    }
}

fn times(count: u32) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// Returns the name of a replica within its app, such as `web/1`.
pub(crate) fn replica_name(replica: &ReplicaView) -> String {
    format!("{}/{}", replica.replica.service, replica.replica.index)
}

/// Returns the name of a replica in front of its log lines, such as `web-1`.
pub(crate) fn log_name(replica: &ReplicaId) -> String {
    format!("{}-{}", replica.service, replica.index)
}

/// Returns a number with its noun: `1 host`, `2 hosts`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Wraps a text at `width` characters. The first line starts with `first`, and the others with
/// the spaces in `next`.
pub(crate) fn wrap_text(text: &str, first: &str, next: &str, width: usize) -> String {
    wrap::lines(&format!("{first}{text}"), next.len(), width).join("\n") + "\n"
}

/// Joins items with commas.
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

/// Joins items with commas, each in backticks.
pub(crate) fn quoted_list(items: impl IntoIterator<Item = impl Display>) -> String {
    list(items.into_iter().map(|item| format!("`{item}`")))
}

/// Formats labels: `disk=ssd, room=cellar`.
pub(crate) fn labels(labels: &BTreeMap<String, String>) -> String {
    list(labels.iter().map(|(key, value)| format!("{key}={value}")))
}

/// Returns the text, or `-` if it is empty.
pub(crate) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

/// Formats an age: `45s`, `12m`, `3h`, `9d`.
pub(crate) fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats a size like Docker: `512MiB`, `7.8GiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    scaled(bytes, 1024.0, UNITS)
}

fn scaled(number: u64, base: f64, units: [&str; 5]) -> String {
    let mut value = number as f64;
    let mut unit = 0;
    while value >= base && unit + 1 < units.len() {
        value /= base;
        unit += 1;
    }
    let whole = value >= 10.0 || (value - value.round()).abs() < 0.05;
    if whole { format!("{value:.0}{}", units[unit]) } else { format!("{value:.1}{}", units[unit]) }
}

/// Formats network traffic like Docker: `1.5kB`, `14MB`.
pub(crate) fn decimal_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "kB", "MB", "GB", "TB"];
    scaled(bytes, 1000.0, UNITS)
}

/// Formats CPUs: `0.5`, `4`.
pub(crate) fn cpus(millis: u64) -> String {
    let text = format!("{:.2}", millis as f64 / 1000.0);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a duration: `4.2 s`, `3 min 10 s`.
pub(crate) fn elapsed(time: std::time::Duration) -> String {
    let seconds = time.as_secs();
    if seconds < 60 {
        return format!("{:.1} s", time.as_secs_f64());
    }
    format!("{} min {} s", seconds / 60, seconds % 60)
}

/// Returns the name of a volume in a backup, or the folder such as `./data` that it stands in for.
pub(crate) fn backed_up_volume<'a>(
    name: &str,
    apps: impl IntoIterator<Item = &'a AppName>,
) -> String {
    let folder = |app: &AppName| folder_of_key(name.strip_prefix(app.as_str())?.strip_prefix('_')?);
    let mut folders = apps.into_iter().filter_map(folder);
    folders.find(|folder| folder.starts_with("./")).unwrap_or_else(|| printer::line(name))
}

/// Lists volumes of an app. Those that stand for folders get the names of these.
pub(crate) fn volumes_of<'n>(app: &AppName, names: impl IntoIterator<Item = &'n String>) -> String {
    quoted_list(names.into_iter().map(|name| backed_up_volume(name, [app])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_compactly() {
        let ages = [5, 60, 3_599, 3_600, 172_799, 172_800].map(age);
        assert_eq!(ages, ["5s", "1m", "59m", "1h", "47h", "2d"]);
        let sizes = [0, 1023, 1024, 1536, 8 << 30, 15_000_000].map(bytes);
        assert_eq!([999, 1_500, 15_000_000].map(decimal_bytes), ["999B", "1.5kB", "15MB"]);
        assert_eq!(sizes, ["0B", "1023B", "1KiB", "1.5KiB", "8GiB", "14MiB"]);
        assert_eq!([0, 500, 1000, 1250, 16_000].map(cpus), ["0", "0.5", "1", "1.25", "16"]);
    }

    #[test]
    fn text_wraps_at_word_boundaries() {
        assert_eq!(wrap_text("one two three", "a: ", "   ", 10), "a: one two\n   three\n");
        assert_eq!(
            wrap_text("internationalisation is long", "", "", 5),
            "internationalisation\nis\nlong\n"
        );
    }

    #[test]
    fn plan_renders_as_a_table_with_coloured_actions() {
        let change = |action, subject: &str| Change {
            action,
            subject: subject.to_owned(),
            host: String::new(),
            reason: "new".to_owned(),
            reload: false,
        };
        let changes = [change(Action::Create, "web/1"), change(Action::Remove, "db/1")];
        let text = printer::block(&plan(&changes, None));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "ACTION   SUBJECT   HOST   REASON");
        assert_eq!(lines[1], "\u{1b}[32mcreate\u{1b}[0m   web/1     -      new");
        assert_eq!(lines[2], "\u{1b}[31mremove\u{1b}[0m   db/1      -      new");
        assert_eq!(plan_summary(&changes), "1 to create, 1 to remove");
        assert_eq!(plan_summary(&[]), "");
        let replaced = change(Action::Replace, "web/1");
        let reloaded = Change { reload: true, ..replaced.clone() };
        let changes = [reloaded, replaced];
        let text = printer::block(&plan(&changes, None));
        assert!(text.contains("\u{1b}[33mreload\u{1b}[0m    web/1"), "{text}");
        assert_eq!(plan_summary(&changes), "1 to replace, 1 to reload");
    }

    #[test]
    fn ports_show_which_hosts_listen() {
        let port = |host_ip: Option<&str>, mode| PublishedPort {
            host_ip: host_ip.map(|ip| ip.parse().unwrap()),
            published: 8080,
            target: 80,
            protocol: muster_model::Protocol::Tcp,
            mode,
        };
        let all = [
            port(None, PortMode::Ingress),
            port(Some("127.0.0.1"), PortMode::Host),
            port(Some("::1"), PortMode::Ingress),
        ];
        assert_eq!(
            ports(&all),
            "8080->80/tcp, 127.0.0.1:8080->80/tcp (its host), [::1]:8080->80/tcp"
        );
    }
}
