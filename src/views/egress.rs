//! Refusals, notes and findings about restricted egress. Pure.

use std::collections::BTreeSet;

use muster_api::{Advice, Finding, Refusal};
use muster_logic::network::egress::{is_restricted, project_egress};
use muster_logic::view::ClusterView;
use muster_model::{AppName, Egress, Intent, Liveness, Revision};

const UPGRADE: &str = "upgrade muster on all hosts";

/// Returns the names of the hosts that do not enforce it.
fn older_hosts<'v>(view: &'v ClusterView<'_>) -> impl Iterator<Item = &'v String> {
    let live = view.hosts.values().filter(|host| host.liveness != Liveness::Dead);
    live.filter(|host| !host.facts.restricts_egress).map(|host| &host.facts.name)
}

/// Refuses a revision with `x-egress` while a host would ignore it.
pub fn refusal(view: &ClusterView<'_>, revision: &Revision) -> Option<Refusal> {
    let (network, _) = revision.networks.iter().find(|(_, spec)| !spec.egress.is_any())?;
    let host = older_hosts(view).next()?;
    let message = format!(
        "network `{network}` has `x-egress: internet`, but host `{host}` runs an older version"
    );
    Some(Refusal { message, hint: Some(format!("{UPGRADE} and try again")), image: None })
}

/// Returns what to know about a project that has just been restricted.
pub fn notes(view: &ClusterView<'_>, app: &AppName) -> Vec<Advice> {
    let running = view.state.winner(app).filter(|winner| winner.intent == Intent::Run);
    let effect = if running.is_some() { "; this includes those that already run" } else { "" };
    let mut notes = vec![Advice {
        message: format!(
            "containers of `{app}` reach the internet, but not the LAN or the hosts{effect}"
        ),
        hint: Some(format!("to allow that, run `muster access limit {app} --egress any`")),
    }];
    let deployments = running.into_iter().flat_map(|revision| revision.all_deployments());
    for (service, deployment) in deployments {
        if deployment.container.uses_host_network() || !deployment.container.lans.is_empty() {
            let message =
                format!("service `{service}` keeps its access: it is on the network of its host");
            notes.push(Advice { message, hint: None });
        }
    }
    notes.extend(older_hosts(view).map(|host| Advice {
        message: format!("host `{host}` runs an older version, which does not restrict egress"),
        hint: Some(UPGRADE.to_owned()),
    }));
    notes
}

/// Returns the findings for `doctor`. `shared` are the projects that members or confined Git sources can deploy.
pub fn findings(view: &ClusterView<'_>, shared: &BTreeSet<AppName>) -> Vec<Finding> {
    let undecided = shared.iter().filter(|app| project_egress(view.state, app).is_none());
    let open = undecided.map(|app| {
        let found = format!("members of app `{app}` reach the LAN and the hosts");
        let remedy =
            format!("run `muster access limit {app} --egress internet`, or `any` to keep this");
        Finding::warning("egress", found, remedy)
    });
    let is_needed = view.plans.keys().any(|app| is_restricted(view, app))
        || shared.iter().any(|app| project_egress(view.state, app) == Some(Egress::Internet));
    let older = older_hosts(view).filter(|_| is_needed).map(|host| {
        let found = "its agent is too old to keep restricted containers away from the LAN";
        Finding::warning("egress", found, "run `muster cluster upgrade`").on(host)
    });
    open.chain(older).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, revision};

    #[test]
    fn older_host_prevents_x_egress_and_is_reported() {
        let open = revision(1, &[("web", deployment("a", 1))]);
        let mut restricted = open.clone();
        restricted.networks.values_mut().for_each(|it| it.egress = Egress::Internet);
        let mut cluster = Cluster::running(2, restricted.clone());
        let problems = |cluster: &Cluster, revision| {
            cluster.look(|it| (refusal(it, revision).is_some(), findings(it, &[].into()).len()))
        };
        assert_eq!(problems(&cluster, &restricted), (false, 0));
        cluster.change(2, |facts| facts.restricts_egress = false);
        assert_eq!(problems(&cluster, &restricted), (true, 1));
        assert_eq!(problems(&cluster, &open), (false, 1));
    }

    #[test]
    fn shared_project_without_a_setting_is_reported() {
        let found = Cluster::new(1).look(|view| findings(view, &["shop".into()].into()));
        assert!(matches!(&found[..], [one] if one.found.contains("`shop` reach the LAN")));
    }
}
