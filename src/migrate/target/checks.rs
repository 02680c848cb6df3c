//! Decides whether a namespace can take a project, and which claims may be written. Pure.

use std::collections::BTreeMap;

use serde_json::Value;

use super::objects::{
    CLAIM, HELPER_LABEL, OWNER_ANNOTATION, annotation, claim_size, kind, label, mounted_claims,
    name, of_kind, pod_spec, quantity, replicas,
};
use crate::error::Problem;
use crate::program::{items, text};
use muster_kubernetes::{APPLIED_ANNOTATION, COPIED_ANNOTATION};

/// The oldest version that charts accept.
const MINOR_MIN: u32 = 29;
/// The levels of Pod Security, the strictest first.
const LEVELS: [&str; 3] = ["restricted", "baseline", "privileged"];

pub(crate) fn version(version: &str) -> Option<Problem> {
    let minor: u32 = version.strip_prefix("v1.")?.split('.').next()?.parse().ok()?;
    (minor < MINOR_MIN)
        .then(|| Problem::OldVersion { version: version.to_owned(), minor_min: MINOR_MIN })
}

/// Returns the class that an object gets. `kind` is `storage` or `ingress`.
pub(crate) fn class<'a>(
    kind: &str,
    wanted: Option<&str>,
    classes: &'a [Value],
) -> Result<&'a str, Problem> {
    let key = format!("{kind}class.kubernetes.io/is-default-class");
    let is_it = |class: &&Value| {
        wanted.map_or(annotation(class, &key) == Some("true"), |wanted| name(class) == wanted)
    };
    classes.iter().find(is_it).map(name).ok_or_else(|| {
        let names: Vec<String> = classes.iter().map(|class| format!("`{}`", name(class))).collect();
        let (kind, known) =
            (kind.to_owned(), if names.is_empty() { "none".to_owned() } else { names.join(", ") });
        match wanted {
            Some(name) => Problem::NoClass { kind, name: name.to_owned(), known },
            None => Problem::NoDefaultClass { kind, known },
        }
    })
}

/// The pods that receive data run as root, to set the owners of files.
pub(crate) fn pod_security(namespace: &Value, level: &str, has_data: bool) -> Option<Problem> {
    let rank = |level: &str| LEVELS.iter().position(|one| *one == level);
    let enforced = text(&namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"]);
    let needed = rank(level).unwrap_or_default().max(has_data.into());
    (rank(enforced)? < needed).then(|| Problem::PodSecurity {
        enforced: enforced.to_owned(),
        needed: LEVELS[needed].to_owned(),
    })
}

/// Checks an existing object with the name or the labels of an exported one. A rollback deletes all workloads, so
/// somebody else has applied any that exists.
pub(crate) fn existing(object: &Value, instance: &str, is_helm: bool) -> Option<Problem> {
    // Helm would refuse to take over the object, but only after the source has stopped.
    let is_own = label(object, "instance") == instance
        && !(is_helm && label(object, "managed-by") == "muster");
    let is_allowed = match kind(object) {
        "Namespace" => true,
        CLAIM => ["", instance].contains(&label(object, "instance")),
        _ => pod_spec(object).is_none() && is_own,
    };
    (!is_allowed).then(|| Problem::Exists { object: format!("{}/{}", kind(object), name(object)) })
}

/// The right to write to an existing claim.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// This migration has filled it.
    Own,
    IfEmpty,
}

/// `id` is that of the migration, and `objects` has the pods of the namespace.
pub(crate) fn claim(
    claim: &Value,
    objects: &[Value],
    id: &str,
    kubectl: &str,
) -> Result<Access, Problem> {
    if annotation(claim, COPIED_ANNOTATION).is_some() {
        return Err(Problem::ClaimLive {
            claim: name(claim).to_owned(),
            kubectl: kubectl.to_owned(),
        });
    }
    let mut others =
        of_kind(objects, "Pod").filter(|pod| pod["metadata"]["labels"][HELPER_LABEL].is_null());
    if let Some(pod) = others.find(|pod| mounted_claims(&pod["spec"]).any(|one| one == name(claim)))
    {
        return Err(Problem::ClaimInUse {
            claim: name(claim).to_owned(),
            pod: name(pod).to_owned(),
        });
    }
    let is_own = annotation(claim, OWNER_ANNOTATION) == Some(id)
        && annotation(claim, APPLIED_ANNOTATION).is_none();
    Ok(if is_own { Access::Own } else { Access::IfEmpty })
}

pub(crate) fn size(claim: &Value, bytes: u64) -> Option<Problem> {
    let size = claim.pointer("/status/capacity/storage").unwrap_or(claim_size(claim));
    (bytes as f64 > quantity(size)).then(|| Problem::TooLarge {
        claim: name(claim).to_owned(),
        needed_mib: bytes.div_ceil(1 << 20),
        size: text(size).to_owned(),
    })
}

/// Checks that new objects fit into the quotas together. A dry run only checks each of them alone.
pub(crate) fn quotas(quotas: &[Value], new: &[Value]) -> Vec<Problem> {
    let mut needs = BTreeMap::<String, f64>::new();
    for (resource, amount) in new.iter().flat_map(usage) {
        *needs.entry(resource).or_default() += amount;
    }
    let mut problems = Vec::new();
    for quota in quotas
        .iter()
        .filter(|one| one["spec"]["scopes"].is_null() && one["spec"]["scopeSelector"].is_null())
    {
        for (resource, hard) in quota["spec"]["hard"].as_object().into_iter().flatten() {
            let needed =
                needs.get(resource.trim_start_matches("count/").trim_start_matches("requests."));
            let left = (quantity(hard) - quantity(&quota["status"]["used"][resource])).max(0.0);
            let show =
                |amount: f64| match resource.ends_with("memory") || resource.ends_with("storage") {
                    true => format!("{:.0} MiB", amount / f64::from(1 << 20)),
                    false => ((amount * 1000.0).round() / 1000.0).to_string(),
                };
            // Sums of thousandths are inexact.
            if let Some(needed) = needed.filter(|needed| **needed > left + 1e-6) {
                problems.push(Problem::Quota {
                    quota: name(quota).to_owned(),
                    resource: resource.clone(),
                    needed: show(*needed),
                    left: show(left),
                });
            }
        }
    }
    problems
}

/// Returns what an object uses permanently, by the names in quotas without `count/` and `requests.`.
fn usage(object: &Value) -> Vec<(String, f64)> {
    let group = text(&object["apiVersion"]).split_once('/').map(|(group, _)| format!(".{group}"));
    let mut all =
        vec![(format!("{}s{}", kind(object).to_lowercase(), group.unwrap_or_default()), 1.0)];
    if kind(object) == CLAIM {
        let (class, size) =
            (text(&object["spec"]["storageClassName"]), quantity(claim_size(object)));
        all.push(("storage".to_owned(), size));
        all.push((format!("{class}.storageclass.storage.k8s.io/requests.storage"), size));
    }
    if let Some(spec) = pod_spec(object).filter(|_| !kind(object).ends_with("Job")) {
        let n_pods = replicas(object) as f64;
        all.push(("pods".to_owned(), n_pods));
        for container in items(&spec["containers"]) {
            for (part, prefix) in [("requests", ""), ("limits", "limits.")] {
                let amounts = container["resources"][part].as_object().into_iter().flatten();
                all.extend(
                    amounts
                        .map(|(key, amount)| (format!("{prefix}{key}"), n_pods * quantity(amount))),
                );
            }
        }
    }
    all
}
