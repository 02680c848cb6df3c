//! Properties of a service that several modules need.

use muster_compose::project::Service;
use serde_json::Value;

/// Returns the network mode if it is not a network of the cluster: `host` or `none`.
pub(super) fn local_network_mode(service: &Service) -> Option<String> {
    let mode = service.network_mode.as_deref();
    mode.filter(|mode| matches!(*mode, "host" | "none")).map(str::to_owned)
}

/// Returns true if the mode shares the network of another container.
pub(super) fn is_shared(mode: &str) -> bool {
    mode.starts_with("service:") || mode.starts_with("container:")
}

/// Returns true if the service runs to completion.
pub(super) fn is_job(service: &Service) -> bool {
    let mode = service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
    matches!(mode, Some("replicated-job" | "global-job"))
}

/// Returns the number of replicas. It has no effect in a global mode.
pub(super) fn replica_count(service: &Service) -> u32 {
    let deploy = service.deploy.as_ref();
    deploy.and_then(|deploy| deploy.replicas).or(service.scale).unwrap_or(1)
}

/// Returns true if the service has one replica on each host.
pub(super) fn is_global(service: &Service) -> bool {
    let mode = service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
    matches!(mode, Some("global" | "global-job"))
}

/// Returns a job as a service, whose keys it shares.
pub(super) fn as_service(job: &Value) -> Option<Service> {
    serde_json::from_value(job.clone()).ok()
}

/// Returns the hooks under a key of a service.
pub(super) fn items(service: &Service, key: &str) -> Vec<Value> {
    service.other.get(key).and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Returns the readable init containers of a service.
pub(super) fn steps_of(service: &Service) -> impl Iterator<Item = Service> {
    items(service, "pre_start").into_iter().filter_map(|item| serde_json::from_value(item).ok())
}
