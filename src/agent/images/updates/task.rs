//! Checks registries, applies policies and sends the weekly report, while this host is responsible for these tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::apps::stored::managed::read_all;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::monitoring::alerts::task::report_message;
use crate::volumes::locate::PathOrigin;
use muster_api::{ApiError, ErrorKind, Principal, SubmitRequest};
use muster_logic::alerts;
use muster_logic::core::Core;
use muster_logic::volumes::snapshots::sources::Sources;
use muster_model::{
    AppName, Channel, PullPolicy, SealedRevision, SnapshotRequest, StoredKind, registry_of_image,
};
use muster_monitoring::alerts::send;
use muster_updates::rollout::{AppDecisions, Update};
use muster_updates::store::{self, Reported};
use muster_updates::vetting::Obstacle;
use muster_updates::{checks, policy, report, services};

const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum time between decisions. Windows open and delays end without any event.
const DECISION_INTERVAL: Duration = Duration::from_secs(30);
/// Pause after an error, such as a full disk, so that registries are not asked over and over.
const ERROR_DELAY: Duration = Duration::from_secs(5 * 60);
/// Pause after a report could not be delivered.
const REPORT_DELAY: Duration = Duration::from_secs(3600);

/// Runs until the agent stops, or this host is removed from the cluster.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    cluster.await_members().await;
    let mut updater =
        Updater { agent: &agent, cluster: &cluster, decided: None, undelivered: None };
    let mut is_watching = false;
    while !*cluster.removed.borrow() {
        cluster.core.pause_or_poll(POLL_INTERVAL, is_watching).await;
        let Ok(fingerprint) = cluster.core.query(fingerprint).await else { return };
        is_watching = fingerprint.is_some();
        if let Some(fingerprint) = fingerprint
            && let Err(error) = updater.round(fingerprint).await
        {
            tracing::warn!(%error, "cannot look for newer images");
            tokio::time::sleep(ERROR_DELAY).await;
        }
    }
}

/// Hashes what decisions mostly depend on. Returns `None` if this host has nothing to do.
fn fingerprint(core: &Core) -> Option<u64> {
    let state = Some(core.state()).filter(|state| services::is_watching(state))?;
    let view = core.view();
    let hosts = view.hosts.iter().filter(|(_, host)| host.facts.updates_images);
    let chosen = alerts::sender(hosts.map(|(id, host)| (*id, host.facts, host.liveness)));
    let mut hasher = (chosen == Some(core.me())).then(DefaultHasher::new)?;
    state.plans().for_each(|plan| (plan.revision.as_str(), plan.number).hash(&mut hasher));
    view.statuses().filter(|(_, status)| status.ready).count().hash(&mut hasher);
    for (name, _) in state.stored().filter(|(name, _)| name.kind == StoredKind::Image) {
        state.stored_text(name).hash(&mut hasher);
    }
    Some(hasher.finish())
}

struct Updater<'a> {
    agent: &'a Agent,
    cluster: &'a Cluster,
    /// The [`fingerprint`] at the last decision, and its time.
    decided: Option<(u64, Instant)>,
    /// When a report has last failed.
    undelivered: Option<Instant>,
}

impl Updater<'_> {
    async fn round(&mut self, fingerprint: u64) -> Result<(), ApiError> {
        let has_checked = self.agent.check_registries(self.cluster, None).await?;
        let is_current =
            |(last, at): (u64, Instant)| last == fingerprint && at.elapsed() < DECISION_INTERVAL;
        if !has_checked && self.decided.is_some_and(is_current) {
            return Ok(());
        }
        self.decided = Some((fingerprint, Instant::now()));
        let now = self.cluster.core.now().wall;
        let survey = move |core: &Core| {
            let (state, view) = (core.state(), core.view());
            let unused = checks::unused(state, &services::all(state), now);
            let unused = unused.iter().map(|check| store::check_name(&check.repository));
            let garbage: Vec<_> = unused.chain(store::orphaned_journals(state)).collect();
            let all = state.apps().map(|app| AppDecisions::of(&view, app, now));
            // An app that is down keeps its journal.
            let running = all.filter(|it| !it.services.is_empty());
            (
                running
                    .map(|it| (it.journal != store::journal(state, &it.app), it))
                    .collect::<Vec<_>>(),
                garbage,
            )
        };
        let (apps, garbage) = self.cluster.core.on_snapshot(survey).await?;
        for name in garbage {
            self.cluster.write_stored(name, None::<&()>, |_| true).await?;
        }
        for (_, decisions) in apps.iter().filter(|(has_changed, _)| *has_changed) {
            self.save_journal(decisions).await?;
        }
        // One app at a time. The next round sees its rollout.
        match apps.into_iter().find(|(_, decisions)| decisions.due().next().is_some()) {
            Some((_, decisions)) if self.is_watched(decisions.app.clone()).await? => {
                self.decided = None;
                Ok(())
            }
            Some((_, decisions)) => self.update(decisions).await,
            None => self.report().await,
        }
    }

    /// Returns true while new replicas are monitored. The command that started them is still waiting for the result.
    async fn is_watched(&self, app: AppName) -> Result<bool, ApiError> {
        let now = self.cluster.core.now().wall;
        let look = move |core: &Core| {
            muster_views::app(core, &app, now).is_ok_and(|it| it.watched_ms.is_some())
        };
        self.cluster.core.query(look).await
    }

    async fn save_journal(&self, decisions: &AppDecisions) -> Result<(), ApiError> {
        let name = store::journal_name(&decisions.app);
        self.cluster.write_stored(name, Some(&decisions.journal), |_| true).await.map(drop)
    }

    /// Pulls the due images of an app, and submits them if they are still due after that.
    async fn update(&self, mut decisions: AppDecisions) -> Result<(), ApiError> {
        let (core, mut digests) = (&self.cluster.core, BTreeMap::new());
        let due: Vec<_> =
            decisions.due().map(|(service, image)| (service.clone(), image.clone())).collect();
        let client = self.cluster.registry_client().await?;
        for (service, image) in due {
            let now = core.now().wall;
            let registry = registry_of_image(&image.repository).to_owned();
            let asked = service.clone();
            let look = move |core: &Core| {
                let is_paused = checks::paused(core.state(), now).contains(&registry);
                (is_paused, policy::platforms(core.state(), &asked), core.facts().platform.clone())
            };
            let (is_paused, platforms, own) = core.query(look).await?;
            let pull = async {
                if is_paused {
                    return Err("its registry has asked for a pause".to_owned().into());
                }
                let digest = client.confirm(&*self.cluster.engine, &image, &platforms).await?;
                client
                    .vet(&service, &image.tag, &digest, platforms.first().unwrap_or(&own))
                    .await?;
                // A registry that fails now must not count against the version. Other hosts copy it from here.
                if platforms.contains(&own) {
                    self.cluster
                        .fetch_image(&format!("{image}@{digest}"), PullPolicy::Missing)
                        .await?;
                }
                Ok(digest)
            };
            match pull.await {
                Ok(digest) => _ = digests.insert(image.exact(), digest),
                Err(Obstacle::Unfit(reason)) => {
                    tracing::info!(app = %decisions.app, %image, reason, "passing over a newer image");
                    decisions.reject(&service, &image, reason, core.now().wall);
                    return self.save_journal(&decisions).await;
                }
                Err(Obstacle::Unavailable(reason)) => {
                    tracing::warn!(app = %decisions.app, %image, reason, "cannot pull a newer image");
                    decisions.postpone(Some(&image), &reason, core.now().wall);
                    return self.save_journal(&decisions).await;
                }
            }
        }
        self.cluster.observer.refresh().await;
        let Some(update) = self.decide_again(decisions.app.clone(), digests).await? else {
            return Ok(());
        };
        match self.submit(update).await {
            // A user was faster.
            Err(error) if error.kind != ErrorKind::Conflict => {
                tracing::warn!(app = %decisions.app, %error, "cannot submit an automatic update");
                decisions.postpone(None, &error.message, core.now().wall);
                self.save_journal(&decisions).await
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    async fn decide_again(
        &self,
        app: AppName,
        digests: BTreeMap<String, String>,
    ) -> Result<Option<Update>, ApiError> {
        let now = self.cluster.core.now().wall;
        let decide = move |core: &Core| {
            AppDecisions::of(&core.view(), &app, now).update(core.state(), &digests)
        };
        self.cluster.core.on_snapshot(decide).await
    }

    /// Submits an update at the app's coordinator, with a snapshot if it has data. All automatic updates go through here.
    async fn submit(&self, Update { from, revision, command }: Update) -> Result<(), ApiError> {
        let (agent, cluster) = (self.agent, self.cluster);
        tracing::info!(app = %revision.app, command, "submitting an automatic update");
        let app = revision.app.clone();
        let is_stateless = move |core: &Core| {
            let current = core.state().winner(&app).zip(core.state().plan(&app));
            current.is_some_and(|(winner, plan)| {
                Sources::of(&core.view(), winner, plan).is_ok_and(|sources| sources.data.is_empty())
            })
        };
        let has_data = !cluster.core.on_snapshot(is_stateless).await?;
        if has_data {
            agent.begin_snapshot(cluster, &revision.app, false).await?;
        }
        let found =
            agent.find_data(cluster, &SealedRevision::new(revision), PathOrigin::Remote).await?;
        let request = SubmitRequest {
            located: true,
            snapshot: has_data.then_some(SnapshotRequest::Take),
            ..SubmitRequest::new(found.into_revision()?, Some(from), command)
        };
        agent.submit_to_coordinator(cluster, &Principal::Local, &request).await?;
        Ok(())
    }

    /// Sends the list of outdated images to the channels that have not had it for a week.
    async fn report(&mut self) -> Result<(), ApiError> {
        let now = self.cluster.core.now().wall;
        let look = move |core: &Core| {
            let state = core.state();
            let mut reported: Reported =
                state.stored_json(&store::reported_name()).unwrap_or_default();
            let mut channels = read_all::<Channel>(state, StoredKind::Channel);
            reported.retain(|name, _| channels.contains_key(name));
            let is_on = store::policy(state).weekly_report == Some(true);
            channels.retain(|_, channel| !channel.is_heartbeat());
            channels.retain(|name, _| is_on && report::is_due(&reported, name, now));
            (reported, channels)
        };
        let (mut reported, channels) = self.cluster.core.query(look).await?;
        if channels.is_empty() || self.undelivered.is_some_and(|at| at.elapsed() < REPORT_DELAY) {
            return Ok(());
        }
        let lines = report::weekly(&self.cluster.outdated_images().await?);
        if lines.is_empty() {
            return Ok(());
        }
        let message = report_message(self.cluster, &lines);
        let mut failed = BTreeSet::new();
        for (name, channel) in channels {
            match send::send(&channel.receiver, &message).await {
                Ok(()) => _ = reported.insert(name, now),
                Err(error) => _ = failed.insert(format!("{name}: {error}")),
            }
        }
        // Set first, so that a disk that rejects the write does not repeat the report in every round.
        self.undelivered = Some(Instant::now());
        self.cluster.write_stored(store::reported_name(), Some(&reported), |_| true).await?;
        match failed.is_empty() {
            true => self.undelivered = None,
            false => tracing::warn!(?failed, "cannot send the weekly report of outdated images"),
        }
        Ok(())
    }
}
