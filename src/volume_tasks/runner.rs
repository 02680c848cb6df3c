//! Runs a task in an agent. The calls that it makes check and audit themselves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::api::Api;
use crate::backups;
use crate::moves::VolumeMove;
use crate::tasks::{Reporter, Tasks};
use muster_api::client::ClientError;
use muster_api::{
    Advice, ApiError, AppDetail, BackUp, Backend, MovePreview, MoveScope, MoveVolume, Principal,
    RestoreVolumes, StartVolumeTask, VolumeTask, VolumeTaskState, VolumesRestored,
};
use muster_model::AppName;

/// Maximum wait for the hosts to complete a move, as in `muster volume mv`.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Notes for the user, or why a task failed.
type Outcome = Result<Vec<String>, ApiError>;

/// Returns what a move would do.
pub async fn preview_move(api: Api<'_>, request: &MoveVolume) -> Result<MovePreview, ApiError> {
    let mut moving = VolumeMove::find(api, &request.volume, &request.host).await.map_err(local)?;
    let (_, mut plan) = moving.order().await.map_err(local)?;
    plan.notes.extend(moving.warnings().into_iter().map(|message| Advice { message, hint: None }));
    Ok(MovePreview { scope: moving.scope(), plan })
}

/// Adds a task on behalf of an operator. Returns the task, and its work for the caller to spawn.
pub fn start(
    tasks: &Tasks,
    backend: Box<dyn Backend>,
    principal: Principal,
    request: StartVolumeTask,
) -> Result<(VolumeTask, impl Future<Output = ()> + Send + use<>), ApiError> {
    let (title, apps) = describe(&request)?;
    let (task, reporter) = tasks.add(title, apps)?;
    Ok((task, Runner { backend, principal, reporter }.run(request)))
}

/// Returns the title of a task, and the apps whose data it changes.
fn describe(request: &StartVolumeTask) -> Result<(String, BTreeSet<AppName>), ApiError> {
    Ok(match request {
        StartVolumeTask::BackUp { request } => {
            let apps = quoted(request.apps.iter().map(AppName::as_str), "all apps");
            (format!("backup of {apps}"), BTreeSet::new())
        }
        StartVolumeTask::Restore { request, .. } if request.dry_run => {
            return Err(ApiError::user("a task cannot be a dry run")
                .hint("request the plan from `/v1/volumes/backups/restore`"));
        }
        StartVolumeTask::Restore { request: RestoreVolumes { app, volume, .. }, .. } => {
            (format!("restore of `{}`", volume.as_ref().unwrap_or(app)), [AppName::new(app)].into())
        }
        StartVolumeTask::Move { request: MoveVolume { volume, host }, expected } => {
            (format!("move of `{volume}` to `{host}`"), expected.apps.clone())
        }
    })
}

struct Runner {
    backend: Box<dyn Backend>,
    principal: Principal,
    reporter: Reporter,
}

impl Runner {
    async fn run(self, request: StartVolumeTask) {
        let outcome = match request {
            StartVolumeTask::BackUp { request } => self.back_up(request).await,
            StartVolumeTask::Restore { request, expected } => self.restore(request, expected).await,
            StartVolumeTask::Move { request, expected } => {
                self.move_volume(request, expected).await
            }
        };
        self.reporter.set(match outcome {
            Ok(notes) => VolumeTaskState::Done { notes },
            Err(error) => VolumeTaskState::Failed { error },
        });
    }

    async fn back_up(&self, request: BackUp) -> Outcome {
        let done = self.backend.back_up(&self.principal, request).await?;
        fail_if_any(backups::backup_failures(&done))?;
        let saved = match done.hosts.iter().map(|host| host.volumes.len()).sum() {
            0_usize => "there are no volumes to back up".to_owned(),
            1 => "backed up 1 volume".to_owned(),
            n => format!("backed up {n} volumes"),
        };
        let left_out = backups::left_out(&done).into_iter().map(|one| format!("skipped {one}"));
        Ok([saved].into_iter().chain(backups::saved_definitions(&done)).chain(left_out).collect())
    }

    async fn restore(&self, request: RestoreVolumes, expected: VolumesRestored) -> Outcome {
        let request = backups::confirmed(request, &expected);
        let preview = RestoreVolumes { dry_run: true, ..request.clone() };
        let plan = self.backend.restore_volumes(&self.principal, preview).await?;
        if let Some(first) = plan.problems.first() {
            let all: Vec<&str> = plan.problems.iter().map(|one| one.message.as_str()).collect();
            return Err(ApiError::user(all.join("; ")).hint_if(first.hint.clone()));
        }
        if !backups::is_same_plan(&plan, &expected) {
            return Err(outdated_plan());
        }
        let restored = self.backend.restore_volumes(&self.principal, request).await?;
        fail_if_any(backups::restore_failures(&restored))
            .map_err(|error| error.hint(backups::RESTORE_HINT))?;
        let names = quoted(restored.volumes.iter().map(|one| one.volume.as_str()), "nothing");
        Ok(vec![format!("restored {names}"), "check that the app works with this data".to_owned()])
    }

    async fn move_volume(&self, request: MoveVolume, expected: MoveScope) -> Outcome {
        let Self { backend, principal, reporter } = self;
        let api = Api::Backend(&**backend, principal);
        let mut moving =
            VolumeMove::find(api, &request.volume, &request.host).await.map_err(local)?;
        if moving.scope() != expected {
            return Err(outdated_plan());
        }
        reporter.step(moving.describe_copy(), true)?;
        let copy = moving.copy(!expected.replaces.is_empty(), |_, _| {});
        reporter.cancelled.run_until_cancelled(copy).await.transpose().map_err(local)?;
        let to = moving.to.name.clone();
        reporter.step(format!("moving the services and the last changes to `{to}`"), false)?;
        let (order, plan) = moving.order().await.map_err(local)?;
        if let Some(refusal) = plan.refusals.into_iter().next() {
            return Err(ApiError::user(refusal.message).hint_if(refusal.hint));
        }
        let sequence = backend.submit(principal, order).await?.sequence;
        let (app, deadline) = (&plan.app, Instant::now() + MOVE_TIMEOUT);
        self.await_rollout(app, sequence, deadline).await?;
        moving.await_arrival(deadline).await.map_err(local)?;
        // A failure from before the move ends the first wait early.
        if !self.await_rollout(app, sequence, deadline).await? {
            let message = format!("the data is on host `{to}`, but app `{app}` is not ready");
            return Err(ApiError::cluster(message).hint("check its replicas and their logs"));
        }
        let old_copy = moving.old_copy().await.map_err(local)?;
        Ok(old_copy.into_iter().chain(moving.warnings()).collect())
    }

    /// Returns true once a revision has settled, and false if it fails or the time is over.
    async fn await_rollout(
        &self,
        app: &AppName,
        sequence: u64,
        deadline: Instant,
    ) -> Result<bool, ApiError> {
        loop {
            let AppDetail { summary, settled, failed, .. } = self.backend.app(app).await?;
            if summary.sequence >= sequence && (settled || failed) {
                return Ok(!failed);
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn outdated_plan() -> ApiError {
    ApiError::user("the plan is out of date, so nothing was changed")
        .hint("start again, and review the new plan")
}

fn fail_if_any(failures: impl Iterator<Item = String>) -> Result<(), ApiError> {
    let all: Vec<String> = failures.collect();
    if all.is_empty() { Ok(()) } else { Err(ApiError::cluster(all.join("; "))) }
}

fn quoted<'n>(names: impl Iterator<Item = &'n str>, if_none: &str) -> String {
    let all: Vec<&str> = names.collect();
    if all.is_empty() { if_none.to_owned() } else { format!("`{}`", all.join("`, `")) }
}

/// Converts the error of a call inside the agent, which has no connection that could fail.
fn local(error: ClientError) -> ApiError {
    match error {
        ClientError::Refused(error) => error,
        other => ApiError::cluster(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::FakeBackend;
    use muster_api::{SavedVolume, SetBackups, VolumeBackups};
    use muster_model::SealedRevision;
    use muster_model::testing::{deployment, revision};

    /// Returns an agent with a repository that runs an app.
    fn agent() -> (FakeBackend, RestoreVolumes) {
        let agent = FakeBackend::new();
        let revision = SealedRevision::new(revision(1, &[("db", deployment("db", 1))]));
        let request = RestoreVolumes { app: revision.app.to_string(), ..RestoreVolumes::default() };
        agent.state().backups = Some(SetBackups::default());
        agent.state().apps.insert(revision.app.clone(), (revision, 0));
        (agent, request)
    }

    /// Runs a task, and returns why it failed.
    async fn failure(agent: FakeBackend, request: StartVolumeTask) -> Option<String> {
        let tasks = Tasks::default();
        start(&tasks, Box::new(agent), Principal::Local, request).unwrap().1.await;
        match tasks.list().remove(0).state {
            VolumeTaskState::Failed { error } => Some(error.message),
            _ => None,
        }
    }

    async fn plan(agent: &FakeBackend, request: &RestoreVolumes) -> VolumesRestored {
        let preview = RestoreVolumes { dry_run: true, ..request.clone() };
        agent.restore_volumes(&Principal::Local, preview).await.unwrap()
    }

    #[tokio::test]
    async fn restore_with_problems_is_refused_with_all_of_them() {
        let (agent, request) = agent();
        let expected = plan(&agent, &request).await;
        agent.state().recovery.doubt = Some("it started over".to_owned());
        agent.state().recovery.lacks_backup = true;
        let message = failure(agent, StartVolumeTask::Restore { request, expected }).await.unwrap();
        assert!(message.contains("is doubtful; volume `shop_cache` has no backup"), "{message}");
    }

    #[tokio::test]
    async fn plan_is_outdated_by_another_snapshot_but_not_by_its_details() {
        for (id, is_outdated) in [("bbbb2222", false), ("aaaa1111", true)] {
            let (agent, request) = agent();
            let mut expected = plan(&agent, &request).await;
            expected.volumes[0].earlier.clear();
            id.clone_into(&mut expected.volumes[0].snapshot.id);
            let message = failure(agent, StartVolumeTask::Restore { request, expected }).await;
            assert_eq!(message, is_outdated.then(|| outdated_plan().message));
        }
    }

    #[tokio::test]
    async fn settings_that_are_not_saved_fail_the_backup() {
        let (agent, _) = agent();
        let (volume, reason) = ("muster.backup/settings".to_owned(), Some("locked".to_owned()));
        let settings = SavedVolume { volume, failure: reason, ..SavedVolume::default() };
        agent.state().recovery.definitions.push(settings);
        let request = BackUp { apps: ["shop".into()].into() };
        let message = failure(agent, StartVolumeTask::BackUp { request }).await.unwrap();
        assert_eq!(message, "cannot back up the cluster's settings on host `alpha`: locked");
    }
}
