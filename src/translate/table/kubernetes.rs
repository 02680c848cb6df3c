//! The Kubernetes column: how `muster export` handles each key.
//!
//! A key without a cell uses that of its closest parent. If the verdict depends on the value, the
//! cell has the verdict for most values, and the export adds a note for the others.

use crate::verdict::{AppliedBy, Cell, Verdict};

const NO_FIELD: &str = "pods have no such setting";
const WINDOWS: &str = "it is for Windows containers";
const FLAT_NETWORK: &str = "all pods are on the cluster's network, with addresses from its range";
const USE_SERVICE_NAME: &str = "reach services by their names";
const NO_ROLLBACK: &str = "a failed update stops, but is not rolled back";
const UNDO_REMEDY: &str = "go back with `kubectl rollout undo`";
const RESTART_BACKOFF: &str = "the backoff grows with each restart, up to 5 minutes";
const BUILD: &str = "build the image first: MIGRATION.md has the command";
const DEVICE: &str = "pods get devices from a device plugin, by its resource name";
const GPU: &str = "nodes need the vendor's device plugin, and pods do not share a GPU";
const SWARM_ONLY: &str = "only Swarm uses it";
const DRIVER: &str = "drivers are Swarm plugins";

const fn cell(verdict: Verdict, by: AppliedBy, reason: &'static str, remedy: &'static str) -> Cell {
    Cell { verdict, by, reason, remedy }
}

const DONE: Cell = cell(Verdict::Done, AppliedBy::Objects, "", "");
const LOADED: Cell = cell(Verdict::Done, AppliedBy::Loader, "", "");

const fn informational(reason: &'static str) -> Cell {
    cell(Verdict::Done, AppliedBy::Informative, reason, "")
}

const fn approximated(reason: &'static str, remedy: &'static str) -> Cell {
    cell(Verdict::Approximated, AppliedBy::Objects, reason, remedy)
}

const fn ignored(reason: &'static str, remedy: &'static str) -> Cell {
    cell(Verdict::Ignored, AppliedBy::Informative, reason, remedy)
}

/// Keys with their cells, in the order of the other column.
pub(super) const CELLS: &[(&str, Cell)] = &[
    ("version", informational("obsolete")),
    ("name", DONE),
    ("include", LOADED),
    ("networks.*", ignored(FLAT_NETWORK, USE_SERVICE_NAME)),
    ("networks.*.name", informational("Docker's name")),
    ("networks.*.driver", informational("every pod is on the cluster's own network")),
    (
        "networks.*.internal",
        ignored("pods can reach the outside", "export with `--network-policies`"),
    ),
    ("networks.*.attachable", informational("for `docker run` in Swarm")),
    ("networks.*.enable_ipv4", informational("the cluster's network decides")),
    ("volumes.*.name", informational("Docker's name; the commands that copy the data use it")),
    (
        "volumes.*.driver",
        ignored("volumes come from a storage class", "choose one with `--storage-class`"),
    ),
    ("volumes.*.driver_opts", DONE),
    ("volumes.*.external", DONE),
    ("volumes.*.labels", DONE),
    ("configs.*", DONE),
    ("configs.*.name", informational(SWARM_ONLY)),
    ("configs.*.labels", ignored("only Swarm uses them", "")),
    (
        "configs.*.template_driver",
        ignored("templates are not supported", "write the result into the file"),
    ),
    ("secrets.*", DONE),
    ("secrets.*.name", informational(SWARM_ONLY)),
    ("secrets.*.labels", ignored("only Swarm uses them", "")),
    ("secrets.*.driver", ignored(DRIVER, "use an operator for external secrets")),
    ("secrets.*.driver_opts", ignored(DRIVER, "")),
    (
        "secrets.*.template_driver",
        ignored("templates are not supported", "write the result into the file"),
    ),
    ("models", ignored("models are not served", "run the model server as a service")),
    ("jobs", DONE),
    ("jobs.*.triggers.manual", informational("anyone who can create Jobs can run it")),
    // A service.
    ("services.*", DONE),
    ("services.*.attach", informational("see `kubectl logs`")),
    ("services.*.blkio_config", ignored(NO_FIELD, "")),
    ("services.*.build", informational(BUILD)),
    ("services.*.cgroup", ignored("the runtime decides", "")),
    ("services.*.cgroup_parent", ignored("the kubelet decides", "")),
    (
        "services.*.container_name",
        approximated("it becomes another DNS name of the service, not the name of its pod", ""),
    ),
    ("services.*.cpu_count", ignored(WINDOWS, "use `cpus`")),
    ("services.*.cpu_percent", ignored(WINDOWS, "use `cpus`")),
    ("services.*.cpu_rt_period", ignored(NO_FIELD, "")),
    ("services.*.cpu_rt_runtime", ignored(NO_FIELD, "")),
    ("services.*.cpuset", ignored(NO_FIELD, "request whole CPUs, with the static CPU manager")),
    ("services.*.cpu_period", informational("`cpu_quota` in this time is the limit")),
    ("services.*.credential_spec", ignored(WINDOWS, "")),
    (
        "services.*.depends_on.*.required",
        informational("services that are not exported are not waited for"),
    ),
    (
        "services.*.depends_on.*.restart",
        ignored(
            "pods are not replaced after an update of a dependency",
            "make the program reconnect",
        ),
    ),
    ("services.*.device_cgroup_rules", ignored(DEVICE, "")),
    ("services.*.devices", ignored(DEVICE, "add the plugin's resource to `resources.limits`")),
    ("services.*.develop", informational("only `muster watch` and `docker compose watch` read it")),
    ("services.*.dns", approximated("used after the cluster's DNS server", "")),
    ("services.*.domainname", ignored("the cluster sets the domain of pods", "")),
    ("services.*.env_file", LOADED),
    ("services.*.extends", LOADED),
    ("services.*.gpus", approximated(GPU, "")),
    ("services.*.healthcheck.disable", informational("the pod gets no readiness probe")),
    (
        "services.*.external_links",
        ignored(
            "containers outside the project are not reached",
            "create a Service with that name",
        ),
    ),
    ("services.*.isolation", ignored(WINDOWS, "")),
    ("services.*.label_file", LOADED),
    ("services.*.logging", ignored("nodes store the output, and log agents collect it", "")),
    ("services.*.mac_address", ignored(FLAT_NETWORK, "")),
    ("services.*.mem_swappiness", ignored(NO_FIELD, "")),
    ("services.*.memswap_limit", ignored(NO_FIELD, "")),
    ("services.*.models", ignored("models are not served", "run the model server as a service")),
    ("services.*.networks.*", ignored(FLAT_NETWORK, USE_SERVICE_NAME)),
    ("services.*.networks.*.aliases", DONE),
    ("services.*.oom_kill_disable", ignored(NO_FIELD, "")),
    ("services.*.oom_score_adj", ignored("it depends on requests and limits", "")),
    ("services.*.pids_limit", ignored("it is a kubelet setting", "set its `podPidsLimit`")),
    ("services.*.ports.host_ip", ignored("a Service does not listen on a node's address", "")),
    (
        "services.*.ports.published",
        approximated(
            "other services use the container's port; the published one is not open",
            "use `--publish load-balancer`, an Ingress, or `kubectl port-forward`",
        ),
    ),
    ("services.*.pre_stop", approximated("its time counts towards `stop_grace_period`", "")),
    ("services.*.profiles", LOADED),
    (
        "services.*.provider",
        ignored("provider programs are not run", "create a Service or Secret for what it provides"),
    ),
    ("services.*.pull_refresh_after", ignored("images are not refreshed by age", "")),
    (
        "services.*.runtime",
        approximated("except for `runc`, the cluster needs a RuntimeClass of this name", ""),
    ),
    (
        "services.*.stop_signal",
        approximated(
            "only nodes with the feature `ContainerStopSignals` (1.33 and later) send it",
            "set `STOPSIGNAL` in the image",
        ),
    ),
    ("services.*.storage_opt", ignored(NO_FIELD, "limit `ephemeral-storage`")),
    ("services.*.ulimits", ignored(NO_FIELD, "set it on the nodes, or in the entry point")),
    ("services.*.use_api_socket", ignored("nodes may not have Docker", "")),
    ("services.*.userns_mode", ignored("the cluster decides with `hostUsers`", "")),
    (
        "services.*.volumes_from",
        approximated("the other service's mounts are copied, and both share its claims", ""),
    ),
    ("services.*.volumes.consistency", informational("a hint for Docker Desktop")),
    ("services.*.volumes.bind.create_host_path", informational("folders on nodes are not created")),
    ("services.*.volumes.bind.recursive", ignored(NO_FIELD, "")),
    ("services.*.volumes.bind.selinux", ignored("the runtime labels volumes", "")),
    ("services.*.volumes.image", approximated("nodes need the feature `ImageVolume`", "")),
    ("services.*.volumes.tmpfs.mode", ignored(NO_FIELD, "")),
    ("services.*.volumes.volume.labels", ignored("labels come from the top level", "")),
    // `deploy`.
    (
        "services.*.deploy.placement.preferences",
        approximated(
            "the scheduler weighs them against other criteria, and nodes need the label",
            "",
        ),
    ),
    ("services.*.deploy.rollback_config", ignored("rollbacks use `update_config`", "")),
    ("services.*.deploy.resources.limits.pids", ignored("it is a kubelet setting", "")),
    (
        "services.*.deploy.resources.reservations.generic_resources",
        ignored("nodes do not declare such resources", "label the nodes"),
    ),
    ("services.*.deploy.resources.reservations.devices", approximated(GPU, "")),
    ("services.*.deploy.restart_policy.delay", ignored(RESTART_BACKOFF, "")),
    (
        "services.*.deploy.restart_policy.max_attempts",
        approximated("only Jobs have a maximum number of attempts", ""),
    ),
    ("services.*.deploy.restart_policy.window", ignored(RESTART_BACKOFF, "")),
    ("services.*.deploy.update_config.failure_action", ignored(NO_ROLLBACK, UNDO_REMEDY)),
    ("services.*.deploy.update_config.max_failure_ratio", ignored(NO_ROLLBACK, UNDO_REMEDY)),
    (
        "services.*.deploy.update_config.monitor",
        approximated("each new pod must stay ready this long before the update continues", ""),
    ),
];
