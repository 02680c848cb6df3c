//! Test data: a value for every key whose verdict can be observed, and the other keys of its
//! object. Tests set each key alone and compare the result.

#![allow(clippy::unwrap_used, reason = "these are test fixtures")]

use serde_json::{Map, Value, json};

use muster_compose::project::Project;
use muster_compose::{LoadOptions, Loaded, load};

/// Key, value as JSON, and the other keys of the object as JSON.
pub type Sample = (&'static str, &'static str, &'static str);

const PORT: &str = r#"{"target": 80, "published": "8080"}"#;
const IMAGE: &str = r#"{"type": "image", "source": "x", "target": "/b"}"#;
const FILE: &str = r#"{"source": "k"}"#;
const BUILD: &str = r#"{"context": "/src"}"#;
const SECRET: &str = r#"{"environment": "S"}"#;
const CONFIG: &str = r#"{"content": "c"}"#;

/// All samples, one for each key.
pub const SAMPLES: &[Sample] = &[
    ("name", r#""other""#, "{}"),
    ("networks.*.name", r#""mine""#, "{}"),
    ("networks.*.driver_opts", r#"{"a": "b"}"#, "{}"),
    ("networks.*.ipam", r#"{"config": [{"subnet": "10.0.0.0/24"}]}"#, "{}"),
    ("networks.*.external", "true", "{}"),
    ("networks.*.internal", "true", "{}"),
    ("networks.*.attachable", "true", "{}"),
    ("networks.*.labels", r#"{"a": "b"}"#, "{}"),
    ("networks.*.enable_ipv6", "true", "{}"),
    ("volumes.*.name", r#""mine""#, "{}"),
    ("volumes.*.driver", r#""nfs""#, "{}"),
    ("volumes.*.driver_opts", r#"{"a": "b"}"#, "{}"),
    ("volumes.*.external", "true", "{}"),
    ("volumes.*.labels", r#"{"a": "b"}"#, "{}"),
    ("configs.*.name", r#""mine""#, CONFIG),
    ("configs.*.content", r#""hi""#, "{}"),
    ("configs.*.environment", r#""S""#, "{}"),
    ("configs.*.file", r#""Cargo.toml""#, "{}"),
    ("configs.*.external", "true", "{}"),
    ("configs.*.labels", r#"{"a": "b"}"#, CONFIG),
    ("configs.*.template_driver", r#""golang""#, CONFIG),
    ("secrets.*.name", r#""mine""#, SECRET),
    ("secrets.*.environment", r#""S""#, "{}"),
    ("secrets.*.file", r#""Cargo.toml""#, "{}"),
    ("secrets.*.external", "true", "{}"),
    ("secrets.*.labels", r#"{"a": "b"}"#, SECRET),
    ("secrets.*.driver", r#""vault""#, SECRET),
    ("secrets.*.driver_opts", r#"{"a": "b"}"#, SECRET),
    ("secrets.*.template_driver", r#""golang""#, SECRET),
    ("models", r#"{"m": {"model": "ai/x"}}"#, "{}"),
    ("jobs.*.triggers.manual", "false", "{}"),
    ("jobs.*.triggers.schedule.cron", r#""0 3 * * *""#, "{}"),
    ("jobs.*.triggers.schedule.timezone", r#""Europe/Paris""#, r#"{"cron": "0 3 * * *"}"#),
    ("jobs.*.triggers.schedule.concurrency", r#""queue""#, r#"{"cron": "0 3 * * *"}"#),
    ("jobs.*.triggers.schedule.missed_fires", r#""skip""#, r#"{"cron": "0 3 * * *"}"#),
    // A service.
    ("services.*.annotations", r#"{"a": "b"}"#, "{}"),
    ("services.*.blkio_config", r#"{"weight": 300}"#, "{}"),
    ("services.*.cap_add", r#"["NET_ADMIN"]"#, "{}"),
    ("services.*.cap_drop", r#"["ALL"]"#, "{}"),
    ("services.*.cgroup", r#""host""#, "{}"),
    ("services.*.cgroup_parent", r#""m""#, "{}"),
    ("services.*.command", r#"["a"]"#, "{}"),
    ("services.*.configs.source", r#""k""#, "{}"),
    ("services.*.configs.target", r#""/t""#, FILE),
    ("services.*.configs.uid", r#""1""#, FILE),
    ("services.*.configs.gid", r#""2""#, FILE),
    ("services.*.configs.mode", r#""0400""#, FILE),
    ("services.*.container_name", r#""mine""#, "{}"),
    ("services.*.cpu_count", "2", "{}"),
    ("services.*.cpu_percent", "50", "{}"),
    ("services.*.cpu_period", "1000", "{}"),
    ("services.*.cpu_quota", "500", "{}"),
    ("services.*.cpu_rt_period", "1000", "{}"),
    ("services.*.cpu_rt_runtime", "500", "{}"),
    ("services.*.cpu_shares", "73", "{}"),
    ("services.*.cpus", "0.5", "{}"),
    ("services.*.cpuset", r#""0,1""#, "{}"),
    ("services.*.credential_spec", r#"{"file": "a"}"#, "{}"),
    ("services.*.depends_on.*.condition", r#""service_healthy""#, "{}"),
    ("services.*.depends_on.*.required", "false", "{}"),
    ("services.*.depends_on.*.restart", "true", "{}"),
    ("services.*.device_cgroup_rules", r#"["c 1:3 mr"]"#, "{}"),
    ("services.*.devices.source", r#""/dev/a""#, "{}"),
    ("services.*.devices.target", r#""/dev/b""#, r#"{"source": "/dev/a"}"#),
    ("services.*.devices.permissions", r#""r""#, r#"{"source": "/dev/a"}"#),
    ("services.*.dns", r#"["9.9.9.9"]"#, "{}"),
    ("services.*.dns_opt", r#"["use-vc"]"#, "{}"),
    ("services.*.dns_search", r#"["a.b"]"#, "{}"),
    ("services.*.domainname", r#""d""#, "{}"),
    ("services.*.entrypoint", "[]", "{}"),
    ("services.*.environment", r#"{"A": "b"}"#, "{}"),
    ("services.*.expose", r#"["3000"]"#, "{}"),
    ("services.*.external_links", r#"["x"]"#, "{}"),
    ("services.*.extra_hosts", r#"["a=1.2.3.4"]"#, "{}"),
    ("services.*.gpus", r#"[{"count": -1}]"#, "{}"),
    ("services.*.group_add", r#"["mail"]"#, "{}"),
    ("services.*.healthcheck.disable", "true", "{}"),
    ("services.*.healthcheck.interval", r#""1m30s""#, "{}"),
    ("services.*.healthcheck.retries", "3", "{}"),
    ("services.*.healthcheck.start_interval", r#""1s""#, "{}"),
    ("services.*.healthcheck.start_period", r#""2s""#, "{}"),
    ("services.*.healthcheck.test", r#"["CMD", "a"]"#, "{}"),
    ("services.*.healthcheck.timeout", r#""3s""#, "{}"),
    ("services.*.hostname", r#""h""#, "{}"),
    ("services.*.image", r#""nginx""#, "{}"),
    ("services.*.init", "true", "{}"),
    ("services.*.ipc", r#""host""#, "{}"),
    ("services.*.isolation", r#""hyperv""#, "{}"),
    ("services.*.labels", r#"{"a": "b"}"#, "{}"),
    ("services.*.links", r#"["db:alias"]"#, "{}"),
    ("services.*.logging.driver", r#""local""#, "{}"),
    ("services.*.logging.options", r#"{"max-size": "1m"}"#, "{}"),
    ("services.*.mac_address", r#""02:42:ac:11:65:43""#, "{}"),
    ("services.*.mem_limit", r#""1048576""#, "{}"),
    ("services.*.mem_reservation", r#""1048576""#, "{}"),
    ("services.*.mem_swappiness", r#""10""#, "{}"),
    ("services.*.memswap_limit", r#""10""#, "{}"),
    ("services.*.models", r#"{"m": null}"#, "{}"),
    ("services.*.network_mode", r#""host""#, "{}"),
    ("services.*.networks.*.aliases", r#"["a"]"#, "{}"),
    ("services.*.networks.*.driver_opts", r#"{"a": "b"}"#, "{}"),
    ("services.*.networks.*.gw_priority", "3", "{}"),
    ("services.*.networks.*.interface_name", r#""eth7""#, "{}"),
    ("services.*.networks.*.ipv4_address", r#""10.0.0.2""#, "{}"),
    ("services.*.networks.*.ipv6_address", r#""fd00::2""#, "{}"),
    ("services.*.networks.*.link_local_ips", r#"["169.254.8.8"]"#, "{}"),
    ("services.*.networks.*.mac_address", r#""02:42:ac:11:65:43""#, "{}"),
    ("services.*.networks.*.priority", "10", "{}"),
    ("services.*.oom_kill_disable", "true", "{}"),
    ("services.*.oom_score_adj", "500", "{}"),
    ("services.*.pid", r#""host""#, "{}"),
    ("services.*.pids_limit", "7", "{}"),
    ("services.*.platform", r#""linux/arm64""#, "{}"),
    ("services.*.ports.host_ip", r#""127.0.0.1""#, PORT),
    ("services.*.ports.mode", r#""host""#, PORT),
    ("services.*.ports.protocol", r#""udp""#, PORT),
    ("services.*.ports.published", r#""8080""#, r#"{"target": 80}"#),
    ("services.*.ports.target", "80", r#"{"published": "8080"}"#),
    ("services.*.post_start", r#"[{"command": ["a"]}]"#, "{}"),
    ("services.*.pre_start", r#"[{"command": ["a"]}]"#, "{}"),
    ("services.*.pre_stop", r#"[{"command": ["a"]}]"#, "{}"),
    ("services.*.privileged", "true", "{}"),
    ("services.*.provider", r#"{"type": "x"}"#, "{}"),
    ("services.*.pull_policy", r#""never""#, "{}"),
    ("services.*.pull_refresh_after", r#""1h""#, "{}"),
    ("services.*.read_only", "true", "{}"),
    ("services.*.restart", r#""no""#, "{}"),
    ("services.*.runtime", r#""runc""#, "{}"),
    ("services.*.scale", "3", "{}"),
    ("services.*.secrets.source", r#""k""#, "{}"),
    ("services.*.secrets.target", r#""/t""#, FILE),
    ("services.*.secrets.uid", r#""1""#, FILE),
    ("services.*.secrets.gid", r#""2""#, FILE),
    ("services.*.secrets.mode", r#""0400""#, FILE),
    ("services.*.security_opt", r#"["a=b"]"#, "{}"),
    ("services.*.shm_size", r#""1048576""#, "{}"),
    ("services.*.stdin_open", "true", "{}"),
    ("services.*.stop_grace_period", r#""3s""#, "{}"),
    ("services.*.stop_signal", r#""SIGINT""#, "{}"),
    ("services.*.storage_opt", r#"{"size": "1G"}"#, "{}"),
    ("services.*.sysctls", r#"{"net.core.somaxconn": "1024"}"#, "{}"),
    ("services.*.tmpfs", r#"["/run:size=1m"]"#, "{}"),
    ("services.*.tty", "true", "{}"),
    ("services.*.ulimits", r#"{"nofile": 5}"#, "{}"),
    ("services.*.use_api_socket", "true", "{}"),
    ("services.*.user", r#""1000""#, "{}"),
    ("services.*.userns_mode", r#""host""#, "{}"),
    ("services.*.uts", r#""host""#, "{}"),
    ("services.*.volumes.type", r#""bind""#, r#"{"source": "/a", "target": "/b"}"#),
    ("services.*.volumes.source", r#""k""#, r#"{"target": "/b"}"#),
    ("services.*.volumes.target", r#""/b""#, FILE),
    ("services.*.volumes.read_only", "true", r#"{"source": "k", "target": "/b"}"#),
    ("services.*.volumes.bind.propagation", r#""rshared""#, "{}"),
    ("services.*.volumes.bind.create_host_path", "false", "{}"),
    ("services.*.volumes.bind.recursive", r#""disabled""#, "{}"),
    ("services.*.volumes.bind.selinux", r#""z""#, "{}"),
    ("services.*.volumes.volume.labels", r#"{"a": "b"}"#, "{}"),
    ("services.*.volumes.volume.nocopy", "true", "{}"),
    ("services.*.volumes.volume.subpath", r#""q""#, "{}"),
    ("services.*.volumes.tmpfs.size", r#""1048576""#, "{}"),
    ("services.*.volumes.tmpfs.mode", "448", "{}"),
    ("services.*.volumes.image", r#"{"subpath": "s"}"#, IMAGE),
    ("services.*.volumes_from", r#"["db"]"#, "{}"),
    ("services.*.working_dir", r#""/w""#, "{}"),
    // deploy.
    ("services.*.deploy.mode", r#""global""#, "{}"),
    ("services.*.deploy.replicas", "4", "{}"),
    ("services.*.deploy.endpoint_mode", r#""dnsrr""#, "{}"),
    ("services.*.deploy.labels", r#"{"a": "b"}"#, "{}"),
    ("services.*.deploy.rollback_config.parallelism", "0", "{}"),
    ("services.*.deploy.rollback_config.delay", r#""1s""#, "{}"),
    ("services.*.deploy.rollback_config.order", r#""stop-first""#, "{}"),
    ("services.*.deploy.rollback_config.failure_action", r#""continue""#, "{}"),
    ("services.*.deploy.rollback_config.monitor", r#""5s""#, "{}"),
    ("services.*.deploy.rollback_config.max_failure_ratio", "0.3", "{}"),
    ("services.*.deploy.update_config.parallelism", "0", "{}"),
    ("services.*.deploy.update_config.delay", r#""1s""#, "{}"),
    ("services.*.deploy.update_config.order", r#""stop-first""#, "{}"),
    ("services.*.deploy.update_config.failure_action", r#""pause""#, "{}"),
    ("services.*.deploy.update_config.monitor", r#""5s""#, "{}"),
    ("services.*.deploy.update_config.max_failure_ratio", "0.3", "{}"),
    ("services.*.deploy.resources.limits.cpus", r#""0.5""#, "{}"),
    ("services.*.deploy.resources.limits.memory", r#""50M""#, "{}"),
    ("services.*.deploy.resources.limits.pids", "7", "{}"),
    ("services.*.deploy.resources.reservations.cpus", "0.25", "{}"),
    ("services.*.deploy.resources.reservations.memory", r#""20M""#, "{}"),
    ("services.*.deploy.resources.reservations.devices", r#"[{"capabilities": ["gpu"]}]"#, "{}"),
    (
        "services.*.deploy.resources.reservations.generic_resources",
        r#"[{"discrete_resource_spec": {"kind": "gpu", "value": 2}}]"#,
        "{}",
    ),
    ("services.*.deploy.restart_policy.condition", r#""none""#, "{}"),
    ("services.*.deploy.restart_policy.max_attempts", "3", r#"{"condition": "on-failure"}"#),
    ("services.*.deploy.restart_policy.delay", r#""5s""#, "{}"),
    ("services.*.deploy.restart_policy.window", r#""2m""#, "{}"),
    ("services.*.deploy.placement.constraints", r#"["node.labels.disk == ssd"]"#, "{}"),
    ("services.*.deploy.placement.preferences", r#"[{"spread": "node.labels.zone"}]"#, "{}"),
    ("services.*.deploy.placement.max_replicas_per_node", "1", "{}"),
    // build.
    ("services.*.build.context", r#""/other""#, "{}"),
    ("services.*.build.dockerfile", r#""Other""#, BUILD),
    ("services.*.build.dockerfile_inline", r#""FROM x""#, BUILD),
    ("services.*.build.args", r#"{"A": "b"}"#, BUILD),
    ("services.*.build.labels", r#"{"a": "b"}"#, BUILD),
    ("services.*.build.no_cache", "true", BUILD),
    ("services.*.build.pull", "true", BUILD),
    ("services.*.build.target", r#""t""#, BUILD),
    ("services.*.build.additional_contexts", r#"{"a": "/b"}"#, BUILD),
    ("services.*.build.secrets", r#"[{"source": "k"}]"#, BUILD),
    ("services.*.build.ssh", r#"["default"]"#, BUILD),
    ("services.*.build.entitlements", r#"["a"]"#, BUILD),
    ("services.*.build.privileged", "true", BUILD),
    ("services.*.build.cache_from", r#"["a"]"#, BUILD),
    ("services.*.build.cache_to", r#"["a"]"#, BUILD),
    ("services.*.build.no_cache_filter", r#"["a"]"#, BUILD),
    ("services.*.build.extra_hosts", r#"["a=1.2.3.4"]"#, BUILD),
    ("services.*.build.isolation", r#""hyperv""#, BUILD),
    ("services.*.build.network", r#""host""#, BUILD),
    ("services.*.build.platforms", r#"["linux/arm64"]"#, BUILD),
    ("services.*.build.provenance", r#""true""#, BUILD),
    ("services.*.build.sbom", r#""true""#, BUILD),
    ("services.*.build.shm_size", r#""1048576""#, BUILD),
    ("services.*.build.tags", r#"["a"]"#, BUILD),
    ("services.*.build.ulimits", r#"{"nofile": 5}"#, BUILD),
];

/// Loads a file.
#[track_caller]
pub fn loaded(text: &str) -> Loaded {
    let options = LoadOptions {
        files: vec!["-".into()],
        stdin: Some(text.into()),
        working_directory: env!("CARGO_MANIFEST_DIR").into(),
        ..LoadOptions::default()
    };
    load(&options).unwrap_or_else(|failed| panic!("{failed}"))
}

/// Lists whose items have the keys below them.
const LISTS: [&str; 5] = ["ports", "volumes", "configs", "secrets", "devices"];

/// Reads a project from canonical JSON, in which the variable `S` is set.
#[track_caller]
pub fn project(value: Value) -> Project {
    let mut project = Project::from_canonical(value.clone())
        .unwrap_or_else(|error| panic!("not canonical: {error}: {value}"));
    project.working_dir = env!("CARGO_MANIFEST_DIR").into();
    project.environment.insert("S".to_owned(), "from the environment".to_owned());
    project
}

/// Returns a project with the key of the sample, or the same one without it.
pub fn with_key(sample: &Sample, is_set: bool) -> Project {
    let (key, value, siblings) = sample;
    let mut object: Map<String, Value> = serde_json::from_str(siblings).unwrap();
    let names: Vec<&str> = key.split('.').collect();
    let (last, above) = names.split_last().unwrap();
    if is_set {
        object.insert((*last).to_owned(), serde_json::from_str(value).unwrap());
    }
    let mut root = template();
    insert_at(&mut root, above, object);
    project(root)
}

/// A project with one object of each kind, all named `k`.
fn template() -> Value {
    json!({
        "name": "app",
        "services": {
            "web": {
                "networks": {"k": null},
                "volumes": [{"type": "volume", "source": "k", "target": "/k"}],
                "configs": [{"source": "k"}],
                "secrets": [{"source": "k"}],
            },
            "k": {"image": "x", "networks": {"k": null}},
            "db": {
                "image": "y",
                "networks": {"k": null},
                "volumes": [{"type": "volume", "source": "k", "target": "/d"}],
            },
        },
        "networks": {"k": {}},
        "volumes": {"k": {}},
        "configs": {"k": {"content": "c"}},
        "secrets": {"k": {"environment": "S"}},
    })
}

/// Puts `object` at `path`. It replaces the current object, except for the project and the service,
/// which it extends.
fn insert_at(root: &mut Value, path: &[&str], object: Map<String, Value>) {
    let mut at = root;
    for (depth, name) in path.iter().enumerate() {
        let name = match *name {
            "*" if depth == 1 && path[0] == "services" => "web",
            "*" => "k",
            name => name,
        };
        at = &mut at[name];
        if name == "schedule" {
            *at = json!([{}]);
            at = &mut at[0];
        }
        if depth == 2 && path[0] == "services" && LISTS.contains(&name) {
            // A mount needs a type and a target.
            let kind = path.get(depth + 1).copied().unwrap_or("volume");
            let source = if kind == "bind" { "/a" } else { "k" };
            let item = match name {
                "volumes" if path.len() > depth + 1 => {
                    json!({"type": kind, "source": source, "target": "/b"})
                }
                _ => json!({}),
            };
            *at = json!([item]);
            at = &mut at[0];
        }
    }
    let extends = path.is_empty() || path == ["services", "*"];
    if !extends {
        *at = json!({});
    }
    for (key, value) in object {
        at[key] = value;
    }
}
