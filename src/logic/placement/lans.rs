//! Completes and checks the `macvlan` and `ipvlan` networks of a submitted revision. A Compose file does not say what
//! kind of network an external one is, but hosts do.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::hardware::{has_address_in, has_parent, is_on_lan};
use super::schedule::meets_constraints;
use crate::network::floating;
use crate::plan::volume_affinity::data_of;
use crate::view::ClusterView;
use muster_model::{
    Deployment, HostId, Intent, LanAttachment, LanNetwork, LanPlacement, LanPool, Liveness,
    NetworkName, Replicas, Revision, ServiceName, Waiting,
};

/// Why a service cannot join the LAN.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LanProblem {
    /// It may have several replicas.
    #[error("it has a static address there, so it can only have one replica")]
    Replicated,
    /// No host has this parent interface.
    #[error("no host has the parent interface `{0}`")]
    NoParent(String),
    /// Its static address is not in a subnet of the network.
    #[error("its static address is outside of the subnet")]
    OutsideSubnet,
    /// This host or service has its static address.
    #[error("its static address belongs to `{0}`")]
    Taken(String),
    /// Its static address is a floating address.
    #[error("its static address is a floating address of the cluster")]
    Floating,
    /// This host assigns the addresses, but cannot run the service.
    #[error(
        "all services without a static address on this LAN run on host `{0}`, but it has to run elsewhere"
    )]
    OtherHost(String),
    /// Docker has one network per subnet, and this network or app has set another range.
    #[error("`{0}` already uses the subnet with another `ip_range`")]
    OtherRange(String),
    /// This host would start the container without the network.
    #[error("host `{0}` runs an older version")]
    OlderHost(String),
}

impl LanProblem {
    /// Returns what the user can do.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Replicated => {
                "run one replica, or publish ports on a floating address: `muster network address add`"
            }
            Self::NoParent(_) => "set `driver_opts.parent` to an interface that `ip link` lists",
            Self::OtherHost(_) => "set `ipv4_address`",
            Self::OtherRange(_) => "use the same `ip_range`, or set `ipv4_address`",
            Self::Floating | Self::OutsideSubnet | Self::Taken(_) => {
                "choose a free address on the LAN"
            }
            Self::OlderHost(_) => "upgrade muster on all hosts and try again",
        }
    }
}

/// Attaches services to the external networks that are on the LAN, and restricts their hosts.
pub fn resolve(view: &ClusterView<'_>, revision: &mut Revision) {
    for (key, spec) in revision.networks.clone() {
        let Some(network) = spec.shared.as_ref().and_then(|name| definition(view, name)) else {
            continue;
        };
        for (_, deployment) in revision.all_deployments_mut() {
            let Some(attachment) = deployment.networks.get(&key) else { continue };
            deployment.container.lans.entry(key.clone()).or_insert_with(|| LanAttachment {
                network: network.clone(),
                external: spec.shared.clone(),
                ipv4: attachment.fixed,
                ..LanAttachment::default()
            });
        }
    }
    for (_, deployment) in revision.all_deployments_mut() {
        let lans = &deployment.container.lans;
        let subnets = lans.values().flat_map(|lan| {
            // Hosts often have no address in a VLAN for containers.
            let hosts = move || view.hosts.values().filter(move |host| has_parent(lan, host.facts));
            lan.network
                .subnets()
                .filter(move |subnet| hosts().any(|host| has_address_in(*subnet, host.facts)))
        });
        deployment.placement.lan =
            (!lans.is_empty()).then(|| LanPlacement { subnets: subnets.collect(), host: None });
    }
    let host = assigning_host(view, revision);
    for (_, deployment) in revision.all_deployments_mut().filter(|(_, it)| is_dynamic(it)) {
        deployment.placement.lan.get_or_insert_default().host.clone_from(&host);
    }
}

fn running<'v>(view: &ClusterView<'v>) -> impl Iterator<Item = &'v Revision> {
    let winners = view.state.apps().filter_map(|app| view.state.winner(app));
    winners.map(|winner| &**winner).filter(|winner| winner.intent == Intent::Run)
}

fn attachments(
    revision: &Revision,
) -> impl Iterator<Item = (&ServiceName, &Deployment, &NetworkName, &LanAttachment)> {
    revision.all_deployments().flat_map(|(service, deployment)| {
        deployment.container.lans.iter().map(move |(key, lan)| (service, deployment, key, lan))
    })
}

/// Returns the definition of an external network, if a host or an app has one on the LAN.
fn definition(view: &ClusterView<'_>, name: &str) -> Option<LanNetwork> {
    let reported: Vec<_> =
        view.hosts.values().filter_map(|host| host.facts.inventory.lans.get(name)).collect();
    let mut in_use: Vec<_> = running(view)
        .flat_map(|revision| {
            let is_named = move |key| {
                revision.networks.get(key).is_some_and(|spec| spec.common_name() == name)
            };
            attachments(revision).filter(move |(_, _, key, _)| is_named(*key)).map(|(.., lan)| lan)
        })
        .collect();
    in_use.sort_by_key(|lan| lan.external.is_some());
    // Another host with its own definition must not replace containers.
    let kept = in_use
        .iter()
        .map(|lan| &lan.network)
        .find(|network| reported.is_empty() || reported.contains(network));
    kept.or(reported.first().copied()).cloned()
}

/// Returns true if Docker assigns one of its addresses on the LAN.
fn is_dynamic(deployment: &Deployment) -> bool {
    deployment.container.lans.values().any(|lan| lan.ipv4.is_none())
}

/// Returns why a service cannot be placed if the host that assigns its address is down.
pub(crate) fn waiting(view: &ClusterView<'_>, deployment: &Deployment) -> Option<Waiting> {
    let host = deployment.placement.lan.as_ref()?.host.as_ref()?;
    let (network, _) = deployment.container.lans.iter().find(|(_, lan)| lan.ipv4.is_none())?;
    // Older agents could not read a plan with a new kind of reason.
    (view.liveness(host) != Liveness::Alive)
        .then(|| Waiting::DataOnDeadHost { data: network.to_string(), host: view.host_name(host) })
}

/// Returns the host whose Docker assigns addresses: the one that does so for other apps, or else the most suitable.
fn assigning_host(view: &ClusterView<'_>, revision: &Revision) -> Option<HostId> {
    let own: Vec<_> = attachments(revision).filter(|(.., lan)| lan.ipv4.is_none()).collect();
    let assigned = |other: &Revision| {
        let shared = attachments(other).filter(|(.., theirs)| {
            own.iter().any(|(.., lan)| lan.network.overlaps(&theirs.network))
        });
        let mut hosts = shared
            .filter_map(|(_, deployment, ..)| deployment.placement.lan.as_ref()?.host.clone());
        hosts.find(|host| view.hosts.contains_key(host))
    };
    let (current, others): (Vec<_>, Vec<_>) =
        running(view).partition(|other| other.app == revision.app);
    others.into_iter().find_map(assigned).or_else(|| {
        let current = current.into_iter().find_map(assigned);
        let deployments = || own.iter().map(|(_, deployment, ..)| *deployment);
        let data = deployments().find_map(|deployment| data_host(view, revision, deployment));
        let best = view.hosts.iter().max_by_key(|(id, host)| {
            let fits = deployments()
                .all(|it| is_on_lan(it, id, host.facts) && meets_constraints(it, id, host));
            let is_usable = host.liveness != Liveness::Dead && host.is_schedulable();
            (
                fits,
                data.as_ref() == Some(**id),
                is_usable,
                current.as_ref() == Some(**id),
                **id == view.me,
            )
        });
        best.map(|(id, _)| HostId::clone(id))
    })
}

/// Returns the services of a [resolved](resolve) revision that cannot join one of their networks.
pub fn problems(
    view: &ClusterView<'_>,
    revision: &Revision,
) -> Vec<(ServiceName, NetworkName, LanProblem)> {
    let all = attachments(revision).filter_map(|(service, deployment, key, lan)| {
        let problem = problem(view, revision, deployment, lan)?;
        Some((service.clone(), key.clone(), problem))
    });
    all.collect()
}

fn problem(
    view: &ClusterView<'_>,
    revision: &Revision,
    deployment: &Deployment,
    lan: &LanAttachment,
) -> Option<LanProblem> {
    let hosts = || view.hosts.values();
    if let Some(old) =
        hosts().find(|host| host.liveness != Liveness::Dead && !host.facts.lan_networks)
    {
        return Some(LanProblem::OlderHost(old.facts.name.clone()));
    }
    let is_single =
        matches!(deployment.replicas, Replicas::Count(0 | 1)) && deployment.autoscale.is_none();
    if lan.is_static() && !is_single {
        return Some(LanProblem::Replicated);
    }
    if !hosts().any(|host| has_parent(lan, host.facts)) {
        return Some(LanProblem::NoParent(lan.network.parent().to_owned()));
    }
    let Some(address) = lan.ipv4 else { return dynamic_problem(view, revision, deployment, lan) };
    if floating::addresses(view.state).contains(&address.into()) {
        return Some(LanProblem::Floating);
    }
    if !lan.network.subnets().any(|subnet| subnet.contains(&address)) {
        return Some(LanProblem::OutsideSubnet);
    }
    let host = hosts().find(|host| has_address_in(address.into(), host.facts));
    let service = running(view).filter(|other| other.app != revision.app).find_map(|other| {
        let (service, ..) = attachments(other).find(|(.., theirs)| theirs.ipv4 == Some(address))?;
        Some(format!("{}/{service}", other.app))
    });
    host.map(|host| host.facts.name.clone()).or(service).map(LanProblem::Taken)
}

fn data_host(
    view: &ClusterView<'_>,
    revision: &Revision,
    deployment: &Deployment,
) -> Option<HostId> {
    let pins = view.plans.get(&revision.app).map(|plan| plan.pins.clone()).unwrap_or_default();
    let host = deployment
        .placement
        .data_host
        .clone()
        .or_else(|| Some(data_of(revision, &pins, deployment).pop()?.1));
    host.filter(|host| view.hosts.contains_key(host))
}

fn dynamic_problem(
    view: &ClusterView<'_>,
    revision: &Revision,
    deployment: &Deployment,
    lan: &LanAttachment,
) -> Option<LanProblem> {
    let id = deployment.placement.lan.as_ref()?.host.as_ref()?;
    let host = view.hosts.get(id)?;
    // Paths are only located later.
    let data = data_host(view, revision, deployment).filter(|_| !deployment.has_binds());
    if !meets_constraints(deployment, id, host) || data.is_some_and(|data| data != *id) {
        return Some(LanProblem::OtherHost(host.facts.name.clone()));
    }
    let of_host = host.facts.inventory.lans.iter().map(|(name, network)| (name.as_str(), network));
    let others = running(view).filter(|other| other.app != revision.app);
    let of_apps = others
        .flat_map(|other| attachments(other).map(|(.., lan)| (other.app.as_str(), &lan.network)));
    let differs = |theirs: &LanPool| {
        lan.network.pools.iter().any(|own| {
            own.subnet == theirs.subnet && own.ip_range.is_some() && own.ip_range != theirs.ip_range
        })
    };
    let (name, _) = of_host
        .chain(of_apps)
        .find(|(_, network)| lan.external.is_none() && network.pools.iter().any(differs))?;
    Some(LanProblem::OtherRange(name.to_owned()))
}

/// Returns the static addresses that Docker may also assign on another host, if the revision has either service.
pub fn contested(view: &ClusterView<'_>, revision: &Revision) -> BTreeSet<Ipv4Addr> {
    let others = running(view).filter(|other| other.app != revision.app).flat_map(attachments);
    let own: Vec<_> = attachments(revision).map(|(.., lan)| lan).collect();
    let all: Vec<_> = others.map(|(.., lan)| lan).chain(own.iter().copied()).collect();
    let pairs =
        own.iter().flat_map(|one| all.iter().flat_map(move |other| [(one, other), (other, one)]));
    let contested = pairs.filter_map(|(fixed, dynamic)| {
        let address = fixed.ipv4.filter(|_| dynamic.ipv4.is_none() && view.hosts.len() > 1)?;
        let range = |pool: &LanPool| {
            pool.ip_range.as_ref().and_then(|it| it.parse().ok()).unwrap_or(pool.subnet)
        };
        dynamic
            .network
            .pools
            .iter()
            .any(|pool| range(pool).contains(&IpAddr::V4(address)))
            .then_some(address)
    });
    contested.collect()
}

#[cfg(test)]
mod tests;
