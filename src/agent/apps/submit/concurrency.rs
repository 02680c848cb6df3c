//! Checks that a service can scale by `concurrency`. Pure.

use crate::errors::refusal;
use muster_api::Refusal;
use muster_logic::autoscale::with_rules;
use muster_logic::view::ClusterView;
use muster_model::Revision;

/// Rejects the rule where nothing would measure it, and while any host has an older version, even one that is down: it
/// could not read the revision.
pub(super) fn check(view: &ClusterView<'_>, revision: &Revision) -> Option<Refusal> {
    let old = view.hosts.values().find(|host| !host.facts.scales_on_concurrency);
    let mut scaled = with_rules(revision).filter(|(_, rules, _)| rules.requests_max().is_some());
    scaled.find_map(|(service, ..)| {
        let start = format!("service `{service}` scales by `concurrency`, but");
        if revision.deployments[service].routes.is_empty() {
            let message = format!("{start} has no web address at which to count requests");
            return Some(refusal(message, "add `x-ingress`, or scale by `connections`"));
        }
        let message = format!("{start} host `{}` runs an older version", old?.facts.name);
        Some(refusal(message, "upgrade muster on all hosts and try again"))
    })
}
