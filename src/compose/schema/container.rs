//! Keys of every container: services, jobs and `pre_start` steps.

use super::parts::{
    ATTACHMENT, BLKIO_CONFIG, CREDENTIAL_SPEC, DEVICE, DEVICE_REQUESTS, ENV_FILE, FILE_REFERENCES,
    LOGGING, MODEL_BINDING, ULIMIT_RANGE, VOLUME_MOUNT,
};
use super::shape::{Expand, Key, Merge, Shape, key, key_with_rule};
use super::values::{
    BY_KEY, BYTES, EXTRA_HOSTS, INT, OPTIONS, PAIRS, STRING_OR_LIST, STRING_SET, STRINGS, VARIABLES,
};
use crate::load::unique::UniqueBy;

/// Limits for processes.
const ULIMITS: Shape = Shape::Map(&Shape::Either(&INT, &Shape::Object(&ULIMIT_RANGE)));

/// Keys of a container.
pub(super) static CONTAINER: &[Key] = &[
    key("annotations", PAIRS),
    key("blkio_config", Shape::Object(&BLKIO_CONFIG)),
    key_with_rule("cap_add", STRINGS, BY_KEY),
    key_with_rule("cap_drop", STRINGS, BY_KEY),
    key("cgroup", Shape::Choice(&["host", "private"])),
    key("cgroup_parent", Shape::Text),
    key_with_rule("command", Shape::Command, Merge::Replace),
    key_with_rule("configs", FILE_REFERENCES, Merge::Unique(UniqueBy::Mount(""))),
    key("cpu_count", Shape::Int { min: 0, max: i64::MAX }),
    key("cpu_percent", Shape::Short(Expand::NoFraction, &Shape::Number)),
    key("cpu_period", INT),
    key("cpu_quota", INT),
    key("cpu_rt_period", INT),
    key("cpu_rt_runtime", INT),
    key("cpu_shares", INT),
    key("cpus", Shape::Number),
    key("cpuset", Shape::Text),
    key("credential_spec", Shape::Object(&CREDENTIAL_SPEC)),
    key("device_cgroup_rules", STRING_SET),
    key_with_rule(
        "devices",
        Shape::List(&Shape::Short(Expand::Device, &Shape::Object(&DEVICE))),
        Merge::Unique(UniqueBy::Target),
    ),
    key_with_rule("dns", STRING_OR_LIST, BY_KEY),
    key_with_rule("dns_opt", STRINGS, BY_KEY),
    key_with_rule("dns_search", STRING_OR_LIST, BY_KEY),
    key("domainname", Shape::Text),
    key_with_rule("entrypoint", Shape::Command, Merge::Replace),
    key_with_rule(
        "env_file",
        Shape::Short(
            Expand::TextToList,
            &Shape::List(&Shape::Short(Expand::TextToPath, &Shape::Object(&ENV_FILE))),
        ),
        Merge::Unique(UniqueBy::Path),
    ),
    key("environment", VARIABLES),
    key_with_rule("extra_hosts", EXTRA_HOSTS, Merge::Unique(UniqueBy::Whole)),
    key("gpus", Shape::Short(Expand::Gpus, &DEVICE_REQUESTS)),
    key("group_add", Shape::Short(Expand::Distinct, &Shape::List(&Shape::TextOrNumber))),
    key("hostname", Shape::Text),
    key("image", Shape::Text),
    key("init", Shape::Bool),
    key("ipc", Shape::Text),
    key("isolation", Shape::Text),
    key("label_file", STRING_OR_LIST),
    key("labels", PAIRS),
    key_with_rule("logging", Shape::Object(&LOGGING), Merge::Logging),
    key("mac_address", Shape::Text),
    key("mem_limit", BYTES),
    key("mem_reservation", BYTES),
    key("mem_swappiness", BYTES),
    key("memswap_limit", Shape::Bytes { negative: true }),
    key(
        "models",
        Shape::Short(
            Expand::ListToKeys,
            &Shape::Named(&Shape::Nullable(&Shape::Object(&MODEL_BINDING))),
        ),
    ),
    key("network_mode", Shape::Text),
    key(
        "networks",
        Shape::Short(
            Expand::ListToKeys,
            &Shape::Named(&Shape::Nullable(&Shape::Object(&ATTACHMENT))),
        ),
    ),
    key("oom_kill_disable", Shape::Bool),
    key("oom_score_adj", Shape::Int { min: -1000, max: 1000 }),
    key("pid", Shape::Nullable(&Shape::Text)),
    key("pids_limit", INT),
    key("platform", Shape::Text),
    key("privileged", Shape::Bool),
    key("pull_policy", Shape::Text),
    key("pull_refresh_after", Shape::Text),
    key("read_only", Shape::Bool),
    key("runtime", Shape::Text),
    key_with_rule("secrets", FILE_REFERENCES, Merge::Unique(UniqueBy::Mount("/run/secrets"))),
    key("security_opt", STRING_SET),
    key("shm_size", BYTES),
    key("stop_grace_period", Shape::Duration),
    key("stop_signal", Shape::Text),
    key("storage_opt", OPTIONS),
    key("sysctls", PAIRS),
    key_with_rule("tmpfs", STRING_OR_LIST, BY_KEY),
    key("ulimits", ULIMITS),
    key("use_api_socket", Shape::Short(Expand::NotText, &Shape::Bool)),
    key("user", Shape::Text),
    key("userns_mode", Shape::Text),
    key("uts", Shape::Text),
    key_with_rule(
        "volumes",
        Shape::List(&Shape::Short(Expand::Volume, &Shape::Object(&VOLUME_MOUNT))),
        Merge::Unique(UniqueBy::Target),
    ),
    key("volumes_from", STRING_SET),
    key("working_dir", Shape::Text),
];
