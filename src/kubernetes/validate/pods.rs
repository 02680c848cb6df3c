//! Pods: containers, ports, mounts, probes, rights.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Findings, Manifest, items};
use crate::names;

/// Checks the pods that an object makes.
pub(super) fn check(manifest: &Manifest, findings: &mut Findings) {
    let Some(spec) = manifest.template().and_then(|template| template.get("spec")) else { return };
    let containers: Vec<&Value> = items(spec.get("containers")).collect();
    let inits: Vec<&Value> = items(spec.get("initContainers")).collect();
    if containers.is_empty() {
        findings.add("there is no container");
    }
    check_restart_policy(manifest, spec, findings);
    let volumes = volumes(manifest, spec, findings);
    let mut seen = BTreeSet::new();
    for container in inits.iter().chain(&containers) {
        let name = text(container, "name").unwrap_or_default();
        if !names::is_domain_label(name) {
            findings.add(format!("`{name}` is not a valid container name"));
        }
        if !seen.insert(name.to_owned()) {
            findings.add(format!("two containers are named `{name}`"));
        }
        check_image(container, findings);
        check_ports(container, findings);
        check_env(container, findings);
        check_mounts(container, &volumes, findings);
        check_privileges(container, findings);
        for key in ["startupProbe", "readinessProbe", "livenessProbe"] {
            check_probe(container.get(key), key, findings);
        }
    }
    for container in &inits {
        let is_sidecar = text(container, "restartPolicy") == Some("Always");
        if !is_sidecar
            && ["readinessProbe", "livenessProbe"].iter().any(|key| container.get(key).is_some())
        {
            findings.add("an init container can only have probes with `restartPolicy: Always`");
        }
    }
    check_selector(manifest, findings);
    check_host(spec, findings);
}

fn text<'a>(value: &'a Value, key: &str) -> Option<&'a str> {
    value.get(key)?.as_str()
}

fn check_restart_policy(manifest: &Manifest, spec: &Value, findings: &mut Findings) {
    let policy = text(spec, "restartPolicy").unwrap_or("Always");
    let fits = match manifest.kind.as_str() {
        "Job" | "CronJob" => matches!(policy, "Never" | "OnFailure"),
        "Pod" => true,
        _ => policy == "Always",
    };
    if !fits {
        findings.add(format!("its pods cannot have the restart policy `{policy}`"));
    }
}

/// The names of the volumes a container may mount.
fn volumes(manifest: &Manifest, spec: &Value, findings: &mut Findings) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for volume in items(spec.get("volumes")) {
        let name = text(volume, "name").unwrap_or_default();
        if !names::is_domain_label(name) {
            findings.add(format!("`{name}` is not a valid volume name"));
        }
        if !found.insert(name.to_owned()) {
            findings.add(format!("two volumes are named `{name}`"));
        }
        let n_sources = super::object(Some(volume)).filter(|(key, _)| *key != "name").count();
        if n_sources != 1 {
            findings.add(format!("the volume `{name}` has {n_sources} sources instead of one"));
        }
        for key in ["configMap", "secret"] {
            let source = volume.get(key);
            for item in items(source.and_then(|source| source.get("items"))) {
                let path = text(item, "path").unwrap_or_default();
                if path.is_empty() || is_unsafe_path(path) {
                    findings.add(format!("`{path}` is not a relative path"));
                }
            }
        }
    }
    for claim in items(manifest.at("/spec/volumeClaimTemplates")) {
        let name = claim.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
        found.insert(name.to_owned());
    }
    found
}

fn is_unsafe_path(path: &str) -> bool {
    path.starts_with('/') || path.split('/').any(|segment| segment == "..")
}

fn check_image(container: &Value, findings: &mut Findings) {
    let image = text(container, "image").unwrap_or_default();
    if image.is_empty() || image.trim() != image {
        findings.add(format!("`{image}` is not a valid image"));
    }
    let policy = text(container, "imagePullPolicy");
    if policy.is_some_and(|policy| !matches!(policy, "Always" | "IfNotPresent" | "Never")) {
        findings.add("the pull policy must be `Always`, `IfNotPresent` or `Never`");
    }
}

fn check_ports(container: &Value, findings: &mut Findings) {
    let (mut seen, mut named) = (BTreeSet::new(), BTreeSet::new());
    for port in items(container.get("ports")) {
        let number = |key: &str| port.get(key).and_then(Value::as_u64);
        let protocol = text(port, "protocol").unwrap_or("TCP");
        let key = (number("containerPort"), number("hostPort"), protocol.to_owned());
        if !key.0.is_some_and(|number| (1..=65535).contains(&number)) {
            findings.add("a port is not between 1 and 65535");
        }
        if !seen.insert(key) {
            findings.add("a container lists a port twice");
        }
        let Some(name) = text(port, "name") else { continue };
        let is_name = names::port(name).as_deref() == Some(name);
        if !is_name {
            findings.add(format!(
                "`{name}` is not a valid port name: use at most 15 characters and a letter"
            ));
        }
        if !named.insert(name) {
            findings.add(format!("a container has two ports named `{name}`"));
        }
    }
}

fn check_env(container: &Value, findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    for variable in items(container.get("env")) {
        let name = text(variable, "name").unwrap_or_default();
        let is_name = name.bytes().all(|byte| (0x20..0x7f).contains(&byte) && byte != b'=');
        if name.is_empty() || !is_name {
            findings.add(format!("`{name}` is not a valid variable name"));
        }
        if !seen.insert(name) {
            findings.add(format!("the variable `{name}` is set twice"));
        }
        let value = variable.get("value");
        if value.is_some_and(|value| !value.is_string()) {
            findings.add(format!("the value of `{name}` is not a string: quote it"));
        }
        if value.is_some() && variable.get("valueFrom").is_some() {
            findings.add(format!("`{name}` has both `value` and `valueFrom`"));
        }
        // The kubelet only replaces variables that are set before.
        let text = value.and_then(Value::as_str).unwrap_or_default();
        for wanted in references(text) {
            if !seen.contains(wanted.as_str()) {
                findings.add(format!("`{name}` uses `$({wanted})`, which is not set before it"));
            }
        }
    }
}

/// Names in `$(NAME)`; a doubled dollar is one dollar.
fn references(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        let after = &rest[at + 1..];
        if let Some(inner) = after.strip_prefix('(') {
            let Some((name, tail)) = inner.split_once(')') else { break };
            found.push(name.to_owned());
            rest = tail;
        } else {
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    found
}

fn check_mounts(container: &Value, volumes: &BTreeSet<String>, findings: &mut Findings) {
    let mut seen = BTreeMap::new();
    for mount in items(container.get("volumeMounts")) {
        let name = text(mount, "name").unwrap_or_default();
        let path = text(mount, "mountPath").unwrap_or_default();
        if !volumes.contains(name) {
            findings.add(format!("there is no volume `{name}`"));
        }
        if path.is_empty() || path.contains(':') {
            findings.add(format!("`{path}` is not a valid mount path"));
        }
        if let Some(other) = seen.insert(path.trim_end_matches('/'), name) {
            findings.add(format!("`{other}` and `{name}` are both mounted at `{path}`"));
        }
        let below = text(mount, "subPath").unwrap_or_default();
        if is_unsafe_path(below) {
            findings.add(format!("`{below}` is not a relative path"));
        }
    }
}

fn check_privileges(container: &Value, findings: &mut Findings) {
    let Some(context) = container.get("securityContext") else { return };
    let is = |key: &str, value: bool| context.get(key).and_then(Value::as_bool) == Some(value);
    let adds_admin = items(context.pointer("/capabilities/add"))
        .any(|name| matches!(name.as_str(), Some("SYS_ADMIN" | "CAP_SYS_ADMIN")));
    if is("allowPrivilegeEscalation", false) && (is("privileged", true) || adds_admin) {
        findings.add("`allowPrivilegeEscalation: false` contradicts `privileged` or `SYS_ADMIN`");
    }
    if is("runAsNonRoot", true) && context.get("runAsUser").and_then(Value::as_u64) == Some(0) {
        findings.add("`runAsNonRoot` contradicts `runAsUser: 0`");
    }
    let names = items(context.pointer("/capabilities/add"));
    for name in names.chain(items(context.pointer("/capabilities/drop"))).filter_map(Value::as_str)
    {
        if name.starts_with("CAP_") {
            findings.add(format!("`{name}`: write capabilities without `CAP_`"));
        }
    }
}

fn check_probe(probe: Option<&Value>, key: &str, findings: &mut Findings) {
    let Some(probe) = probe else { return };
    let handlers = ["exec", "httpGet", "tcpSocket", "grpc"]
        .iter()
        .filter(|handler| probe.get(handler).is_some());
    if handlers.count() != 1 {
        findings
            .add(format!("a {key} needs exactly one of `exec`, `httpGet`, `tcpSocket` and `grpc`"));
    }
    for number in ["periodSeconds", "timeoutSeconds", "failureThreshold"] {
        if probe.get(number).and_then(Value::as_u64) == Some(0) {
            findings.add(format!("`{number}` of a {key} must be at least 1"));
        }
    }
    let successes = probe.get("successThreshold").and_then(Value::as_u64).unwrap_or(1);
    if successes != 1 && key != "readinessProbe" {
        findings.add(format!("`successThreshold` of a {key} must be 1"));
    }
    if probe.pointer("/exec/command").is_some_and(|command| items(Some(command)).next().is_none()) {
        findings.add(format!("a {key} has an empty command"));
    }
}

/// Checks that a workload selects its own pods.
fn check_selector(manifest: &Manifest, findings: &mut Findings) {
    if !matches!(manifest.kind.as_str(), "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet")
    {
        return;
    }
    let wanted = manifest.at("/spec/selector/matchLabels");
    let labels = manifest.at("/spec/template/metadata/labels");
    let mut pairs = super::object(wanted).peekable();
    if pairs.peek().is_none() && manifest.at("/spec/selector/matchExpressions").is_none() {
        findings.add("it has no selector");
    }
    for (key, value) in pairs {
        if labels.and_then(|labels| labels.get(key)) != Some(value) {
            findings.add(format!("its pods lack the label `{key}` of its selector"));
        }
    }
}

fn check_host(spec: &Value, findings: &mut Findings) {
    let is = |key: &str| spec.get(key).and_then(Value::as_bool) == Some(true);
    if is("hostPID") && is("shareProcessNamespace") {
        findings.add("`hostPID` and `shareProcessNamespace` are mutually exclusive");
    }
    if let Some(name) = text(spec, "hostname")
        && !names::is_domain_label(name)
    {
        findings.add(format!("`{name}` is not a valid host name of a pod"));
    }
    for sysctl in items(spec.pointer("/securityContext/sysctls")) {
        let name = text(sysctl, "name").unwrap_or_default();
        if is("hostNetwork") && name.starts_with("net.") {
            findings.add(format!("`{name}` cannot be set with `hostNetwork`"));
        }
    }
    for alias in items(spec.get("hostAliases")) {
        let ip = text(alias, "ip").unwrap_or_default();
        if ip.parse::<std::net::IpAddr>().is_err() {
            findings.add(format!("`{ip}` is not an IP address"));
        }
        for name in items(alias.get("hostnames")).filter_map(Value::as_str) {
            if !names::is_domain(name) {
                findings.add(format!("`{name}` is not a valid host name"));
            }
        }
    }
    if text(spec, "dnsPolicy") == Some("None") && spec.pointer("/dnsConfig/nameservers").is_none() {
        findings.add("`dnsPolicy: None` needs name servers");
    }
}
