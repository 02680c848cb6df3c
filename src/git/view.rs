//! Compares an app with the commit that was deployed: which commit runs, what has drifted, and what has failed. Pure.

use crate::monorepo::{is_running, skipped_notes};
use crate::records::{self, Deployed, Polled, TrackedApp};
use crate::remote::folder_name;
use crate::{folders, settings, steps};
use muster_api::{AppDetail, GitState, GitView, MonorepoView, short_commit};
use muster_logic::core::Core;
use muster_logic::revisions::compare::{differences, fingerprint};
use muster_logic::state::State;
use muster_model::{AppName, Intent, Phase, SealedRevision, Stage, WallSeconds};
use muster_views as views;

/// Maximum number of listed differences.
const DRIFT_MAX: usize = 50;

/// Returns the view of an app, without the time of the last check.
pub fn view(core: &Core, followed: &TrackedApp, wall: WallSeconds) -> GitView {
    let TrackedApp { app, source, status, .. } = followed;
    let state = core.state();
    let deployed = status.deployed.as_ref();
    // The status can arrive before the revision.
    let current = state.winner(app).zip(deployed).filter(|(now, one)| now.sequence >= one.sequence);
    let drift = current.map(|(now, one)| drift(state, now, one)).unwrap_or_default();
    let detail = current.filter(|(now, one)| is_same(state, now, one));
    let detail = detail.and_then(|_| views::app(core, app, wall).ok());
    let blocker = blocker(core, followed);
    let blocked = blocker.is_some();
    let error = blocker.or_else(|| {
        let deployed = deployed?;
        let commit = short_commit(&deployed.commit);
        match rollback_reason(state, app, deployed) {
            Some(why) => Some(format!("commit {commit} was rolled back: {why}")),
            None => Some(format!(
                "commit {commit} is not healthy: {}",
                rollout_problem(detail.as_ref()?)?
            )),
        }
    });
    let error = error.or_else(|| folders::problem(followed));
    let is_working = status.is_busy || followed.has_request();
    let states = [
        (GitState::Syncing, is_working && steps::is_alive(core, followed.poller())),
        (GitState::Failed, error.is_some()),
        (GitState::Pending, status.pending.is_some()),
        (GitState::Drifted, !drift.is_empty()),
        (GitState::Synced, detail.is_some_and(|detail| detail.settled)),
    ];
    let summary = states.into_iter().find_map(|(state, applies)| applies.then_some(state));
    let (running, pending) = (running_commit(state, followed), status.pending.as_ref());
    GitView {
        app: app.clone(),
        url: source.settings.url.clone(),
        branch: source.branch.clone(),
        path: source.settings.project.path.clone(),
        every_seconds: settings::poll_interval(&source.settings).as_secs(),
        approve: source.settings.approve,
        confined: source.settings.confined,
        state: summary.unwrap_or(GitState::Progressing),
        running_commit: running.map(|one| one.commit.clone()),
        running_subject: running.map(|one| one.subject.clone()),
        approved_by: running.and_then(|one| one.approved_by.clone()),
        latest_commit: status.latest.clone(),
        pending_commit: pending.map(|pending| pending.commit.clone()),
        pending_subject: pending.map(|pending| pending.subject.clone()),
        pending_plan: pending.map(|pending| pending.plan.clone()),
        revision: deployed.map(|one| one.revision.clone()),
        sequence: deployed.map(|one| one.sequence),
        drift,
        notes: status.notes.clone(),
        error,
        blocked,
        host: core.view().host_name(followed.poller()),
        checked: None,
        handled: status.handled,
    }
}

/// Returns the view of a monorepo.
pub fn monorepo(core: &Core, polled: &Polled) -> MonorepoView {
    let TrackedApp { app, source, status, .. } = &polled.tracked;
    let listing = status.listing.clone().unwrap_or_default();
    let orphans = listing.orphans.iter().filter(|app| is_running(core.state(), app)).map(|app| {
        format!("app `{app}` keeps running without a folder; `muster down -p {app}` removes it")
    });
    MonorepoView {
        id: app.to_string(),
        url: source.settings.url.clone(),
        branch: source.branch.clone(),
        path: source.settings.project.path.clone(),
        notes: skipped_notes(&listing).chain(orphans).collect(),
        apps: listing.folders.into_iter().map(|(name, folder)| (name, folder.app)).collect(),
        problems: listing.problems,
        error: blocker(core, &polled.tracked),
        handled: status.handled,
    }
}

/// Returns the subject and the message for each app, monorepo and folder that cannot follow its branch. Failed rollouts
/// have alerts of their own.
pub fn blocked(core: &Core) -> Vec<(String, String)> {
    let mut all = Vec::new();
    // Viewers can read alerts, and the further lines are excerpts of files, which can contain credentials.
    let mut add = |kind: &str, subject: &str, reason: &str| {
        let reason = reason.lines().next().unwrap_or_default();
        all.push((
            subject.to_owned(),
            format!("{kind} `{subject}` is not following its branch: {reason}"),
        ));
    };
    for Polled { tracked, apps } in records::polled(core.state()) {
        let repository = folder_name(&tracked.source.settings.url);
        match blocker(core, &tracked).or_else(|| folders::problem(&tracked)) {
            Some(reason) if tracked.is_monorepo() => add("repository", repository, &reason),
            Some(reason) => add("app", tracked.app.as_str(), &reason),
            None => {}
        }
        for (folder, reason) in tracked.status.listing.iter().flat_map(|it| &it.problems) {
            add("folder", &format!("{repository}/{folder}"), reason);
        }
        for (_, app) in apps {
            failure(&app)
                .or_else(|| folders::problem(&app))
                .inspect(|reason| add("app", app.app.as_str(), reason));
        }
    }
    all
}

/// Returns why new commits are not submitted.
fn blocker(core: &Core, followed: &TrackedApp) -> Option<String> {
    if !steps::is_alive(core, followed.poller()) {
        let host = core.view().host_name(followed.poller());
        return Some(format!(
            "host `{host}` is down, and no other host polls the repository yet\n  hint: check that \
             another host has Git and can reach it"
        ));
    }
    followed.status.unreadable.clone().or_else(|| failure(followed))
}

fn failure(followed: &TrackedApp) -> Option<String> {
    let failure = followed.status.failure.as_ref()?;
    Some(format!("cannot deploy commit {}: {}", short_commit(&failure.commit), failure.reason))
}

/// Returns the commit that runs, apart from manual changes.
fn running_commit<'f>(state: &State, followed: &'f TrackedApp) -> Option<&'f Deployed> {
    let current = state.winner(&followed.app).filter(|current| current.intent == Intent::Run)?;
    let matches = |one: &&Deployed| is_same(state, current, one);
    let survivor = last_good_commit(state, followed);
    // After `muster rollback`, the app matches the commit before.
    survivor
        .filter(matches)
        .or_else(|| followed.status.previous.as_ref().filter(matches))
        .or(survivor)
}

/// Returns the last deployed commit that the cluster has not rolled back.
pub fn last_good_commit<'f>(state: &State, followed: &'f TrackedApp) -> Option<&'f Deployed> {
    let deployed = followed.status.deployed.as_ref();
    let deployed = deployed.filter(|one| rollback_reason(state, &followed.app, one).is_none());
    deployed.or(followed.status.previous.as_ref())
}

/// Returns why the cluster has rolled back a commit.
fn rollback_reason<'s>(state: &'s State, app: &AppName, deployed: &Deployed) -> Option<&'s String> {
    // A later revision with the same content may have succeeded.
    let retried = state.winner(app).filter(|current| is_same(state, current, deployed));
    state.plan(app)?.undone.get(retried.map_or(&deployed.revision, |current| current.id()))
}

/// Returns true if a revision has the content of a deployed commit.
fn is_same(state: &State, current: &SealedRevision, deployed: &Deployed) -> bool {
    if *current.id() == deployed.revision {
        return true;
    }
    let known =
        state.revision(&current.app, &deployed.revision).map(|revision| fingerprint(revision));
    fingerprint(current) == *known.as_ref().unwrap_or(&deployed.fingerprint)
}

/// Describes the manual changes since a commit was deployed.
fn drift(state: &State, current: &SealedRevision, deployed: &Deployed) -> Vec<String> {
    if current.intent != Intent::Run {
        return vec!["the app was removed".to_owned()];
    }
    let mut all: Vec<String> = match state.revision(&current.app, &deployed.revision) {
        _ if is_same(state, current, deployed) => Vec::new(),
        Some(then) => differences(Some(then), current).iter().map(ToString::to_string).collect(),
        None => {
            vec![format!("changed since revision {}, which is no longer stored", deployed.sequence)]
        }
    };
    all.extend(current.deployments.iter().filter_map(|(service, deployment)| {
        Some(format!("{service}: {}", deployment.held?.state.as_str()))
    }));
    if all.len() > DRIFT_MAX {
        let n_more = all.split_off(DRIFT_MAX).len();
        all.push(format!("{n_more} more"));
    }
    all
}

/// Returns why a rollout needs attention.
fn rollout_problem(detail: &AppDetail) -> Option<String> {
    let paused = detail.services.iter().find_map(|service| {
        let rollout = service.rollout.as_ref().filter(|rollout| rollout.stage == Stage::Paused)?;
        let why = rollout.reason.as_deref().unwrap_or("a replica failed");
        Some(format!("the update of `{}` is paused: {why}", service.service))
    });
    paused.or_else(|| {
        let mut replicas = detail.replicas.iter();
        let bad = replicas.find(|replica| {
            replica.stuck
                || detail.failed && matches!(replica.phase, Some(Phase::Failed | Phase::Backoff))
        })?;
        Some(format!("replica `{}`: {}", bad.replica, bad.reason.as_deref().unwrap_or("it failed")))
    })
}
