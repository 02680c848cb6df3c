//! The configuration hash of a service, as Docker Compose computes it. Compose replaces containers
//! whose hash changed.
//!
//! It is the SHA-256 of the service as compact JSON with a fixed order of keys. Keys that do not
//! affect a container are left out: those about builds, the number of containers and dependencies.

use data_encoding::HEXLOWER;
use serde_json::{Map as JsonMap, Value as Json};
use sha2::{Digest, Sha256};

use super::print::{PrintError, unescaped_json_model};
use super::project::Project;

/// Keys of a service in hash order. Other keys are not hashed.
const SERVICE_KEYS: &[&str] = &[
    "annotations",
    "attach",
    "develop",
    "blkio_config",
    "cap_add",
    "cap_drop",
    "cgroup_parent",
    "cgroup",
    "cpu_count",
    "cpu_percent",
    "cpu_period",
    "cpu_quota",
    "cpu_rt_period",
    "cpu_rt_runtime",
    "cpus",
    "cpuset",
    "cpu_shares",
    "command",
    "configs",
    "container_name",
    "credential_spec",
    "deploy",
    "device_cgroup_rules",
    "devices",
    "dns",
    "dns_opt",
    "dns_search",
    "domainname",
    "entrypoint",
    "provider",
    "environment",
    "env_file",
    "expose",
    "extends",
    "external_links",
    "extra_hosts",
    "group_add",
    "gpus",
    "hostname",
    "healthcheck",
    "image",
    "init",
    "ipc",
    "isolation",
    "labels",
    "label_file",
    "links",
    "logging",
    "mem_limit",
    "mem_reservation",
    "memswap_limit",
    "mem_swappiness",
    "mac_address",
    "models",
    "network_mode",
    "networks",
    "oom_kill_disable",
    "oom_score_adj",
    "pid",
    "pids_limit",
    "platform",
    "ports",
    "privileged",
    "read_only",
    "restart",
    "runtime",
    "secrets",
    "security_opt",
    "shm_size",
    "stdin_open",
    "stop_grace_period",
    "stop_signal",
    "storage_opt",
    "sysctls",
    "tmpfs",
    "tty",
    "ulimits",
    "use_api_socket",
    "user",
    "userns_mode",
    "uts",
    "volumes",
    "volumes_from",
    "working_dir",
    "pre_start",
    "post_start",
    "pre_stop",
    "pull_refresh_after",
];

/// Keys of a `pre_start` step in hash order: those of a container, and `per_replica`.
const STEP_KEYS: &[&str] = &[
    "annotations",
    "blkio_config",
    "cap_add",
    "cap_drop",
    "cgroup_parent",
    "cgroup",
    "cpu_count",
    "cpu_percent",
    "cpu_period",
    "cpu_quota",
    "cpu_rt_period",
    "cpu_rt_runtime",
    "cpus",
    "cpuset",
    "cpu_shares",
    "command",
    "configs",
    "credential_spec",
    "device_cgroup_rules",
    "devices",
    "dns",
    "dns_opt",
    "dns_search",
    "domainname",
    "entrypoint",
    "environment",
    "env_file",
    "extra_hosts",
    "group_add",
    "gpus",
    "hostname",
    "image",
    "init",
    "ipc",
    "isolation",
    "labels",
    "label_file",
    "logging",
    "mem_limit",
    "mem_reservation",
    "memswap_limit",
    "mem_swappiness",
    "mac_address",
    "models",
    "network_mode",
    "networks",
    "oom_kill_disable",
    "oom_score_adj",
    "pid",
    "pids_limit",
    "platform",
    "privileged",
    "pull_policy",
    "pull_refresh_after",
    "read_only",
    "runtime",
    "secrets",
    "security_opt",
    "shm_size",
    "stop_grace_period",
    "stop_signal",
    "storage_opt",
    "sysctls",
    "tmpfs",
    "ulimits",
    "use_api_socket",
    "user",
    "userns_mode",
    "uts",
    "volumes",
    "volumes_from",
    "working_dir",
    "per_replica",
];

/// Keys of nested objects in hash order, by the end of their path. `*` is any item or key. The keys
/// of all other mappings are sorted.
const NESTED_KEYS: &[(&str, &[&str])] = &[
    (
        "blkio_config",
        &[
            "weight",
            "weight_device",
            "device_read_bps",
            "device_read_iops",
            "device_write_bps",
            "device_write_iops",
        ],
    ),
    ("blkio_config.*.*", &["Path", "Weight", "Rate"]),
    ("configs.*", &["source", "target", "uid", "gid", "mode"]),
    ("credential_spec", &["config", "file", "registry"]),
    (
        "deploy",
        &[
            "mode",
            "labels",
            "update_config",
            "rollback_config",
            "resources",
            "restart_policy",
            "placement",
            "endpoint_mode",
        ],
    ),
    ("deploy.placement", &["constraints", "preferences", "max_replicas_per_node"]),
    ("deploy.resources", &["limits", "reservations"]),
    ("deploy.resources.*", &["cpus", "memory", "pids", "devices", "generic_resources"]),
    ("deploy.resources.*.devices.*", &["capabilities", "driver", "count", "device_ids", "options"]),
    ("deploy.restart_policy", &["condition", "delay", "max_attempts", "window"]),
    ("deploy.rollback_config", UPDATE_KEYS),
    ("deploy.update_config", UPDATE_KEYS),
    ("develop.watch.*", &["path", "action", "target", "exec", "include", "ignore", "initial_sync"]),
    ("develop.watch.*.exec", HOOK_KEYS),
    ("devices.*", &["source", "target", "permissions"]),
    ("env_file.*", &["path", "required", "format"]),
    ("gpus.*", &["capabilities", "driver", "count", "device_ids", "options"]),
    (
        "healthcheck",
        &["test", "timeout", "interval", "retries", "start_period", "start_interval", "disable"],
    ),
    ("logging", &["driver", "options"]),
    (
        "networks.*",
        &[
            "aliases",
            "driver_opts",
            "gw_priority",
            "interface_name",
            "ipv4_address",
            "ipv6_address",
            "link_local_ips",
            "mac_address",
            "priority",
        ],
    ),
    ("ports.*", &["name", "mode", "host_ip", "target", "published", "protocol", "app_protocol"]),
    ("post_start.*", HOOK_KEYS),
    ("pre_start.*", STEP_KEYS),
    ("pre_stop.*", HOOK_KEYS),
    ("provider", &["type", "options"]),
    ("secrets.*", &["source", "target", "uid", "gid", "mode"]),
    ("ulimits.*", &["single", "soft", "hard"]),
    (
        "volumes.*",
        &[
            "type",
            "source",
            "target",
            "read_only",
            "consistency",
            "bind",
            "volume",
            "tmpfs",
            "image",
        ],
    ),
    ("volumes.*.bind", &["selinux", "propagation", "create_host_path", "recursive"]),
    ("volumes.*.tmpfs", &["size", "mode"]),
];

const UPDATE_KEYS: &[&str] =
    &["parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order"];
const HOOK_KEYS: &[&str] = &["command", "user", "privileged", "working_dir", "environment"];

/// Returns the hash of each enabled service, sorted by name.
///
/// # Errors
/// Never for a loaded project.
pub fn service_hash(project: &Project) -> Result<Vec<(String, String)>, PrintError> {
    let mut model = unescaped_json_model(project)?;
    let services = model.get_mut("services").map(Json::take);
    let Some(Json::Object(services)) = services else { return Ok(Vec::new()) };
    let mut hashes: Vec<(String, String)> = services
        .into_iter()
        .map(|(name, service)| {
            let mut text = String::new();
            write(&service, &mut Vec::new(), &mut text);
            (name, HEXLOWER.encode(&Sha256::digest(text)))
        })
        .collect();
    hashes.sort();
    Ok(hashes)
}

/// Writes compact JSON. The recursion is bounded by the depth of a loaded file.
fn write<'v>(value: &'v Json, path: &mut Vec<&'v str>, out: &mut String) {
    match value {
        Json::Null => out.push_str("null"),
        Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Json::Number(number) => match number.as_f64().filter(|float| float.fract() == 0.0) {
            // Whole numbers are written without a decimal point.
            Some(whole) if number.is_f64() => out.push_str(&format!("{whole}")),
            Some(_) | None => out.push_str(&number.to_string()),
        },
        Json::String(text) => write_string(text, out),
        Json::Array(items) => {
            path.push("*");
            write_separated(items.iter(), ['[', ']'], out, |item, out| write(item, path, out));
            path.pop();
        }
        Json::Object(map) => {
            let pairs = ordered_entries(map, path);
            write_separated(pairs.into_iter(), ['{', '}'], out, |(key, value), out| {
                write_string(key, out);
                out.push(':');
                path.push(key);
                write(value, path, out);
                path.pop();
            });
        }
    }
}

fn write_separated<T>(
    items: impl Iterator<Item = T>,
    [open, close]: [char; 2],
    out: &mut String,
    mut each: impl FnMut(T, &mut String),
) {
    out.push(open);
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.push(',');
        }
        each(item, out);
    }
    out.push(close);
}

/// Returns the entries of an object in the order of its table, or sorted if it has none.
fn ordered_entries<'v>(
    map: &'v JsonMap<String, Json>,
    path: &[&str],
) -> Vec<(&'v String, &'v Json)> {
    let table = match path {
        [] => Some(SERVICE_KEYS),
        path => NESTED_KEYS
            .iter()
            .find(|(pattern, _)| matches_path(pattern, path))
            .map(|(_, keys)| *keys),
    };
    match table {
        Some(keys) => keys.iter().filter_map(|key| map.get_key_value(*key)).collect(),
        None => {
            let mut pairs: Vec<_> = map.iter().collect();
            pairs.sort_by_key(|(key, _)| *key);
            pairs
        }
    }
}

/// Returns true if a pattern matches a path in a service or a `pre_start` step.
fn matches_path(pattern: &str, path: &[&str]) -> bool {
    let path = match path {
        ["pre_start", "*", rest @ ..] if !rest.is_empty() => rest,
        path => path,
    };
    let mut keys = pattern.split('.');
    let all =
        path.iter().all(|key| keys.next().is_some_and(|segment| segment == "*" || segment == *key));
    all && keys.next().is_none()
}

/// Writes a string. Escapes characters that are special in HTML, like Go.
fn write_string(text: &str, out: &mut String) {
    for c in Json::from(text).to_string().chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                out.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(json: &str) -> String {
        let mut out = String::new();
        write(&serde_json::from_str(json).unwrap(), &mut Vec::new(), &mut out);
        out
    }

    #[test]
    fn keys_are_ordered_and_some_are_excluded() {
        let json = r#"{"image":"a","build":{},"scale":3,"command":null,"x-y":1}"#;
        assert_eq!(text(json), r#"{"command":null,"image":"a"}"#);
        let json = r#"{"ports":[{"target":80,"mode":"host"}],"labels":{"b":"1","a":"2"}}"#;
        assert_eq!(
            text(json),
            r#"{"labels":{"a":"2","b":"1"},"ports":[{"mode":"host","target":80}]}"#
        );
        let json =
            r#"{"pre_start":[{"image":"a","command":null,"ulimits":{"n":{"hard":2,"soft":1}}}]}"#;
        let step = r#"{"command":null,"image":"a","ulimits":{"n":{"soft":1,"hard":2}}}"#;
        assert_eq!(text(json), format!(r#"{{"pre_start":[{step}]}}"#));
    }

    #[test]
    fn strings_and_numbers_are_encoded_like_go() {
        assert_eq!(
            text(r#"{"cpus":2.0,"cpu_percent":0.5,"image":"<a & \"b\">\n\u0001ü"}"#),
            r#"{"cpu_percent":0.5,"cpus":2,"image":"\u003ca \u0026 \"b\"\u003e\n\u0001ü"}"#
        );
    }

    #[test]
    fn tables_list_only_schema_keys() {
        let known = |key: &&str| super::super::schema::SERVICE.key(key).is_some();
        assert!(SERVICE_KEYS.iter().all(known));
        let absent =
            super::super::schema::SERVICE.names().filter(|key| !SERVICE_KEYS.contains(key));
        assert_eq!(
            absent.collect::<Vec<_>>(),
            ["pull_policy", "build", "depends_on", "profiles", "scale"]
        );
    }
}
