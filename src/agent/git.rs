//! Apps that follow a Git branch: accepts settings, approvals and requests to sync.
//!
//! [`muster_git`] has the records and the decisions. [`task`] decides when this host polls, and [`sync`] what it does
//! each time. [`checkout`] and [`confined`] run `muster up`.

mod checkout;
mod confined;
mod sync;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;

use self::checkout::Checkout;
use super::cluster::Cluster;
use super::handle::Agent;
use super::rpc::calls;
use crate::access::audit::AuditChange;
use crate::event_loop::clock::wall_millis;
use muster_api::{
    ApiError, ApproveCommit, ErrorKind, GitAccepted, GitDeploys, GitPreview, GitRequest, GitView,
    Principal, StoredChanged, short_commit,
};
use muster_git::records::{self, Approval, Part, Requests, Source, TrackedApp};
use muster_git::repository::{self, Repository};
use muster_git::{settings, steps, view};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{AppName, HostId, StoredName};

/// Timeout for asking a host when it last checked its repositories. The status is useful without that.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts polling.
pub(super) fn start(agent: &Agent, cluster: &Arc<Cluster>) {
    agent.keep_running(cluster, "git", task::run);
}

#[async_trait]
impl GitDeploys for Agent {
    async fn git_sources(&self) -> Result<Vec<GitView>, ApiError> {
        self.git_views(|state| Ok(records::all(state))).await
    }

    async fn git_source(&self, app: &AppName) -> Result<GitView, ApiError> {
        let app = app.clone();
        let views = self.git_views(move |state| Ok(vec![records::find(state, &app)?])).await?;
        views.into_iter().next().ok_or_else(|| ApiError::cluster("bug: a Git source has no view"))
    }

    async fn plan_git(
        &self,
        principal: &Principal,
        request: GitRequest,
    ) -> Result<GitPreview, ApiError> {
        let cluster = self.cluster()?;
        let known = cluster.core.query(|core| records::all(core.state())).await?;
        let me = principal.me(self).await?;
        let request = settings::validate((principal, &me), request, &known)?;
        let repository = Repository::open(&request, me.is_member()).await?;
        let (branch, commit) = repository.head(request.branch.as_deref()).await?;
        let checkout = Checkout::new(self, &request, None);
        let planned = async {
            let subject = checkout.download(&repository, (&branch, &commit)).await?;
            let mut app = request.app.clone();
            if request.confined && app.is_none() {
                // The rights of the plan depend on the name in the Compose file.
                let named = checkout.run_job(None, None).await?.plan.app;
                settings::check_manager(&me, &named, &known)?;
                app = Some(named);
            }
            Ok::<_, ApiError>((subject, checkout.run_job(app, None).await?))
        };
        let planned = planned.await;
        checkout.remove().await;
        let (subject, done) = planned?;
        let known_hosts = repository.new_host_keys();
        Ok(GitPreview { branch, commit, subject, plan: done.plan, known_hosts })
    }

    async fn set_git(
        &self,
        principal: &Principal,
        request: GitRequest,
    ) -> Result<GitAccepted, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("deploy git {}", request.app.as_ref().map_or("", AppName::as_str));
        let mut changed = AuditChange::of(what);
        let set = async {
            let known = cluster.core.query(|core| records::all(core.state())).await?;
            let me = principal.me(self).await?;
            let settings = settings::validate((principal, &me), request, &known)?;
            let (app, branch) = settings::app_and_branch(&settings)?;
            // This host polls first.
            repository::check_installed().await?;
            let old = known.iter().find(|one| one.app == app);
            changed.old = old.map(|old| old.source.describe()).unwrap_or_default();
            // Seeding from the clock keeps numbers increasing when a source is removed and re-added. Each request
            // increments the number, so a burst could outrun a clock in seconds.
            let number = old.map_or(0, TrackedApp::next_number).max(wall_millis());
            let (host, by_member) = (cluster.host.clone(), me.is_member());
            Repository::open(&settings, by_member).await?;
            let source = Source { number, host, branch, settings, by_member };
            changed.new = source.describe();
            let (part, other) = match source.settings.confined {
                true => (Part::ConfinedSource, Part::Source),
                false => (Part::Source, Part::ConfinedSource),
            };
            // First, so that older hosts stop deploying with their own rights.
            self.remove_part(&cluster, other.stored_name(&app)).await?;
            let name = part.stored_name(&app);
            let stored = self.write_stored(&cluster, name, Some(&source), |_| true).await?;
            self.git.wake();
            Ok(GitAccepted { request: number, stored })
        };
        let result = set.await;
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn remove_git(
        &self,
        principal: &Principal,
        app: &AppName,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let remove = async {
            let known = cluster.core.query(|core| records::all(core.state())).await?;
            settings::check_manager(&principal.me(self).await?, app, &known)?;
            let app_name = app.clone();
            cluster.core.query(move |core| records::find(core.state(), &app_name)).await??;
            let mut stored = StoredChanged { changed: false, stored: 0, alive: 0 };
            for part in Part::ALL {
                let removed = self.remove_part(&cluster, part.stored_name(app)).await?;
                stored = if stored.changed { stored } else { removed };
            }
            Ok(stored)
        };
        let result = remove.await;
        let what = format!("deploy rm {app}");
        self.audited(principal, what, result).await
    }

    async fn approve_git(
        &self,
        principal: &Principal,
        app: &AppName,
        request: ApproveCommit,
    ) -> Result<GitAccepted, ApiError> {
        let what = format!("deploy approve {app} {}", short_commit(&request.commit));
        let by = principal.name();
        let approve = |followed: &TrackedApp, number| {
            let commit = steps::approvable(followed, &request.commit)?;
            let approval = Some(Approval { number, commit, by });
            Ok(Requests { approval, ..followed.requests.clone() })
        };
        self.request_git(principal, app, what, approve).await
    }

    async fn sync_git(
        &self,
        principal: &Principal,
        app: &AppName,
    ) -> Result<GitAccepted, ApiError> {
        let sync = |followed: &TrackedApp, sync| Ok(Requests { sync, ..followed.requests.clone() });
        self.request_git(principal, app, format!("deploy sync {app}"), sync).await
    }
}

impl Agent {
    /// Removes a stored object, if it exists.
    async fn remove_part(
        &self,
        cluster: &Cluster,
        name: StoredName,
    ) -> Result<StoredChanged, ApiError> {
        let key = name.clone();
        let exists = move |state: &State| state.stored_info(&key).is_some();
        self.write_stored::<()>(cluster, name, None, exists).await
    }

    /// Stores a request for the polling host, and records it in the audit log. `add` gets the number of the request.
    async fn request_git(
        &self,
        principal: &Principal,
        app: &AppName,
        what: String,
        add: impl FnOnce(&TrackedApp, u64) -> Result<Requests, ApiError> + Send,
    ) -> Result<GitAccepted, ApiError> {
        let cluster = self.cluster()?;
        let store = async {
            let app_name = app.clone();
            let old =
                cluster.core.query(move |core| records::find(core.state(), &app_name)).await??;
            let number = old.next_number();
            let requests = add(&old, number)?;
            let is_unchanged = move |state: &State| {
                records::find(state, &old.app)
                    .is_ok_and(|now| now.last_request() == old.last_request())
            };
            let name = Part::Requests.stored_name(app);
            let stored = self.write_stored(&cluster, name, Some(&requests), is_unchanged).await?;
            if !stored.changed {
                let message = format!("another request for app `{app}` arrived at the same time");
                let error = ApiError::user(message).hint("try again");
                return Err(ApiError { kind: ErrorKind::Conflict, ..error });
            }
            self.git.wake();
            Ok(GitAccepted { request: number, stored })
        };
        self.audited(principal, what, store.await).await
    }

    /// Returns the views of the selected apps. Asks the polling hosts for the time of their last check, because storing
    /// it would cause gossip while nothing changes.
    async fn git_views(
        &self,
        select: impl FnOnce(&State) -> Result<Vec<TrackedApp>, ApiError> + Send + 'static,
    ) -> Result<Vec<GitView>, ApiError> {
        let cluster = self.cluster()?;
        let wall = cluster.core.now().wall;
        let query = move |core: &Core| {
            let with_poller = |app: &TrackedApp| {
                let poller = Some(app.poller()).filter(|host| steps::is_alive(core, host));
                (poller.cloned(), view::view(core, app, wall))
            };
            select(core.state()).map(|all| all.iter().map(with_poller).collect::<Vec<_>>())
        };
        let views = cluster.core.query(query).await??;
        let pollers: BTreeSet<HostId> = views.iter().filter_map(|(host, _)| host.clone()).collect();
        let cluster = &*cluster;
        let query_host = |host: HostId| async move {
            if host == cluster.host {
                return (host, self.git.checks());
            }
            let checks = self.call(cluster, &host, &calls::GitChecks, STATUS_TIMEOUT).await;
            (host, checks.unwrap_or_default())
        };
        let checks: BTreeMap<_, _> =
            join_all(pollers.into_iter().map(query_host)).await.into_iter().collect();
        let with_check = |(host, view): (Option<HostId>, GitView)| {
            let checked = host.and_then(|host| checks.get(&host)?.get(&view.app).copied());
            GitView { checked: checked.map(|at| at.0), ..view }
        };
        Ok(views.into_iter().map(with_check).collect())
    }
}
