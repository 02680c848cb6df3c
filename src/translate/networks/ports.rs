//! Published and exposed ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::scope::Scope;
use crate::service::local_network_mode;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::Port;
use muster_model::{Deployment, PortMode, PortRange, Protocol, PublishedPort, ServiceName};

/// Ports of a service.
pub(crate) struct Ports {
    /// Reachable from outside the cluster.
    pub(crate) published: Vec<PublishedPort>,
    /// Reachable only on the networks of the service, as `8080/tcp`.
    pub(crate) internal: Vec<String>,
}

/// Returns the ports of a service.
pub(crate) fn convert(scope: &mut Scope<'_>) -> Ports {
    let mut ports = Ports { published: Vec::new(), internal: Vec::new() };
    if scope.service.ports.is_empty() {
        return ports;
    }
    if let Some(mode) = local_network_mode(scope.service) {
        let reason = match mode.as_str() {
            "host" => {
                "with the host's network, the container listens directly, and only on its own host"
            }
            _ => "a container without a network cannot be reached",
        };
        scope.ignored("ports", reason, "");
        return ports;
    }
    for port in &scope.service.ports {
        let Some(protocol) = protocol(scope, port) else { continue };
        match port.published.as_deref().filter(|text| !text.is_empty() && *text != "0") {
            Some(published) => ports.published.extend(listen(scope, port, published, protocol)),
            None => ports.internal.push(format!("{}/{}", port.target, protocol.as_str())),
        }
    }
    note_unpublished(scope, &ports.internal);
    ports.published.sort();
    ports.published.dedup();
    // `80:80` includes `[::]:80:80`.
    let everywhere: BTreeSet<PublishedPort> =
        ports.published.iter().filter(|port| port.host_ip.is_none()).cloned().collect();
    ports.published.retain(|port| {
        let same = PublishedPort { host_ip: None, ..port.clone() };
        port.host_ip.is_none_or(|address| !address.is_unspecified()) || !everywhere.contains(&same)
    });
    ports
}

fn listen(
    scope: &mut Scope<'_>,
    port: &Port,
    published: &str,
    protocol: Protocol,
) -> Option<PublishedPort> {
    let published = published_port(scope, published)?;
    let mode = match port.mode.as_deref() {
        None | Some("" | "ingress") => PortMode::Ingress,
        Some("host") => PortMode::Host,
        Some(other) => {
            let reason = format!("`{other}` is not a valid mode");
            scope.refused("ports.mode", reason, "use `ingress` or `host`");
            return None;
        }
    };
    let host_ip = match port.host_ip.as_deref().filter(|text| !text.is_empty()) {
        None => None,
        Some(text) => match text.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => Some(address.to_canonical()),
            Err(_) => {
                scope.refused("ports.host_ip", format!("`{text}` is not an address"), "");
                return None;
            }
        },
    };
    if protocol == Protocol::Sctp && host_ip.is_some_and(|address| address.is_ipv6()) {
        // IPv6 connections are relayed, and a relay would merge the streams of SCTP.
        let reason = "SCTP is only supported over IPv4";
        scope.refused("ports.host_ip", reason, "use an IPv4 address, or remove it");
        return None;
    }
    Some(PublishedPort { host_ip, published, target: port.target, protocol, mode })
}

/// Notes ports without a published port. Docker would choose a random one at each start and on each
/// host.
fn note_unpublished(scope: &mut Scope<'_>, ports: &[String]) {
    let Some(first) = ports.first().and_then(|port| port.split('/').next()) else { return };
    let reason =
        format!("no published port for {}: only other services can connect", ports.join(", "));
    let remedy = format!("add the published port, such as `\"{first}:{first}\"`");
    scope.approximated("ports", reason, &remedy);
}

/// Returns the first port of a range.
fn published_port(scope: &mut Scope<'_>, text: &str) -> Option<u16> {
    let (first, range) = text.split_once('-').map_or((text, false), |(first, _)| (first, true));
    let Ok(number) = first.trim().parse::<u16>() else {
        scope.refused("ports.published", format!("`{text}` is not a port"), "");
        return None;
    };
    if range {
        let reason = format!("only the first port of `{text}` is published, on every host");
        scope.approximated("ports.published", reason, "use a single port");
    }
    Some(number)
}

fn protocol(scope: &mut Scope<'_>, port: &Port) -> Option<Protocol> {
    let text = port.protocol.as_deref().filter(|text| !text.is_empty()).unwrap_or("tcp");
    let found = Protocol::ALL.into_iter().find(|protocol| protocol.as_str() == text);
    if found.is_none() {
        let reason = format!("protocol `{text}` is not supported between hosts");
        scope.refused("ports.protocol", reason, "use `tcp`, `udp` or `sctp`");
    }
    found
}

/// Refuses ports that conflict on the same address of a host.
pub(crate) fn refuse_conflicts(deployments: &BTreeMap<ServiceName, Deployment>, notes: &mut Notes) {
    let all = deployments
        .iter()
        .flat_map(|(name, deployment)| deployment.ports.iter().map(move |port| (name, port)));
    // Only ports with the same number can conflict. There can be 100,000 ports.
    let mut of_number: BTreeMap<(u16, Protocol), Vec<(&ServiceName, &PublishedPort)>> =
        BTreeMap::new();
    let mut conflicts: BTreeMap<_, Vec<&PublishedPort>> = BTreeMap::new();
    for (name, port) in all {
        let earlier = of_number.entry((port.published, port.protocol)).or_default();
        earlier.push((name, port));
        let earlier = earlier.iter().take(earlier.len() - 1).find(|(other, taken)| {
            // With `mode: host`, the scheduler places them on different hosts.
            let are_apart =
                name != *other && port.mode == PortMode::Host && taken.mode == PortMode::Host;
            port.collides(taken) && !are_apart
        });
        let Some((other, _)) = earlier else { continue };
        conflicts.entry((name, *other)).or_default().push(port);
    }
    for ((name, other), ports) in conflicts {
        for range in PortRange::group(ports) {
            notes.add(
                format!("services.{name}.ports"),
                Verdict::Refused,
                format!(
                    "port {}/{} is already published by service `{other}`",
                    range.published(),
                    range.first.protocol.as_str()
                ),
                "publish another port",
            );
        }
    }
}
