//! Finds what prevents an app's services from being reached as its Compose file says.

use std::collections::{BTreeMap, BTreeSet};

use muster_logic::ingress::proxies::{explanation, proxy_app};
use muster_logic::plan::targets::deployment_of;
use muster_logic::view::ClusterView;
use muster_model::{HostId, Liveness, NetworkName, Plan, Revision, ServiceName};

/// Returns the warnings for an app.
pub(super) fn warnings(view: &ClusterView<'_>, revision: &Revision, plan: &Plan) -> Vec<String> {
    let mut warnings = partition_warnings(view, plan);
    // While the proxy exists, this is what the user wants.
    warnings.extend(explanation(view, &plan.app).filter(|_| proxy_app(view).is_none()));
    let with_ipv6 = revision.networks.iter().filter(|(_, spec)| spec.ipv6);
    for (network, _) in with_ipv6 {
        let without = view.hosts.iter().filter(|(id, host)| {
            !host.facts.ipv6 && services(view, plan, id).contains_key(network)
        });
        warnings.extend(without.map(|(_, host)| {
            format!(
                "the network `{network}` has no IPv6 on `{}`; that needs the `quic` overlay, a \
                 kernel with IPv6 and a current agent",
                host.facts.name
            )
        }));
    }
    warnings
}

/// Returns a warning for each pair of live hosts that cannot reach each other and run services on the same network.
fn partition_warnings(view: &ClusterView<'_>, plan: &Plan) -> Vec<String> {
    let reported = view.hosts.iter().flat_map(|(id, host)| {
        let others = host.facts.location.unreachable.iter();
        others.map(move |other| ((*id).min(other), (*id).max(other)))
    });
    let lives = |host: &HostId| view.liveness(host) != Liveness::Dead;
    let pairs: BTreeSet<_> = reported.filter(|(a, b)| lives(a) && lives(b)).collect();
    let warning = |(a, b): (&HostId, &HostId)| {
        let mut sides = [a, b].map(|host| (view.host_name(host), services(view, plan, host)));
        sides.sort();
        let [(a, here), (b, there)] = sides;
        let shared = here.iter().find_map(|(network, own)| Some((own, there.get(network)?)));
        shared.map(|(own, other)| {
            format!("`{own}` on `{a}` and `{other}` on `{b}` cannot reach each other; run `muster doctor --network`")
        })
    };
    pairs.into_iter().filter_map(warning).collect()
}

/// Returns one service for each network that the app uses on a host.
fn services<'v>(
    view: &ClusterView<'v>,
    plan: &'v Plan,
    host: &HostId,
) -> BTreeMap<NetworkName, &'v ServiceName> {
    let local = plan
        .assignments
        .iter()
        .filter(|assignment| assignment.host == *host && !assignment.outgoing);
    let networks = local.flat_map(|assignment| {
        let networks = deployment_of(view.state, plan, assignment).map(|own| own.networks.keys());
        networks.into_iter().flatten().map(|network| (network.clone(), &assignment.replica.service))
    });
    networks.collect()
}
