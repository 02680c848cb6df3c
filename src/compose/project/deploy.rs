//! How a service is deployed.

use std::collections::BTreeMap;
use std::time::Duration;

use super::units;

object! {
    /// How a service is deployed, `deploy`.
    pub struct Deploy {
        /// `replicated`, `global`, `replicated-job`, `global-job`.
        pub mode: Option<String>,
        /// Number of replicas.
        pub replicas: Option<u32>,
        /// Labels of the service. Containers do not get them.
        pub labels: BTreeMap<String, String>,
        /// How updates replace replicas.
        pub update_config: Option<UpdateConfig>,
        /// How rollbacks replace replicas.
        pub rollback_config: Option<UpdateConfig>,
        /// Limits and reservations.
        pub resources: DeployResources,
        /// When to restart a replica that has exited.
        pub restart_policy: Option<DeployRestartPolicy>,
        /// Where replicas may run.
        pub placement: DeployPlacement,
        /// `vip` or `dnsrr`.
        pub endpoint_mode: Option<String>,
    }
}

object! {
    /// How replicas are replaced.
    pub struct UpdateConfig {
        /// Number of replicas to update at a time; 0 means all.
        pub parallelism: Option<u32>,
        /// Pause between batches.
        #[serde(with = "units::duration")]
        pub delay: Option<Duration>,
        /// `continue`, `pause`, `rollback`.
        pub failure_action: Option<String>,
        /// How long to monitor a new replica for failures.
        #[serde(with = "units::duration")]
        pub monitor: Option<Duration>,
        /// Fraction of replicas that may fail.
        #[serde(with = "units::decimal")]
        pub max_failure_ratio: Option<f64>,
        /// `stop-first` or `start-first`.
        pub order: Option<String>,
    }
}

object! {
    /// Limits and reservations.
    pub struct DeployResources {
        /// Maximum resources of a replica.
        pub limits: Option<DeployResource>,
        /// Resources reserved for a replica.
        pub reservations: Option<DeployResource>,
    }
}

object! {
    /// An amount of resources.
    pub struct DeployResource {
        /// CPUs.
        #[serde(with = "units::decimal")]
        pub cpus: Option<f64>,
        /// Bytes.
        #[serde(with = "units::bytes")]
        pub memory: Option<u64>,
        /// Processes; -1 means no limit.
        pub pids: Option<i64>,
        /// Devices.
        pub devices: Vec<DeviceRequest>,
        /// Generic resources, canonical values.
        pub generic_resources: Vec<serde_json::Value>,
    }
}

object! {
    /// A request for devices: `deploy.resources.reservations.devices` and `gpus`.
    pub struct DeviceRequest {
        /// Required capabilities, such as `gpu`.
        pub capabilities: Vec<String>,
        /// Driver.
        pub driver: Option<String>,
        /// Number of devices; -1 means all.
        pub count: Option<i64>,
        /// Ids of the devices.
        pub device_ids: Vec<String>,
        /// Options of the driver.
        pub options: BTreeMap<String, String>,
    }
}

object! {
    /// When to restart a replica that has exited.
    pub struct DeployRestartPolicy {
        /// `none`, `on-failure`, `any`.
        pub condition: Option<String>,
        /// Delay before a restart.
        #[serde(with = "units::duration")]
        pub delay: Option<Duration>,
        /// Maximum number of restarts.
        pub max_attempts: Option<u32>,
        /// How long a replica must run for a restart to count as successful.
        #[serde(with = "units::duration")]
        pub window: Option<Duration>,
    }
}

object! {
    /// Placement of replicas.
    pub struct DeployPlacement {
        /// Constraints that must all hold, such as `node.labels.disk == ssd`.
        pub constraints: Vec<String>,
        /// Labels to spread replicas over.
        pub preferences: Vec<Preference>,
        /// Maximum number of replicas on one host.
        pub max_replicas_per_node: Option<u32>,
    }
}

object! {
    /// A label to spread replicas over.
    pub struct Preference {
        /// `node.labels.zone`.
        pub spread: Option<String>,
    }
}
