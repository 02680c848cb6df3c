//! Waits for the dependencies of a service before `muster run` starts it. Otherwise, the run would wait in the cluster
//! even after a dependency failed, and start unexpectedly once that is fixed.

use std::collections::BTreeMap;
use std::time::Instant;

use super::failure_logs::{failed_replicas, with_logs};
use super::failures::{failure_of, stall_error};
use super::follow::STALL_TIMEOUT;
use crate::Context;
use crate::errors::CliError;
use crate::ui::progress_bars::Bars;
use muster_api::{AppDetail, AppProgress, ReplicaView};
use muster_model::{Condition, Dependency, Phase, Revision, ServiceName};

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
    let is_awaited = |name: &ServiceName| name != service && file.deployments.contains_key(name);
    let all = file.deployments.get(service).into_iter().flat_map(|it| &it.depends_on);
    let awaited: BTreeMap<_, _> =
        all.filter(|(name, it)| it.required && is_awaited(name)).collect();
    if awaited.is_empty() {
        return Ok(());
    }
    let (client, began) = (context.client(), Instant::now());
    let mut updates = AppProgress::new(&client, &file.app);
    let mut progress = Bars::new(&context.printer);
    let (detail, error) = loop {
        let mut detail = updates.next().await?;
        detail.replicas.retain(|it| it.current && is_awaited(&it.replica.service));
        detail.services.retain(|it| is_awaited(&it.service));
        if awaited.iter().all(|(name, dependency)| holds(&detail, name, dependency)) {
            break (None, None);
        }
        progress.update(&detail);
        let has_failed = detail.failed && failed_replicas(&detail).next().is_some();
        let error = match has_failed {
            true => Some(failure_of(failed_replicas(&detail), &file.app)),
            false => stall_error(&detail).filter(|_| began.elapsed() >= STALL_TIMEOUT),
        };
        if error.is_some() {
            break (Some(detail), error);
        }
    };
    progress.finish(detail.as_ref());
    match detail.zip(error) {
        Some((detail, error)) => Err(with_logs(error, &client, &detail).await),
        None => Ok(()),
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
