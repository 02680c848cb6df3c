//! Checks the static addresses in a Compose file against the cluster's state. Pure.

use std::net::Ipv4Addr;

use crate::errors::refusal;
use muster_api::Refusal;
use muster_logic::core::Core;
use muster_model::{Intent, NetworkName, Revision, ServiceName};

type StaticAddress<'r> = (&'r ServiceName, &'r NetworkName, Ipv4Addr);

/// Rejects addresses in the cluster's pool, and those that another app uses on a shared network.
pub(super) fn check(core: &Core, revision: &Revision) -> Vec<Refusal> {
    let pool = core.view().pool;
    let mut refusals = Vec::new();
    for (service, network, fixed) in all(revision) {
        let ownership = match pool.contains(&fixed) {
            true => {
                format!("in the pool `{pool}`, from which the cluster assigns addresses itself")
            }
            false => match occupant(core, revision, network, fixed) {
                Some(other) => format!("already used by `{other}` on the same network"),
                None => continue,
            },
        };
        let message = format!(
            "service `{service}` cannot have the static address `{fixed}`, which is {ownership}"
        );
        let hint = "choose another address, or remove it from the Compose file";
        refusals.push(refusal(message, hint));
    }
    refusals
}

fn all(revision: &Revision) -> impl Iterator<Item = StaticAddress<'_>> {
    revision.deployments.iter().flat_map(|(service, deployment)| {
        let attached = deployment.networks.iter();
        attached.filter_map(move |(network, attached)| Some((service, network, attached.fixed?)))
    })
}

/// Returns the service of another app that has the address on the same network, as `APP/SERVICE`.
fn occupant(
    core: &Core,
    revision: &Revision,
    network: &NetworkName,
    fixed: Ipv4Addr,
) -> Option<String> {
    let name = revision.networks.get(network)?.common_name();
    let others = core.state().apps().filter(|app| **app != revision.app);
    others.filter_map(|app| core.state().winner(app)).find_map(|other| {
        let is_same = |(_, at, address): &StaticAddress<'_>| {
            *address == fixed
                && other.networks.get(*at).is_some_and(|spec| spec.common_name() == name)
        };
        let runs = other.intent == Intent::Run;
        let found = all(other).filter(|_| runs).find(is_same);
        found.map(|(service, ..)| format!("{}/{service}", other.app))
    })
}
