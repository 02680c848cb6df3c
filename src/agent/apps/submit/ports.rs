//! Checks published ports against the cluster's state. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::access::dashboard::stored::Settings;
use crate::errors::refusal;
use muster_api::Refusal;
use muster_logic::core::Core;
use muster_logic::plan::targets::run_ports;
use muster_logic::view::{ClusterView, HostView};
use muster_model::{AppName, Liveness, Plan, PortRange, Protocol, PublishedPort};

/// Returns the ports that need SCTP, with the live hosts that lack it. Older agents, which do not report support, are
/// assumed to have it.
pub(super) fn without_sctp(
    view: &ClusterView<'_>,
    wanted: &BTreeSet<PublishedPort>,
) -> Vec<(PublishedPort, String)> {
    let lacks_sctp = |host: &&HostView<'_>| host.liveness != Liveness::Dead && !host.facts.sctp;
    let hosts = view.hosts.values().filter(lacks_sctp);
    let names: Vec<String> = hosts.map(|host| format!("`{}`", host.facts.name)).collect();
    let needs = wanted.iter().filter(|port| port.protocol == Protocol::Sctp && !names.is_empty());
    PortRange::group(needs).into_iter().map(|range| (range.first, names.join(", "))).collect()
}

/// Returns the addresses of published ports, except for wildcard addresses and this host's addresses.
pub(super) fn addresses(ports: &[PublishedPort]) -> BTreeSet<IpAddr> {
    let addresses = ports.iter().filter_map(|port| port.host_ip).map(|at| at.to_canonical());
    addresses.filter(|at| !at.is_unspecified() && !at.is_loopback()).collect()
}

/// Returns why a port with an address that no host has is rejected.
pub(super) fn unknown_address(port: PublishedPort) -> Refusal {
    let address = port.host_ip.map(|at| at.to_string()).unwrap_or_default();
    let (published, protocol) = (port.published, port.protocol.as_str());
    let message = format!(
        "cannot publish port {published}/{protocol} on `{address}`: no live host has this address"
    );
    refusal(message, "use the address of a host, or remove it to publish the port on all hosts")
}

/// Returns the ports that an app currently publishes, including its one-off containers.
pub(super) fn ports_of(core: &Core, app: &AppName) -> BTreeSet<PublishedPort> {
    let Some(winner) = core.state().winner(app) else { return BTreeSet::new() };
    let ports = winner.deployments.values().flat_map(|deployment| deployment.ports.iter().cloned());
    let runs = core.state().plan(app).into_iter().flat_map(Plan::open_runs);
    ports.chain(runs.flat_map(|(_, run)| run_ports(winner, &run.of, &run.variant.extras))).collect()
}

/// Returns the app that publishes a TCP port on any address.
pub(crate) fn publisher(core: &Core, port: u16) -> Option<AppName> {
    core.state().apps().find(|app| has_tcp(&ports_of(core, app), port)).cloned()
}

/// Refuses the port of the dashboard, unless the app has it already. The app's pages could read the sessions of
/// browsers.
pub(super) fn dashboard_conflict(
    core: &Core,
    app: &AppName,
    wanted: &BTreeSet<PublishedPort>,
) -> Option<Refusal> {
    let port = Settings::of(core.state())?.served.port;
    let message = format!("cannot publish port {port}/tcp: the hosts serve the dashboard on it");
    (has_tcp(wanted, port) && !has_tcp(&ports_of(core, app), port))
        .then(|| refusal(message, "publish another port"))
}

fn has_tcp(ports: &BTreeSet<PublishedPort>, number: u16) -> bool {
    ports.iter().any(|port| (port.published, port.protocol) == (number, Protocol::Tcp))
}

/// Returns the ports in `wanted` that another app publishes, with the app.
pub(super) fn port_conflicts(
    core: &Core,
    app: &AppName,
    wanted: &BTreeSet<PublishedPort>,
) -> Vec<(PortRange, AppName)> {
    let mut taken = Vec::new();
    for other in core.state().apps().filter(|other| *other != app) {
        let mut theirs: BTreeMap<u16, Vec<PublishedPort>> = BTreeMap::new();
        ports_of(core, other)
            .into_iter()
            .for_each(|port| theirs.entry(port.published).or_default().push(port));
        let clashes = wanted.iter().filter(|port| {
            theirs.get(&port.published).is_some_and(|all| all.iter().any(|one| one.collides(port)))
        });
        taken.extend(PortRange::group(clashes).into_iter().map(|range| (range, other.clone())));
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::Cluster;
    use muster_model::PortMode;

    fn published(port: u16, protocol: Protocol) -> PublishedPort {
        let mode = PortMode::Ingress;
        PublishedPort { host_ip: None, published: port, target: port, protocol, mode }
    }

    #[test]
    fn only_host_specific_addresses_must_exist() {
        let at = |text: Option<&str>| PublishedPort {
            host_ip: text.map(|text| text.parse().unwrap()),
            ..published(80, Protocol::Tcp)
        };
        let all = [None, Some("0.0.0.0"), Some("::"), Some("127.0.0.1"), Some("::1")];
        let ports: Vec<PublishedPort> =
            all.into_iter().chain([Some("192.0.2.7"), Some("::ffff:192.0.2.8")]).map(at).collect();
        let expected = ["192.0.2.7", "192.0.2.8"].map(|text| text.parse().unwrap());
        assert_eq!(addresses(&ports), BTreeSet::from(expected));
        let refusal = unknown_address(at(Some("192.0.2.7"))).message;
        assert_eq!(
            refusal,
            "cannot publish port 80/tcp on `192.0.2.7`: no live host has this address"
        );
    }

    #[test]
    fn sctp_is_refused_if_a_live_host_lacks_support() {
        let port = |protocol| published(3868, protocol);
        let wanted = BTreeSet::from([port(Protocol::Tcp), port(Protocol::Sctp)]);
        let mut cluster = Cluster::new(3);
        cluster.change(1, |facts| facts.sctp = true);
        let unsupported = |cluster: &Cluster| cluster.look(|view| without_sctp(view, &wanted));
        let expected = "`name2`, `name3`".to_owned();
        assert_eq!(unsupported(&cluster), [(port(Protocol::Sctp), expected)]);
        cluster.liveness.insert(muster_logic::testing::host(3), Liveness::Dead);
        assert_eq!(unsupported(&cluster)[0].1, "`name2`");
        cluster.change(2, |facts| facts.sctp = true);
        assert_eq!(unsupported(&cluster), []);
    }
}
