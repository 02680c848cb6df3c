//! Asks the API server whether it would accept a project, so that missing permissions, policies and quotas show before
//! the source stops. Changes nothing.

use serde_json::Value;

use super::checks;
use super::kubectl::{Kubectl, list};
use super::objects::{CLAIM, kind, name, pod_spec, sample_pod};
use crate::error::{Error, Result};

/// Returns the objects that exist in the cluster.
pub(crate) async fn existing(kubectl: &Kubectl, objects: &[Value]) -> Result<Vec<Value>> {
    kubectl
        .objects(
            &["get", "--ignore-not-found", "-f", "-"],
            &list(objects),
            "read the objects of the namespace",
        )
        .await
}

/// Checks objects in a namespace that exists. `is_applied` tells whether a claim is part of the export.
pub(crate) async fn check(
    kubectl: &Kubectl,
    objects: &[Value],
    is_applied: impl Fn(&str) -> bool,
) -> Result<()> {
    let existing = existing(kubectl, objects).await?;
    let is_new = |object: &Value| {
        !existing.iter().any(|old| (kind(old), name(old)) == (kind(object), name(object)))
    };
    let sent =
        objects.iter().filter(|one| kind(one) != CLAIM || is_new(one) || is_applied(name(one)));
    let apply = ["apply", "--server-side", "--force-conflicts", "--dry-run=server"];
    let mut admitted = kubectl.submit(&apply, &sent.cloned().collect::<Vec<_>>()).await?;
    let pods: Vec<Value> = admitted.iter().filter_map(sample_pod).collect();
    let pods = kubectl.submit(&["create", "--dry-run=server"], &pods).await?;
    // The pods have the defaults of LimitRanges.
    for (workload, pod) in admitted.iter_mut().filter(|one| pod_spec(one).is_some()).zip(pods) {
        workload["spec"]["template"] = pod;
    }
    admitted.retain(is_new);
    let quotas = kubectl.get_if_allowed("resourcequota").await?.unwrap_or_default();
    Error::check(checks::quotas(&quotas, &admitted))
}
