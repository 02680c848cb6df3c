//! Apps that follow a Git branch: accepts settings, approvals and requests to sync.
//!
//! [`muster_git`] has the records and the decisions. [`task`] decides when this host polls, and [`sync`] what it does
//! each time. [`checkout`] and [`confined`] run `muster up`. [`monorepo`] has the parts for `--all`, and
//! [`webhooks`] the listener.

mod checkout;
mod confined;
mod monorepo;
mod sync;
mod task;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;

use self::checkout::{Checkout, Job};
use super::cluster::Cluster;
use super::handle::Agent;
use super::rpc::calls;
use crate::access::audit::AuditChange;
use crate::event_loop::clock::wall_millis;
use crate::ingress::certificates::local;
use muster_api::{
    ApiError, ApproveCommit, ErrorKind, GitAccepted, GitDeploys, GitPreview, GitRequest, GitView,
    MonorepoAccepted, MonorepoPreview, MonorepoRequest, MonorepoView, NewWebhook, Principal,
    StoredChanged, WebhookRequest, WebhookView, short_commit,
};
use muster_git::records::{self, Approval, Part, Requests, Source, TrackedApp};
use muster_git::repository::{self, Repository};
use muster_git::{settings, steps, view};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{AppName, HostId, StoredName};

/// Timeout for asking a host when it last checked its repositories. The status is useful without that time.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts polling.
pub(super) fn start(agent: &Agent, cluster: &Arc<Cluster>) {
    agent.keep_running(cluster, "git", task::run);
    agent.keep_running(cluster, "webhooks", webhooks::run);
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
        let known = cluster.core.query(|core| records::sources(core.state())).await?;
        let me = principal.me(self).await?;
        let request = settings::validate((principal, &me), request, &known)?;
        let repository = open(&cluster, &request, me.is_member()).await?;
        let (branch, commit) = repository.head(request.branch.as_deref()).await?;
        let checkout = Checkout::new(self, &repository, (&branch, &commit), None);
        let planned = async {
            let mut selected = request.clone();
            if request.confined && request.app.is_none() {
                // The rights of the plan depend on the name in the Compose file.
                let named = checkout.run(&request, Job::Plan).await?.plan.app;
                settings::check_manager(&me, &named, &known)?;
                selected.app = Some(named);
            }
            Ok::<_, ApiError>((
                checkout.subject().await?,
                checkout.run(&selected, Job::Plan).await?,
            ))
        };
        let planned = planned.await;
        checkout.remove().await;
        drop(checkout);
        let (subject, done) = planned?;
        let known_hosts = repository.new_host_keys();
        Ok(GitPreview { branch, commit, subject, plan: done.plan, known_hosts })
    }

    async fn set_git(
        &self,
        principal: &Principal,
        request: GitRequest,
    ) -> Result<GitAccepted, ApiError> {
        self.set_source(principal, request, None).await.map(|(_, accepted)| accepted)
    }

    async fn remove_git(
        &self,
        principal: &Principal,
        app: &AppName,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let remove = async {
            let known = cluster.core.query(|core| records::sources(core.state())).await?;
            settings::check_manager(&principal.me(self).await?, app, &known)?;
            let app_name = app.clone();
            cluster
                .core
                .query(move |core| records::check_removable(core.state(), &app_name))
                .await??;
            self.remove_parts(&cluster, app).await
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
            let confirms_data = steps::unconfirmed(followed) == Some(&commit);
            let approval = Some(Approval { number, commit, by, confirms_data });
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

    async fn monorepos(&self) -> Result<Vec<MonorepoView>, ApiError> {
        let views = |core: &Core| {
            let all =
                records::polled(core.state()).into_iter().filter(|it| it.tracked.is_monorepo());
            all.map(|monorepo| view::monorepo(core, &monorepo)).collect()
        };
        self.cluster()?.core.query(views).await
    }

    async fn plan_monorepo(
        &self,
        principal: &Principal,
        request: GitRequest,
    ) -> Result<MonorepoPreview, ApiError> {
        let cluster = self.cluster()?;
        let known = cluster.core.query(|core| records::sources(core.state())).await?;
        let settings =
            settings::validate_monorepo((principal, &principal.me(self).await?), request, &known)?;
        monorepo::plan(self, &cluster, &settings).await
    }

    async fn set_monorepo(
        &self,
        principal: &Principal,
        request: MonorepoRequest,
    ) -> Result<MonorepoAccepted, ApiError> {
        let (name, accepted) =
            self.set_source(principal, request.settings, Some(request.take_over)).await?;
        Ok(MonorepoAccepted { id: name.to_string(), accepted })
    }

    async fn remove_monorepo(
        &self,
        principal: &Principal,
        url: &str,
    ) -> Result<StoredChanged, ApiError> {
        let result = self.remove_monorepos(&*self.cluster()?, url).await;
        self.audited(principal, with_url("deploy rm", url, result.is_ok()), result).await
    }

    async fn webhooks(&self) -> Result<Vec<WebhookView>, ApiError> {
        self.cluster()?.core.query(webhooks::views).await
    }

    async fn create_webhook(
        &self,
        principal: &Principal,
        request: WebhookRequest,
    ) -> Result<NewWebhook, ApiError> {
        let result = webhooks::create(&*self.cluster()?, request.clone()).await;
        self.audited(
            principal,
            with_url("deploy webhook create", &request.url, result.is_ok()),
            result,
        )
        .await
    }

    async fn remove_webhook(
        &self,
        principal: &Principal,
        url: &str,
    ) -> Result<StoredChanged, ApiError> {
        let result = webhooks::remove(self, &*self.cluster()?, url).await;
        self.audited(principal, with_url("deploy webhook rm", url, result.is_ok()), result).await
    }
}

/// Prepares the access to a repository, whose server may be behind the cluster's own ingress.
async fn open<'s>(
    cluster: &Cluster,
    settings: &'s GitRequest,
    by_member: bool,
) -> Result<Repository<'s>, ApiError> {
    let authority = cluster.core.query(|core| local::current(core.state())).await?;
    Ok(Repository::open(settings, by_member).await?.trusting(authority.map(|it| it.pair.chain)))
}

/// Formats a command for the audit log. Omits unknown URLs, which may contain credentials.
fn with_url(command: &str, url: &str, is_known: bool) -> String {
    if is_known { format!("{command} {url}") } else { command.to_owned() }
}

impl Agent {
    /// Stores the settings of an app, or of a monorepo with the apps that it may take over. Also returns the stored
    /// name.
    async fn set_source(
        &self,
        principal: &Principal,
        request: GitRequest,
        take_over: Option<BTreeSet<AppName>>,
    ) -> Result<(AppName, GitAccepted), ApiError> {
        let cluster = self.cluster()?;
        let is_monorepo = take_over.is_some();
        let target =
            if is_monorepo { "--all" } else { request.app.as_ref().map_or("", AppName::as_str) };
        let mut changed = AuditChange::of(format!("deploy git {target}"));
        let set = async {
            let known = cluster.core.query(|core| records::sources(core.state())).await?;
            let me = principal.me(self).await?;
            let validate =
                if is_monorepo { settings::validate_monorepo } else { settings::validate };
            let settings = validate((principal, &me), request, &known)?;
            let (app, branch) = settings::app_and_branch(&settings, is_monorepo)?;
            // This host polls first.
            repository::check_installed().await?;
            let old = known.iter().find(|one| one.app == app);
            changed.old = old.map(|old| old.source.describe()).unwrap_or_default();
            // Seeding from the clock keeps numbers increasing when a source is removed and re-added. Each request
            // increments the number, so a burst could outrun a clock in seconds.
            let number = old.map_or(0, TrackedApp::next_number).max(wall_millis());
            let (host, by_member) = (cluster.host.clone(), me.is_member());
            Repository::open(&settings, by_member).await?;
            let take_over = take_over.unwrap_or_default();
            let source = Source { number, host, branch, settings, by_member, take_over };
            changed.new = source.describe();
            let (part, other) = match source.settings.confined {
                true => (Part::ConfinedSource, Part::Source),
                false => (Part::Source, Part::ConfinedSource),
            };
            if source.settings.confined {
                cluster.restrict_egress(&app).await?;
            }
            // First, so that older hosts stop deploying with their own rights.
            self.remove_part(&cluster, other.stored_name(&app)).await?;
            let name = part.stored_name(&app);
            let stored = cluster.write_stored(name, Some(&source), |_| true).await?;
            self.git.wake();
            Ok((app, GitAccepted { request: number, stored }))
        };
        let result = set.await;
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    /// Removes all objects of an app or a monorepo, its source first.
    async fn remove_parts(
        &self,
        cluster: &Cluster,
        name: &AppName,
    ) -> Result<StoredChanged, ApiError> {
        let mut stored = StoredChanged { changed: false, stored: 0, alive: 0 };
        for part in Part::ALL {
            let removed = self.remove_part(cluster, part.stored_name(name)).await?;
            stored = if stored.changed { stored } else { removed };
        }
        Ok(stored)
    }

    /// Removes a stored object, if it exists.
    async fn remove_part(
        &self,
        cluster: &Cluster,
        name: StoredName,
    ) -> Result<StoredChanged, ApiError> {
        let key = name.clone();
        let exists = move |state: &State| state.stored_info(&key).is_some();
        cluster.write_stored::<()>(name, None, exists).await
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
            let stored = cluster.write_stored(name, Some(&requests), is_unchanged).await?;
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
            let checks = cluster.call(&host, &calls::GitChecks, STATUS_TIMEOUT).await;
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
