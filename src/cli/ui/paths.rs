//! Formats the connections between hosts. Pure.

use super::show::{Column, table};
use muster_api::{HostPaths, Liveness, NetworkReport, PathReport, RouteReport};

/// Maximum number of hosts in the matrix. With more, each connection has its own line.
const MATRIX_HOSTS_MAX: usize = 12;
/// Loss is computed from at least this many packets, so that one lost packet on a new connection is not shown.
const LOSS_SAMPLES_MIN: u64 = 101;

/// Formats the connections from each host to the others.
pub(crate) fn render(report: &NetworkReport, width: Option<u16>) -> String {
    if report.hosts.len() > MATRIX_HOSTS_MAX {
        return list(report, width);
    }
    let mut columns = vec![Column::new("FROM \\ TO")];
    columns.extend(report.hosts.iter().map(|host| Column::wrapping(&host.host)));
    let rows = report.hosts.iter().map(|from| {
        let cells = report.hosts.iter().map(|to| cell(from, to));
        std::iter::once(from.host.clone()).chain(cells).collect()
    });
    table(&columns, &rows.collect::<Vec<_>>(), width)
}

fn list(report: &NetworkReport, width: Option<u16>) -> String {
    let columns = [Column::new("FROM"), Column::new("TO"), Column::wrapping("FOUND")];
    let mut rows = Vec::new();
    for from in &report.hosts {
        for to in report.hosts.iter().filter(|to| to.host != from.host) {
            rows.push(vec![from.host.clone(), to.host.clone(), cell(from, to)]);
        }
    }
    table(&columns, &rows, width)
}

/// Formats a route with its round-trip time and loss, for example `via cloud, 41.0 ms, 3 % lost`.
pub(crate) fn route(route: &RouteReport) -> String {
    let mut message = kind(route);
    if let Some(micros) = route.round_trip_us {
        message.push_str(&format!(", {:.1} ms", micros as f64 / 1000.0));
    }
    let lost = route.lost * 100 / route.sent.max(LOSS_SAMPLES_MIN);
    if lost > 0 {
        message.push_str(&format!(", {lost} % lost"));
    }
    message
}

fn kind(route: &RouteReport) -> String {
    route.via.as_ref().map_or_else(|| "direct".to_owned(), |via| format!("via {via}"))
}

fn cell(from: &HostPaths, to: &HostPaths) -> String {
    if from.host == to.host {
        return "-".to_owned();
    }
    let Some(found) = &from.found else {
        return match from.liveness {
            Liveness::Dead => "dead".to_owned(),
            Liveness::Alive | Liveness::Suspect => "no report".to_owned(),
        };
    };
    match found.paths.iter().find(|path| path.to == to.host) {
        None => "not known".to_owned(),
        Some(path) => describe(path, to.liveness),
    }
}

/// Formats the minimum, average and maximum round-trip time and the largest packet, for example
/// `direct, 0.3/0.4/0.9 ms, 1421 B`.
fn describe(path: &PathReport, liveness: Liveness) -> String {
    let packets = path.packets;
    let (Some(min), Some(avg), Some(max)) = (packets.min_us, packets.avg_us, packets.max_us) else {
        return match (liveness, path.agent.answered > 0) {
            (Liveness::Dead, _) => "dead".to_owned(),
            (_, true) => "agent responds, but packets are lost".to_owned(),
            (_, false) => "no answer".to_owned(),
        };
    };
    let [min, avg, max] = [min, avg, max].map(|micros| format!("{:.1}", micros as f64 / 1000.0));
    let mut message = format!("{min}/{avg}/{max} ms");
    if let Some(route) = &path.route {
        message = format!("{}, {message}", kind(route));
    }
    if let Some(mtu) = path.mtu {
        message.push_str(&format!(", {mtu} B"));
    }
    if packets.answered < packets.sent {
        let lost = u32::from(packets.sent - packets.answered) * 100 / u32::from(packets.sent);
        message.push_str(&format!(", {lost} % lost"));
    }
    if path.agent.answered == 0 {
        message.push_str(", agent does not respond");
    }
    message
}
