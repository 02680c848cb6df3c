//! The claims of connections that agents and Docker make from a host's network on behalf of a service.

use super::{Claim, OPERATOR_HINT, claim};
use crate::loopback::fixed_address;
use muster_model::addresses::is_host_only;
use muster_model::{
    Checks, Deployment, ForwardAuth, HttpUrl, ProbeAction, Revision, ScaleMetric, ServiceName,
    Step, registry_of_image,
};

pub(super) fn claims(
    revision: &Revision,
    name: &ServiceName,
    deployment: &Deployment,
) -> Vec<Claim> {
    [request_claims(revision, deployment), network_access_claims(revision, name, deployment)]
        .concat()
}

/// Returns the URLs that agents request from the host's network for a service.
pub(crate) fn requested_urls(deployment: &Deployment) -> impl Iterator<Item = &String> {
    let rules = deployment.autoscale.iter().flat_map(|autoscale| &autoscale.rules);
    let metrics = rules.filter_map(|rule| match &rule.metric {
        ScaleMetric::Prometheus { url, .. } | ScaleMetric::Json { url, .. } => Some(url),
        ScaleMetric::Cpu
        | ScaleMetric::Memory
        | ScaleMetric::Connections
        | ScaleMetric::Requests
        | ScaleMetric::Concurrency
        | ScaleMetric::Exec { .. } => None,
    });
    let filters = deployment.routes.iter().filter_map(|route| route.filters.forward_auth.as_ref());
    metrics.chain(filters.map(|ForwardAuth { address, headers: _ }| address))
}

/// Requests have to go to a service of the app, whose name cannot be mistaken for an address.
fn request_claims(revision: &Revision, deployment: &Deployment) -> Vec<Claim> {
    let is_own = |url: &&String| {
        HttpUrl::parse(url).is_ok_and(|url| {
            fixed_address(&url.host).is_none()
                && revision.deployments.contains_key(&ServiceName::new(url.host))
        })
    };
    let hint = "use `http://SERVICE:PORT` with a service of the app that is not named like an \
                address, or ask an operator";
    let outside = requested_urls(deployment).filter(|url| !is_own(url)).map(|url| {
        // The rest may contain a token.
        let origin = url::Url::parse(url).map(|url| url.origin().ascii_serialization());
        let what = format!("the URL `{}`, which agents would request", origin.unwrap_or_default());
        Claim { detail: url.clone(), ..claim(what, hint) }
    });
    outside.collect()
}

/// Agents forward DNS queries and probe containers from the host's network.
fn network_access_claims(
    revision: &Revision,
    service: &ServiceName,
    deployment: &Deployment,
) -> Vec<Claim> {
    let servers = deployment.name_servers.iter().filter(|server| is_host_only(**server));
    let servers =
        servers.map(|server| format!("the DNS server `{server}`, which only hosts can reach"));
    let main = match &deployment.joins {
        Some(main) => {
            revision.deployments.get(main).filter(|deployment| deployment.joins.is_none())
        }
        None => Some(deployment),
    };
    let mode = main.and_then(|main| main.container.network_mode.as_deref());
    let Checks { ready, live } = &deployment.checks;
    let is_probed = ready.iter().chain(live).any(|check| match check.ask {
        ProbeAction::Http { .. } | ProbeAction::Tcp { .. } => true,
        ProbeAction::Exec { .. } => false,
    });
    let is_unattached = |Step { container, networks, per_replica: _ }: &Step| {
        container.network_mode.is_none()
            && deployment.joins.is_none()
            && !networks.iter().any(|key| deployment.networks.contains_key(key))
    };
    let has_unattached_step = deployment.container.hooks.pre_start.iter().any(is_unattached);
    let network = match mode {
        // Older versions would probe the host's loopback.
        Some("none") => is_probed.then_some("health checks without a network"),
        Some(_) => None,
        // Docker would attach it to its default bridge.
        None => main
            .is_none_or(|deployment| deployment.networks.is_empty())
            .then_some("Docker's own network"),
    };
    let network = network.or(has_unattached_step.then_some("Docker's own network"));
    let network = network.map(|what| format!("{what} for service `{service}`"));
    servers.chain(network).map(|what| claim(what, OPERATOR_HINT)).collect()
}

/// Docker pulls images from the host's network.
pub(crate) fn registry_claim(image: &str) -> Option<Claim> {
    let registry = registry_of_image(image);
    let host = registry.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let address = fixed_address(host.map_or(registry, |(host, _)| host))?;
    let what = format!("the registry `{registry}`, which only hosts can reach");
    is_host_only(address).then(|| claim(what, OPERATOR_HINT))
}
