//! Repositories with a folder for each app: plans and lists their folders, and removes them.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};

use super::checkout::{Checkout, Job};
use crate::cluster::Cluster;
use crate::errors::not_found;
use crate::handle::Agent;
use muster_api::{ApiError, CheckoutResult, GitRequest, MonorepoPreview, StoredChanged};
use muster_git::monorepo::{Inspected, Neighbors, assign, skipped_notes};
use muster_git::records::{self, Listing, Part, TrackedApp};
use muster_git::steps;
use muster_logic::core::Core;
use muster_model::AppName;

/// Maximum number of folders that are loaded or deployed at the same time, as for `muster apply`.
pub(super) const JOBS_MAX: usize = 4;

type Results = BTreeMap<String, Result<CheckoutResult, ApiError>>;

/// Runs a job for each folder. Each job has its own process, so that it cannot break other jobs.
async fn run_each(
    checkout: &Checkout<'_>,
    shared: &GitRequest,
    job: Job,
) -> Result<Results, ApiError> {
    let mut jobs = Vec::new();
    for folder in checkout.folders().await? {
        let (settings, job) = (records::folder_settings(shared, &folder, None), job.clone());
        jobs.push(async move { (folder, checkout.run(&settings, job).await) });
    }
    Ok(stream::iter(jobs).buffer_unordered(JOBS_MAX).collect().await)
}

fn inspected(results: &Results, old: &Listing) -> BTreeMap<String, Result<Inspected, String>> {
    let convert = |(folder, result): (&String, &Result<CheckoutResult, ApiError>)| {
        let result = match result.clone() {
            Ok(CheckoutResult { plan, digest, networks, folders, .. }) => {
                let shares_folders = folders.values().any(|folder| !folder.is_own);
                Ok(Inspected { app: plan.app, digest, networks, shares_folders })
            }
            Err(error) => Err(steps::reason(&error, old.problems.get(folder).cloned())),
        };
        (folder.clone(), result)
    };
    results.iter().map(convert).collect()
}

/// Returns the listing of a commit.
pub(super) async fn list(
    cluster: &Cluster,
    checkout: &Checkout<'_>,
    monorepo: &TrackedApp,
    old: &Listing,
) -> Result<Listing, ApiError> {
    let found = inspected(&run_each(checkout, &monorepo.source.settings, Job::Inspect).await?, old);
    let name = monorepo.app.clone();
    let neighbors = cluster.core.query(move |core| Neighbors::of(core.state(), &name)).await?;
    Ok(assign(old, &found, &monorepo.source.take_over, &neighbors))
}

/// Plans the newest commit, as if its folders could take over all running apps.
pub(super) async fn plan(
    agent: &Agent,
    cluster: &Cluster,
    settings: &GitRequest,
) -> Result<MonorepoPreview, ApiError> {
    let repository = super::open(cluster, settings, false).await?;
    let (branch, commit) = repository.head(settings.branch.as_deref()).await?;
    let checkout = Checkout::new(agent, &repository, (&branch, &commit), None);
    let planned = (run_each(&checkout, settings, Job::Plan).await, checkout.subject().await);
    checkout.remove().await;
    drop(checkout);
    let (results, subject) = (planned.0?, planned.1?);
    let name = records::monorepo_name(settings);
    let known = move |core: &Core| {
        let old = records::current(core.state(), &name).and_then(|old| old.status.listing);
        (old.unwrap_or_default(), Neighbors::of(core.state(), &name))
    };
    let (old, neighbors) = cluster.core.query(known).await?;
    let found = inspected(&results, &old);
    let take_over = found.values().flatten().map(|one| one.app.clone()).collect();
    let listing = assign(&old, &found, &take_over, &neighbors);
    let (notes, mut problems) = (skipped_notes(&listing).collect(), listing.problems);
    let mut plans = BTreeMap::new();
    for (folder, result) in results.into_iter().filter(|(it, _)| listing.folders.contains_key(it)) {
        match result {
            Ok(done) => _ = plans.insert(folder, done.plan),
            Err(error) => _ = problems.insert(folder, steps::reason(&error, None)),
        }
    }
    let known_hosts = repository.new_host_keys();
    Ok(MonorepoPreview { branch, commit, subject, plans, problems, notes, known_hosts })
}

impl Agent {
    /// Stops following the folders of a repository, under all paths.
    pub(super) async fn remove_monorepos(
        &self,
        cluster: &Cluster,
        url: &str,
    ) -> Result<StoredChanged, ApiError> {
        let mut all = cluster.core.query(|core| records::polled(core.state())).await?;
        all.retain(|one| one.tracked.is_monorepo() && one.tracked.source.settings.url == url);
        let mut stored = None;
        for monorepo in all {
            stored = Some(self.remove_parts(cluster, &monorepo.tracked.app).await?);
            self.forget_unfollowed(
                cluster,
                monorepo.apps.into_iter().map(|(it, _)| it.app).collect(),
            )
            .await?;
        }
        let hint = "use a URL from `muster git ls`, or the name of an app";
        stored.ok_or_else(|| {
            not_found("this repository is not followed with `--all`".to_owned(), hint)
        })
    }

    /// Removes the requests and results of those apps that no longer follow a branch.
    pub(super) async fn forget_unfollowed(
        &self,
        cluster: &Cluster,
        mut apps: Vec<AppName>,
    ) -> Result<(), ApiError> {
        let followed = cluster.core.query(|core| records::all(core.state())).await?;
        apps.retain(|app| followed.iter().all(|one| one.app != *app));
        for app in apps {
            for part in [Part::Requests, Part::Status] {
                self.remove_part(cluster, part.stored_name(&app)).await?;
            }
        }
        Ok(())
    }
}
