//! One service.

use std::collections::BTreeMap;
use std::time::Duration;

use indexmap::IndexMap;

use super::{
    Attachment, BlkioConfig, Build, DependsOn, Deploy, Device, EnvFile, FileReference, Healthcheck,
    Logging, Port, Ulimit, VolumeMount, units,
};

object! {
    /// One service. Unset keys are `None`, empty or false. Keys without a field are in `other`.
    pub struct Service {
        /// Profiles that enable it; empty means always enabled.
        pub profiles: Vec<String>,
        /// Annotations of the container.
        pub annotations: BTreeMap<String, String>,
        /// How its image is built.
        pub build: Option<Build>,
        /// Weights and limits for block devices.
        pub blkio_config: Option<BlkioConfig>,
        /// Capabilities added.
        pub cap_add: Vec<String>,
        /// Capabilities dropped.
        pub cap_drop: Vec<String>,
        /// Control group namespace: `host`, `private`.
        pub cgroup: Option<String>,
        /// Parent control group.
        pub cgroup_parent: Option<String>,
        /// Replaces the image's command; empty clears it. The shell form is already split into
        /// words.
        pub command: Option<Vec<String>>,
        /// Configs to mount.
        pub configs: Vec<FileReference>,
        /// Name of the container.
        pub container_name: Option<String>,
        /// Length of a scheduler period, microseconds.
        pub cpu_period: Option<i64>,
        /// CPU time in each period, microseconds.
        pub cpu_quota: Option<i64>,
        /// Length of a real-time period, microseconds.
        pub cpu_rt_period: Option<i64>,
        /// Real-time CPU time in each period, microseconds.
        pub cpu_rt_runtime: Option<i64>,
        /// Relative CPU weight.
        pub cpu_shares: Option<i64>,
        /// Maximum number of CPUs.
        #[serde(with = "units::decimal")]
        pub cpus: Option<f64>,
        /// Allowed CPUs: `0-3,5`.
        pub cpuset: Option<String>,
        /// Dependencies by service.
        pub depends_on: IndexMap<String, DependsOn>,
        /// How it is deployed.
        pub deploy: Option<Deploy>,
        /// Rules for the device control group.
        pub device_cgroup_rules: Vec<String>,
        /// Devices of the host.
        pub devices: Vec<Device>,
        /// Name servers.
        pub dns: Vec<String>,
        /// Resolver options.
        pub dns_opt: Vec<String>,
        /// Search domains.
        pub dns_search: Vec<String>,
        /// Domain name inside the container.
        pub domainname: Option<String>,
        /// Replaces the image's entrypoint; empty clears it. The shell form is already split into
        /// words.
        pub entrypoint: Option<Vec<String>>,
        /// Files with variables. Empty after they were read into `environment`.
        pub env_file: Vec<EnvFile>,
        /// Environment variables. `None`: the variable is unset.
        pub environment: BTreeMap<String, Option<String>>,
        /// Exposed ports: `3000`, `4000/udp`.
        pub expose: Vec<String>,
        /// `host=address` lines for /etc/hosts.
        pub extra_hosts: Vec<String>,
        /// Additional groups.
        pub group_add: Vec<String>,
        /// Health check.
        pub healthcheck: Option<Healthcheck>,
        /// Host name inside the container.
        pub hostname: Option<String>,
        /// Image reference.
        pub image: Option<String>,
        /// Run an init process in the container.
        pub init: Option<bool>,
        /// IPC namespace.
        pub ipc: Option<String>,
        /// Labels of the container.
        pub labels: BTreeMap<String, String>,
        /// `service` or `service:alias`.
        pub links: Vec<String>,
        /// Logging driver and options.
        pub logging: Option<Logging>,
        /// MAC address on the first network.
        pub mac_address: Option<String>,
        /// Memory limit in bytes.
        #[serde(with = "units::bytes")]
        pub mem_limit: Option<u64>,
        /// Reserved memory in bytes.
        #[serde(with = "units::bytes")]
        pub mem_reservation: Option<u64>,
        /// Swappiness, 0 to 100.
        #[serde(with = "units::signed_bytes")]
        pub mem_swappiness: Option<i64>,
        /// Limit for memory and swap in bytes; -1 means no limit.
        #[serde(with = "units::signed_bytes")]
        pub memswap_limit: Option<i64>,
        /// `host`, `none`, `bridge`, `service:name`, `container:name`.
        pub network_mode: Option<String>,
        /// Networks by key. `default` if the file has neither `networks` nor `network_mode`.
        #[serde(with = "units::nullable")]
        pub networks: IndexMap<String, Attachment>,
        /// Disable the OOM killer.
        pub oom_kill_disable: bool,
        /// OOM score adjustment.
        pub oom_score_adj: Option<i64>,
        /// Process namespace.
        pub pid: Option<String>,
        /// Maximum number of processes; -1 means no limit.
        pub pids_limit: Option<i64>,
        /// `os/arch[/variant]`.
        pub platform: Option<String>,
        /// Ports.
        pub ports: Vec<Port>,
        /// Run with extended privileges.
        pub privileged: bool,
        /// `always`, `never`, `missing`, `build`, `daily`, `weekly`, `every_<duration>`.
        pub pull_policy: Option<String>,
        /// Mount the root file system read-only.
        pub read_only: bool,
        /// `no`, `always`, `on-failure[:n]`, `unless-stopped`.
        pub restart: Option<String>,
        /// OCI runtime.
        pub runtime: Option<String>,
        /// Number of containers.
        pub scale: Option<u32>,
        /// Secrets to mount.
        pub secrets: Vec<FileReference>,
        /// Security options.
        pub security_opt: Vec<String>,
        /// Size of /dev/shm in bytes.
        #[serde(with = "units::bytes")]
        pub shm_size: Option<u64>,
        /// Keep standard input open.
        pub stdin_open: bool,
        /// Time between the stop signal and SIGKILL.
        #[serde(with = "units::duration")]
        pub stop_grace_period: Option<Duration>,
        /// Signal that asks the container to stop.
        pub stop_signal: Option<String>,
        /// Options of the storage driver.
        pub storage_opt: BTreeMap<String, String>,
        /// Kernel settings of the container.
        pub sysctls: BTreeMap<String, String>,
        /// tmpfs mounts: `path` or `path:options`.
        pub tmpfs: Vec<String>,
        /// Allocate a terminal.
        pub tty: bool,
        /// Resource limits by name.
        pub ulimits: BTreeMap<String, Ulimit>,
        /// `user[:group]`.
        pub user: Option<String>,
        /// User namespace.
        pub userns_mode: Option<String>,
        /// UTS namespace: `host`.
        pub uts: Option<String>,
        /// Mounts.
        pub volumes: Vec<VolumeMount>,
        /// Services and containers to take mounts from.
        pub volumes_from: Vec<String>,
        /// Working directory.
        pub working_dir: Option<String>,
    }
}
