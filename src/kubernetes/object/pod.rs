//! Pods and what is in them.

use serde::Serialize;

use super::{LabelSelector, Map, Metadata};

object! {
    /// A pod as a workload makes it.
    PodTemplate {
        metadata: Metadata,
        spec: PodSpec,
    }

    /// What runs in a pod, and how.
    PodSpec {
        os: Option<Os>,
        image_pull_secrets: Vec<LocalName>,
        restart_policy: Option<String>,
        automount_service_account_token: Option<bool>,
        enable_service_links: Option<bool>,
        hostname: Option<String>,
        host_network: bool,
        #[serde(rename = "hostPID")]
        host_pid: bool,
        #[serde(rename = "hostIPC")]
        host_ipc: bool,
        share_process_namespace: bool,
        dns_policy: Option<String>,
        dns_config: Option<DnsConfig>,
        host_aliases: Vec<HostAlias>,
        runtime_class_name: Option<String>,
        termination_grace_period_seconds: Option<u64>,
        node_selector: Map,
        affinity: Option<Affinity>,
        topology_spread_constraints: Vec<TopologySpread>,
        security_context: Option<PodSecurityContext>,
        init_containers: Vec<Container>,
        containers: Vec<Container>,
        volumes: Vec<Volume>,
    }

    /// The system a pod is for.
    Os {
        name: String,
    }

    /// Name servers.
    DnsConfig {
        nameservers: Vec<String>,
        searches: Vec<String>,
        options: Vec<NameValue>,
    }

    /// An option with an optional value.
    NameValue {
        name: String,
        value: Option<String>,
    }

    /// A line of /etc/hosts.
    HostAlias {
        ip: String,
        hostnames: Vec<String>,
    }

    /// Security settings for all containers of a pod.
    PodSecurityContext {
        fs_group: Option<u64>,
        fs_group_change_policy: Option<String>,
        supplemental_groups: Vec<u64>,
        seccomp_profile: Option<Profile>,
        sysctls: Vec<NameValue>,
    }

    /// A seccomp or AppArmor profile.
    Profile {
        #[serde(rename = "type")]
        kind: String,
        localhost_profile: Option<String>,
    }

    /// The privileges of a container.
    SecurityContext {
        privileged: Option<bool>,
        run_as_user: Option<u64>,
        run_as_group: Option<u64>,
        run_as_non_root: Option<bool>,
        read_only_root_filesystem: Option<bool>,
        allow_privilege_escalation: Option<bool>,
        capabilities: Option<Capabilities>,
        seccomp_profile: Option<Profile>,
        app_armor_profile: Option<Profile>,
        se_linux_options: Option<SeLinux>,
    }

    /// Capabilities, without `CAP_`.
    Capabilities {
        add: Vec<String>,
        drop: Vec<String>,
    }

    /// SELinux labels.
    SeLinux {
        user: Option<String>,
        role: Option<String>,
        #[serde(rename = "type")]
        kind: Option<String>,
        level: Option<String>,
    }

    Container {
        name: String,
        image: String,
        image_pull_policy: Option<String>,
        command: Option<Vec<String>>,
        args: Option<Vec<String>>,
        working_dir: Option<String>,
        stdin: bool,
        tty: bool,
        ports: Vec<ContainerPort>,
        env_from: Vec<EnvFrom>,
        env: Vec<EnvVar>,
        resources: Resources,
        startup_probe: Option<Probe>,
        readiness_probe: Option<Probe>,
        liveness_probe: Option<Probe>,
        lifecycle: Option<Lifecycle>,
        security_context: Option<SecurityContext>,
        volume_mounts: Vec<VolumeMount>,
        /// For an init container that the export adds, the container whose resources it gets.
        #[serde(skip_serializing)]
        helper_of: Option<String>,
    }

    /// A port a container listens on.
    ContainerPort {
        container_port: u16,
        host_port: Option<u16>,
        #[serde(rename = "hostIP")]
        host_ip: Option<String>,
        protocol: Option<String>,
    }

    /// Variables from all of a ConfigMap or Secret.
    EnvFrom {
        config_map_ref: Option<LocalName>,
        secret_ref: Option<LocalName>,
    }

    /// An object of the same namespace.
    LocalName {
        name: String,
    }

    EnvVar {
        name: String,
        value: Option<String>,
        value_from: Option<EnvSource>,
    }

    /// Where a value comes from.
    EnvSource {
        secret_key_ref: Option<KeyRef>,
        field_ref: Option<FieldRef>,
    }

    /// A field of the pod.
    FieldRef {
        field_path: String,
    }

    /// A key of an object.
    KeyRef {
        name: String,
        key: String,
    }

    /// Requests and limits.
    Resources {
        requests: Map,
        limits: Map,
    }

    /// A check of a container.
    Probe {
        exec: Option<Exec>,
        http_get: Option<HttpGet>,
        tcp_socket: Option<TcpSocket>,
        period_seconds: Option<u64>,
        timeout_seconds: Option<u64>,
        failure_threshold: Option<u64>,
    }

    /// A command in the container.
    Exec {
        command: Vec<String>,
    }

    /// An HTTP request.
    HttpGet {
        path: String,
        port: u16,
        scheme: Option<String>,
        http_headers: Vec<Header>,
    }

    /// A header; both fields are needed.
    Header {
        name: String,
        value: String,
    }

    /// Whether a port can be connected to.
    TcpSocket {
        port: u16,
    }

    /// Hooks, and the stop signal.
    Lifecycle {
        post_start: Option<Hook>,
        pre_stop: Option<Hook>,
        stop_signal: Option<String>,
    }

    Hook {
        exec: Option<Exec>,
    }

    /// Where a volume appears.
    VolumeMount {
        name: String,
        mount_path: String,
        sub_path: Option<String>,
        read_only: bool,
        mount_propagation: Option<String>,
    }

    /// A volume of a pod.
    Volume {
        name: String,
        persistent_volume_claim: Option<ClaimSource>,
        config_map: Option<ConfigMapSource>,
        secret: Option<SecretSource>,
        empty_dir: Option<EmptyDir>,
        host_path: Option<HostPath>,
        image: Option<ImageSource>,
    }

    ClaimSource {
        claim_name: String,
    }

    /// Files of a ConfigMap.
    ConfigMapSource {
        name: String,
        default_mode: Option<u32>,
        items: Vec<KeyToPath>,
    }

    /// Files of a Secret.
    SecretSource {
        secret_name: String,
        default_mode: Option<u32>,
        items: Vec<KeyToPath>,
    }

    /// Where a key is a file.
    KeyToPath {
        key: String,
        path: String,
        mode: Option<u32>,
    }

    /// A volume that is deleted with the pod.
    EmptyDir {
        medium: Option<String>,
        size_limit: Option<String>,
    }

    /// A file of the node.
    HostPath {
        path: String,
        #[serde(rename = "type")]
        kind: Option<String>,
    }

    /// The files of an image.
    ImageSource {
        reference: String,
    }

    /// Where pods go.
    Affinity {
        node_affinity: Option<NodeAffinity>,
        pod_affinity: Option<PodAffinity>,
        pod_anti_affinity: Option<PodAffinity>,
    }

    /// Which nodes.
    NodeAffinity {
        #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")]
        required: Option<NodeSelector>,
    }

    /// One of the terms must hold.
    NodeSelector {
        node_selector_terms: Vec<NodeTerm>,
    }

    /// All must hold.
    NodeTerm {
        match_expressions: Vec<NodeRule>,
    }

    /// A rule on a label of the node.
    NodeRule {
        key: String,
        operator: String,
        values: Vec<String>,
    }

    /// Pods to run beside, or to avoid.
    PodAffinity {
        #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")]
        required: Vec<PodTerm>,
    }

    /// Pods, and what "beside" means.
    PodTerm {
        label_selector: LabelSelector,
        topology_key: String,
    }
}

/// How evenly pods are spread.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TopologySpread {
    pub(crate) max_skew: u32,
    pub(crate) topology_key: String,
    pub(crate) when_unsatisfiable: String,
    pub(crate) label_selector: LabelSelector,
}
