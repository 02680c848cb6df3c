//! Decides which apps are behind a reverse proxy of the user. Pure.
//!
//! Labels for Traefik or Caddy say nothing about what that proxy adds, such as a login on its entry point. So once an
//! app with such labels has run beside a proxy, the ingress does not serve them, even after the proxy is gone. The plan
//! of the app remembers this until an operator hands the sites over.

use std::collections::BTreeSet;

use crate::plan::targets::{deployments_of, spec_of};
use crate::view::ClusterView;
use muster_model::{
    AppName, BehindProxy, CommandKind, Deployment, HostId, Intent, Plan, Protocol, PublishedPort,
    Revision, Route, RouteOrigin, SERVE_COMMAND, SealedRevision, WEB_PORTS,
};

/// Returns true for a route that comes from the labels of another proxy.
pub fn is_from_labels(route: &Route) -> bool {
    route.origin != RouteOrigin::Extension
}

/// Returns true if a service of the revision has such routes.
pub fn has_label_routes(revision: &Revision) -> bool {
    revision.deployments.values().any(is_labelled)
}

fn is_labelled(deployment: &Deployment) -> bool {
    deployment.routes.iter().any(is_from_labels)
}

/// Returns true for a port of the ingress.
pub fn is_web_port(port: &PublishedPort) -> bool {
    port.protocol == Protocol::Tcp && WEB_PORTS.contains(&port.published)
}

/// Returns an app that publishes a port of the ingress, whether or not its containers run.
pub fn proxy_app<'v>(view: &ClusterView<'v>) -> Option<&'v AppName> {
    let publishes = |deployment: &Deployment| deployment.ports.iter().any(is_web_port);
    let found = view.plans.iter().find(|(_, plan)| {
        let mut runs = plan.open_runs().filter_map(|(run, _)| spec_of(view.state, plan, run));
        deployments_of(view.state, plan).into_values().any(publishes)
            || runs.any(|run| publishes(&run))
    });
    found.map(|(app, _)| *app)
}

/// Returns the hosts on which a program outside of muster listens on a port of the ingress.
fn proxy_hosts(view: &ClusterView<'_>) -> BTreeSet<HostId> {
    let hosts = view.hosts.iter().filter(|(_, host)| {
        let taken = &host.facts.inventory.taken_ports;
        WEB_PORTS.iter().any(|port| taken.contains(&(*port, Protocol::Tcp)))
    });
    hosts.map(|(id, _)| (*id).clone()).collect()
}

/// Returns [`Plan::behind_proxy`] for the next plan. `rivals` were made on other sides of a partition.
pub(crate) fn behind_proxy(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    previous: Option<&Plan>,
    rivals: &[&Plan],
) -> BehindProxy {
    let is_new = previous.is_none_or(|plan| plan.revision != *revision.id());
    let is_serve = is_new && revision.origin.kind() == CommandKind::Serve;
    let mut behind = BehindProxy::default();
    if !is_serve && revision.intent != Intent::RemoveWithVolumes {
        for plan in previous.iter().chain(rivals) {
            behind.everywhere |= plan.behind_proxy.everywhere;
            behind.hosts.extend(plan.behind_proxy.hosts.iter().cloned());
        }
    }
    // An update that is rolled back automatically brings back the former labels.
    let had_labels = || {
        previous.is_some_and(|plan| deployments_of(view.state, plan).into_values().any(is_labelled))
    };
    if revision.intent == Intent::Run && (has_label_routes(revision) || had_labels()) {
        let hosts = proxy_hosts(view);
        // A program that appears later, or a host that joins with one, must not take sites off the other hosts.
        let is_deployed_behind = !hosts.is_empty() && !had_labels();
        behind.everywhere |= is_deployed_behind || proxy_app(view).is_some();
        behind.hosts.extend(hosts);
    }
    behind.hosts.retain(|host| !behind.everywhere && !view.state.is_removed(host));
    behind
}

/// Returns the apps whose labels the ingress of this host must not serve.
pub(crate) fn withheld(view: &ClusterView<'_>) -> BTreeSet<AppName> {
    let plans = view.plans.iter().filter(|(_, plan)| plan.behind_proxy.includes(view.me));
    plans.map(|(app, _)| (*app).clone()).collect()
}

/// Returns why the labels of an app are not served and what to do, or `None` if all hosts serve them.
pub fn explanation(view: &ClusterView<'_>, app: &AppName) -> Option<String> {
    let plan = view.plans.get(app).filter(|plan| !plan.behind_proxy.is_empty())?;
    if !deployments_of(view.state, plan).into_values().any(is_labelled) {
        return None;
    }
    let hosts = plan.behind_proxy.hosts.iter().map(|host| format!("`{}`", view.host_name(host)));
    let location = match plan.behind_proxy.everywhere {
        true => String::new(),
        false => format!(" on {}", hosts.collect::<Vec<_>>().join(", ")),
    };
    let reason = match proxy_app(view) {
        Some(_) => "another app publishes port 80 or 443".to_owned(),
        None => format!(
            "the app has run behind another reverse proxy, which may add a login; to serve them \
             without that proxy, run `muster {SERVE_COMMAND} {app}`"
        ),
    };
    Some(format!(
        "muster does not serve the addresses in the labels of `{app}`{location}: {reason}"
    ))
}

#[cfg(test)]
mod tests;
