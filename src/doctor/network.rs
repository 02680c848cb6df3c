//! Evaluates the network paths between all hosts, and their DNS resolvers. Pure.

use super::relays::check_relays;
use muster_api::{
    Finding, HostPaths, Liveness, NetworkReport, PathReport, PathResults, ResolverReport,
    TunnelReport,
};
use muster_model::Overlay;

/// Smallest acceptable MTU in bytes, as RFC 8200 requires for IPv6. Smaller values are rare and slow.
const MTU_MIN: u16 = 1_280;
/// MTU of Ethernet, which containers use.
const MTU_ETHERNET: u16 = 1_500;
/// Round-trip time above which everything between two hosts is slow.
const ROUND_TRIP_MAX_US: u64 = 100_000;

/// Remedy for long round trips.
pub(super) const HIGH_LATENCY_HINT: &str = "check whether the link is saturated; if the hosts are far \
    apart, keep services that depend on each other in one zone";

/// Returns the problems of the paths between hosts, and of the resolvers.
pub fn judge_network(report: &NetworkReport) -> Vec<Finding> {
    let mut findings: Vec<Finding> = report.hosts.iter().filter_map(unresponsive).collect();
    let (mut n_paths, mut slowest, mut mtu_min) = (0, 0, u16::MAX);
    for (from, found) in responding_hosts(report) {
        for path in found.paths.iter().filter(|path| !is_dead(report, &path.to)) {
            let problems = check_path(report, from, path);
            if problems.is_empty() {
                n_paths += 1;
                slowest = slowest.max(path.packets.avg_us.unwrap_or_default());
                mtu_min = mtu_min.min(path.mtu.unwrap_or(u16::MAX));
            }
            findings.extend(problems);
        }
    }
    if n_paths > 0 {
        let millis = slowest as f64 / 1000.0;
        let found = format!(
            "all {n_paths} paths between hosts carry packets of at least {mtu_min} bytes \
             with at most {millis:.1} ms round-trip time"
        );
        findings.insert(0, Finding::ok("paths", found));
    }
    findings.extend(check_relays(report));
    for (host, found) in responding_hosts(report) {
        findings.extend(judge_resolver(Some(&host.host), &found.resolver));
    }
    findings
}

fn responding_hosts(report: &NetworkReport) -> impl Iterator<Item = (&HostPaths, &PathResults)> {
    report.hosts.iter().filter_map(|host| Some((host, host.found.as_ref()?)))
}

fn is_dead(report: &NetworkReport, name: &str) -> bool {
    report.hosts.iter().any(|host| host.host == name && host.liveness == Liveness::Dead)
}

/// Reports a host that returned no results.
fn unresponsive(host: &HostPaths) -> Option<Finding> {
    let error = host.error.as_deref().filter(|_| host.found.is_none())?;
    let HostPaths { host, address, liveness, .. } = host;
    Some(match liveness {
        Liveness::Dead => Finding::problem(
            "hosts",
            format!("`{host}` at {address} is dead: {error}"),
            format!(
                "start the host or its agent; if it is gone for good, remove it with `muster host \
                 forget {host}`"
            ),
        ),
        Liveness::Alive | Liveness::Suspect => Finding::problem(
            "hosts",
            format!("`{host}` at {address} did not report its network paths: {error}"),
            "check that its agent has the same version, then try again",
        ),
    })
}

fn check_path(report: &NetworkReport, from: &HostPaths, path: &PathReport) -> Vec<Finding> {
    let PathReport { to, agent, agent_error, packets, packets_error, mtu, tunnel, route: _ } = path;
    let (from, overlay) = (&from.host, report.overlay);
    let mut findings = Vec::new();
    if agent.answered == 0 {
        let error = agent_error.as_deref().unwrap_or("no response");
        let port = report.hosts.iter().find(|host| host.host == *to);
        let port = port.map_or_else(String::new, |host| format!("{}/", host.address.port()));
        findings.push(Finding::problem(
            "agents",
            format!("`{from}` cannot reach the agent on `{to}`: {error}"),
            format!("allow {port}udp between the two hosts in both directions"),
        ));
    }
    if packets.answered == 0 {
        let error = packets_error.as_deref();
        findings.push(no_packets(overlay, (from, to), error, tunnel.as_ref()));
        return findings;
    }
    if packets.answered < packets.sent {
        let lost = packets.sent - packets.answered;
        findings.push(Finding::warning(
            "packets",
            format!("of {} packets from `{from}` to `{to}`, {lost} were lost", packets.sent),
            "run the check again; if packet loss persists, look for a saturated link, a bad cable \
             or a weak wireless connection",
        ));
    }
    if packets.avg_us.is_some_and(|micros| micros > ROUND_TRIP_MAX_US) {
        let millis = packets.avg_us.unwrap_or_default() / 1000;
        findings.push(Finding::warning(
            "packets",
            format!("the round-trip time from `{to}` to `{from}` is {millis} ms"),
            HIGH_LATENCY_HINT,
        ));
    }
    findings.extend(mtu.and_then(|mtu| check_mtu(overlay, (from, to), mtu)));
    findings
}

fn no_packets(
    overlay: Overlay,
    (from, to): (&str, &str),
    error: Option<&str>,
    tunnel: Option<&TunnelReport>,
) -> Finding {
    let error = error.map(|error| format!(" ({error})")).unwrap_or_default();
    match (overlay, tunnel) {
        (Overlay::Quic, Some(TunnelReport { open: true, .. })) => Finding::problem(
            "packets",
            format!("the tunnel from `{from}` to `{to}` is up but carries no packets{error}"),
            format!(
                "check the agent logs on both hosts for network errors, and whether a firewall on \
                 `{to}` drops packets from the interface `muster1`"
            ),
        ),
        (Overlay::Quic, Some(_) | None) => Finding::problem(
            "packets",
            format!(
                "there is no tunnel from `{from}` to `{to}`, so containers cannot reach each \
                 other{error}"
            ),
            "allow the agents' UDP port between the two hosts; the agent log says why the tunnel \
             cannot be opened",
        ),
        (Overlay::Direct, _) => Finding::problem(
            "packets",
            format!("the route from `{from}` to `{to}` carries no packets{error}"),
            "check that both hosts are on the same layer-2 network, as the `direct` overlay \
             requires, and that nothing between them drops addresses of the pool",
        ),
    }
}

fn check_mtu(overlay: Overlay, (from, to): (&str, &str), mtu: u16) -> Option<Finding> {
    let (minimum, remedy) = match overlay {
        Overlay::Quic => (
            MTU_MIN,
            "containers cannot use IPv6 between hosts with that; run the check again once the \
             agents have been up for a minute",
        ),
        Overlay::Direct => (MTU_ETHERNET, "containers send up to 1500 bytes"),
    };
    (mtu < minimum).then(|| {
        Finding::warning(
            "mtu",
            format!("the path from `{from}` to `{to}` only carries packets of up to {mtu} bytes"),
            format!(
                "{remedy}; if a tunnel or VLAN on the path has a smaller MTU, set `\"mtu\"` in \
                 /etc/docker/daemon.json to that value on every host"
            ),
        )
    })
}

/// Evaluates how a resolver answers. `host` is the host's name, or `None` for this host.
pub fn judge_resolver(host: Option<&str>, report: &ResolverReport) -> Vec<Finding> {
    let ResolverReport { address, cluster, outside } = report;
    let suffix = host.map(|host| format!(" of `{host}`")).unwrap_or_default();
    let inside = match &cluster.error {
        None => {
            Finding::ok("dns", format!("the resolver{suffix} at {address} resolves cluster names"))
        }
        Some(error) => Finding::problem(
            "dns",
            format!("the resolver{suffix} at {address} does not resolve a cluster name: {error}"),
            format!(
                "check in the agent log whether the resolver is listening, and whether another \
                 program uses port 53 of {address}"
            ),
        ),
    };
    // Without the address, `muster doctor` shows this in one row for all hosts.
    let which = host.map(|_| format!("{suffix} at {address}")).unwrap_or_default();
    let outside = match &outside.error {
        None => Finding::ok("dns", format!("other names are forwarded to `{}`", outside.name)),
        Some(error) => Finding::warning(
            "dns",
            format!(
                "the resolver{which} cannot resolve names outside the cluster: the query for `{}` failed: {error}",
                outside.name
            ),
            "check that /etc/resolv.conf on the host names a working resolver; until then, \
             containers cannot resolve external names",
        ),
    };
    vec![inside, outside]
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::*;
    use muster_api::{NameReport, RoundTrips};

    fn round_trips(sent: u16, answered: u16) -> RoundTrips {
        let time = (answered > 0).then_some(400);
        RoundTrips { sent, answered, min_us: time, avg_us: time, max_us: time }
    }

    fn path(to: &str) -> PathReport {
        PathReport {
            to: to.to_owned(),
            agent: round_trips(3, 3),
            agent_error: None,
            packets: round_trips(10, 10),
            packets_error: None,
            mtu: Some(1_500),
            tunnel: None,
            route: None,
        }
    }

    fn resolver() -> ResolverReport {
        let good = NameReport { name: "x".to_owned(), took_us: Some(1), error: None };
        let address = [10, 208, 0, 1].into();
        ResolverReport { address, cluster: good.clone(), outside: good }
    }

    /// Two hosts that reach each other.
    fn report(overlay: Overlay) -> NetworkReport {
        let host = |name: &str, to: &str| HostPaths {
            host: name.to_owned(),
            address: ([192, 0, 2, 1], 7400).into(),
            liveness: Liveness::Alive,
            found: Some(PathResults { paths: vec![path(to)], resolver: resolver(), router: None }),
            error: None,
        };
        NetworkReport { overlay, hosts: vec![host("a", "b"), host("b", "a")] }
    }

    /// Checks the verdict and text of each warning and problem.
    #[track_caller]
    fn check(
        overlay: Overlay,
        change: impl FnOnce(&mut NetworkReport),
        expected: &[(Verdict, &str)],
    ) {
        let mut report = report(overlay);
        change(&mut report);
        let findings = judge_network(&report);
        let bad: Vec<_> =
            findings.iter().filter(|finding| finding.verdict != Verdict::Ok).collect();
        assert_eq!(bad.len(), expected.len(), "{bad:#?}");
        for (finding, (verdict, words)) in bad.iter().zip(expected) {
            assert_eq!(finding.verdict, *verdict, "{finding:?}");
            assert!(finding.found.contains(words), "{finding:?}");
            assert!(finding.remedy.is_some());
        }
    }

    fn path_from_a(report: &mut NetworkReport) -> &mut PathReport {
        &mut report.hosts[0].found.as_mut().unwrap().paths[0]
    }

    #[test]
    fn reachable_hosts_yield_a_single_finding() {
        check(Overlay::Direct, |_| {}, &[]);
        let findings = judge_network(&report(Overlay::Direct));
        let message = "all 2 paths between hosts carry packets of at least 1500 bytes with at most \
                     0.4 ms round-trip time";
        assert_eq!(findings[0].found, message);
    }

    #[test]
    fn dropped_packets_are_reported_by_route() {
        let silence = |report: &mut NetworkReport| path_from_a(report).packets = round_trips(10, 0);
        let message = "the route from `a` to `b` carries no packets";
        check(Overlay::Direct, silence, &[(Verdict::Problem, message)]);
        let message = "there is no tunnel from `a` to `b`";
        check(Overlay::Quic, silence, &[(Verdict::Problem, message)]);
        let blocked = |report: &mut NetworkReport| {
            silence(report);
            path_from_a(report).tunnel = Some(crate::tests::tunnel());
        };
        let message = "the tunnel from `a` to `b` is up but carries no packets";
        check(Overlay::Quic, blocked, &[(Verdict::Problem, message)]);
    }

    #[test]
    fn loss_latency_and_low_mtu_are_warnings() {
        let change = |report: &mut NetworkReport| {
            let path = path_from_a(report);
            path.packets = round_trips(10, 8);
            path.packets.avg_us = Some(250_000);
            path.mtu = Some(1_400);
        };
        let lost = (Verdict::Warning, "of 10 packets from `a` to `b`, 2 were lost");
        let slow = (Verdict::Warning, "from `b` to `a` is 250 ms");
        check(Overlay::Quic, change, &[lost, slow]);
        let narrow = (Verdict::Warning, "only carries packets of up to 1400 bytes");
        check(Overlay::Direct, change, &[lost, slow, narrow]);
    }

    #[test]
    fn dead_host_is_reported_once() {
        let change = |report: &mut NetworkReport| {
            let path = path_from_a(report);
            (path.packets, path.agent) = (round_trips(10, 0), round_trips(3, 0));
            let dead = &mut report.hosts[1];
            (dead.liveness, dead.found) = (Liveness::Dead, None);
            dead.error = Some("not asked".to_owned());
        };
        check(Overlay::Quic, change, &[(Verdict::Problem, "`b` at 192.0.2.1:7400 is dead")]);
    }

    #[test]
    fn unresponsive_agent_and_resolver_are_reported() {
        let change = |report: &mut NetworkReport| {
            path_from_a(report).agent = round_trips(3, 0);
            let resolver = &mut report.hosts[1].found.as_mut().unwrap().resolver;
            resolver.cluster.error = Some("nothing is listening there".to_owned());
            resolver.outside.error = Some("an empty response".to_owned());
        };
        let expected = [
            (Verdict::Problem, "`a` cannot reach the agent on `b`"),
            (Verdict::Problem, "does not resolve a cluster name: nothing is listening there"),
            (
                Verdict::Warning,
                "cannot resolve names outside the cluster: the query for `x` failed: an empty response",
            ),
        ];
        check(Overlay::Direct, change, &expected);
    }
}
