//! Explains why packets between two hosts are relayed, and what would make the path direct. Pure.

use muster_api::{Finding, HostPaths, HostSummary, NetworkReport, RouterReport};

/// Returns a warning for each host that this one only reaches through another.
pub fn judge_routes(hosts: &[HostSummary]) -> Vec<Finding> {
    let Some(this) = hosts.iter().find(|host| host.this) else { return Vec::new() };
    let finding = |host: &HostSummary| {
        let via = host.route.as_ref()?.via.as_ref()?;
        let remedy = "run `muster doctor --network` to see what would make the path direct";
        Some(Finding::warning("relays", relayed(&this.name, &host.name, via), remedy))
    };
    hosts.iter().filter_map(finding).collect()
}

/// Returns a warning for each pair of hosts with a relayed path.
pub(super) fn check_relays(report: &NetworkReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, a) in report.hosts.iter().enumerate() {
        for b in &report.hosts[index + 1..] {
            if let Some(via) = via(a, b).or_else(|| via(b, a)) {
                let message = relayed(&a.host, &b.host, via);
                findings.push(Finding::warning("relays", message, remedy(a, b)));
            }
        }
    }
    findings
}

fn via<'r>(from: &'r HostPaths, to: &HostPaths) -> Option<&'r str> {
    let path = from.found.as_ref()?.paths.iter().find(|path| path.to == to.host)?;
    path.route.as_ref()?.via.as_deref()
}

fn relayed(a: &str, b: &str, via: &str) -> String {
    format!("traffic between `{a}` and `{b}` is relayed by `{via}`")
}

fn remedy(a: &HostPaths, b: &HostPaths) -> String {
    let routers = [a, b].map(|host| Some((&host.host, host.found.as_ref()?.router.as_ref()?)));
    let routers: Vec<(&String, &RouterReport)> = routers.into_iter().flatten().collect();
    // One open side is enough, so prefer a router that does not forward a port yet.
    let Some((host, router)) = routers.iter().min_by_key(|(_, report)| report.mapped.is_some())
    else {
        let (port_a, port_b) = (a.address.port(), b.address.port());
        return format!("allow UDP to port {port_a} on `{}` and {port_b} on `{}`", a.host, b.host);
    };
    if let [(_, first), (_, second)] = routers[..]
        && first.address == second.address
    {
        return format!(
            "both hosts are behind the router at {}; allow UDP port {} between their local networks",
            first.address, first.port
        );
    }
    if router.mapped.is_some() {
        return format!(
            "the router of `{host}` forwards a port, but another router or a firewall is in front \
             of it; open that one too, or use IPv6"
        );
    }
    let symmetric = routers.iter().find(|(_, report)| report.varying_ports);
    let cause = symmetric.map_or_else(String::new, |(host, _)| {
        format!(
            "; the router of `{host}` uses a different port for each destination (symmetric NAT)"
        )
    });
    format!(
        "forward UDP port {} on the router of `{host}` to that host, or enable UPnP, NAT-PMP or \
         PCP there{cause}",
        router.port
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::{Liveness, NameReport, PathResults, ResolverReport};

    fn host(name: &str, router: Option<(u8, bool, Option<u16>)>) -> HostPaths {
        let router = router.map(|(last, varying_ports, mapped)| RouterReport {
            address: [192, 0, 2, last].into(),
            port: 7400,
            varying_ports,
            mapped,
        });
        let name_report = NameReport { name: String::new(), took_us: None, error: None };
        let (cluster, outside) = (name_report.clone(), name_report);
        let resolver = ResolverReport { address: [10, 208, 0, 1].into(), cluster, outside };
        HostPaths {
            host: name.to_owned(),
            address: ([192, 0, 2, 1], 7400).into(),
            liveness: Liveness::Alive,
            found: Some(PathResults { paths: Vec::new(), resolver, router }),
            error: None,
        }
    }

    #[test]
    fn remedy_depends_on_the_routers() {
        let (plain, mapped) = (Some((1, false, None)), Some((2, false, Some(9))));
        for (a, b, expected) in [
            (None, None, "allow UDP to port 7400 on `a` and 7400 on `b`"),
            (None, plain, "forward UDP port 7400 on the router of `b`"),
            (mapped, plain, "forward UDP port 7400 on the router of `b`"),
            (plain, Some((2, true, None)), "the router of `b` uses a different port for each"),
            (plain, plain, "both hosts are behind the router at 192.0.2.1"),
            (mapped, None, "another router or a firewall is in front of it"),
        ] {
            let found = remedy(&host("a", a), &host("b", b));
            assert!(found.contains(expected), "{found}");
        }
    }
}
