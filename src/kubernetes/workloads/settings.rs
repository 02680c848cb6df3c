//! Settings of a whole pod: namespaces, DNS, hosts, host name and grace period.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::pod::Pod;
use crate::choices::Choices;
use crate::draft::Draft;
use crate::names;
use crate::network::services;
use crate::object::{HostAlias, NameValue, Os, PodSpec};
use crate::service::namespace_owner;
use crate::unit::Unit;
use muster_model::placeholders;

/// Maximum name servers: the API allows three, and one is that of the cluster.
const NAME_SERVERS_MAX: usize = 2;

/// Sets them from all units of the pod.
pub(crate) fn set(draft: &mut Draft<'_>, units: &[&Unit], spec: &mut PodSpec, pod: &mut Pod) {
    for (index, unit) in units.iter().enumerate() {
        namespaces(draft, unit, spec);
        hosts(draft, unit, spec);
        name_servers(draft, unit, spec);
        runtime(draft, unit, spec);
        let grace = unit
            .service
            .stop_grace_period
            .map(|time| time.as_secs() + u64::from(time.subsec_nanos() > 0));
        spec.termination_grace_period_seconds = spec.termination_grace_period_seconds.max(grace);
        if index == 0 {
            hostname(draft, unit, spec);
        }
        if unit.service.volumes_from.iter().any(|text| text.starts_with("container:")) {
            let reason = "containers outside the project do not exist on Kubernetes";
            draft.ignored(unit, "volumes_from", reason, "");
        }
        if unit.service.shm_size.is_some()
            && units.iter().any(|other| other.service.ipc == Some(format!("service:{}", unit.key)))
        {
            draft.approximated(
                unit,
                "shm_size",
                "services that join its IPC namespace have another /dev/shm",
                "",
            );
        }
        networks(draft, unit, pod);
    }
    let has_signal = |container: &crate::object::Container| {
        container.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.stop_signal.is_some())
    };
    if spec.containers.iter().any(has_signal) {
        // The API requires the operating system for a stop signal.
        spec.os = Some(Os { name: "linux".to_owned() });
    }
    if spec.host_network {
        spec.dns_policy = Some("ClusterFirstWithHostNet".to_owned());
    }
    // The API refuses both, and `hostPID` includes the pod's own processes.
    spec.share_process_namespace &= !spec.host_pid;
}

fn namespaces(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    let service = &unit.service;
    let report_external = |draft: &mut Draft<'_>, key: &str, mode: &str| {
        let reason = format!("`{mode}`: containers outside the project do not exist on Kubernetes");
        draft.ignored(unit, key, reason, "");
    };
    match service.network_mode.as_deref() {
        Some("host") => {
            spec.host_network = true;
            let reason =
                "it uses the network of its node, but has a Service and resolves the others";
            draft.approximated(unit, "network_mode", reason, "");
        }
        Some("none") => {
            let reason = "the pod has an address and a name, and is only isolated where NetworkPolicies are enforced";
            draft.approximated(unit, "network_mode", reason, "");
        }
        Some(mode) if mode.starts_with("container:") => {
            report_external(draft, "network_mode", mode)
        }
        Some("bridge" | "default") => {
            let reason = "the pod shares a network with the other services, and they resolve each other's names";
            draft.approximated(unit, "network_mode", reason, "");
        }
        None => {}
        Some(_) if namespace_owner(service).is_some() => {}
        Some(mode) => {
            draft.ignored(unit, "network_mode", format!("there is no network `{mode}`"), "");
        }
    }
    match service.pid.as_deref() {
        Some("host") => spec.host_pid = true,
        Some(mode) if mode.starts_with("service:") => spec.share_process_namespace = true,
        Some(mode) if mode.starts_with("container:") => report_external(draft, "pid", mode),
        Some(_) | None => {}
    }
    match service.ipc.as_deref() {
        Some("host") => spec.host_ipc = true,
        Some("none") => draft.ignored(unit, "ipc", "a pod always has /dev/shm", ""),
        Some(mode) if mode.starts_with("container:") => report_external(draft, "ipc", mode),
        Some(_) | None => {}
    }
    for (key, mode) in [("pid", &service.pid), ("ipc", &service.ipc)] {
        if let Some(other) = mode.as_deref().and_then(|mode| mode.strip_prefix("service:")) {
            let reason = format!(
                "it runs in the pod of `{other}`, so both also share their ports, host name and DNS settings"
            );
            draft.approximated(unit, key, reason, "");
        }
    }
    // The pause container is then process 1 and reaps zombies.
    spec.share_process_namespace |= service.init == Some(true);
    match service.uts.as_deref() {
        Some("host") if service.network_mode.as_deref() == Some("host") => {}
        Some(_) => draft.ignored(unit, "uts", "a pod always has its own host name", ""),
        None => {}
    }
}

/// Lines of /etc/hosts.
fn hosts(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    let mut by_address: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in &unit.service.extra_hosts {
        let Some((host, address)) = line.split_once('=').or_else(|| line.split_once(':')) else {
            continue;
        };
        let address = address.trim_matches(['[', ']']);
        let lower = host.to_ascii_lowercase();
        if address.parse::<IpAddr>().is_ok() && names::is_domain(&lower) {
            by_address.entry(address.to_owned()).or_default().push(lower);
        } else {
            let reason = match address {
                "host-gateway" => format!("`{host}`: pods have no fixed name for their node"),
                _ => format!("Kubernetes cannot write `{line}` to /etc/hosts"),
            };
            draft.ignored(unit, "extra_hosts", reason, "use an address, or a Service");
        }
    }
    for (ip, hostnames) in by_address {
        match spec.host_aliases.iter_mut().find(|alias| alias.ip == ip) {
            Some(alias) => {
                alias.hostnames.extend(hostnames);
                alias.hostnames.dedup();
            }
            None => spec.host_aliases.push(HostAlias { ip, hostnames }),
        }
    }
}

fn name_servers(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    let service = &unit.service;
    if service.dns.is_empty() && service.dns_search.is_empty() && service.dns_opt.is_empty() {
        return;
    }
    let mut config = spec.dns_config.take().unwrap_or_default();
    for address in &service.dns {
        let fits = config.nameservers.len() < NAME_SERVERS_MAX && address.parse::<IpAddr>().is_ok();
        if fits {
            if !config.nameservers.contains(address) {
                config.nameservers.push(address.clone());
            }
        } else {
            let reason = format!("`{address}` is not an address, or exceeds the DNS server limit");
            draft.ignored(unit, "dns", reason, "");
        }
    }
    for name in &service.dns_search {
        if names::is_domain(name.trim_end_matches('.')) && !config.searches.contains(name) {
            config.searches.push(name.clone());
        } else if name != "." {
            draft.ignored(unit, "dns_search", format!("`{name}` is not a domain name"), "");
        }
    }
    for option in &service.dns_opt {
        let (name, value) = match option.split_once(':') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (option.as_str(), None),
        };
        config.options.push(NameValue { name: name.to_owned(), value });
    }
    spec.dns_config = Some(config);
}

/// The runtime class, unless it is the default.
fn runtime(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    let Some(runtime) = unit.service.runtime.as_deref() else { return };
    if matches!(runtime, "runc" | "crun" | "") {
        return;
    }
    let name = names::label(runtime);
    draft.expected.insert(format!("RuntimeClass/{name}"));
    spec.runtime_class_name = Some(name);
}

fn hostname(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    let Some(hostname) = unit.service.hostname.as_deref() else {
        // /etc/hosts has the host name from the start, while DNS lags and also returns the pod's predecessor.
        if services::needs_own_name(draft, unit) && services::is_own_hostname(draft, unit) {
            spec.hostname = Some(unit.name.clone());
        }
        return;
    };
    if spec.host_network {
        draft.ignored(unit, "hostname", "a pod on the host network has the name of its node", "");
        return;
    }
    if !placeholders(hostname).is_empty() {
        if hostname != format!("{}-{{{{.Task.Slot}}}}", unit.name) {
            let reason = format!("pods have the names `{0}-1`, `{0}-2` and so on", unit.name);
            draft.ignored(unit, "hostname", reason, "");
        }
        return;
    }
    if draft.stateful.contains(&unit.key) {
        let reason = "it is a StatefulSet, whose pods have their own names as host names";
        let remedy =
            format!("unless it has claim templates, make it a Deployment in `{}`", Choices::FILE);
        return draft.ignored(unit, "hostname", reason, &remedy);
    }
    let first = hostname.split('.').next().unwrap_or(hostname).to_ascii_lowercase();
    let name = names::label(&first);
    if name != hostname {
        let reason = format!("the host name is shortened to `{name}`, a single DNS label");
        draft.approximated(unit, "hostname", reason, "");
    }
    spec.hostname = Some(name);
}

/// Labels that say which networks a pod is on, for policies.
fn networks(draft: &Draft<'_>, unit: &Unit, pod: &mut Pod) {
    if !draft.options.network_policies {
        return;
    }
    for network in crate::network::policies::networks(unit) {
        pod.metadata.labels.insert(crate::network::policies::label(&network), "true".to_owned());
    }
}
