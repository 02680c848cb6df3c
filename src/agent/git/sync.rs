//! One check of a repository: looks up the branch, applies or plans its commit, and stores the result if it is new.

use super::checkout::Checkout;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, short_commit};
use muster_git::records::{self, Deployed, Failure, Part, Pending, Status, TrackedApp};
use muster_git::repository::Repository;
use muster_git::{steps, view};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_views::history::fingerprint;

/// Maximum length of a stored error in characters.
const REASON_MAX: usize = 4000;

/// A check in progress.
pub(super) struct SyncRound<'a> {
    agent: &'a Agent,
    cluster: &'a Cluster,
    /// Its status is updated as the check proceeds.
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

    /// Runs the check. A host that is not the polling host takes over if it can read the repository. Returns true if a
    /// commit was tried and has failed.
    ///
    /// # Errors
    ///
    /// If the status cannot be stored.
    pub(super) async fn run(mut self) -> Result<bool, ApiError> {
        let source = self.tracked.source.clone();
        let looked_up = async {
            let repository = Repository::open(&source.settings, source.by_member).await?;
            let (_, latest) = repository.head(Some(&source.branch)).await?;
            Ok::<_, ApiError>((repository, latest))
        };
        let looked_up = looked_up.await;
        self.agent.git.record_check(&self.tracked.app, self.cluster.core.now().wall);
        match looked_up {
            Ok((repository, latest)) => {
                let status = &mut self.tracked.status;
                (status.host, status.unreadable) = (Some(self.cluster.host.clone()), None);
                status.latest = Some(latest.clone());
                let checkout = Checkout::new(self.agent, &source.settings, Some(&self.tracked.app));
                let result = self.follow(&repository, &checkout, &latest).await;
                checkout.remove().await;
                result?;
            }
            Err(_) if *self.tracked.poller() != self.cluster.host => return Ok(false),
            Err(error) => {
                let old = self.tracked.status.unreadable.take();
                self.tracked.status.unreadable = Some(reason(&error, old));
            }
        }
        let requested = self.tracked.last_request();
        let status = &mut self.tracked.status;
        (status.is_busy, status.handled) = (false, status.handled.max(requested));
        self.save().await?;
        Ok(self.has_failed)
    }

    async fn follow(
        &mut self,
        repository: &Repository<'_>,
        checkout: &Checkout<'_>,
        latest: &str,
    ) -> Result<(), ApiError> {
        // The failure of an approved commit stays visible until the branch moves again.
        if self.saved.latest.as_deref() != Some(latest) {
            self.tracked.status.failure = None;
        }
        let waits = steps::awaits_approval(&self.tracked, latest);
        self.tracked.status.pending.take_if(|pending| !waits || pending.commit != latest);
        if let Some(commit) = steps::to_apply(&self.tracked, latest, self.may_retry) {
            // Retries stay quiet, so that they cause no gossip.
            if self.tracked.status.failure.is_none() {
                self.tracked.status.is_busy = true;
                self.save().await?;
            }
            let result = self.apply(repository, checkout, &commit).await;
            self.record(&commit, result);
        }
        let app = self.tracked.app.clone();
        let current =
            move |core: &Core| core.state().winner(&app).map(|revision| revision.id().clone());
        let current = self.cluster.core.query(current).await?;
        if waits && steps::needs_plan(&self.tracked, latest, current.as_ref(), self.may_retry) {
            let planned =
                checkout.run(repository, (&self.tracked.source.branch, latest), None).await;
            self.tracked.status.pending = None;
            let result = planned.map(|(subject, done)| {
                let pending = Pending { commit: latest.to_owned(), subject, plan: done.plan };
                self.tracked.status.pending = Some(pending);
            });
            self.record(latest, result);
        }
        Ok(())
    }

    async fn apply(
        &mut self,
        repository: &Repository<'_>,
        checkout: &Checkout<'_>,
        commit: &str,
    ) -> Result<(), ApiError> {
        let TrackedApp { app, source, requests, .. } = &self.tracked;
        let command = Some(format!("deploy git {}", short_commit(commit)));
        let (subject, done) = checkout.run(repository, (&source.branch, commit), command).await?;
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
            *failure = Some(Failure { commit: commit.to_owned(), reason: reason(&error, old) });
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
            records::find(state, &app_name).is_ok_and(|now| now.source.number == number)
        };
        self.agent
            .write_stored(self.cluster, Part::Status.stored_name(app), Some(status), is_current)
            .await?;
        self.saved = status.clone();
        Ok(())
    }
}

/// Returns the text to store for an error. Keeps the old text if only numbers such as durations differ.
fn reason(error: &ApiError, old: Option<String>) -> String {
    let message = error.message.chars().take(REASON_MAX);
    let hint = error.hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
    let new: String = message.chain(hint.chars()).collect();
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    old.filter(|old| without_digits(old) == without_digits(&new)).unwrap_or(new)
}
