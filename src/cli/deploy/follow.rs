//! Waits until an app is in its desired state.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::closed_ports;
use super::dependencies::Dependencies;
use super::failure_logs::with_logs;
use super::failures::{failure, rollout_error, stall_error, status_hint, with_unready};
use super::start_tracker::StartTracker;
use super::volume_users::VolumeUsers;
use crate::Context;
use crate::errors::{CliError, ErrorMessage, Kind};
use crate::ui::progress_bars::Bars;
use crate::ui::show;
use crate::ui::slow::SILENCE_MAX;
use muster_api::client::{Client, ClientError};
use muster_api::{
    AppDetail, AppProgress, AppSummary, ReplicaView, RevisionView, SnapshotStatus, Submitted,
};
use muster_model::{AppName, CommandKind, Intent, ServiceName, SnapshotStage, Stage};

/// Polling interval.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Polling interval while a revision propagates.
const PROPAGATION_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a command that could return early waits before it prints the reason for waiting.
const EXPLAIN_DELAY: Duration = Duration::from_secs(1);
/// Maximum time without a response, as an agent may be restarting or its host may be busy.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time that a detached command waits for its revision to reach the agent. Gossip takes a few round trips.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time without progress while a replica waits for something that the cluster cannot
/// provide.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The age of a replica depends on the clock of its host.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// Interval between reminders of what a command is waiting for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// When an app has reached its goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until<'a> {
    /// All replicas are serving, and the listed services have also proven stable.
    Serving(&'a BTreeSet<ServiceName>),
    /// All replicas are ready, and have proven stable.
    Ready,
    /// Like `Ready`, after a change that updates no service. An earlier rollback does not count as a failure.
    Settled,
    /// All containers have been started.
    Started,
    /// The app has no containers and networks left.
    Removed,
    /// The replicas that use some volumes are running, and have proven stable.
    Using(&'a VolumeUsers),
    /// A service's `depends_on` conditions are met, even if the revision changes meanwhile.
    Met(&'a Dependencies),
}

impl Until<'_> {
    /// Returns the maximum age of replicas whose ports are checked, given how long the command has waited.
    fn port_check_age(self, waited: Duration) -> Option<Duration> {
        match self {
            Self::Serving(_) | Self::Ready => Some(Duration::MAX),
            Self::Settled | Self::Using(_) => Some(waited + CLOCK_TOLERANCE),
            Self::Started | Self::Removed | Self::Met(_) => None,
        }
    }
}

/// What to wait for.
#[derive(Debug)]
pub(crate) struct Goal<'a> {
    /// The app.
    pub(crate) app: &'a AppName,
    /// The submitted revision.
    pub(crate) submitted: &'a Submitted,
    /// When to stop waiting.
    pub(crate) until: Until<'a>,
    /// Maximum time to wait; `None` means no limit.
    pub(crate) timeout: Option<Duration>,
}

/// Like [`follow`], for the revision that the app has now.
///
/// # Errors
///
/// If the app does not exist. See also [`follow`].
pub(crate) async fn follow_current(
    context: &Context,
    app: &AppName,
    until: Until<'_>,
    timeout: Option<Duration>,
) -> Result<(), CliError> {
    let client = context.client();
    let AppSummary { revision, sequence, intent, .. } = client.app(app).await?.summary;
    if intent != Intent::Run {
        return Err(removed_error(app));
    }
    let submitted = Submitted { revision, sequence, changed: false, stored: 0, alive: 0 };
    let goal = Goal { app, submitted: &submitted, until, timeout };
    follow(context, &client, &goal).await.map(drop)
}

/// Waits briefly until the agent has a revision that another host has accepted, so that the next command sees it. The
/// revision is stored in any case, so this cannot fail.
pub(crate) async fn await_revision(client: &Client, app: &AppName, submitted: &Submitted) {
    let is_it = |one: &AppSummary| one.app == *app && one.sequence >= submitted.sequence;
    let arrival = async {
        while client.apps().await.is_ok_and(|apps| !apps.iter().any(is_it)) {
            tokio::time::sleep(PROPAGATION_POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(PROPAGATION_TIMEOUT, arrival).await;
}

/// Returns the last state of the app once it has reached the goal, or `None` if its removal has left nothing.
///
/// # Errors
///
/// If a replica failed permanently, another revision was submitted, or the time is over. The
/// cluster continues in any case.
pub(crate) async fn follow(
    context: &Context,
    client: &Client,
    goal: &Goal<'_>,
) -> Result<Option<AppDetail>, CliError> {
    let mut progress = Bars::new(&context.printer);
    let started = Instant::now();
    let mut last_heard = Instant::now();
    let mut last: Option<AppDetail> = None;
    let mut moved = Instant::now();
    let mut reminder = moved + SILENCE_MAX;
    let mut submitted = goal.submitted.clone();
    let (mut announced, mut is_undone) = (false, false);
    let mut start = (goal.until == Until::Started).then(StartTracker::default);
    let mut silent = Vec::new();
    let mut updates = AppProgress::new(client, goal.app);
    let result = loop {
        let mut connection_error = None;
        match updates.next().await {
            Ok(mut detail) => {
                last_heard = Instant::now();
                silent.clear();
                if let Until::Using(users) = goal.until {
                    detail.replicas.retain(|replica| users.includes(replica));
                } else if let Until::Met(dependencies) = goal.until {
                    dependencies.narrow(&mut detail);
                }
                // Do not show the state of an older revision.
                if has_revision(&detail, goal) {
                    progress.update(&detail);
                }
                if last.as_ref().is_none_or(|last| has_progressed(last, &detail)) {
                    moved = Instant::now();
                    reminder = moved + SILENCE_MAX;
                }
                if has_revision(&detail, goal)
                    && detail.summary.revision != submitted.revision
                    && let Some(command) = automatic_successor(client, goal).await
                {
                    submitted.revision = detail.summary.revision.clone();
                    is_undone |= CommandKind::of(&command).is_automatic_rollback();
                }
                let goal = &Goal { submitted: &submitted, ..*goal };
                let mut end = evaluate(&detail, goal, start.as_mut(), moved.elapsed());
                if let (Some(Ok(())), Some(age)) =
                    (&end, goal.until.port_check_age(started.elapsed()))
                {
                    let is_known = !closed_ports::may_be_outdated(&detail, started.elapsed());
                    end = closed_ports::result(&detail, age).filter(|_| is_known);
                    silent = closed_ports::complaints(&detail, age);
                }
                if end.is_none()
                    && !announced
                    && (matches!(goal.until, Until::Ready | Until::Settled | Until::Using(_))
                        || moved.elapsed() >= EXPLAIN_DELAY)
                    && let Some(message) = monitoring_message(&detail, goal)
                {
                    announced = true;
                    context.printer.say(&message);
                }
                if end.is_none() && moved.elapsed() >= STALL_TIMEOUT {
                    end = stall_error(&detail).map(Err);
                }
                last = Some(detail);
                if let Some(end) = end {
                    break end;
                }
            }
            Err(error) if error.is_not_found() => {
                last_heard = Instant::now();
                let had_arrived = last.take().is_some_and(|last| has_revision(&last, goal));
                if goal.until == Until::Removed {
                    break Ok(());
                }
                if had_arrived {
                    break Err(removed_error(goal.app));
                }
                // The coordinator has accepted a new app, which this agent does not know yet.
            }
            Err(error) if is_transient(&error) && last_heard.elapsed() < RESPONSE_TIMEOUT => {
                context.printer.detail(&error.to_string());
                connection_error = Some(error);
            }
            Err(error) => {
                let error = CliError::from(error);
                break Err(CliError { kind: Kind::Cluster, ..error });
            }
        }
        if Instant::now() >= reminder {
            reminder = Instant::now() + REMINDER_INTERVAL;
            match (&connection_error, last.as_ref().filter(|last| has_revision(last, goal))) {
                (Some(error), _) => context.printer.say(&format!("retrying: {error}")),
                (None, Some(detail)) => progress.remind(detail),
                (None, None) => context.printer.say("still waiting for the revision to arrive"),
            }
            for ErrorMessage { message, .. } in &silent {
                context.printer.say(&format!("still waiting: {message}"));
            }
        }
        if let Some(limit) = goal.timeout.filter(|limit| started.elapsed() >= *limit) {
            if let Some(error) = connection_error {
                context.printer.warn(&error.to_string());
            }
            let mut error = with_unready(timeout_error(goal.app, limit), last.as_ref());
            error.complaints.splice(0..0, silent);
            break Err(error);
        }
    };
    progress.finish(last.as_ref());
    match (result, &last) {
        (Ok(()), Some(detail)) if is_undone => Err(undone_error(detail)),
        (Err(error), Some(detail)) => Err(with_logs(error, client, detail).await),
        (result, _) => result.map(|()| last),
    }
}

/// Returns the command of the next revision, if all later revisions were made by agents. Agents make revisions to apply
/// `volume protect`, for example to a new anonymous volume, or to undo an update with a snapshot.
async fn automatic_successor(
    client: &Client,
    Goal { app, submitted, .. }: &Goal<'_>,
) -> Option<String> {
    let mut later = client.history(app).await.ok()?;
    later.retain(|one| one.sequence >= submitted.sequence && one.revision != submitted.revision);
    let is_automatic = |one: &RevisionView| {
        let kind = CommandKind::of(&one.command);
        (kind == CommandKind::Protect || kind.is_automatic_rollback())
            && one.sequence > submitted.sequence
    };
    later.iter().all(is_automatic).then(|| later.pop()).flatten().map(|next| next.command)
}

/// Returns the error for an update with a snapshot that the cluster has rolled back.
fn undone_error(detail: &AppDetail) -> CliError {
    let app = &detail.summary.app;
    let message = detail.warnings.last().cloned();
    let message = message.unwrap_or_else(|| format!("the update of `{app}` was rolled back"));
    CliError::user(message).hint(format!("check its output with `muster logs --previous -p {app}`"))
}

/// Returns true if the agent has the submitted revision, or a later one.
fn has_revision(detail: &AppDetail, goal: &Goal<'_>) -> bool {
    detail.summary.sequence >= goal.submitted.sequence
}

/// Returns the result if waiting is over. `unchanged` is the time since the last progress.
fn evaluate(
    detail: &AppDetail,
    goal: &Goal<'_>,
    start: Option<&mut StartTracker>,
    unchanged: Duration,
) -> Option<Result<(), CliError>> {
    let (summary, submitted) = (&detail.summary, goal.submitted);
    if !has_revision(detail, goal) {
        return None;
    }
    if let Until::Met(dependencies) = goal.until {
        return dependencies.result(detail);
    }
    if summary.revision != submitted.revision {
        let message = format!("app `{}` was changed by someone else in the meantime", goal.app);
        let hint = format!("check its current state with `muster ps -p {}`", goal.app);
        return Some(Err(CliError::user(message).hint(hint)));
    }
    match &detail.snapshot {
        Some(SnapshotStatus { stage: SnapshotStage::Done, failure: Some(failure) })
            if submitted.changed =>
        {
            let hint = format!(
                "check the app with `muster ps -p {}`, and its data with `muster volume ls`",
                goal.app
            );
            return Some(Err(CliError::cluster(failure).hint(hint)));
        }
        Some(status) if status.stage != SnapshotStage::Done => return None,
        Some(_) | None => {}
    }
    if let Until::Using(users) = goal.until {
        return users.result(detail, goal.app);
    }
    if let Some(start) = start {
        // A paused update may have started all containers.
        let started = detail.started.then_some(Ok(()));
        let undone = || rollout_error(detail, goal.app).map(Err);
        return started.or_else(undone).or_else(|| start.result(detail, goal.app, unchanged));
    }
    if let Some(error) = rollout_error(detail, goal.app)
        .filter(|_| !matches!(goal.until, Until::Settled) || is_paused(detail))
    {
        return Some(Err(error));
    }
    if detail.failed {
        return Some(Err(failure(detail, goal.app)));
    }
    let serves = matches!(goal.until, Until::Serving(monitored)
        if !detail.watched.is_empty() && !detail.watched.iter().any(|it| monitored.contains(it)));
    (detail.settled || serves).then_some(Ok(()))
}

/// Returns a message if all replicas are running and only being monitored. Waits below a second are not worth a
/// message.
fn monitoring_message(detail: &AppDetail, goal: &Goal<'_>) -> Option<String> {
    let seconds = detail.watched_ms?.div_ceil(1_000);
    let message = format!("all replicas are running; watching them for {seconds} s");
    (has_revision(detail, goal) && seconds > 1).then_some(message)
}

/// Returns true if an update or its rollback is paused, so that the app will not settle.
fn is_paused(detail: &AppDetail) -> bool {
    let mut rollouts = detail.services.iter().filter_map(|service| service.rollout.as_ref());
    rollouts.any(|rollout| matches!(rollout.stage, Stage::Paused | Stage::RollbackPaused))
}

/// Returns true if a replica or an update has changed.
pub(crate) fn has_progressed(before: &AppDetail, now: &AppDetail) -> bool {
    let state = |replica: &ReplicaView| {
        let ReplicaView { replica, host, phase, ready, current, restarts, .. } = replica;
        (replica.clone(), host.clone(), *phase, *ready, *current, *restarts)
    };
    let all = |detail: &AppDetail| detail.replicas.iter().map(state).collect::<Vec<_>>();
    let stages = |detail: &AppDetail| {
        detail.services.iter().map(|service| service.rollout.clone()).collect::<Vec<_>>()
    };
    before.summary.sequence != now.summary.sequence
        || all(before) != all(now)
        || stages(before) != stages(now)
}

/// Returns the error for an app that disappeared while a command was waiting for it.
pub(crate) fn removed_error(app: &AppName) -> CliError {
    CliError::user(format!("app `{app}` was removed in the meantime"))
        .hint("run `muster access audit` to see who removed it")
}

pub(crate) fn timeout_error(app: &AppName, limit: Duration) -> CliError {
    let limit = show::elapsed(limit);
    CliError::cluster(format!("app `{app}` is not ready after {limit}")).hint(status_hint(app))
}

/// Returns true for errors of an agent that is restarting.
pub(crate) fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::NoAgent { .. } | ClientError::Broken { .. } | ClientError::TimedOut { .. } => {
            true
        }
        ClientError::Away { is_ours, .. } => !is_ours,
        ClientError::Denied { .. } | ClientError::Refused(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;
    use muster_model::Phase;

    fn detail(ready: bool, stuck: bool) -> AppDetail {
        let replica = ReplicaView {
            phase: ready.then_some(Phase::Running),
            ready,
            current: ready,
            reason: stuck.then(|| "no host fits: port taken (3 hosts)".to_owned()),
            stuck,
            ..samples::replica("web", 1)
        };
        samples::detail(vec![replica], Vec::new())
    }

    #[test]
    fn unschedulable_replica_fails_with_the_reason() {
        assert!(stall_error(&detail(false, false)).is_none(), "it may still come");
        let error = stall_error(&detail(false, true)).expect("no host fits");
        let message = &error.complaints[0];
        assert_eq!(
            message.message,
            "replica `web/1` cannot run: no host fits: port taken (3 hosts)"
        );
        assert!(message.hint.is_some());
    }

    #[test]
    fn missing_data_is_reported_before_other_failures() {
        let (app, mut waiting) = (AppName::new("shop"), detail(false, true));
        assert_eq!(failure(&waiting, &app).kind, Kind::User);
        waiting.replicas[0].missing_data = Some("shop_db".to_owned());
        let error = failure(&waiting, &app);
        assert_eq!(error.kind, Kind::Cluster);
        assert!(error.complaints[0].message.starts_with("replica `web/1` cannot run"));
    }

    fn submitted() -> Submitted {
        Submitted { revision: "r".into(), sequence: 2, changed: true, stored: 2, alive: 2 }
    }

    #[test]
    fn monitoring_message_is_omitted_for_short_waits() {
        let (app, submitted) = (AppName::new("shop"), submitted());
        let goal = Goal { app: &app, submitted: &submitted, until: Until::Ready, timeout: None };
        let message_for = |watched_ms, sequence| {
            let mut detail = AppDetail { watched_ms, ..detail(true, false) };
            detail.summary.sequence = sequence;
            monitoring_message(&detail, &goal)
        };
        let message = "all replicas are running; watching them for 5 s";
        assert_eq!(message_for(Some(4_800), 2).as_deref(), Some(message));
        assert_eq!(message_for(Some(900), 2), None, "it is over in a moment");
        assert_eq!(message_for(Some(4_800), 1), None, "that is the revision before");
        assert_eq!(message_for(None, 2), None);
    }

    #[test]
    fn any_replica_change_counts_as_progress() {
        let before = detail(false, true);
        assert!(!has_progressed(&before, &before));
        assert!(has_progressed(&before, &detail(true, true)));
        let mut again = before.clone();
        again.summary.sequence = 2;
        assert!(has_progressed(&before, &again));
    }
}
