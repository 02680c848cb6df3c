//! Converts Docker's description of a container into a [`Container`]. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use bollard::models::{
    ContainerInspectResponse, ContainerState as State, ContainerStateStatusEnum as Status,
    ContainerSummary, ContainerSummaryStateEnum, EndpointSettings, HostConfig,
};

use super::health::{check, health};
use crate::api::networks::network_names::without_suffix;
use crate::label;
use muster_model::{
    Container, ContainerState, Generation, LanRoutes, Limits, PreStopHooks, ReplicaId,
};

/// State of a running container in a listing. While it is unchanged, the container need not be inspected again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::api) struct ListedState {
    name: Vec<String>,
    health: String,
    addresses: BTreeMap<String, Ipv4Addr>,
    /// Docker's endpoint ids by network, which change with every start.
    endpoint_ids: BTreeMap<String, String>,
}

/// Returns the state of a running container, or `None` for other containers, as a listing does not contain exit codes.
pub(in crate::api) fn listed_state(summary: &ContainerSummary) -> Option<ListedState> {
    if summary.state != Some(ContainerSummaryStateEnum::RUNNING) {
        return None;
    }
    // In `Up 5 minutes (healthy)`, the part in parentheses is the health status, and the rest is only the uptime.
    let status = summary.status.as_deref().unwrap_or_default();
    let health = status.split_once('(').map_or("", |(_, health)| health).to_owned();
    // After a pause, the listing does not show whether this is true.
    if health.starts_with("unhealthy") {
        return None;
    }
    let networks = summary.network_settings.as_ref().and_then(|network| network.networks.as_ref());
    Some(ListedState {
        name: summary.names.clone().unwrap_or_default(),
        health,
        addresses: networks.map(addresses).unwrap_or_default(),
        endpoint_ids: networks.map(endpoint_ids).unwrap_or_default(),
    })
}

/// Returns the container, or an error if its labels are invalid.
pub(in crate::api) fn container(info: ContainerInspectResponse) -> Result<Container, String> {
    let config = info.config.unwrap_or_default();
    let exposes = lowest_tcp_port(config.exposed_ports.into_iter().flatten());
    let labels = config.labels.unwrap_or_default();
    let state = info.state.unwrap_or_default();
    let limits = info.host_config.as_ref().map(limits).unwrap_or_default();
    let mode = info.host_config.and_then(|config| config.network_mode).unwrap_or_default();
    let joins = mode.strip_prefix("container:").map(str::to_owned);
    let networks = info.network_settings.and_then(|network| network.networks);
    Ok(Container {
        id: info.id.unwrap_or_default(),
        name: info.name.unwrap_or_default().trim_start_matches('/').to_owned(),
        replica: replica(&labels)?,
        generation: generation(&labels)?,
        spec_hash: text(&labels, label::SPEC)?.to_owned(),
        files: None,
        health: health(&state, config.healthcheck.as_ref().and_then(|check| check.retries)),
        check: config.healthcheck.and_then(|own| check(&own, config.shell, &state)),
        state: container_state(&state),
        addresses: networks.as_ref().map(addresses).unwrap_or_default(),
        ipv6: networks.as_ref().map(ipv6_addresses).unwrap_or_default(),
        image: config.image.unwrap_or_default(),
        started: parse_nanos(state.started_at.as_deref()),
        created: parse_nanos(info.created.as_deref()),
        ended: parse_nanos(state.finished_at.as_deref()),
        was_stopped: false,
        joins,
        devices: devices(&labels),
        step: step(&labels)?,
        farewell: labels.get(label::PRE_STOP).and_then(|text| pre_stop_hooks(text)),
        limits,
        exposes,
        lan: networks
            .filter(|_| labels.contains_key(label::LAN))
            .and_then(|all| lan_routes(&state, all)),
    })
}

fn lan_routes(state: &State, networks: HashMap<String, EndpointSettings>) -> Option<LanRoutes> {
    let pid = u32::try_from(state.pid?).ok().filter(|pid| *pid > 0)?;
    let gateways =
        BTreeMap::from_iter(networks).into_values().filter_map(|it| it.gateway?.parse().ok());
    Some(LanRoutes { pid, gateways: gateways.collect() })
}

/// Returns the lowest TCP port of a list such as `443/tcp`, `80/tcp`.
fn lowest_tcp_port(ports: impl Iterator<Item = String>) -> Option<u16> {
    ports.filter_map(|port| port.strip_suffix("/tcp")?.parse().ok()).min()
}

/// Docker returns 0 for "no limit".
fn limits(config: &HostConfig) -> Limits {
    let some = |amount: Option<i64>| {
        amount.and_then(|amount| u64::try_from(amount).ok()).filter(|amount| *amount > 0)
    };
    Limits {
        cpu_millis: some(config.nano_cpus).map(|nanos| nanos / 1_000_000),
        memory: some(config.memory),
    }
}

fn text<'a>(labels: &'a HashMap<String, String>, key: &str) -> Result<&'a str, String> {
    labels.get(key).map(String::as_str).ok_or_else(|| format!("the label `{key}` is missing"))
}

fn parse_number<T: FromStr>(key: &str, value: &str) -> Result<T, String> {
    value.parse().map_err(|_| format!("the label `{key}` is not a number"))
}

fn devices(labels: &HashMap<String, String>) -> BTreeSet<String> {
    let ids = labels.get(label::DEVICES).map(String::as_str).unwrap_or_default();
    ids.split(',').filter(|id| !id.is_empty()).map(str::to_owned).collect()
}

pub(in crate::api) fn replica(labels: &HashMap<String, String>) -> Result<ReplicaId, String> {
    let index = text(labels, label::REPLICA)?;
    Ok(ReplicaId {
        app: text(labels, label::APP)?.into(),
        service: text(labels, label::SERVICE)?.into(),
        index: parse_number(label::REPLICA, index)?,
    })
}

pub(in crate::api) fn generation(labels: &HashMap<String, String>) -> Result<Generation, String> {
    parse_number(label::GENERATION, text(labels, label::GENERATION)?).map(Generation)
}

/// Parses the index of an init container from the labels.
fn step(labels: &HashMap<String, String>) -> Result<Option<u32>, String> {
    labels.get(label::STEP).map(|value| parse_number(label::STEP, value)).transpose()
}

/// Returns the pre-stop hooks. An invalid value is treated like a missing one.
fn pre_stop_hooks(text: &str) -> Option<PreStopHooks> {
    match serde_json::from_str::<PreStopHooks>(text) {
        Ok(pre_stop) => (!pre_stop.hooks.is_empty()).then_some(pre_stop),
        Err(error) => {
            tracing::warn!(%error, "cannot parse the label `{}`", label::PRE_STOP);
            None
        }
    }
}

fn addresses(networks: &HashMap<String, EndpointSettings>) -> BTreeMap<String, Ipv4Addr> {
    networks
        .iter()
        .filter_map(|(name, endpoint)| {
            // Empty while the container is not running.
            Some((without_suffix(name).to_owned(), endpoint.ip_address.as_deref()?.parse().ok()?))
        })
        .collect()
}

fn ipv6_addresses(networks: &HashMap<String, EndpointSettings>) -> BTreeMap<Ipv4Addr, Ipv6Addr> {
    let both = |endpoint: &EndpointSettings| {
        let ipv6 = endpoint.global_ipv6_address.as_deref()?.parse().ok()?;
        Some((endpoint.ip_address.as_deref()?.parse().ok()?, ipv6))
    };
    networks.values().filter_map(both).collect()
}

fn endpoint_ids(networks: &HashMap<String, EndpointSettings>) -> BTreeMap<String, String> {
    networks.iter().filter_map(|(name, at)| Some((name.clone(), at.endpoint_id.clone()?))).collect()
}

/// Parses a time. Docker returns the year 1 for what has not happened.
pub(super) fn parse_nanos(time: Option<&str>) -> i64 {
    let time = time.unwrap_or_default().parse::<jiff::Timestamp>();
    let nanos = time.map_or(0, jiff::Timestamp::as_nanosecond);
    i64::try_from(nanos).unwrap_or_default().max(0)
}

fn container_state(state: &State) -> ContainerState {
    match state.status.unwrap_or(Status::EMPTY) {
        Status::EMPTY | Status::CREATED => ContainerState::Created,
        Status::RUNNING => ContainerState::Running,
        Status::PAUSED => ContainerState::Paused,
        Status::RESTARTING | Status::REMOVING | Status::STOPPING => ContainerState::Changing,
        Status::EXITED | Status::STOPPED => ContainerState::Exited {
            code: state.exit_code.unwrap_or_default(),
            oom_killed: state.oom_killed.unwrap_or_default(),
        },
        Status::DEAD => ContainerState::Dead,
    }
}
