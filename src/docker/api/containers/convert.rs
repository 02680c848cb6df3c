//! Converts a [`CreateContainer`] into the body of Docker's create call. Pure.

use std::collections::{BTreeMap, HashMap};

use bollard::models::{
    ContainerCreateBody, ContainerUpdateBody, DeviceMapping, EndpointSettings, HealthConfig,
    HostConfig, HostConfigCgroupnsModeEnum, HostConfigLogConfig, NetworkingConfig,
    ResourcesBlkioWeightDevice, ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
    ThrottleDevice,
};

use super::{devices, mounts};
use crate::api::session::ApiVersion;
use crate::{CreateContainer, EngineError, label};
use muster_model::{BlockIo, ContainerSpec, HealthSpec, PreStopHooks, Resize, Resources, Tuning};

/// First version that accepts several networks in one create call. Older ones connect them individually afterwards.
pub(in crate::api) const MULTI_NETWORK_SINCE: ApiVersion = ApiVersion::minor(44);
/// First version with a separate health check interval during startup.
const START_INTERVAL_SINCE: ApiVersion = ApiVersion::minor(44);
/// First version with annotations for the runtime.
const ANNOTATIONS_SINCE: ApiVersion = ApiVersion::minor(43);
/// Disables masked and read-only paths in `/proc` and `/sys`.
const UNCONFINED_PATHS: &str = "systempaths=unconfined";

/// Returns the body of the create call for version `api`.
pub(in crate::api) fn create_body(
    container: &CreateContainer,
    api: ApiVersion,
) -> Result<ContainerCreateBody, EngineError> {
    let spec = &container.spec;
    Ok(ContainerCreateBody {
        hostname: hostname(container),
        domainname: spec.domainname.clone().filter(|_| has_own_network(container)),
        user: spec.user.clone(),
        exposed_ports: non_empty(&spec.expose).filter(|_| has_own_network(container)),
        tty: Some(spec.tty),
        open_stdin: Some(spec.stdin_open),
        stdin_once: spec.stdin_once.then_some(true),
        env: Some(spec.environment.iter().map(|(key, value)| format!("{key}={value}")).collect()),
        cmd: spec.command.clone(),
        healthcheck: spec.health.as_ref().map(|health| health_config(health, api, &container.name)),
        image: Some(spec.image.clone()),
        working_dir: spec.working_dir.clone(),
        // Docker interprets an empty list as "not set", and a list with an empty string as "none".
        entrypoint: spec.entrypoint.as_ref().map(|args| match args.as_slice() {
            [] => vec![String::new()],
            words => words.to_vec(),
        }),
        labels: Some(labels(container)),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: spec.stop_grace_ms.map(|millis| signed(millis.div_ceil(1000))),
        host_config: Some(host_config(container, api)?),
        networking_config: networking(container, api),
        ..ContainerCreateBody::default()
    })
}

pub(in crate::api) fn update_body(to: &Resize) -> ContainerUpdateBody {
    let Resize { cpu_millis, memory } = to;
    ContainerUpdateBody {
        nano_cpus: cpu_millis.map(to_nano_cpus),
        memory: memory.map(|memory| signed(memory.limit)),
        memory_swap: memory.map(|memory| memory.with_swap),
        memory_reservation: memory
            .map(|memory| signed(memory.reserved))
            .filter(|reserved| *reserved > 0),
        ..ContainerUpdateBody::default()
    }
}

/// Converts thousandths of a CPU to Docker's unit.
fn to_nano_cpus(millis: u64) -> i64 {
    signed(millis.saturating_mul(1_000_000))
}

/// Returns the labels from the Compose file and muster's own, which take precedence.
fn labels(container: &CreateContainer) -> HashMap<String, String> {
    let own = [
        (label::APP, container.replica.app.to_string()),
        (label::SERVICE, container.replica.service.to_string()),
        (label::REPLICA, container.replica.index.to_string()),
        (label::GENERATION, container.generation.to_string()),
        (label::REVISION, container.revision.clone()),
        (label::SPEC, container.spec_hash.clone()),
        (label::CLUSTER, container.cluster.clone()),
    ];
    let ids: Vec<String> = container.device_ids().into_iter().collect();
    let devices = (!ids.is_empty()).then(|| (label::DEVICES, ids.join(",")));
    let step = container.step.map(|step| (label::STEP, step.to_string()));
    // Init containers have no pre-stop hook: they exit on their own or are no longer needed.
    let pre_stop = PreStopHooks::of(&container.spec).filter(|_| container.step.is_none());
    // Always set: containers inherit the labels of their image, which could otherwise add a privileged hook.
    let pre_stop = pre_stop.unwrap_or(PreStopHooks { hooks: Vec::new(), limit_ms: 0 });
    let pre_stop = serde_json::to_string(&pre_stop).ok().map(|text| (label::PRE_STOP, text));
    let user_labels = container.spec.labels.iter().map(|(key, value)| (key.clone(), value.clone()));
    let lan = (!container.spec.lans.is_empty()).then(|| (label::LAN, "true".to_owned()));
    let own = own.into_iter().chain(devices).chain(lan).chain(step).chain(pre_stop);
    user_labels.chain(own.map(|(key, value)| (key.to_owned(), value))).collect()
}

/// Returns true if the container does not use the network of another one. If it does, Docker rejects all network
/// options.
fn has_own_network(container: &CreateContainer) -> bool {
    container.joins.is_none()
}

/// Returns the hostname in the spec, or else that of the replica. With the network of the host or of another container,
/// their hostname applies.
fn hostname(container: &CreateContainer) -> Option<String> {
    if !has_own_network(container) {
        return None;
    }
    let default = || (!is_host_network(container)).then(|| container.replica.hostname());
    container.spec.hostname.clone().or_else(default)
}

fn is_host_network(container: &CreateContainer) -> bool {
    container.networks.is_empty() && container.spec.network_mode.as_deref() == Some("host")
}

fn host_config(container: &CreateContainer, api: ApiVersion) -> Result<HostConfig, EngineError> {
    let spec = &container.spec;
    let mounted = mounts::convert(container, api)?;
    let mut config = HostConfig {
        binds: non_empty(&mounted.binds),
        mounts: non_empty(&mounted.mounts),
        tmpfs: (!mounted.tmpfs.is_empty()).then_some(mounted.tmpfs),
        log_config: spec.logging.as_ref().map(|(driver, options)| HostConfigLogConfig {
            typ: Some(driver.clone()),
            config: Some(hash_map(options)),
        }),
        network_mode: Some(network_mode(container)),
        // The agent handles restarts.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        dns: dns(container),
        dns_options: non_empty(&spec.dns_opt).filter(|_| has_own_network(container)),
        dns_search: non_empty(&spec.dns_search).filter(|_| has_own_network(container)),
        extra_hosts: non_empty(&spec.extra_hosts).filter(|_| has_own_network(container)),
        ..HostConfig::default()
    };
    set_limits(&mut config, spec);
    set_privileges(&mut config, spec);
    set_tuning(&mut config, container, api);
    devices::add_devices(&mut config, &container.devices);
    Ok(config)
}

/// Returns the container whose network it uses, or else its first network, or the mode in the spec, or `none`: a
/// container without a network must not be connected to Docker's default bridge.
fn network_mode(container: &CreateContainer) -> String {
    if let Some(joined) = &container.joins {
        return format!("container:{joined}");
    }
    let own = container.spec.network_mode.as_deref().unwrap_or("none");
    container.networks.first().map_or(own, String::as_str).to_owned()
}

fn dns(container: &CreateContainer) -> Option<Vec<String>> {
    if !has_own_network(container) {
        return None;
    }
    if !container.spec.dns.is_empty() {
        return Some(container.spec.dns.clone());
    }
    // On the host's network, the host's DNS settings apply. muster's resolver only answers containers.
    if is_host_network(container) {
        return None;
    }
    container.resolver.map(|address| vec![address.to_string()])
}

fn set_limits(config: &mut HostConfig, spec: &ContainerSpec) {
    let Resources {
        cpu_limit_millis,
        memory_limit,
        pids_limit,
        cpu_reserved_millis: _, // Counted by the scheduler; Docker cannot enforce it.
        memory_reserved,
        cpu_shares,
    } = spec.resources;
    config.nano_cpus = cpu_limit_millis.map(to_nano_cpus);
    config.memory = memory_limit.map(signed);
    config.memory_reservation = (memory_reserved > 0).then(|| signed(memory_reserved));
    config.pids_limit = pids_limit;
    config.cpu_shares = cpu_shares;
    config.shm_size = spec.shm_size.map(signed);
    config.oom_score_adj = spec.oom_score_adj;
    let ulimits = spec.ulimits.iter().map(|(name, (soft, hard))| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(*soft),
        hard: Some(*hard),
    });
    config.ulimits = non_empty(&ulimits.collect::<Vec<_>>());
}

fn set_privileges(config: &mut HostConfig, spec: &ContainerSpec) {
    config.init = spec.init;
    config.privileged = Some(spec.privileged);
    config.readonly_rootfs = Some(spec.read_only);
    config.cap_add = non_empty(&spec.cap_add);
    config.cap_drop = non_empty(&spec.cap_drop);
    // The daemon does not support this option; Docker's command line translates it too.
    let (open, options): (Vec<String>, Vec<String>) =
        spec.security_opt.iter().cloned().partition(|option| option == UNCONFINED_PATHS);
    config.security_opt = non_empty(&options);
    config.masked_paths = (!open.is_empty()).then(Vec::new);
    config.readonly_paths = (!open.is_empty()).then(Vec::new);
    config.sysctls = (!spec.sysctls.is_empty()).then(|| hash_map(&spec.sysctls));
    config.group_add = non_empty(&spec.group_add);
    config.pid_mode = spec.pid.clone();
    config.ipc_mode = spec.ipc.clone();
    config.userns_mode = spec.userns.clone();
    config.runtime = spec.runtime.clone();
    let devices = spec.devices.iter().map(|(host, inside, rights)| DeviceMapping {
        path_on_host: Some(host.clone()),
        path_in_container: Some(inside.clone()),
        cgroup_permissions: Some(rights.clone()),
    });
    config.devices = non_empty(&devices.collect::<Vec<_>>());
}

fn set_tuning(config: &mut HostConfig, container: &CreateContainer, api: ApiVersion) {
    let Tuning {
        annotations,
        cgroup,
        cgroup_parent,
        cpu_period,
        cpu_quota,
        cpu_rt_period,
        cpu_rt_runtime,
        cpuset,
        device_cgroup_rules,
        memory_swap,
        memory_swappiness,
        oom_kill_disable,
        storage_opt,
        uts,
        block_io,
    } = &container.spec.tuning;
    if !annotations.is_empty() && api < ANNOTATIONS_SINCE {
        tracing::warn!(container = container.name, %api, "`annotations` need Docker API 1.43");
    }
    config.annotations =
        (!annotations.is_empty() && api >= ANNOTATIONS_SINCE).then(|| hash_map(annotations));
    config.cgroupns_mode = cgroup.as_deref().map(|mode| match mode {
        "host" => HostConfigCgroupnsModeEnum::HOST,
        _ => HostConfigCgroupnsModeEnum::PRIVATE,
    });
    config.cgroup_parent = cgroup_parent.clone();
    config.cpu_period = *cpu_period;
    config.cpu_quota = *cpu_quota;
    config.cpu_realtime_period = *cpu_rt_period;
    config.cpu_realtime_runtime = *cpu_rt_runtime;
    config.cpuset_cpus = cpuset.clone();
    config.device_cgroup_rules = non_empty(device_cgroup_rules);
    config.memory_swap = *memory_swap;
    config.memory_swappiness = *memory_swappiness;
    config.oom_kill_disable = oom_kill_disable.then_some(true);
    config.storage_opt = (!storage_opt.is_empty()).then(|| hash_map(storage_opt));
    config.uts_mode = uts.clone();
    set_block_io(config, block_io);
}

fn set_block_io(config: &mut HostConfig, block_io: &BlockIo) {
    let rates = |devices: &[(String, u64)]| {
        let device = |(path, rate): &(String, u64)| ThrottleDevice {
            path: Some(path.clone()),
            rate: Some(signed(*rate)),
        };
        non_empty(&devices.iter().map(device).collect::<Vec<_>>())
    };
    let BlockIo { weight, weight_device, read_bps, read_iops, write_bps, write_iops } = block_io;
    let weights = weight_device.iter().map(|(path, weight)| ResourcesBlkioWeightDevice {
        path: Some(path.clone()),
        weight: Some(usize::from(*weight)),
    });
    config.blkio_weight = *weight;
    config.blkio_weight_device = non_empty(&weights.collect::<Vec<_>>());
    config.blkio_device_read_bps = rates(read_bps);
    config.blkio_device_read_iops = rates(read_iops);
    config.blkio_device_write_bps = rates(write_bps);
    config.blkio_device_write_iops = rates(write_iops);
}

/// A name that no container can have.
const PLACEHOLDER_NAME: &str = "~";

/// Returns the settings for each network of a container.
///
/// If a container has the requested name, Docker's resolver returns its address. That address changes with each update,
/// but many programs resolve a name only once. A link with the same name hides the container, so the resolver forwards
/// the query to muster's DNS server, which returns the stable address of the service.
pub(in crate::api) fn endpoint(container: &CreateContainer) -> EndpointSettings {
    let links: Vec<String> =
        container.service_names.iter().map(|name| format!("{PLACEHOLDER_NAME}:{name}")).collect();
    EndpointSettings { links: non_empty(&links), ..EndpointSettings::default() }
}

/// Returns the networks for the create call of version `api`.
fn networking(container: &CreateContainer, api: ApiVersion) -> Option<NetworkingConfig> {
    let networks = &container.networks;
    let n_at_once = if api >= MULTI_NETWORK_SINCE { networks.len() } else { 1 };
    let endpoints: HashMap<_, _> =
        networks.iter().take(n_at_once).map(|name| (name.clone(), endpoint(container))).collect();
    (!endpoints.is_empty()).then_some(NetworkingConfig { endpoints_config: Some(endpoints) })
}

/// Docker interprets both 0 and a missing value as "use the image's value, or else the default".
fn health_config(health: &HealthSpec, api: ApiVersion, name: &str) -> HealthConfig {
    let nanos = |millis: Option<u64>| millis.map(|millis| signed(millis.saturating_mul(1_000_000)));
    let HealthSpec { test, interval_ms, timeout_ms, retries, start_period_ms, start_interval_ms } =
        health;
    if start_interval_ms.is_some() && api < START_INTERVAL_SINCE {
        tracing::warn!(container = name, %api, "healthcheck `start_interval` needs Docker API 1.44");
    }
    HealthConfig {
        test: test.clone(),
        interval: nanos(*interval_ms),
        timeout: nanos(*timeout_ms),
        retries: retries.map(i64::from),
        start_period: nanos(*start_period_ms),
        start_interval: nanos(*start_interval_ms).filter(|_| api >= START_INTERVAL_SINCE),
    }
}

fn non_empty<T: Clone>(items: &[T]) -> Option<Vec<T>> {
    (!items.is_empty()).then(|| items.to_vec())
}

pub(in crate::api) fn hash_map(map: &BTreeMap<String, String>) -> HashMap<String, String> {
    map.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Docker uses signed numbers. Larger values mean "unlimited" anyway.
pub(in crate::api) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
