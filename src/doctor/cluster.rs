//! Cluster-wide checks: versions, certificates and backups. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::Finding;
use crate::api::{ClusterBackups, Node, WebAddressesView};

/// Reports hosts with different versions of muster.
pub fn judge_versions(nodes: &[Node]) -> Finding {
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        versions.entry(&node.agent_version).or_default().push(&node.name);
    }
    if let (1, Some((version, _))) = (versions.len(), versions.first_key_value()) {
        return Finding::ok("versions", format!("all hosts run muster {version}"));
    }
    let all = versions.iter().map(|(version, hosts)| format!("{version} on {}", hosts.join(", ")));
    let found = format!("the versions of muster differ: {}", all.collect::<Vec<_>>().join("; "));
    Finding::warning("versions", found, "run `muster upgrade`")
}

/// Reports certificates that cannot be obtained or are about to expire. Empty if there are no certificates.
pub fn judge_certificates(all: &WebAddressesView) -> Vec<Finding> {
    let problems = all.sites.iter().filter_map(|site| Some((&site.host, site.problem.as_ref()?)));
    let problem = |(host, problem)| {
        let remedy =
            "run `muster ingress ls` for details; `muster ingress set` repeats failed orders";
        Finding::problem("certificates", format!("`{host}`: {problem}"), remedy)
    };
    let mut findings: Vec<Finding> =
        problems.collect::<BTreeSet<_>>().into_iter().map(problem).collect();
    if findings.is_empty() && all.sites.iter().any(|site| site.expires.is_some()) {
        findings.push(Finding::ok("certificates", "all web addresses have a valid certificate"));
    }
    findings
}

/// Reports sites that are withheld because they have run behind another reverse proxy.
pub fn judge_withheld(all: &WebAddressesView) -> Vec<Finding> {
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
        let failed = report.volumes.iter().filter_map(|one| {
            Some(format!("the backup of volume `{}` failed: {}", one.volume, one.failure.as_ref()?))
        });
        let remedy = "remove the cause, then run `muster backup run`";
        findings.extend(failed.map(|found| Finding::problem("backups", found, remedy).on(host)));
        findings.extend(report.problem.iter().map(|reason| {
            let found = format!("cannot remove old backups: {reason}");
            Finding::warning("backups", found, "run `muster backup check`").on(host)
        }));
    }
    if settings.schedule.is_none() {
        let remedy = "set one with `muster backup set --schedule`";
        findings.push(Finding::warning("backups", "backups have no schedule", remedy));
    }
    if findings.is_empty() {
        findings.push(Finding::ok("backups", "backups are scheduled, and none has failed"));
    }
    findings
}
