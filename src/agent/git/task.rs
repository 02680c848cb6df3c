//! Starts a [`SyncRound`] for each repository that this host polls when it is due, and replaces polling hosts that
//! fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::checkout;
use super::sync::{Outcome, SyncRound};
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_git::records::{self, Polled, TrackedApp};
use muster_git::webhooks::Push;
use muster_git::{settings, steps};
use muster_logic::core::Core;
use muster_model::AppName;

/// Interval for noticing requests that other hosts have stored.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of concurrent rounds. Each may build images.
const ROUNDS_MAX: usize = 4;

/// What starts a round when it changes: the numbers of the last requests, and the last webhook.
type Triggers = (Vec<u64>, Option<Push>);

/// The timers of one app or monorepo on this host.
#[derive(Debug, Default)]
struct Schedule {
    is_running: bool,
    /// When the last round ended.
    ended: Option<Instant>,
    /// What the last round has seen.
    triggers: Triggers,
    /// Since when the polling host needs a replacement.
    vacant_since: Option<Instant>,
    /// Number of consecutive attempts that failed, and when the last one ended.
    failures: Option<(u32, Instant)>,
    /// Number of consecutive rounds that could not read the repository.
    n_unread: u32,
}

impl Schedule {
    /// Returns true if a round should start. `takeover` is the result of [`steps::takeover_delay`].
    fn is_due(
        &mut self,
        (followed, triggers): (&TrackedApp, &Triggers),
        is_poller: bool,
        takeover: Option<Duration>,
    ) -> bool {
        let every = settings::poll_interval(&followed.source.settings);
        let pause = steps::pause(every, self.n_unread, self.failures.map_or(0, |(n, _)| n));
        let has_rested = |pause| self.ended.is_none_or(|ended_at| ended_at.elapsed() >= pause);
        self.vacant_since = takeover.and(self.vacant_since.or_else(|| Some(Instant::now())));
        let is_due = match self.vacant_since.zip(takeover) {
            Some((since, delay)) => {
                let has_tried = self.ended.is_some_and(|ended| ended > since);
                since.elapsed() >= delay && (!has_tried || has_rested(pause.max(delay)))
            }
            None => is_poller && (*triggers != self.triggers || has_rested(pause)),
        };
        is_due && !self.is_running
    }

    /// Starts a round. Returns whether it may retry a commit that has failed.
    fn start(&mut self, polled: &Polled, triggers: Triggers) -> bool {
        (self.is_running, self.triggers) = (true, triggers);
        self.failures
            .take_if(|_| !polled.has_failure() || polled.parts().any(TrackedApp::has_request));
        let every = settings::poll_interval(&polled.tracked.source.settings);
        self.failures.is_none_or(|(n, at)| at.elapsed() >= steps::backoff(every, n))
    }

    fn end(&mut self, outcome: Outcome) {
        (self.is_running, self.ended) = (false, Some(Instant::now()));
        self.n_unread =
            if outcome == Outcome::Unread { self.n_unread.saturating_add(1) } else { 0 };
        if outcome == Outcome::Failed {
            let n_failures = self.failures.map_or(0, |(n, _)| n);
            self.failures = Some((n_failures.saturating_add(1), Instant::now()));
        }
    }
}

/// Runs until the agent stops, or this host is removed from the cluster.
pub(super) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    checkout::remove(&checkout::folder(&agent.config.data_dir)).await;
    cluster.await_members().await;
    let mut schedules: BTreeMap<AppName, Schedule> = BTreeMap::new();
    let mut rounds = FuturesUnordered::new();
    // To a host that was removed, all other hosts seem to be down.
    while !is_removed(&cluster) {
        let query = |core: &Core| {
            let with_triggers = |polled: Polled| {
                let push = Push::last(core.state(), &polled.tracked.source.settings.url);
                let triggers = (polled.parts().map(TrackedApp::last_request).collect(), push);
                (steps::takeover_delay(core, &polled.tracked), triggers, polled)
            };
            records::polled(core.state()).into_iter().map(with_triggers).collect::<Vec<_>>()
        };
        let Ok(mut all) = cluster.core.query(query).await else { return };
        let is_followed = |app: &AppName| all.iter().any(|(_, _, one)| one.tracked.app == *app);
        schedules.retain(|app, schedule| schedule.is_running || is_followed(app));
        agent.git.retain_checks(|app| {
            all.iter().flat_map(|(_, _, one)| one.parts()).any(|it| it.app == *app)
        });
        // Apps that have waited longest go first.
        all.sort_by_key(|(_, _, one)| {
            schedules.get(&one.tracked.app).and_then(|schedule| schedule.ended)
        });
        for (takeover, triggers, polled) in all {
            let followed = &polled.tracked;
            let schedule = schedules.entry(followed.app.clone()).or_default();
            let is_poller = *followed.poller() == cluster.host;
            if schedule.is_due((followed, &triggers), is_poller, takeover)
                && rounds.len() < ROUNDS_MAX
            {
                let may_retry = schedule.start(&polled, triggers);
                rounds.push(Box::pin(run_round(&agent, &cluster, polled.tracked, may_retry)));
            }
        }
        // All branches are cancel-safe: the rounds stay in their set.
        let result = tokio::select! {
            Some(ended) = rounds.next() => Some(ended),
            () = agent.git.woken() => None,
            () = cluster.core.pause_or_poll(POLL_INTERVAL, !schedules.is_empty()) => None,
        };
        if let Some((app, outcome)) = result {
            schedules.entry(app).or_default().end(outcome);
        }
    }
}

fn is_removed(cluster: &Cluster) -> bool {
    *cluster.removed.borrow()
}

/// Runs a round unless it becomes obsolete. Returns the app and the round's outcome.
async fn run_round(
    agent: &Agent,
    cluster: &Cluster,
    followed: TrackedApp,
    may_retry: bool,
) -> (AppName, Outcome) {
    let round = SyncRound::new(agent, cluster, followed.clone(), may_retry);
    // Dropping a round kills its programs. A revision or status that it has begun to store is still completed.
    let result = tokio::select! {
        result = round.run() => result,
        () = until_obsolete(cluster, &followed) => Ok(Outcome::Done),
    };
    let outcome = result.unwrap_or_else(|error| {
        tracing::warn!(app = %followed.app, %error, "cannot store the status of a Git source");
        Outcome::Failed
    });
    (followed.app, outcome)
}

/// Returns once the settings are replaced or removed, or a third host has taken over.
async fn until_obsolete(cluster: &Cluster, followed: &TrackedApp) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let app = followed.app.clone();
        let Ok(Some(now)) =
            cluster.core.query(move |core| records::current(core.state(), &app)).await
        else {
            return;
        };
        let is_ours = [followed.poller(), &cluster.host].contains(&now.poller());
        if now.source.number != followed.source.number || !is_ours {
            return;
        }
    }
}
