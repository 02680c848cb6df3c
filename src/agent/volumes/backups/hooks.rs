//! Runs the commands of services before and after a backup.

use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::containers::executor::failure_reason;
use crate::monitoring::logs::mask_output;
use muster_docker::Exec;
use muster_logic::volumes::backups::{Caller, Group};
use muster_model::{ContainerState, Generation, Hook, ReplicaId};

/// Timeout of a command before or after a backup. The dump of a large database takes hours.
const HOOK_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// Maximum time until a service runs, so that its commands can run in the container.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum time to wait for a program that writes to a volume and runs to its end.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(3600);
/// Polling interval for both waits.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Waits for a program that writes to the volumes, and runs the commands before the backup.
    pub(super) async fn begin(&self, group: &Group) -> Result<(), String> {
        if let Some(program) = &group.busy {
            let message = format!("waiting for `{}` to finish", program.service);
            self.report_backup_progress(Some(message)).await;
            self.await_exit(program).await?;
        }
        self.run_hooks(&group.callers, |caller| &caller.before, "before").await
    }

    /// Runs commands of all services in their containers.
    pub(super) async fn run_hooks(
        &self,
        callers: &[Caller],
        hooks: impl Fn(&Caller) -> &Vec<Hook>,
        name: &str,
    ) -> Result<(), String> {
        for caller in callers.iter().filter(|caller| !hooks(caller).is_empty()) {
            let service = &caller.replica.service;
            let activity = format!("running the `{name}` commands of service `{service}`");
            self.report_backup_progress(Some(activity)).await;
            let container = self.container_of(&caller.replica, caller.generation).await?;
            for hook in hooks(caller) {
                let exec = Exec { hook: hook.clone(), limit: HOOK_TIMEOUT };
                let result = self.engine.exec(&container, &exec).await;
                if let Some(reason) = failure_reason(result) {
                    let reason = mask_output(&self.core, &container, reason).await;
                    return Err(format!("the `{name}` command of service `{service}` {reason}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the container of a replica once it runs.
    async fn container_of(
        &self,
        replica: &ReplicaId,
        generation: Generation,
    ) -> Result<String, String> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let all = self.engine.containers().await.map_err(|error| error.sentence())?;
            let mut own = all.into_iter().filter(|container| {
                container.replica == *replica
                    && container.generation == generation
                    && container.step.is_none()
            });
            if let Some(found) = own.find(|container| container.state == ContainerState::Running) {
                return Ok(found.id);
            }
            if Instant::now() > deadline {
                let service = &replica.service;
                return Err(format!(
                    "service `{service}` is not running, so its commands cannot run"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn await_exit(&self, program: &ReplicaId) -> Result<(), String> {
        let deadline = Instant::now() + COMPLETION_TIMEOUT;
        loop {
            let all = self.engine.containers().await.map_err(|error| error.sentence())?;
            let runs = all.iter().any(|container| {
                container.replica == *program && container.state == ContainerState::Running
            });
            if !runs {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("`{}` has been writing to it for too long", program.service));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
