//! Security contexts, and the Pod Security level of a pod.
//!
//! Containers keep the rights that they have with Compose, as programs may need them. They get none beyond that: no
//! token of a service account, and the default seccomp profile of the runtime.

use std::collections::BTreeSet;

use super::pod::OwnedFile;
use crate::draft::{Draft, SecurityLevel, list};
use crate::object::{
    Capabilities, NameValue, PodSecurityContext, PodSpec, Profile, SeLinux, SecurityContext,
};
use crate::unit::Unit;
use muster_translate::Verdict;

/// Capabilities that the level `baseline` lets a container have.
const BASELINE_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "NET_RAW",
];
/// Sysctls that any pod may set.
const SAFE_SYSCTLS: [&str; 10] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.ping_group_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
];

/// The highest number of a user or group that the API takes.
pub(crate) const ID_MAX: u64 = 0x7fff_ffff;
/// Permission of the group to read.
const GROUP_READ: u32 = 0o040;

/// The context of one container.
pub(crate) fn container(draft: &mut Draft<'_>, unit: &Unit) -> Option<SecurityContext> {
    let service = &unit.service;
    let mut context = SecurityContext::default();
    if let Some(user) = service.user.as_deref().filter(|user| !user.is_empty()) {
        set_user(draft, unit, user, &mut context);
    }
    context.privileged = service.privileged.then_some(true);
    context.read_only_root_filesystem = service.read_only.then_some(true);
    let add = capabilities(&service.cap_add);
    let drop = capabilities(&service.cap_drop);
    let is_admin = add.iter().any(|name| name == "SYS_ADMIN");
    if !add.is_empty() || !drop.is_empty() {
        context.capabilities = Some(Capabilities { add, drop });
    }
    options(draft, unit, &mut context);
    if context.allow_privilege_escalation == Some(false) && (service.privileged || is_admin) {
        // The API refuses the two together.
        context.allow_privilege_escalation = None;
        let reason = "Kubernetes refuses `no-new-privileges` with `privileged` or `SYS_ADMIN`";
        draft.ignored(unit, "security_opt", reason, "");
    }
    (context != SecurityContext::default()).then_some(context)
}

fn capabilities(names: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for name in names {
        let upper = name.to_ascii_uppercase();
        let name = upper.strip_prefix("CAP_").unwrap_or(&upper).to_owned();
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
}

fn set_user(draft: &mut Draft<'_>, unit: &Unit, text: &str, context: &mut SecurityContext) {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let mut parse_id = |name: &str| {
        let id = match name {
            "root" => Some(0),
            _ => name.parse::<u64>().ok().filter(|id| *id <= ID_MAX),
        };
        if id.is_none() {
            let reason = format!("`{name}` is a name, but Kubernetes needs a number");
            draft.ignored(unit, "user", reason, "use numbers, as in `user: \"1000:1000\"`");
        }
        id
    };
    if let Some(id) = parse_id(user) {
        context.run_as_user = Some(id);
        context.run_as_non_root = (id > 0).then_some(true);
    }
    if !group.is_empty() {
        context.run_as_group = parse_id(group);
    }
}

fn options(draft: &mut Draft<'_>, unit: &Unit, context: &mut SecurityContext) {
    let profile = |kind: &str| Some(Profile { kind: kind.to_owned(), localhost_profile: None });
    for option in &unit.service.security_opt {
        let (key, value) = option.split_once(['=', ':']).unwrap_or((option, "true"));
        match (key, value) {
            ("no-new-privileges", "true") => context.allow_privilege_escalation = Some(false),
            ("no-new-privileges", _) => {}
            ("seccomp", "unconfined") => context.seccomp_profile = profile("Unconfined"),
            ("seccomp", "builtin") => context.seccomp_profile = profile("RuntimeDefault"),
            ("apparmor", "unconfined") => context.app_armor_profile = profile("Unconfined"),
            ("apparmor", "docker-default") => {
                draft.approximated(unit, "security_opt", "the nodes need AppArmor", "");
                context.app_armor_profile = profile("RuntimeDefault");
            }
            ("seccomp" | "apparmor", name) => {
                let name = name.rsplit('/').next().unwrap_or(name).to_owned();
                let reason = format!("the nodes need the profile `{name}`");
                draft.approximated(unit, "security_opt", reason, "load it on every node");
                let kind = "Localhost".to_owned();
                let local = Some(Profile { kind, localhost_profile: Some(name) });
                match key {
                    "seccomp" => context.seccomp_profile = local,
                    _ => context.app_armor_profile = local,
                }
            }
            ("label", label) if is_selinux_label(label) => {
                draft.approximated(
                    unit,
                    "security_opt",
                    "only nodes with SELinux apply a label",
                    "",
                );
                let (part, value) = label.split_once(':').unwrap_or((label, ""));
                let linux = context.se_linux_options.get_or_insert_with(SeLinux::default);
                match part {
                    "user" => linux.user = Some(value.to_owned()),
                    "role" => linux.role = Some(value.to_owned()),
                    "type" => linux.kind = Some(value.to_owned()),
                    "level" => linux.level = Some(value.to_owned()),
                    // `disable`: the type that SELinux lets do all.
                    _ => linux.kind = Some("spc_t".to_owned()),
                }
            }
            _ => {
                let reason = format!("Kubernetes has no equivalent of `{option}`");
                draft.ignored(unit, "security_opt", reason, "");
            }
        }
    }
}

/// What Docker knows as a label of SELinux.
fn is_selinux_label(label: &str) -> bool {
    let part = label.split_once(':').map(|(part, _)| part);
    label == "disable" || part.is_some_and(|part| ["user", "role", "type", "level"].contains(&part))
}

/// The security context of a pod, with the group of its files.
pub(crate) fn pod(
    draft: &mut Draft<'_>,
    units: &[&Unit],
    spec: &PodSpec,
    owned: &[OwnedFile],
) -> PodSecurityContext {
    let runtime = Profile { kind: "RuntimeDefault".to_owned(), localhost_profile: None };
    let mut context =
        PodSecurityContext { seccomp_profile: Some(runtime), ..PodSecurityContext::default() };
    for unit in units {
        for group in &unit.service.group_add {
            match group.parse::<u64>() {
                Ok(id) if id <= ID_MAX => {
                    if !context.supplemental_groups.contains(&id) {
                        context.supplemental_groups.push(id);
                    }
                }
                Ok(_) | Err(_) => {
                    let reason = format!("`{group}` is a name, but Kubernetes needs a number");
                    draft.ignored(unit, "group_add", reason, "use the number");
                }
            }
        }
        sysctls(draft, unit, spec, &mut context);
    }
    // Docker sets these in every network namespace; containerd before 2.0 does not.
    for (name, value) in [
        ("net.ipv4.ip_unprivileged_port_start", "0"),
        ("net.ipv4.ping_group_range", "0 2147483647"),
    ] {
        if !spec.host_network && context.sysctls.iter().all(|other| other.name != name) {
            context
                .sysctls
                .push(NameValue { name: name.to_owned(), value: Some(value.to_owned()) });
        }
    }
    let of_user = spec.containers.iter().find_map(|container| {
        let context = container.security_context.as_ref()?;
        context.run_as_group.or(context.run_as_user).filter(|id| *id > 0)
    });
    let data: Vec<_> =
        units.iter().take(1).flat_map(|main| draft.storage.of_pod(&main.key)).collect();
    let mounts_claim = !data.is_empty();
    // `fsGroup` changes the mode of every file, so it is only for pods whose init container cannot set the owner.
    let needs_group = !owned.is_empty()
        || data.iter().any(|data| data.is_preexisting)
        || spec
            .containers
            .iter()
            .filter_map(|container| container.security_context.as_ref())
            .any(is_restricted);
    if let Some(id) = of_user.filter(|_| mounts_claim && needs_group) {
        context.fs_group = Some(id);
        context.fs_group_change_policy = Some("OnRootMismatch".to_owned());
    } else if !mounts_claim {
        // A claim would get the group as well, which can break a service without `user`.
        context.fs_group = owned.first().map(OwnedFile::group);
    }
    report_owners(draft, context.fs_group, owned);
    context
}

/// Notes files with a different owner: those of a volume belong to root and a single group.
fn report_owners(draft: &mut Draft<'_>, group: Option<u64>, owned: &[OwnedFile]) {
    for file in owned {
        let target = &file.target;
        let (reason, remedy) = match group {
            Some(group) if group == file.group() => {
                if file.uid == 0 && file.mode & GROUP_READ != 0 {
                    continue;
                }
                let reason =
                    format!("`{target}` belongs to root, and the pod's group {group} can read it");
                (reason, "")
            }
            Some(group) => {
                let reason = format!("`{target}` belongs to root and to {group}, the pod's group");
                (reason, "make it world-readable with `mode`")
            }
            None => (
                format!("`{target}` belongs to root"),
                "make it world-readable with `mode`, or set a numeric `user`",
            ),
        };
        draft.notes.add(file.path.clone(), Verdict::Approximated, reason, remedy);
    }
}

fn sysctls(draft: &mut Draft<'_>, unit: &Unit, spec: &PodSpec, context: &mut PodSecurityContext) {
    let mut unsafe_ones = Vec::new();
    for (name, value) in &unit.service.sysctls {
        let is_taken = context.sysctls.iter().any(|other| other.name == *name);
        if is_taken || (spec.host_network && name.starts_with("net.")) {
            let reason = format!("the node or another container already sets `{name}`");
            draft.ignored(unit, "sysctls", reason, "");
            continue;
        }
        if !SAFE_SYSCTLS.contains(&name.as_str()) {
            unsafe_ones.push(name.clone());
        }
        let value = Some(value.clone());
        context.sysctls.push(NameValue { name: name.clone(), value });
    }
    if !unsafe_ones.is_empty() {
        let reason =
            format!("the pod only runs on nodes that allow these sysctls: {}", list(&unsafe_ones));
        let remedy = "allow them with the kubelet's `--allowed-unsafe-sysctls`";
        draft.approximated(unit, "sysctls", reason, remedy);
    }
}

/// Returns true if a container gives up the privileges that the level `restricted` forbids.
pub(crate) fn is_restricted(context: &SecurityContext) -> bool {
    let mut dropped = context.capabilities.iter().flat_map(|capabilities| &capabilities.drop);
    context.run_as_non_root == Some(true)
        && context.allow_privilege_escalation == Some(false)
        && dropped.any(|name| name == "ALL")
}

/// The Pod Security level of a pod, with the reasons why it is not at a stricter one.
pub(crate) fn level(spec: &PodSpec) -> SecurityLevel {
    let (mut above_baseline, mut above_restricted) = (BTreeSet::new(), BTreeSet::new());
    let mut privileged = |reason: String| above_baseline.insert(reason);
    for (is_set, word) in
        [(spec.host_network, "hostNetwork"), (spec.host_pid, "hostPID"), (spec.host_ipc, "hostIPC")]
    {
        if is_set {
            privileged(word.to_owned());
        }
    }
    for volume in &spec.volumes {
        if let Some(host) = &volume.host_path {
            privileged(format!("hostPath `{}`", host.path));
        }
    }
    let context = spec.security_context.clone().unwrap_or_default();
    for sysctl in &context.sysctls {
        if !SAFE_SYSCTLS.contains(&sysctl.name.as_str()) {
            privileged(format!("sysctl `{}`", sysctl.name));
        }
    }
    // A helper never needs a higher level than the container that it works for.
    let init_containers =
        spec.init_containers.iter().filter(|container| container.helper_of.is_none());
    for container in init_containers.chain(&spec.containers) {
        let own = container.security_context.clone().unwrap_or_default();
        let (name, added) = (&container.name, own.capabilities.clone().unwrap_or_default());
        if own.privileged == Some(true) {
            privileged(format!("`{name}` is privileged"));
        }
        for capability in added.add.iter().filter(|capability| {
            !BASELINE_CAPABILITIES.contains(&capability.as_str()) || *capability == "NET_RAW"
        }) {
            privileged(format!("`{name}` has `{capability}`"));
        }
        for port in container.ports.iter().filter_map(|port| port.host_port) {
            privileged(format!("`{name}` opens port {port} on the node"));
        }
        let profiles = [&own.seccomp_profile, &own.app_armor_profile];
        if profiles.into_iter().flatten().any(|profile| profile.kind == "Unconfined") {
            privileged(format!("`{name}` is unconfined"));
        }
        let mut baseline = |reason: &str| above_restricted.insert(format!("`{name}` {reason}"));
        if own.run_as_non_root != Some(true) {
            baseline("may run as root");
        }
        if own.allow_privilege_escalation != Some(false) {
            baseline("may gain privileges");
        }
        if !added.drop.iter().any(|capability| capability == "ALL") {
            baseline("keeps capabilities");
        }
    }
    let (name, reasons) = match (above_baseline.is_empty(), above_restricted.is_empty()) {
        (false, _) => ("privileged", above_baseline),
        (true, false) => ("baseline", above_restricted),
        (true, true) => ("restricted", BTreeSet::new()),
    };
    SecurityLevel { name, reasons: reasons.into_iter().collect() }
}
