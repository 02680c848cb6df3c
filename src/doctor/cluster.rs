//! Cluster-wide checks: versions, certificates and backups. Pure.

use std::collections::{BTreeMap, BTreeSet};

use muster_api::{ClusterBackups, Finding, HostSummary, WebAddressesView};
use muster_runtime::version::Version;

/// Reports hosts with different versions or commits of muster.
pub fn judge_versions(hosts: &[HostSummary]) -> Finding {
    let mut builds: BTreeMap<Version, Vec<&str>> = BTreeMap::new();
    for host in hosts {
        builds.entry(host.build()).or_default().push(&host.name);
    }
    if let (1, Some((build, _))) = (builds.len(), builds.first_key_value()) {
        return Finding::ok("versions", format!("all hosts run muster {build}"));
    }
    let all = builds.iter().map(|(build, hosts)| format!("{build} on {}", hosts.join(", ")));
    let found = format!("the muster versions differ: {}", all.collect::<Vec<_>>().join("; "));
    Finding::warning("versions", found, "run `muster cluster upgrade`")
}

/// Reports the version of the command line, with a warning if there are agents and none of them has that version.
pub fn check_client(own: &Version, agents: &[Version]) -> Finding {
    let found = format!("this command line is muster {own}");
    if agents.is_empty() || agents.iter().any(|agent| !agent.differs_from(own)) {
        return Finding::ok("client", found);
    }
    let theirs: BTreeSet<String> = agents.iter().map(Version::to_string).collect();
    let theirs = Vec::from_iter(theirs).join(", ");
    let remedy =
        "use the same binary as the agents, or run `muster cluster upgrade` with the newer one";
    Finding::warning("client", format!("{found}, but the agents run {theirs}"), remedy)
}

/// Reports certificates that cannot be obtained or are about to expire. Empty if there are no certificates.
pub fn judge_certificates(all: &WebAddressesView) -> Vec<Finding> {
    let names = all.sites.iter().chain(&all.dashboard);
    let problems = names.filter_map(|site| Some((&site.host, site.problem.as_ref()?)));
    let problem = |(host, problem)| {
        let remedy =
            "run `muster ingress ls` for details; `muster ingress set` retries failed orders";
        Finding::problem("certificates", format!("`{host}`: {problem}"), remedy)
    };
    let mut findings: Vec<Finding> =
        problems.collect::<BTreeSet<_>>().into_iter().map(problem).collect();
    if findings.is_empty() && all.sites.iter().any(|site| site.expires.is_some()) {
        findings.push(Finding::ok("certificates", "all sites have a valid certificate"));
    }
    findings
}

/// Reports sites that are withheld because they have run behind another reverse proxy.
pub fn check_withheld(all: &WebAddressesView) -> Vec<Finding> {
    let reasons: BTreeSet<&String> = all.sites.iter().filter_map(|s| s.withheld.as_ref()).collect();
    let finding = |reason: &String| {
        Finding::warning("web addresses", reason.clone(), "run `muster ingress ls` for the list")
    };
    reasons.into_iter().map(finding).collect()
}

/// Reports failed backups. Empty if backups are not set up.
pub fn judge_backups(all: &ClusterBackups) -> Vec<Finding> {
    let Some(settings) = &all.settings else { return Vec::new() };
    let mut findings = Vec::new();
    for report in &all.hosts {
        let host = &report.host;
        let failed = report.volumes.iter().filter_map(|backup| {
            Some(format!(
                "the backup of volume `{}` failed: {}",
                backup.volume,
                backup.failure.as_ref()?
            ))
        });
        let remedy = "fix the cause, then run `muster backup run`";
        findings.extend(failed.map(|found| Finding::problem("backups", found, remedy).on(host)));
        findings.extend(report.problem.iter().map(|reason| {
            let found = format!("cannot remove old backups: {reason}");
            Finding::warning("backups", found, "run `muster backup check`").on(host)
        }));
    }
    let problems = all.app_problems().into_iter();
    findings.extend(problems.map(|(_, found, remedy)| Finding::problem("backups", found, remedy)));
    if settings.schedule.is_none() {
        let remedy = "set one with `muster backup set --schedule`";
        findings.push(Finding::warning("backups", "backups are not scheduled", remedy));
    }
    if findings.is_empty() {
        findings.push(Finding::ok("backups", "backups are scheduled, and none has failed"));
    }
    findings
}
