//! Keeps an app on one host, for scripts that use the `docker` program next to this one: it only sees the containers of
//! its own host.

use std::collections::{BTreeMap, BTreeSet};

use super::submit;
use crate::Context;
use crate::compose_cli::drop_in::Dialect;
use crate::errors::CliError;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{Advice, AppDetail, one_of};

/// Variable with the name of the host, in the environment or in the `.env` file of the project.
pub(crate) const ENV_VAR: &str = muster_translate::source::HOST_VARIABLE;
/// Maximum number of containers in a message.
const LISTED_MAX: usize = 3;

/// Returns the host that a project selects.
pub(crate) fn selected_host(environment: &BTreeMap<String, String>) -> Option<String> {
    environment.get(ENV_VAR).filter(|name| !name.is_empty()).cloned()
}

/// Checks that the cluster has this host.
///
/// # Errors
///
/// If it has not, or the agent does not respond.
pub(crate) async fn check(host: &str, client: &Client) -> Result<(), CliError> {
    let nodes = client.visible_nodes().await?;
    if nodes.is_empty() || nodes.iter().any(|node| node.name.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    let names = nodes.iter().map(|node| node.name.as_str());
    let message = format!("no host `{host}` in this cluster, which `{ENV_VAR}` selects");
    Err(CliError::user(message).hint(one_of(host, names)))
}

/// Tells a user of Docker Compose which containers `docker` does not show here.
///
/// # Errors
///
/// If the agent does not respond.
pub(crate) async fn report_remote(
    detail: Option<&AppDetail>,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    // A machine that is no host has no containers at all.
    let is_host = context.dialect == Dialect::Compose && context.remote().is_none();
    let Some(detail) = detail.filter(|_| is_host) else { return Ok(()) };
    let local_host = client.status().await?.name;
    if let Some(advice) = advice(detail, &local_host) {
        submit::show_advice(&advice, context);
    }
    Ok(())
}

fn advice(detail: &AppDetail, local_host: &str) -> Option<Advice> {
    let others = detail
        .replicas
        .iter()
        .filter(|replica| !replica.host.is_empty() && replica.host != local_host);
    let hosts: BTreeSet<String> =
        others.clone().map(|replica| format!("`{}`", replica.host)).collect();
    let names: BTreeSet<String> =
        others.map(|replica| format!("`{}`", show::replica_name(replica))).collect();
    let mut named: Vec<String> = names.iter().take(LISTED_MAX).cloned().collect();
    if names.len() > LISTED_MAX {
        named.push(format!("{} more", names.len() - LISTED_MAX));
    }
    let (named, hosts) = (named.join(", "), show::list(hosts));
    let message = format!("`docker` does not show {named} here, because they run on {hosts}");
    let hint = format!(
        "for scripts that use `docker`, keep the app on this host: set `{ENV_VAR}={local_host}` in \
         `.env` or the environment, and run `up` again"
    );
    (!names.is_empty()).then_some(Advice { message, hint: Some(hint) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::ReplicaView;
    use muster_api::fake::samples;

    #[test]
    fn only_containers_on_other_hosts_are_reported() {
        let on = |host: &str, index| {
            let host = host.to_owned();
            ReplicaView { host, ..samples::replica("web", index) }
        };
        let note = |replicas| advice(&samples::detail(replicas, Vec::new()), "alpha");
        assert_eq!(note(vec![on("alpha", 1), on("", 2)]), None);
        let told = note((1..=5).map(|index| on("beta", index)).collect()).unwrap();
        let message = "`docker` does not show `web/1`, `web/2`, `web/3`, 2 more here, because they \
                     run on `beta`";
        assert_eq!(told.message, message);
        assert!(told.hint.unwrap().contains("`MUSTER_HOST=alpha`"));
    }
}
