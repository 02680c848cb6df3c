//! Fetches data that has failed over and prefers this host, with an ordinary move. [`failback`] decides.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    ApiError, ClusterEvent, ClusterEventKind, MovePreview, MoveVolume, Principal, StartVolumeTask,
    VolumeTaskState, Volumes,
};
use muster_logic::core::Core;
use muster_logic::volumes::failback::{self, Failback, Schedule, Setback, Setbacks};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a failure could not be stored, which takes the place of its backoff.
const ERROR_DELAY: Duration = Duration::from_secs(60);

/// Runs until the agent stops, or this host is removed from the cluster.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let mut task =
        Task { agent: &agent, cluster: &cluster, schedule: Schedule::default(), running: None };
    let mut is_needed = false;
    while !*cluster.removed.borrow() {
        cluster.core.pause_or_poll(POLL_INTERVAL, is_needed).await;
        let look = |core: &Core| {
            let has_failover = core.state().plans().any(|plan| !plan.takeovers.is_empty());
            let is_expected = has_failover && failback::is_expected(&core.view());
            (is_expected, failback::setbacks(core.state(), core.me()))
        };
        let Ok((is_expected, stored)) = cluster.core.query(look).await else { return };
        is_needed = is_expected || !stored.is_empty() || task.running.is_some();
        if !is_needed {
            task.schedule = Schedule::default();
        } else if let Err(error) = task.round(&stored).await {
            tracing::warn!(%error, "cannot record the state of moves back to this host");
            task.schedule = Schedule::default();
            tokio::time::sleep(ERROR_DELAY).await;
        }
    }
}

struct Task<'a> {
    agent: &'a Agent,
    cluster: &'a Cluster,
    schedule: Schedule,
    /// The move in progress, and the id of its volume task. One at a time spares the disk of this host.
    running: Option<(Failback, u64)>,
}

impl Task<'_> {
    async fn round(&mut self, stored: &Setbacks) -> Result<(), ApiError> {
        let (cluster, now) = (self.cluster, self.cluster.core.now());
        let all = cluster.core.on_snapshot(move |core| failback::incoming(&core.view(), now.wall));
        let all = all.await?;
        let failure = match (self.schedule.due(&all, now.moment), self.running.take()) {
            (_, Some((one, id))) => self.follow(&all, one, id),
            (Some(one), None) => match self.start(one).await {
                Ok(()) => None,
                Err(error) => Some((one.clone(), one.failed(&describe(&error)))),
            },
            (None, None) => None,
        };
        let known = all.iter().filter_map(|one| Some((one.volume.clone(), one.setback()?)));
        let mut setbacks: Setbacks = known.collect();
        if let Some((one, setback)) = failure {
            let outcome = if setback.is_final() { "gave up moving" } else { "failed to move" };
            let (volume, reason) = (&one.volume, &setback.reason);
            self.report(
                &one,
                format!("{outcome} `{volume}` back to `{}`: {reason}", one.preferred),
            );
            self.schedule.restart(&one);
            setbacks.insert(one.volume, setback);
        }
        if setbacks != *stored {
            let (name, content) = (failback::setbacks_name(&cluster.host), &setbacks);
            let content = Some(content).filter(|all| !all.is_empty());
            cluster.write_stored(name, content, |_| true).await?;
        }
        Ok(())
    }

    async fn start(&mut self, one: &Failback) -> Result<(), ApiError> {
        let Failback { volume, preferred, .. } = one;
        let request = MoveVolume { volume: volume.clone(), host: self.cluster.host.to_string() };
        let preview = self.agent.preview_move(&Principal::Local, request.clone());
        let MovePreview { scope, plan } = preview.await?;
        // A copy that a move replaces expires, so only a user may decide to replace it.
        if let Some(name) = scope.replaces.first() {
            let hint = format!(
                "`muster volume mv --replace {volume} {preferred}` replaces it, and keeps it for 7 days"
            );
            return Err(
                ApiError::user(format!("that host has an outdated copy of `{name}`")).hint(hint)
            );
        }
        if let Some(refusal) = plan.refusals.into_iter().next() {
            return Err(ApiError::user(refusal.message).hint_if(refusal.hint));
        }
        let request = StartVolumeTask::Move { request, expected: scope };
        let task = self.agent.start_volume_task(&Principal::Local, request).await?;
        self.report(one, format!("moving `{volume}` back to its preferred host `{preferred}`"));
        self.running = Some((one.clone(), task.id));
        Ok(())
    }

    /// Checks the move in progress, and returns its setback if it has failed.
    fn follow(&mut self, all: &[Failback], one: Failback, id: u64) -> Option<(Failback, Setback)> {
        let (tasks, volume) = (&self.agent.volume_tasks, &one.volume);
        let setback = match tasks.list().into_iter().find(|task| task.id == id)?.state {
            VolumeTaskState::Running { .. } => {
                let is_wanted = all.iter().any(|now| now.is_same(&one) && now.may_continue());
                // Once the services stop, it is too late to cancel.
                if is_wanted || tasks.cancel(id).is_err() {
                    self.running = Some((one, id));
                } else {
                    self.report(
                        &one,
                        format!("postponed moving `{volume}` back; `muster ps` shows why"),
                    );
                }
                return None;
            }
            VolumeTaskState::Done { notes } => {
                let done = format!("moved `{volume}` back to `{}`", one.preferred);
                self.report(&one, [vec![done], notes].concat().join("; "));
                return None;
            }
            VolumeTaskState::Failed { error } => one.failed(&error.message),
            VolumeTaskState::Cancelled => one.cancelled(),
        };
        Some((one, setback))
    }

    fn report(&self, one: &Failback, message: String) {
        tracing::info!(app = %one.app, "{message}");
        let (at, host) = (self.cluster.core.now().wall.0, self.cluster.settings.name.clone());
        let (kind, subject, app) =
            (ClusterEventKind::HostChanged, host.clone(), Some(one.app.clone()));
        self.cluster.events.report(ClusterEvent { at, host, kind, subject, app, message });
    }
}

fn describe(ApiError { message, hint, .. }: &ApiError) -> String {
    hint.as_ref().map_or_else(|| message.clone(), |hint| format!("{message}; {hint}"))
}
