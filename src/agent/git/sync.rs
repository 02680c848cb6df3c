//! One check of a repository: looks up the branch, applies or plans its commit, and stores the result if it is new.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};

use super::checkout::{Checkout, Job};
use super::monorepo::{self, JOBS_MAX};
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, short_commit};
use muster_git::records::{self, Deployed, Listing, Part, Pending, Status, TrackedApp};
use muster_git::{folders, steps, view};
use muster_logic::core::Core;
use muster_logic::revisions::compare::fingerprint;
use muster_logic::state::State;

/// How a check has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The repository could not be read.
    Unread,
    /// A commit was tried and has failed.
    Failed,
}

/// A check in progress.
pub(super) struct SyncRound<'a> {
    agent: &'a Agent,
    cluster: &'a Cluster,
    /// The app, whose status is updated as the check proceeds.
    tracked: TrackedApp,
    /// The last stored status.
    saved: Status,
    /// Whether a commit that has failed may be tried again.
    may_retry: bool,
    has_failed: bool,
}

impl<'a> SyncRound<'a> {
    pub(super) fn new(
        agent: &'a Agent,
        cluster: &'a Cluster,
        tracked: TrackedApp,
        may_retry: bool,
    ) -> Self {
        let saved = tracked.status.clone();
        Self { agent, cluster, tracked, saved, may_retry, has_failed: false }
    }

    /// Runs the check. A host that is not the polling host takes over if it can read the repository.
    ///
    /// # Errors
    ///
    /// If the status cannot be stored.
    pub(super) async fn run(mut self) -> Result<Outcome, ApiError> {
        let source = self.tracked.source.clone();
        let looked_up = async {
            let repository = super::open(self.cluster, &source.settings, source.by_member).await?;
            let (_, latest) = repository.head(Some(&source.branch)).await?;
            Ok::<_, ApiError>((repository, latest))
        };
        let looked_up = looked_up.await;
        let listed =
            self.tracked.status.listing.iter().flat_map(|listing| listing.folders.values());
        for app in listed.map(|folder| &folder.app).chain([&self.tracked.app]) {
            self.agent.git.record_check(app, self.cluster.core.now().wall);
        }
        match looked_up {
            Ok((repository, latest)) => {
                let status = &mut self.tracked.status;
                (status.host, status.unreadable) = (Some(self.cluster.host.clone()), None);
                status.latest = Some(latest.clone());
                let commit = (source.branch.as_str(), latest.as_str());
                let checkout =
                    Checkout::new(self.agent, &repository, commit, Some(&self.tracked.app));
                let result = match self.tracked.is_monorepo() {
                    true => self.follow_folders(&checkout).await,
                    false => self.follow_app(&checkout).await,
                };
                checkout.remove().await;
                result?;
            }
            Err(_) if *self.tracked.poller() != self.cluster.host => return Ok(Outcome::Unread),
            Err(error) => {
                let old = self.tracked.status.unreadable.take();
                self.tracked.status.unreadable = Some(steps::reason(&error, old));
                return self.finish().await.map(|_| Outcome::Unread);
            }
        }
        Ok(if self.finish().await? { Outcome::Failed } else { Outcome::Done })
    }

    /// Records the folders of a commit that an older version has deployed, so that other apps find the app's volumes,
    /// and the next commit can be compared with it.
    async fn record_old_folders(&mut self, checkout: &Checkout<'_>) -> Result<(), ApiError> {
        let followed = self.tracked.clone();
        let unrecorded = move |core: &Core| folders::unrecorded(core.state(), &followed);
        let Some(commit) = self.cluster.core.query(unrecorded).await? else { return Ok(()) };
        let older = checkout.of(&commit);
        let files = if commit == checkout.commit { checkout } else { &older };
        let inspected = files.run(&self.tracked.source.settings, Job::Inspect).await;
        older.remove().await;
        if let Some(deployed) = &mut self.tracked.status.deployed {
            // The server may no longer have the commit.
            deployed.folders = Some(inspected.map(|done| done.folders).unwrap_or_default());
        }
        self.save().await
    }

    async fn finish(mut self) -> Result<bool, ApiError> {
        let requested = self.tracked.last_request();
        let status = &mut self.tracked.status;
        (status.is_busy, status.handled) = (false, status.handled.max(requested));
        self.save().await?;
        Ok(self.has_failed)
    }

    /// Follows the commit of an app with its own source. A commit that changes nothing for the app starts no stopped
    /// service.
    async fn follow_app(&mut self, checkout: &Checkout<'_>) -> Result<(), ApiError> {
        let app = self.tracked.app.clone();
        let has_stopped = move |core: &Core| {
            let current = core.state().winner(&app);
            current.is_some_and(|it| it.deployments.values().any(|it| it.held.is_some()))
        };
        let is_new = self.saved.latest.as_ref().is_some_and(|old| old != checkout.commit);
        if is_new && self.cluster.core.query(has_stopped).await? {
            let inspected = checkout.run(&self.tracked.source.settings, Job::Inspect).await;
            let digest = inspected.ok().map(|done| done.digest);
            steps::skip_if_unchanged(&mut self.tracked, checkout.commit, digest.as_deref());
        }
        self.follow(checkout, true).await
    }

    /// Lists the folders of a monorepo, and runs a round for each of its apps.
    async fn follow_folders(&mut self, checkout: &Checkout<'_>) -> Result<(), ApiError> {
        self.forget_old_failure(checkout.commit);
        if steps::needs_listing(&self.tracked, checkout.commit, self.may_retry) {
            self.list_folders(checkout).await?;
        }
        if self.tracked.status.failure.is_some() {
            return Ok(());
        }
        let name = self.tracked.app.clone();
        let apps = move |core: &Core| {
            let mut all = records::polled(core.state()).into_iter();
            all.find(|one| one.tracked.app == name).map(|one| one.apps).unwrap_or_default()
        };
        let mut apps = self.cluster.core.query(apps).await?;
        for (_, app) in &mut apps {
            let mut round = Self::new(self.agent, self.cluster, app.clone(), self.may_retry);
            round.record_old_folders(checkout).await?;
            *app = round.tracked;
        }
        for stage in apps.iter().map(|(folder, _)| folder.stage).collect::<BTreeSet<_>>() {
            let mut rounds = Vec::new();
            for (folder, app) in apps.extract_if(.., |(folder, _)| folder.stage == stage) {
                let round = Self::new(self.agent, self.cluster, app, self.may_retry);
                rounds.push(round.run_as_folder(checkout, folder.digest));
            }
            let failures: Vec<bool> =
                stream::iter(rounds).buffer_unordered(JOBS_MAX).collect().await;
            self.has_failed |= failures.contains(&true);
        }
        Ok(())
    }

    /// Stores which folder is which app, before any of them is deployed.
    async fn list_folders(&mut self, checkout: &Checkout<'_>) -> Result<(), ApiError> {
        let old = self.tracked.status.listing.clone().unwrap_or_default();
        let is_new = old.commit.as_deref() != Some(checkout.commit);
        if is_new && self.tracked.status.failure.is_none() {
            self.tracked.status.is_busy = true;
            self.save().await?;
        }
        let listed = monorepo::list(self.cluster, checkout, &self.tracked, &old).await;
        let listed = listed.map(|new| Listing { commit: Some(checkout.commit.to_owned()), ..new });
        if let Ok(new) = &listed {
            self.has_failed |= !new.problems.is_empty();
            self.tracked.status.listing = Some(new.clone());
        }
        self.record(checkout.commit, listed.map(drop));
        self.save().await?;
        self.agent
            .forget_unfollowed(self.cluster, old.folders.into_values().map(|it| it.app).collect())
            .await
    }

    /// Follows the commit of a monorepo, in which the app's folder has this digest. Returns true if it has failed.
    async fn run_as_folder(mut self, checkout: &Checkout<'_>, digest: Option<String>) -> bool {
        self.tracked.status.latest = Some(checkout.commit.to_owned());
        steps::skip_if_unchanged(&mut self.tracked, checkout.commit, digest.as_deref());
        let app = self.tracked.app.clone();
        let result = async move {
            self.follow(checkout, false).await?;
            self.finish().await
        };
        result.await.unwrap_or_else(|error| {
            tracing::warn!(%app, %error, "cannot store the status of a Git source");
            true
        })
    }

    /// The failure of an approved commit stays visible until the branch moves again.
    fn forget_old_failure(&mut self, latest: &str) {
        if self.saved.latest.as_deref() != Some(latest) {
            self.tracked.status.failure = None;
        }
    }

    /// Applies or plans the newest commit. For an app of a monorepo, the monorepo stores the busy state.
    async fn follow(&mut self, checkout: &Checkout<'_>, stores_busy: bool) -> Result<(), ApiError> {
        let latest = checkout.commit;
        self.record_old_folders(checkout).await?;
        folders::accept_approved(&mut self.tracked);
        self.forget_old_failure(latest);
        let waits = steps::awaits_approval(&self.tracked, latest);
        self.tracked.status.pending.take_if(|pending| !waits || pending.commit != latest);
        if let Some(commit) = steps::to_apply(&self.tracked, latest, self.may_retry) {
            // Retries stay quiet, so that they cause no gossip.
            if stores_busy && self.tracked.status.failure.is_none() {
                self.tracked.status.is_busy = true;
                self.save().await?;
            }
            let older = checkout.of(&commit);
            let result = self.apply(if commit == latest { checkout } else { &older }).await;
            older.remove().await;
            self.record(&commit, result);
        }
        let app = self.tracked.app.clone();
        let current =
            move |core: &Core| core.state().winner(&app).map(|revision| revision.id().clone());
        let current = self.cluster.core.query(current).await?;
        if waits && steps::needs_plan(&self.tracked, latest, current.as_ref(), self.may_retry) {
            let planned = checkout.run(&self.tracked.source.settings, Job::Plan).await;
            let subject = checkout.subject().await.unwrap_or_default();
            self.tracked.status.pending = None;
            let result = planned.map(|done| {
                let pending = Pending { commit: latest.to_owned(), subject, plan: done.plan };
                self.tracked.status.pending = Some(pending);
            });
            self.record(latest, result);
        }
        Ok(())
    }

    async fn apply(&mut self, checkout: &Checkout<'_>) -> Result<(), ApiError> {
        let (TrackedApp { app, source, requests, .. }, commit) = (&self.tracked, checkout.commit);
        let command = format!("deploy git {}", short_commit(commit));
        let job =
            Job::Apply { command, confirms_data: steps::confirms_data(&self.tracked, commit) };
        let (done, subject) =
            (checkout.run(&source.settings, job).await?, checkout.subject().await?);
        let submitted =
            done.submitted.ok_or_else(|| ApiError::cluster("bug: nothing was submitted"))?;
        tracing::info!(%app, commit, sequence = submitted.sequence, "deployed a commit");
        let (app, id) = (app.clone(), submitted.revision.clone());
        let content = move |core: &Core| {
            core.state().revision(&app, &id).map(|revision| fingerprint(revision))
        };
        let approval = requests.approval.as_ref().filter(|approval| approval.commit == commit);
        let deployed = Deployed {
            commit: commit.to_owned(),
            subject,
            project: source.project_hash(),
            revision: submitted.revision,
            sequence: submitted.sequence,
            // Empty in the rare case that the coordinator's copy has not arrived yet.
            fingerprint: self.cluster.core.query(content).await?.unwrap_or_default(),
            approved_by: approval.and_then(|approval| approval.by.clone()),
            digest: done.digest,
            unchanged_at: None,
            folders: Some(done.folders),
        };
        let old = self.tracked.clone();
        let ran = move |core: &Core| view::last_good_commit(core.state(), &old).cloned();
        let ran = self.cluster.core.query(ran).await?;
        let status = &mut self.tracked.status;
        if let Some(ran) = ran.filter(|ran| ran.commit != commit || ran.project != deployed.project)
        {
            status.previous = Some(ran);
        }
        (status.deployed, status.notes) = (Some(deployed), done.plan.notes);
        Ok(())
    }

    /// Records the result of applying or planning a commit.
    fn record(&mut self, commit: &str, result: Result<(), ApiError>) {
        let failure = &mut self.tracked.status.failure;
        let old = failure.take_if(|failure| failure.commit == commit).map(|old| old.reason);
        if let Err(error) = result {
            tracing::warn!(app = %self.tracked.app, commit, %error, "cannot deploy a commit");
            *failure = Some(steps::failure(&self.tracked.app, commit, error, old));
            self.has_failed = true;
        }
    }

    /// Stores the status if it has changed, unless the settings were replaced or removed.
    async fn save(&mut self) -> Result<(), ApiError> {
        let TrackedApp { app, status, .. } = &self.tracked;
        if *status == self.saved {
            return Ok(());
        }
        let (app_name, number) = (app.clone(), status.source);
        let is_current = move |state: &State| {
            records::current(state, &app_name).is_some_and(|now| now.source.number == number)
        };
        self.cluster.write_stored(Part::Status.stored_name(app), Some(status), is_current).await?;
        self.saved = status.clone();
        Ok(())
    }
}
