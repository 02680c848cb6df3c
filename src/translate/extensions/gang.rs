//! `x-gang`: replicas that run together or not at all. An extension key of muster.

use std::sync::LazyLock;

use super::format::{Format, fields};
use super::scalars::{duration, port};
use crate::pods;
use crate::scope::Scope;
use muster_model::Gang;

pub(crate) const KEY: &str = "x-gang";
const REMEDY: &str = "use something like `x-gang: {timeout: 10m, port: 29500}`, or `x-gang: true`";
pub(crate) static FORMAT: LazyLock<Format<Settings>> = LazyLock::new(|| {
    Settings::format(REMEDY).strict().switchable().describe("start all replicas of a job, or none")
});

fields! {
    pub(crate) struct Settings {
        /// give up if there is no room for all replicas within this time
        timeout: Option<u64> = duration(1..=u64::MAX, "a positive duration").optional().by_default("none"),
        /// value of `MASTER_PORT`
        port: u16 = port().or(Gang::PORT),
    }
}

/// Returns the gang of a service, if it has one.
pub(crate) fn convert(scope: &mut Scope<'_>) -> Option<Gang> {
    let Settings { timeout, port } = FORMAT.of_service(KEY, scope)?;
    let mode = scope.service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
    if mode != Some("replicated-job") {
        let reason = "only the replicas of a replicated job can be a gang";
        scope.refused(KEY, reason, "add `deploy: {mode: replicated-job, replicas: N}`");
        return None;
    }
    if pods::shares_network(scope.project, scope.key) {
        let reason = "services that share a network cannot be a gang";
        scope.refused(KEY, reason, "use service names instead of a shared network");
        return None;
    }
    Some(Gang { timeout_ms: timeout, port })
}
