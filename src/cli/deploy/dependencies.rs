//! Waits for the dependencies of a service before `muster run` starts it. Otherwise, the run would wait in the cluster
//! even after a dependency failed, and start unexpectedly once that is fixed.

use std::collections::BTreeMap;

use super::failure_logs::failed_replicas;
use super::failures::failure_of;
use super::follow::{Until, follow_current};
use crate::Context;
use crate::errors::CliError;
use muster_api::{AppDetail, ReplicaView};
use muster_model::{Condition, Dependency, Phase, Revision, ServiceName};

/// The dependencies of a service.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Dependencies {
    /// Required direct dependencies.
    direct: BTreeMap<ServiceName, Dependency>,
    /// Direct and transitive dependencies.
    all: Vec<ServiceName>,
}

/// Returns once the conditions of `service` hold. `file` has only that service and the dependencies to wait for.
///
/// # Errors
///
/// If one of them fails, or finds no host.
pub(super) async fn await_all(
    file: &Revision,
    service: &ServiceName,
    context: &Context,
) -> Result<(), CliError> {
    let all: Vec<_> = file.deployments.keys().filter(|name| *name != service).cloned().collect();
    let own = file.deployments.get(service).map(|it| it.depends_on.clone());
    let mut direct = own.unwrap_or_default();
    direct.retain(|name, it| it.required && all.contains(name));
    if direct.is_empty() {
        return Ok(());
    }
    follow_current(context, &file.app, Until::Met(&Dependencies { direct, all }), None).await
}

impl Dependencies {
    /// Filters `detail` down to these dependencies.
    pub(super) fn narrow(&self, detail: &mut AppDetail) {
        detail.replicas.retain(|it| it.current && self.all.contains(&it.replica.service));
        detail.services.retain(|it| self.all.contains(&it.service));
    }

    /// Returns the result if waiting is over. `detail` has been [narrowed](Self::narrow).
    pub(super) fn result(&self, detail: &AppDetail) -> Option<Result<(), CliError>> {
        if self.direct.iter().all(|(name, dependency)| holds(detail, name, dependency)) {
            return Some(Ok(()));
        }
        let has_failed = detail.failed && failed_replicas(detail).next().is_some();
        has_failed.then(|| Err(failure_of(failed_replicas(detail), &detail.summary.app)))
    }
}

fn holds(detail: &AppDetail, name: &ServiceName, dependency: &Dependency) -> bool {
    let replicas = || detail.replicas.iter().filter(|it| it.replica.service == *name);
    let has_completed = |replica: &ReplicaView| replica.phase == Some(Phase::Completed);
    let is_unwanted = detail.services.iter().any(|it| it.service == *name && it.wanted == 0);
    is_unwanted
        || match dependency.condition {
            Condition::Started => {
                replicas().any(|it| it.phase == Some(Phase::Running) || has_completed(it))
            }
            Condition::Healthy => replicas().any(|it| it.ready),
            Condition::CompletedSuccessfully => {
                replicas().next().is_some() && replicas().all(has_completed)
            }
        }
}
