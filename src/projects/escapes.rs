//! Finds the settings that give a container control over its host, or access to the host's files.
//!
//! The settings of a container are destructured, so that a new one has to be reviewed here before the code compiles.

use muster_model::{
    ContainerSpec, DOCKER_API_LABEL, Deployment, DockerSocket, Extras, FileSpec, Hook, Hooks,
    IMAGE_PIN_LABEL, IMAGE_SOURCE_LABEL, Mount, MountSource, ONE_OFF_LABEL, PULL_INTERVAL_LABEL,
    Revision, ServiceRules, Tuning, clean_path, leaves_volume,
};

/// Log drivers that only write to Docker's own folder. Other drivers connect to servers from the host.
const LOG_DRIVERS: [&str; 4] = ["", "json-file", "local", "none"];
/// Ulimits that let a container raise its scheduling priority above the host's processes.
const PRIORITY_ULIMITS: [&str; 3] = ["nice", "rtprio", "rttime"];
/// Security options that only take permissions away.
const SAFE_OPTIONS: [&str; 3] =
    ["no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"];
/// Mount options that only affect the tmpfs itself.
const TMPFS_OPTIONS: [&str; 21] = [
    "",
    "defaults",
    "rw",
    "ro",
    "exec",
    "noexec",
    "suid",
    "nosuid",
    "dev",
    "nodev",
    "atime",
    "noatime",
    "nodiratime",
    "relatime",
    "strictatime",
    "size",
    "mode",
    "uid",
    "gid",
    "nr_inodes",
    "noswap",
];

/// Returns what gives a one-off container access to its host, as in "it has …".
pub(crate) fn in_run(revision: &Revision, extras: &Extras) -> Vec<String> {
    let (mounts, cap_add, labels) =
        (extras.mounts.clone(), extras.cap_add.clone(), extras.labels.clone());
    in_container(revision, &ContainerSpec { mounts, cap_add, labels, ..ContainerSpec::default() })
}

/// Returns what gives a service or job access to its host.
pub(crate) fn in_deployment(revision: &Revision, deployment: &Deployment) -> Vec<String> {
    let containers = deployment.containers().flat_map(|spec| in_container(revision, spec));
    let ServiceRules { before, after, volumes: _ } = &deployment.backup;
    let hooks = before.iter().chain(after);
    let mut found: Vec<String> = containers.chain(privileged_hook(hooks)).collect();
    found.sort();
    found.dedup();
    found
}

fn in_container(revision: &Revision, container: &ContainerSpec) -> Vec<String> {
    let ContainerSpec {
        labels,
        mounts,
        files,
        privileged,
        cap_add,
        security_opt,
        ulimits,
        devices,
        pid,
        ipc,
        userns,
        network_mode,
        runtime,
        logging,
        oom_score_adj,
        tuning,
        hooks: Hooks { post_start, pre_stop, pre_start: _ },
        lans,
        // Shared with other projects, but without access to the host: see `claims`.
        device_requests: _,
        image: _,
        hostname: _,
        secret_variables: _,
        // Docker only accepts the sysctls of the container's own namespaces.
        sysctls: _,
        pull_policy: _,
        command: _,
        entrypoint: _,
        environment: _,
        user: _,
        group_add: _,
        working_dir: _,
        domainname: _,
        health: _,
        resources: _,
        stop_signal: _,
        stop_grace_ms: _,
        init: _,
        read_only: _,
        cap_drop: _,
        extra_hosts: _,
        dns: _,
        dns_search: _,
        dns_opt: _,
        shm_size: _,
        tty: _,
        stdin_open: _,
        stdin_once: _,
        expose: _,
        templates: _,
    } = container;
    let options = security_opt.iter().filter(|one| !SAFE_OPTIONS.contains(&one.as_str()));
    let priorities = ulimits.keys().filter(|name| PRIORITY_ULIMITS.contains(&name.as_str()));
    let is_harmless = |key: &str| match key {
        // The agent has checked the pin. The options of a run have no image.
        IMAGE_PIN_LABEL => !container.image.is_empty(),
        // These labels only affect which image of the same repository the service gets.
        IMAGE_SOURCE_LABEL | PULL_INTERVAL_LABEL => true,
        // This label only affects how long a job of the same app is kept.
        ONE_OFF_LABEL => true,
        DOCKER_API_LABEL => container.docker_socket(&revision.app).is_some(),
        _ => false,
    };
    let own_labels = labels.keys().filter(|key| key.starts_with("muster.") && !is_harmless(key));
    let sees_cluster = matches!(
        container.docker_socket(&revision.app),
        Some(DockerSocket::Cluster | DockerSocket::ReadOnly)
    );
    let single = [
        privileged.then(|| "`privileged: true`".to_owned()),
        sees_cluster.then(|| "a Docker socket that shows other apps".to_owned()),
        unless_allowed("pid", pid.as_ref(), &[]),
        unless_allowed("ipc", ipc.as_ref(), &["private", "shareable", "none"]),
        unless_allowed("userns_mode", userns.as_ref(), &[]),
        unless_allowed("network_mode", network_mode.as_ref(), &["none"]),
        unless_allowed("runtime", runtime.as_ref(), &["runc"]),
        unless_allowed("logging.driver", logging.as_ref().map(|(driver, _)| driver), &LOG_DRIVERS),
        oom_score_adj.filter(|score| *score < 0).map(|score| format!("`oom_score_adj: {score}`")),
        privileged_hook(post_start.iter().chain(pre_stop)),
    ];
    (single.into_iter().flatten())
        .chain(cap_add.iter().map(|capability| format!("`cap_add: {capability}`")))
        .chain(options.map(|option| format!("`security_opt: {}`", abbreviate(option))))
        .chain(priorities.map(|name| format!("`ulimits.{name}`")))
        .chain(own_labels.map(|key| format!("the reserved label `{key}`")))
        .chain(lans.keys().map(|network| format!("the LAN network `{network}`")))
        .chain(devices.iter().map(|(path, ..)| format!("the device `{path}`")))
        .chain(mounts.iter().filter_map(|mount| host_path(revision, mount)))
        .chain(files.iter().filter_map(stray_file))
        .chain(in_tuning(tuning))
        .collect()
}

fn in_tuning(tuning: &Tuning) -> impl Iterator<Item = String> + use<> {
    let Tuning {
        annotations,
        cgroup,
        cgroup_parent,
        cpu_rt_period,
        cpu_rt_runtime,
        device_cgroup_rules,
        oom_kill_disable,
        uts,
        cpu_period: _,
        cpu_quota: _,
        cpuset: _,
        memory_swap: _,
        memory_swappiness: _,
        storage_opt: _,
        block_io: _,
    } = tuning;
    let keys = [
        // Runtimes read options from annotations.
        ("annotations", !annotations.is_empty()),
        ("cpu_rt_period", cpu_rt_period.is_some()),
        ("cpu_rt_runtime", cpu_rt_runtime.is_some()),
        ("device_cgroup_rules", !device_cgroup_rules.is_empty()),
        ("oom_kill_disable", *oom_kill_disable),
    ];
    let values = [
        unless_allowed("cgroup", cgroup.as_ref(), &["private"]),
        unless_allowed("cgroup_parent", cgroup_parent.as_ref(), &[]),
        unless_allowed("uts", uts.as_ref(), &[]),
    ];
    let keys = keys.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| format!("`{key}`"));
    keys.chain(values.into_iter().flatten())
}

/// Describes a setting unless it is unset or has one of the allowed values.
fn unless_allowed(key: &str, value: Option<&String>, allowed: &[&str]) -> Option<String> {
    let value = value.filter(|value| !value.is_empty() && !allowed.contains(&value.as_str()))?;
    Some(format!("`{key}: {value}`"))
}

/// Omits the content of a seccomp profile.
fn abbreviate(option: &str) -> &str {
    option.split('{').next().unwrap_or(option)
}

fn privileged_hook<'h>(mut hooks: impl Iterator<Item = &'h Hook>) -> Option<String> {
    let is_privileged =
        |Hook { privileged, command: _, user: _, working_dir: _, environment: _ }: &Hook| {
            *privileged
        };
    hooks.any(is_privileged).then(|| "a hook with `privileged: true`".to_owned())
}

fn host_path(revision: &Revision, mount: &Mount) -> Option<String> {
    let Mount { source, target: _, read_only: _ } = mount;
    match source {
        MountSource::Bind { path, .. } => Some(format!("a mount of the host path `{path}`")),
        MountSource::Volume { subpath: Some(path), .. } if leaves_volume(path) => {
            Some(format!("the `subpath` `{path}`, which is outside of its volume"))
        }
        MountSource::Volume { name, nocopy: _, subpath: _ } => {
            let spec = revision.volumes.get(name)?;
            // `//server/share` is on a file server.
            let is_disk = |device: &&String| device.starts_with('/') && !device.starts_with("//");
            let disk = spec.driver_opts.get("device").filter(is_disk).cloned();
            Some(format!("a volume on the host path `{}`", spec.bound_path().or(disk)?))
        }
        MountSource::Tmpfs { options, size: _, mode: _ } => {
            let mut all = options.iter().flat_map(|options| options.split(','));
            let unknown = all.find(|option| {
                !TMPFS_OPTIONS.contains(&option.split_once('=').map_or(*option, |(key, _)| key))
            });
            unknown.map(|option| format!("the `tmpfs` option `{option}`"))
        }
        MountSource::Anonymous => None,
    }
}

/// Agents write files to the host, and place the files of a folder by their path below the folder.
fn stray_file(file: &FileSpec) -> Option<String> {
    // `claims` checks `external`.
    let FileSpec { target, mount, mode, external: _, content: _, uid: _, gid: _, secret: _ } = file;
    let is_regular = target.starts_with('/') && clean_path(target) == *target;
    if mount.is_some() && !is_regular {
        return Some(format!("a file with the irregular path `{target}`"));
    }
    (mode & 0o6000 != 0).then(|| format!("the setuid or setgid file `{target}`"))
}
