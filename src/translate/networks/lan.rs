//! `macvlan` and `ipvlan` networks that the file defines. The agent adds external ones, which only hosts know.

use std::collections::BTreeMap;

use crate::scope::Scope;
use crate::verdict::Verdict;
use muster_compose::project::{IpamPool, Network};
use muster_model::{
    Deployment, LAN_DRIVERS, LanAttachment, LanNetwork, LanPool, NetworkName, Replicas,
};

/// Returns true if the file defines a network as part of the LAN.
pub(super) fn is_lan(network: &Network) -> bool {
    !network.external && LAN_DRIVERS.contains(&network.driver.as_deref().unwrap_or_default())
}

/// Returns the interfaces of a service on the LAN. Replaces the notes that only hold for cluster networks.
pub(crate) fn attachments(
    scope: &mut Scope<'_>,
    deployment: &Deployment,
) -> BTreeMap<NetworkName, LanAttachment> {
    let mut lans = BTreeMap::new();
    for (key, attached) in &deployment.networks {
        let Some(network) = scope.project.networks.get(key.as_str()).filter(|it| is_lan(it)) else {
            continue;
        };
        let own = format!("{}.{}", scope.section, scope.key);
        for field in ["driver_opts", "ipam"] {
            scope.notes.remove(&format!("networks.{key}.{field}"));
        }
        for field in ["ipv4_address", "ipv6_address", "mac_address"] {
            scope.notes.remove(&format!("{own}.networks.{key}.{field}"));
        }
        scope.notes.remove(&format!("{own}.mac_address"));
        let network = match definition(network) {
            Ok(network) => network,
            Err((reason, remedy)) => {
                scope.notes.add(format!("networks.{key}.driver"), Verdict::Refused, reason, remedy);
                continue;
            }
        };
        let (place, written) =
            (format!("networks.{key}"), scope.service.networks.get(key.as_str()));
        let ipv6 = written.and_then(|it| it.ipv6_address.as_ref()).and_then(|text| {
            let refuse = |_: &_| {
                scope.refused(
                    &format!("{place}.ipv6_address"),
                    format!("`{text}` is not an IPv6 address"),
                    "correct or remove it",
                )
            };
            text.parse().inspect_err(refuse).ok()
        });
        let of_service = scope
            .service
            .other
            .get("mac_address")
            .and_then(|it| it.as_str())
            .filter(|_| lans.is_empty());
        let mac =
            written.and_then(|it| it.mac_address.as_deref()).or(of_service).map(str::to_owned);
        let lan = LanAttachment { network, external: None, ipv4: attached.fixed, ipv6, mac };
        add_notes(scope, &place, &lan, deployment);
        lans.insert(key.clone(), lan);
    }
    lans
}

fn add_notes(scope: &mut Scope<'_>, place: &str, lan: &LanAttachment, deployment: &Deployment) {
    if lan.is_static()
        && (!matches!(deployment.replicas, Replicas::Count(0 | 1))
            || deployment.autoscale.is_some())
    {
        scope.refused(
            place,
            "a static address on the LAN allows only one replica",
            "run one replica, or remove the address",
        );
    }
    if lan.ipv4.is_none() {
        let reason = "all services without a static address on this LAN run on one host, whose \
                      Docker assigns the addresses";
        scope.approximated(place, reason, "set `ipv4_address`, so that it can move to other hosts");
    }
    if lan.mac.is_some() {
        scope.approximated(place, "`mac_address` needs Docker 25 or later", "");
    }
}

/// Returns the network, or the reason and remedy.
fn definition(network: &Network) -> Result<LanNetwork, (&'static str, &'static str)> {
    let pools = network.ipam.iter().flat_map(|ipam| &ipam.config).map(|pool| {
        let IpamPool { subnet, gateway, ip_range, aux_addresses, .. } = pool.clone();
        Some(LanPool { subnet: subnet?.parse().ok()?, gateway, ip_range, aux_addresses })
    });
    let lan = LanNetwork {
        driver: network.driver.clone().unwrap_or_default(),
        options: network.driver_opts.clone(),
        pools: pools.collect::<Option<_>>().unwrap_or_default(),
    };
    if lan.parent().is_empty() {
        return Err((
            "a network on the LAN needs a parent interface",
            "set `driver_opts.parent`, such as `eth0`",
        ));
    }
    if lan.subnets().next().is_none() {
        return Err((
            "a network on the LAN needs a valid IPv4 subnet",
            "set `subnet` in `ipam.config`, such as `192.168.1.0/24`",
        ));
    }
    if network.internal {
        return Err(("a network on the LAN cannot be internal", "remove `internal` or `driver`"));
    }
    Ok(lan)
}
