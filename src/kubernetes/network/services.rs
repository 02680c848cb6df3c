//! A Service for every name of a service.
//!
//! As in Docker Compose, a name resolves to the containers themselves, ready or not, so all their ports are open. The
//! Services `NAME-ready`, `NAME-lb` and `NAME-published` only lead to pods that are ready.

use std::collections::BTreeSet;

use super::references;
use crate::choices::{Addressing, Choices};
use crate::draft::{self, Draft};
use crate::object::{Body, ServicePort, ServiceSpec};
use crate::service::{exposed, protocol};
use crate::unit::{Unit, Units};
use crate::workloads::replicas;
use crate::workloads::task::Task;
use crate::{Publish, names};
use muster_translate::Verdict;

/// Default ports of common images.
const DEFAULT_PORTS: &[(&str, u16)] = &[
    ("postgres", 5432),
    ("postgis", 5432),
    ("pgvector", 5432),
    ("timescaledb", 5432),
    ("mysql", 3306),
    ("mariadb", 3306),
    ("redis", 6379),
    ("valkey", 6379),
    ("keydb", 6379),
    ("mongo", 27017),
    ("rabbitmq", 5672),
    ("memcached", 11211),
    ("elasticsearch", 9200),
    ("opensearch", 9200),
    ("zookeeper", 2181),
    ("minio", 9000),
    ("nginx", 80),
    ("httpd", 80),
    ("influxdb", 8086),
];

/// A name that only resolves while a unit is ready, for those that wait for it.
pub(crate) fn ready_name(
    draft: &mut Draft<'_>,
    units: &Units,
    unit: &Unit,
    waiting: impl Iterator<Item = String>,
) -> String {
    let main = units.main_of(&unit.key).to_owned();
    let main = units.get(&main).cloned().unwrap_or_else(|| unit.clone());
    let name = draft.names.unique_for("pod", &format!("{}-ready", main.name), "/service");
    let awaited = draft.awaited.entry(main.key).or_insert_with(|| (name.clone(), Vec::new()));
    awaited.1.extend(waiting);
    name
}

/// Returns true if a unit seems to listen on, or connect to, its own name.
pub(crate) fn needs_own_name(draft: &Draft<'_>, unit: &Unit) -> bool {
    unit.task == Task::LongRunning
        && draft.references.get(&unit.key).is_some_and(|found| found.is_used_by_itself)
}

/// Returns true if the pod of a unit can have the unit's name as its host name.
pub(crate) fn is_own_hostname(draft: &Draft<'_>, unit: &Unit) -> bool {
    let service = &unit.service;
    let is_single = !unit.is_replicated();
    !draft.stateful.contains(&unit.key)
        && service.network_mode.as_deref() != Some("host")
        && service.hostname.as_ref().map_or(is_single, |hostname| *hostname == unit.name)
}

/// Decides whether the name of a unit gets a cluster address, records that, and reports the consequences.
pub(crate) fn choose_addressing(draft: &mut Draft<'_>, units: &Units, unit: &Unit) {
    if matches!(unit.task, Task::Job(_)) {
        return;
    }
    let found = draft.references.get(&unit.key).cloned().unwrap_or_default();
    let callers = found.callers.iter().filter_map(|key| units.get(key));
    let proxies: Vec<&Unit> =
        callers.filter(|caller| draft.image(caller).caches_addresses).collect();
    let mode = endpoint_mode(unit);
    let is_safe = !found.is_used_by_itself && !draft.stateful.contains(&unit.key);
    let has_known_callers =
        proxies.iter().any(|proxy| found.callers_with_port.contains(&proxy.key));
    let wants_address = mode == Some("vip") || (mode.is_none() && is_safe && has_known_callers);
    let mut ports = ports(draft, unit);
    let wanted = if wants_address { Addressing::ClusterIp } else { Addressing::Headless };
    let chosen = record_addressing(draft, &unit.name, wanted, &mut ports);
    let numbers: Vec<String> = ports.iter().map(|port| port.port.to_string()).collect();
    let change = format!("to change that, delete the Service and its entry in `{}`", Choices::FILE);
    if chosen == Addressing::ClusterIp {
        let cause = match proxies.first() {
            _ if !wants_address => "from an earlier export".to_owned(),
            Some(proxy) if mode.is_none() => {
                format!("because `{}` resolves it only once", proxy.key)
            }
            _ => "for `endpoint_mode: vip`".to_owned(),
        };
        let reason = format!(
            "its name has a cluster address, {cause}: only ready pods answer, and only on the ports {}",
            numbers.join(", ")
        );
        let remedy = if wants_address { "list other ports under `expose`" } else { &change };
        return draft.notes.add(unit.path.clone(), Verdict::Approximated, reason, remedy);
    }
    if mode == Some("vip") {
        let remedy = if numbers.is_empty() { "list its ports under `expose`" } else { &change };
        draft.ignored(unit, "deploy.endpoint_mode", "its Service is headless", remedy);
    }
    for proxy in proxies {
        let reason = format!(
            "`{}` may resolve its name only once, but every new pod has a new address",
            proxy.key
        );
        let remedy = "set `deploy.endpoint_mode: vip`, or restart the proxy after an update";
        draft.notes.add(unit.path.clone(), Verdict::Approximated, reason, remedy);
    }
}

fn endpoint_mode(unit: &Unit) -> Option<&str> {
    unit.service.deploy.as_ref()?.endpoint_mode.as_deref()
}

/// An earlier choice wins, because `clusterIP` is immutable. Such a Service needs a port, so it keeps its last ones if
/// no others are known.
fn record_addressing(
    draft: &mut Draft<'_>,
    name: &str,
    wanted: Addressing,
    ports: &mut Vec<ServicePort>,
) -> Addressing {
    let chosen = draft.choices.services.entry(name.to_owned()).or_insert(wanted);
    let recorded = draft.choices.ports.remove(name).unwrap_or_default();
    if ports.is_empty() && *chosen == Addressing::ClusterIp {
        for (port, protocol) in recorded.iter().flat_map(|text| exposed(text)) {
            let name = Some(port_name(port, protocol.as_deref()));
            ports.push(ServicePort { name, port, protocol, ..ServicePort::default() });
        }
    }
    if ports.is_empty() {
        *chosen = Addressing::Headless;
    }
    if *chosen == Addressing::ClusterIp {
        let text = |port: &ServicePort| {
            format!("{}/{}", port.port, port.protocol.as_deref().unwrap_or("TCP"))
        };
        draft.choices.ports.insert(name.to_owned(), ports.iter().map(text).collect());
    }
    *chosen
}

/// The Service that balances connections between the ready pods of a unit.
pub(crate) fn backend_name(draft: &mut Draft<'_>, unit: &Unit) -> String {
    if draft.choices.services.get(&unit.name) == Some(&Addressing::ClusterIp) {
        return unit.name.clone();
    }
    let name = draft.names.unique_for("pod", &format!("{}-lb", unit.name), "/service");
    draft.backends.insert(unit.name.clone(), name.clone());
    name
}

/// Adds the Services of a pod.
pub(crate) fn add(draft: &mut Draft<'_>, units: &Units, pod_services: &[&Unit]) {
    let Some(unit) = pod_services.first().filter(|unit| !matches!(unit.task, Task::Job(_))) else {
        return;
    };
    let selector = draft::selector(&draft.instance(), &unit.name);
    let balanced = ServiceSpec { selector, ports: ports(draft, unit), ..ServiceSpec::default() };
    let ready = ServiceSpec { cluster_ip: Some("None".to_owned()), ..balanced.clone() };
    let wanted = draft.choices.services.get(&unit.name).copied().unwrap_or(Addressing::Headless);
    // As in Docker Swarm.
    let is_ready_only = endpoint_mode(unit) == Some("dnsrr") && !needs_own_name(draft, unit);
    // A service that joins the network of another has no name in Docker.
    for pod_service in pod_services.iter().filter(|pod_service| {
        pod_service.key == unit.key || pod_service.service.network_mode.is_none()
    }) {
        for name in service_names(draft, units, pod_service) {
            let mut ports = balanced.ports.clone();
            let spec = match record_addressing(draft, &name, wanted, &mut ports) {
                Addressing::ClusterIp => ServiceSpec { ports, ..balanced.clone() },
                Addressing::Headless if is_ready_only => ready.clone(),
                Addressing::Headless => {
                    ServiceSpec { publish_not_ready_addresses: Some(true), ..ready.clone() }
                }
            };
            draft.add(unit, &name, Body::Service { spec });
            if name != unit.name {
                draft.comment(format!("Another name of {}.", unit.name));
            }
        }
    }
    if unit.task != Task::LongRunning {
        return;
    }
    if draft.numbered.contains(&unit.key) {
        replicas::add_pod_services(draft, unit);
    }
    if let Some((name, waiting)) = draft.awaited.get(&unit.key).cloned() {
        let body = Body::Service { spec: ServiceSpec { ports: Vec::new(), ..ready } };
        // It belongs to those that wait, which a profile may disable.
        draft.add_at(waiting, &unit.name, &name, body, unit.path.clone());
        draft.comment(format!(
            "Resolves only while {} is ready. Init containers wait for it.",
            unit.name
        ));
    }
    let has_clients = !unit.service.ports.is_empty() || unit.is_replicated();
    if has_clients && !balanced.ports.is_empty() {
        backend_name(draft, unit);
    }
    if let Some(name) = draft.backends.get(&unit.name).cloned() {
        draft.add(unit, &name, Body::Service { spec: balanced.clone() });
        draft.comment(format!("A stable address for the ready pods of {}.", unit.name));
    }
    published(draft, unit, &balanced);
}

/// The names of a unit that become Services. Reports the others.
fn service_names(draft: &mut Draft<'_>, units: &Units, unit: &Unit) -> BTreeSet<String> {
    let called =
        draft.references.get(&unit.key).map(|found| found.names.clone()).unwrap_or_default();
    let mut valid = BTreeSet::from([unit.name.clone()]);
    for name in references::names_of(units, unit).into_iter().chain(called) {
        let lower = name.to_ascii_lowercase();
        if valid.contains(&lower) || name.contains("{{") {
            continue;
        }
        let reason = if !names::is_label(&lower) {
            format!("`{name}` is not a valid Service name, so it does not resolve")
        } else if units.has_name(&lower) || draft.contains("Service", &lower) {
            format!("`{name}` only resolves to another service with that name")
        } else {
            valid.insert(lower);
            continue;
        };
        let remedy = format!("call it `{}`, also in images and stored settings", unit.name);
        let is = |other: &Option<String>| other.as_ref() == Some(&name);
        let key = if name == unit.key {
            ""
        } else if is(&unit.service.container_name) {
            ".container_name"
        } else if is(&unit.service.hostname) {
            ".hostname"
        } else {
            ".networks"
        };
        draft.notes.add(format!("{}{key}", unit.path), Verdict::Approximated, reason, &remedy);
    }
    valid
}

/// The ports of a unit: published, exposed or called by others. The default is that of its image.
pub(crate) fn ports(draft: &Draft<'_>, unit: &Unit) -> Vec<ServicePort> {
    let mut found: Vec<ServicePort> = Vec::new();
    let mut add = |name: Option<String>, port: u16, protocol: Option<String>, app_protocol| {
        if port == 0 || found.iter().any(|other| other.port == port && other.protocol == protocol) {
            return;
        }
        let is_free = |name: &String| found.iter().all(|other| other.name.as_ref() != Some(name));
        let name = name.into_iter().chain([port_name(port, protocol.as_deref())]).find(is_free);
        let name = name.or_else(|| Some(format!("p-{port}")));
        found.push(ServicePort { name, port, target_port: None, protocol, app_protocol });
    };
    for port in &unit.service.ports {
        let app = port.app_protocol.clone().filter(|text| names::is_label_key(text));
        let name = port.name.as_deref().and_then(names::port);
        add(name, port.target, protocol(port.protocol.as_deref()), app);
    }
    for (port, kind) in unit.service.expose.iter().flat_map(|text| exposed(text)) {
        add(None, port, kind, None);
    }
    let called = draft.references.get(&unit.key).map(|call| call.ports.clone()).unwrap_or_default();
    let tcp =
        |port| ServicePort { name: Some(port_name(port, None)), port, ..ServicePort::default() };
    for port in called {
        if found.iter().all(|other| other.port != port) {
            found.push(tcp(port));
        }
    }
    if found.is_empty() {
        found.extend(default_port(unit).map(tcp));
    }
    found
}

fn default_port(unit: &Unit) -> Option<u16> {
    let image = unit.service.image.as_deref()?;
    let name = image.split('@').next()?.rsplit('/').next()?.split(':').next()?;
    DEFAULT_PORTS.iter().find(|(known, _)| *known == name).map(|(_, port)| *port)
}

fn port_name(port: u16, protocol: Option<&str>) -> String {
    let kind = protocol.unwrap_or("tcp").to_ascii_lowercase();
    match (port, kind.as_str()) {
        (80, "tcp") => "http".to_owned(),
        (443, "tcp") => "https".to_owned(),
        _ => format!("{kind}-{port}"),
    }
}

/// Adds the Service for published ports.
fn published(draft: &mut Draft<'_>, unit: &Unit, spec: &ServiceSpec) {
    let kind = match draft.options.publish {
        Publish::Inside => return,
        Publish::NodePort => "NodePort",
        Publish::LoadBalancer => "LoadBalancer",
    };
    let mut ports: Vec<ServicePort> = Vec::new();
    for port in unit.service.ports.iter().filter(|port| port.target > 0) {
        if port.host_ip.as_deref().is_some_and(|ip| ip.starts_with("127.") || ip == "::1") {
            continue;
        }
        let published = port.published.as_deref().and_then(|text| text.split('-').next());
        let published = published.and_then(|text| text.parse().ok()).filter(|port: &u16| *port > 0);
        let number = published.unwrap_or(port.target);
        let kind = protocol(port.protocol.as_deref());
        if ports.iter().any(|other| other.port == number && other.protocol == kind) {
            continue;
        }
        let name = Some(port_name(number, kind.as_deref()));
        let target_port = Some(port.target);
        ports.push(ServicePort {
            name,
            port: number,
            target_port,
            protocol: kind,
            app_protocol: None,
        });
    }
    if ports.is_empty() {
        return;
    }
    let name = draft.names.unique_for("pod", &format!("{}-published", unit.name), "/service");
    // This keeps the client's address. A node port would only answer on nodes with a pod.
    let external_traffic_policy =
        (draft.options.publish == Publish::LoadBalancer).then(|| "Local".to_owned());
    if external_traffic_policy.is_none() {
        let reason = "the cluster chooses the node port, and the service sees a node's address instead of the client's";
        draft.approximated(unit, "ports.published", reason, "use `--publish load-balancer`");
    }
    let kind = Some(kind.to_owned());
    let spec =
        ServiceSpec { kind, cluster_ip: None, ports, external_traffic_policy, ..spec.clone() };
    draft.add(unit, &name, Body::Service { spec });
}
