//! `x-workload`: whether an export to Kubernetes runs a service to completion. Clusters ignore it.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::choice;
use muster_compose::project::Service;

/// Name of the key.
pub const KEY: &str = "x-workload";
pub(crate) static FORMAT: LazyLock<Format<bool>> = LazyLock::new(|| {
    choice("a workload", &[("job", true), ("service", false)])
        .describe("whether a service becomes a Job in an export to Kubernetes")
});

/// Returns whether the service is declared a job; `None` if the key is missing or invalid.
pub fn is_job(service: &Service) -> Option<bool> {
    FORMAT.parse(KEY, service.other.get(KEY)?).0
}
