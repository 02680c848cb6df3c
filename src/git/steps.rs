//! Decides what the polling host does with a commit, and when another host takes over. Pure.

use std::time::Duration;

use crate::folders;
use crate::records::{Failure, TrackedApp};
use muster_api::{ApiError, ErrorKind, short_commit};
use muster_logic::core::Core;
use muster_logic::membership::coordinator::weight;
use muster_model::{AppName, HostId, Liveness, RevisionId};

/// Delay between the attempts of successive hosts to replace a polling host that is down. Hosts without Git or with an
/// older version never try, so the other hosts cannot wait for them.
const TAKEOVER_DELAY: Duration = Duration::from_secs(5);
/// Number of other hosts that soon try a repository that the polling host cannot read. More could trigger a rate limit.
const FALLBACK_HOSTS: u32 = 2;
/// Delay between the first attempts of the fallback hosts. The polling host tries twice more in the meantime.
const FALLBACK_DELAY: Duration = Duration::from_secs(20);
/// Like `FALLBACK_DELAY`, for all further hosts. They matter if the fallback hosts have no Git.
const LAST_RESORT_DELAY: Duration = Duration::from_secs(2 * 60);
/// First pause after a repository could not be read.
const POLL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Maximum first pause after a commit could not be submitted.
const COMMIT_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Maximum pause before a commit that could not be submitted is tried again.
const BACKOFF_MAX: Duration = Duration::from_secs(3600);
/// Maximum length of a stored error in characters.
const REASON_MAX: usize = 4000;
/// Minimum number of digits that identify a commit.
const DIGITS_MIN: usize = 7;

/// Returns the commit to apply. `may_retry` is true once the pause after a failure is over.
///
/// A commit that was submitted is only applied again on request, even if it was rolled back.
pub fn to_apply(followed: &TrackedApp, latest: &str, may_retry: bool) -> Option<String> {
    let TrackedApp { source, requests, status, .. } = followed;
    let is_forced = requests.sync > status.handled;
    let commit = match source.settings.approve {
        false => latest,
        true => {
            // An approval applies even if the branch has just moved on, but is then not retried.
            let approval = requests.approval.as_ref();
            let approval = approval
                .filter(|approval| approval.number > status.handled || approval.commit == latest);
            approval.map(|approval| approval.commit.as_str()).or_else(|| deployed(followed))?
        }
    };
    let is_due = deployed(followed) != Some(commit) && !is_paused(followed, commit, may_retry);
    (is_forced || is_due).then(|| commit.to_owned())
}

/// Returns true if the newest commit needs an approval that it does not have.
pub fn awaits_approval(followed: &TrackedApp, latest: &str) -> bool {
    let is_approved =
        followed.requests.approval.as_ref().is_some_and(|approval| approval.commit == latest);
    followed.source.settings.approve && !is_approved && deployed(followed) != Some(latest)
}

/// Returns true if a commit that awaits approval has to be planned. `current` is the app's revision.
pub fn needs_plan(
    followed: &TrackedApp,
    latest: &str,
    current: Option<&RevisionId>,
    may_retry: bool,
) -> bool {
    let pending = followed.status.pending.as_ref();
    let is_planned = pending
        .is_some_and(|pending| pending.commit == latest && pending.plan.from.as_ref() == current);
    followed.has_request() || !is_planned && !is_paused(followed, latest, may_retry)
}

/// Returns the commit that was last submitted with the current settings, or a later one that changes nothing.
pub(crate) fn deployed(followed: &TrackedApp) -> Option<&str> {
    let deployed = followed.status.deployed.as_ref()?;
    let commit = deployed.unchanged_at.as_ref().unwrap_or(&deployed.commit);
    (deployed.project == followed.source.project_hash()).then_some(commit.as_str())
}

/// Marks a commit as deployed if it has the same digest as the deployed commit. Manual changes and rollbacks then stay.
pub fn skip_if_unchanged(followed: &mut TrackedApp, commit: &str, digest: Option<&str>) {
    let Some(deployed) = &mut followed.status.deployed else { return };
    if digest == Some(deployed.digest.as_str()) {
        deployed.project = followed.source.project_hash();
        deployed.unchanged_at = (deployed.commit != commit).then(|| commit.to_owned());
    }
}

/// Returns true if the folders of a monorepo have to be loaded.
pub fn needs_listing(monorepo: &TrackedApp, latest: &str, may_retry: bool) -> bool {
    let listing =
        monorepo.status.listing.as_ref().filter(|it| it.commit.as_deref() == Some(latest));
    match listing {
        Some(listing) => may_retry && !listing.problems.is_empty(),
        None => !is_paused(monorepo, latest, may_retry),
    }
}

fn is_paused(followed: &TrackedApp, commit: &str, may_retry: bool) -> bool {
    let has_failed =
        followed.status.failure.as_ref().is_some_and(|failure| failure.commit == commit);
    has_failed && !may_retry && !followed.has_request()
}

/// Returns the record of a commit that has failed. A checkout reports a conflict if `up` would ask about data.
pub fn failure(app: &AppName, commit: &str, mut error: ApiError, old: Option<String>) -> Failure {
    let needs_approval = error.kind == ErrorKind::Conflict;
    if needs_approval {
        let command = format!("muster git approve {app} {}", short_commit(commit));
        error = error.hint(format!("if this is intended, run `{command}`; no data is deleted"));
    }
    Failure { commit: commit.to_owned(), reason: reason(&error, old), needs_approval }
}

/// Returns the commit that has failed until somebody confirms its changes to data.
pub fn unconfirmed(followed: &TrackedApp) -> Option<&String> {
    followed.status.failure.as_ref().filter(|it| it.needs_approval).map(|it| &it.commit)
}

/// Returns true if a user has approved the data changes of a commit. An approval covers a single attempt.
pub fn confirms_data(followed: &TrackedApp, commit: &str) -> bool {
    followed.requests.approval.as_ref().is_some_and(|approval| {
        approval.confirms_data
            && approval.commit == commit
            && approval.number > followed.status.handled
    })
}

/// Returns the text to store for an error. Keeps the old text if only numbers such as durations differ.
pub fn reason(error: &ApiError, old: Option<String>) -> String {
    let message = error.message.chars().take(REASON_MAX);
    let hint = error.hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
    let new: String = message.chain(hint.chars()).collect();
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    old.filter(|old| without_digits(old) == without_digits(&new)).unwrap_or(new)
}

/// Returns the pause after a number of consecutive failures. A retry succeeds if, for example, an image was not pushed
/// yet.
pub fn backoff(every: Duration, n_failures: u32) -> Duration {
    let first = every.min(COMMIT_RETRY_DELAY);
    first.saturating_mul(2_u32.saturating_pow(n_failures.saturating_sub(1))).min(BACKOFF_MAX)
}

/// Returns the pause before the next check, after consecutive checks that could not read the repository, or could not
/// submit its commit.
pub fn pause(every: Duration, n_unread: u32, n_failures: u32) -> Duration {
    every.min(match (n_unread, n_failures) {
        (0, 0) => every,
        (0, n) => backoff(every, n),
        (n, _) => backoff(POLL_RETRY_DELAY, n),
    })
}

/// Returns the full id of the pending or [unconfirmed] commit, or of the one with [outdated](folders::outdated) folders.
///
/// # Errors
///
/// If `commit` is not the start of it.
pub fn approvable(followed: &TrackedApp, commit: &str) -> Result<String, ApiError> {
    let app = &followed.app;
    if commit.len() < DIGITS_MIN || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(ApiError::user(format!("invalid commit id `{commit}`"))
            .hint(format!("use at least its first {DIGITS_MIN} hexadecimal digits")));
    }
    if let Some((outdated, _)) = folders::outdated(followed)
        && outdated.starts_with(&commit.to_ascii_lowercase())
    {
        return Ok(outdated.to_owned());
    }
    let pending = followed.status.pending.as_ref().map(|pending| &pending.commit);
    let message = match pending.or_else(|| unconfirmed(followed)) {
        Some(pending) if pending.starts_with(&commit.to_ascii_lowercase()) => {
            return Ok(pending.clone());
        }
        Some(pending) => {
            let pending = short_commit(pending);
            format!("commit {pending} of app `{app}` is waiting for approval, not {commit}")
        }
        None => format!("no commit of app `{app}` is waiting for approval"),
    };
    let hint = Some(format!("check with `muster git status {app}`"));
    Err(ApiError { kind: ErrorKind::Conflict, message, hint })
}

/// Returns true unless a host is dead or no longer a member.
pub fn is_alive(core: &Core, host: &HostId) -> bool {
    let member = core.membership().members().get(host);
    host == core.me() || member.is_some_and(|member| member.liveness != Liveness::Dead)
}

/// Returns how long this host waits before it tries to replace the polling host, or `None` if it should not.
pub fn takeover_delay(core: &Core, followed: &TrackedApp) -> Option<Duration> {
    let (poller, app) = (followed.poller(), followed.app.as_str());
    let is_down = !is_alive(core, poller);
    if poller == core.me() || !is_down && followed.status.unreadable.is_none() {
        return None;
    }
    let others = core.membership().members().keys();
    let ahead = others.filter(|host| {
        *host != poller && is_alive(core, host) && weight(app, host) > weight(app, core.me())
    });
    let rank = u32::try_from(ahead.count()).unwrap_or(u32::MAX).saturating_add(1);
    let delay = match is_down {
        true => TAKEOVER_DELAY,
        false if rank <= FALLBACK_HOSTS => FALLBACK_DELAY,
        false => LAST_RESORT_DELAY,
    };
    Some(delay.saturating_mul(rank))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{Approval, Deployed, Pending, Requests, Source, Status};
    use muster_api::GitPlan;

    const OLD: &str = "aaaaaaaaaa";
    const NEW: &str = "bbbbbbbbbb";

    /// Returns an app that runs the old commit and has no open request.
    fn tracked_app(approve: bool) -> TrackedApp {
        let settings = serde_json::json!({"url": "https://example.org/shop", "approve": approve});
        let settings = serde_json::from_value(settings).unwrap();
        let source = Source {
            number: 5,
            host: "h1".into(),
            branch: "main".to_owned(),
            settings,
            by_member: false,
            take_over: Default::default(),
        };
        let deployed = Deployed {
            commit: OLD.to_owned(),
            subject: String::new(),
            project: source.project_hash(),
            revision: "r1".into(),
            sequence: 1,
            fingerprint: String::new(),
            approved_by: None,
            digest: "old".to_owned(),
            unchanged_at: None,
            folders: None,
        };
        let status =
            Status { source: 5, handled: 5, deployed: Some(deployed), ..Status::default() };
        TrackedApp::new("shop".into(), source, Requests::default(), status)
    }

    fn approval(number: u64, commit: &str) -> Option<Approval> {
        Some(Approval { number, commit: commit.to_owned(), by: None, confirms_data: false })
    }

    fn pending(commit: &str) -> Option<Pending> {
        let (app, from) = ("shop".into(), Some("r1".into()));
        let plan = GitPlan { app, from, changes: Vec::new(), more_changes: 0, notes: Vec::new() };
        Some(Pending { commit: commit.to_owned(), subject: String::new(), plan })
    }

    #[test]
    fn commit_is_reapplied_only_on_sync_or_new_settings() {
        let mut app = tracked_app(false);
        assert_eq!(to_apply(&app, OLD, true), None);
        assert_eq!(to_apply(&app, NEW, false).as_deref(), Some(NEW));
        app.source.settings.every_seconds = Some(10);
        assert_eq!(to_apply(&app, OLD, true), None);
        app.requests.sync = 6;
        assert_eq!(to_apply(&app, OLD, false).as_deref(), Some(OLD));
        app.status.handled = 6;
        app.source.settings.project.profiles.push("debug".to_owned());
        assert_eq!(to_apply(&app, OLD, false).as_deref(), Some(OLD));
    }

    #[test]
    fn commit_with_the_same_digest_is_neither_applied_nor_pending() {
        for approve in [false, true] {
            let mut app = tracked_app(approve);
            let is_due = |app: &_| to_apply(app, NEW, true).is_some() || awaits_approval(app, NEW);
            for digest in [None, Some("new")] {
                skip_if_unchanged(&mut app, NEW, digest);
                assert!(is_due(&app));
            }
            skip_if_unchanged(&mut app, NEW, Some("old"));
            assert!(!is_due(&app));
        }
    }

    #[test]
    fn failed_commit_is_retried_with_backoff() {
        let mut app = tracked_app(false);
        app.status.failure = Some(failure(&app.app, NEW, ApiError::user("no image"), None));
        assert_eq!(to_apply(&app, NEW, false), None);
        assert_eq!(to_apply(&app, NEW, true).as_deref(), Some(NEW));
        let pauses = [1, 2, 3, 7, 99].map(|n| backoff(Duration::from_secs(60), n).as_secs());
        assert_eq!(pauses, [60, 120, 240, 3600, 3600]);
    }

    #[test]
    fn failures_shorten_a_long_interval() {
        let pauses = [(0, 0), (1, 0), (2, 5), (3, 0), (99, 0), (0, 1), (0, 2)].map(
            |(n_unread, n_failures)| {
                pause(Duration::from_secs(1800), n_unread, n_failures).as_secs()
            },
        );
        assert_eq!(pauses, [1800, 5, 10, 20, 1800, 60, 120]);
    }

    #[test]
    fn only_approved_commits_are_applied() {
        let mut app = tracked_app(true);
        assert!(to_apply(&app, NEW, true).is_none() && awaits_approval(&app, NEW));
        assert!(!awaits_approval(&app, OLD));
        app.requests.sync = 6;
        assert_eq!(to_apply(&app, NEW, true).as_deref(), Some(OLD), "a sync approves nothing");
        app.requests.approval = approval(7, NEW);
        assert_eq!(to_apply(&app, "cccccccccc", false).as_deref(), Some(NEW));
        assert!(awaits_approval(&app, "cccccccccc") && !awaits_approval(&app, NEW));
    }

    #[test]
    fn data_is_confirmed_for_one_attempt_at_one_commit() {
        let mut app = tracked_app(false);
        for (kind, is_approvable) in [(ErrorKind::User, false), (ErrorKind::Conflict, true)] {
            let error = ApiError { kind, ..ApiError::user("it failed") };
            app.status.failure = Some(failure(&app.app, NEW, error, None));
            assert_eq!(approvable(&app, NEW).is_ok(), is_approvable);
        }
        app.requests.approval = approval(6, NEW);
        assert!(!confirms_data(&app, NEW));
        app.requests.approval.as_mut().unwrap().confirms_data = true;
        assert!(confirms_data(&app, NEW) && !confirms_data(&app, OLD));
        app.status.handled = 6;
        assert!(!confirms_data(&app, NEW));
    }

    #[test]
    fn new_settings_cancel_an_approval() {
        let TrackedApp { app, source, status, .. } = tracked_app(true);
        let requests = Requests { sync: 0, approval: approval(6, NEW) };
        let status = Status { pending: pending(NEW), ..status };
        let one = TrackedApp::new(app, Source { number: 7, ..source }, requests, status);
        assert!(to_apply(&one, NEW, true).is_none() && approvable(&one, NEW).is_err());
    }

    #[test]
    fn pending_commit_is_replanned_when_the_app_changes() {
        let mut app = tracked_app(true);
        app.status.pending = pending(NEW);
        assert!(!needs_plan(&app, NEW, Some(&"r1".into()), true));
        assert!(needs_plan(&app, NEW, Some(&"r2".into()), true));
        assert_eq!(approvable(&app, "BBBBBBB").as_deref(), Ok(NEW));
        assert_eq!(approvable(&app, OLD).unwrap_err().kind, ErrorKind::Conflict);
        assert_eq!(approvable(&app, "bb").unwrap_err().kind, ErrorKind::User);
    }
}
