//! Implements the API. The details are in separate files by topic.

mod status;

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use super::cluster::PEER_DISCOVERY_TIMEOUT;
use super::handle::Agent;
use super::hosts;
use crate::access::audit::AuditChange;
use crate::access::projects::confine;
use crate::access::{operators, tokens, viewers};
use crate::hosts::setup;
use muster_api::{
    ApiError, AppDetail, AppStats, AppSummary, AuditLog, Authority, AutoscaleView, Backend,
    CheckImages, ClusterEvent, Difference, EventsQuery, FollowItem, HostChange, HostChanged,
    HostDetail, HostPlan, HostSummary, ImageKnown, ImagePolicy, InitRequest, JoinRequest,
    LeaveRequest, LeaveResponse, LogLine, LogsQuery, NetworkReport, NetworkView, OperatorRemoved,
    OperatorRequest, OperatorToken, OperatorView, OutdatedImages, PeerReport, PlanPreview,
    PlanQuery, Prediction, Principal, RebootPlan, RebootRequest, Removal, RemoveOperatorRequest,
    RemoveRequest, RenewRequest, Renewal, ResolverReport, RevisionReader, RevisionView, SetWitness,
    Status, StoredChanged, SubmitRequest, Submitted, Token, TokenRequest, ViewerSettings,
    WitnessView,
};
use muster_docker::{BoxStream, BuildEvent, BuildImage};
use muster_logic::core::Core;
use muster_logic::revisions::compare::differences;
use muster_model::{AppName, HostId, SealedRevision};
use muster_swarm::{Caller, Purpose};
use muster_views::{self as views, history, networks, whatif};

#[async_trait]
impl Backend for Agent {
    async fn status(&self) -> Result<Status, ApiError> {
        self.local_status().await
    }

    async fn init(&self, request: InitRequest) -> Result<Status, ApiError> {
        let status = self.enter_cluster("init", setup::init(self, request), Duration::ZERO).await?;
        viewers::store(self, ViewerSettings::default()).await.map(|_| status)
    }

    async fn viewer_settings(&self) -> Result<ViewerSettings, ApiError> {
        self.cluster()?.core.query(|core| viewers::settings(core.state())).await
    }

    async fn set_viewer_settings(
        &self,
        principal: &Principal,
        settings: ViewerSettings,
    ) -> Result<StoredChanged, ApiError> {
        let value = if settings.show_variables { "show" } else { "hide" };
        let result = viewers::store(self, settings).await;
        self.audited(principal, format!("operator viewers --variables {value}"), result).await
    }

    async fn join(&self, request: JoinRequest) -> Result<Status, ApiError> {
        self.enter_cluster("join", setup::join(self, request), PEER_DISCOVERY_TIMEOUT).await
    }

    async fn leave(&self, request: LeaveRequest) -> Result<LeaveResponse, ApiError> {
        self.dissolve_cluster(request).await
    }

    async fn create_token(
        &self,
        principal: &Principal,
        request: TokenRequest,
    ) -> Result<Token, ApiError> {
        let cluster = self.cluster()?;
        let TokenRequest { ttl_seconds, uses } = request;
        if uses == 0 || ttl_seconds == 0 {
            return Err(ApiError::user(
                "the token must be valid for at least one host and one second",
            ));
        }
        let lifetime = Duration::from_secs(ttl_seconds);
        let token = tokens::create(&cluster, principal, lifetime, Purpose::Host, uses).await?;
        Ok(Token { token, ttl_seconds, uses })
    }

    async fn operators(&self) -> Result<Vec<OperatorView>, ApiError> {
        self.cluster()?.core.query(operators::all).await
    }

    async fn create_operator(
        &self,
        principal: &Principal,
        request: OperatorRequest,
    ) -> Result<OperatorToken, ApiError> {
        operators::invite(&*self.cluster()?, principal, request).await
    }

    async fn remove_operator(
        &self,
        principal: &Principal,
        request: RemoveOperatorRequest,
    ) -> Result<OperatorRemoved, ApiError> {
        self.handle_remove_operator(&*self.cluster()?, principal, &request.operator).await
    }

    async fn authority(&self) -> Result<Authority, ApiError> {
        let cluster = self.cluster()?;
        // Reports of other hosts arrive with a delay, so hosts that seem outdated are asked directly.
        let handed = self.distribute(&cluster).await?;
        self.authority_status(&cluster, &handed).await
    }

    async fn rotate_authority(&self, principal: &Principal) -> Result<Authority, ApiError> {
        self.rotate(&self.cluster()?, &principal.by()).await
    }

    async fn renew(&self, caller: &Caller, request: RenewRequest) -> Result<Renewal, ApiError> {
        self.handle_renew_operator(&*self.cluster()?, caller, request).await
    }

    async fn note_refused(&self, principal: &Principal, action: &str, error: &ApiError) {
        self.audit_denial(&principal.by(), action, error).await;
    }

    async fn nodes(&self) -> Result<Vec<HostSummary>, ApiError> {
        let cluster = self.cluster()?;
        cluster.await_members().await;
        cluster.hosts_with_routes().await
    }

    async fn peers(&self) -> Result<Vec<PeerReport>, ApiError> {
        self.cluster()?.probe_peers().await
    }

    async fn network_report(&self) -> Result<NetworkReport, ApiError> {
        self.cluster()?.probe_network().await
    }

    async fn resolver(&self) -> Result<ResolverReport, ApiError> {
        Ok(self.cluster()?.probe_resolver().await)
    }

    async fn stats(&self, app: &AppName) -> Result<AppStats, ApiError> {
        self.cluster()?.merged_stats(app).await
    }

    async fn autoscale(&self, app: &AppName) -> Result<Vec<AutoscaleView>, ApiError> {
        let app = app.clone();
        self.cluster()?.core.query(move |core| views::autoscale(core, &app)).await?
    }

    async fn metrics(&self) -> Result<String, ApiError> {
        let cluster = self.cluster().ok();
        self.metrics_text(cluster.as_deref()).await
    }

    async fn floating_addresses(&self) -> Result<Vec<muster_api::FloatingAddressView>, ApiError> {
        self.cluster()?.core.query(crate::floating::list).await
    }

    async fn add_floating_address(
        &self,
        principal: &Principal,
        request: muster_model::FloatingAddress,
    ) -> Result<muster_api::FloatingAddressView, ApiError> {
        self.add_address(principal, request).await
    }

    async fn remove_floating_address(
        &self,
        principal: &Principal,
        request: muster_api::RemoveFloatingAddress,
    ) -> Result<muster_api::StoredChanged, ApiError> {
        self.remove_address(principal, request.address).await
    }

    async fn networks(&self) -> Result<Vec<NetworkView>, ApiError> {
        self.cluster()?.core.query(networks::networks).await
    }

    async fn host(&self, host: &str) -> Result<HostDetail, ApiError> {
        let cluster = self.cluster()?;
        let (host, wall) = (host.to_owned(), cluster.core.now().wall);
        cluster.core.query(move |core| hosts::host_detail(core, &host, wall)).await?
    }

    async fn plan_host(&self, change: HostChange) -> Result<HostPlan, ApiError> {
        self.cluster()?.core.on_snapshot(move |core| hosts::host_plan(core, &change)).await?
    }

    async fn prepare_snapshot(
        &self,
        app: &AppName,
        request: muster_api::PrepareSnapshot,
    ) -> Result<muster_api::SnapshotPlan, ApiError> {
        self.begin_snapshot(&*self.cluster()?, app, request.dry_run).await
    }

    async fn copy_image(
        &self,
        app: &AppName,
        request: muster_api::CopyImage,
    ) -> Result<(), ApiError> {
        self.copy_to_service(&*self.cluster()?, app.clone(), request).await
    }

    async fn rehearse(
        &self,
        principal: &Principal,
        request: muster_api::Rehearse,
    ) -> Result<muster_api::Rehearsal, ApiError> {
        self.handle_rehearse(&*self.cluster()?, principal, request).await
    }

    async fn witness(&self) -> Result<WitnessView, ApiError> {
        self.cluster()?.core.query(|core| views::witness::overview(&core.view())).await
    }

    async fn set_witness(
        &self,
        principal: &Principal,
        request: SetWitness,
    ) -> Result<WitnessView, ApiError> {
        self.change_witness(principal, request).await
    }

    async fn whatif(&self, host: &str) -> Result<Prediction, ApiError> {
        let (cluster, host) = (self.cluster()?, host.to_owned());
        let now = cluster.core.now().wall;
        cluster.core.on_snapshot(move |core| whatif::of_host(&core.view(), &host, now)).await?
    }

    async fn whatif_all(&self) -> Result<Vec<Prediction>, ApiError> {
        let cluster = self.cluster()?;
        let now = cluster.core.now().wall;
        cluster.core.on_snapshot(move |core| whatif::of_all(&core.view(), now)).await?
    }

    async fn change_host(
        &self,
        principal: &Principal,
        change: HostChange,
    ) -> Result<HostChanged, ApiError> {
        self.handle_host_change(&*self.cluster()?, &principal.by(), change).await
    }

    async fn reboot_host(
        &self,
        principal: &Principal,
        request: RebootRequest,
    ) -> Result<RebootPlan, ApiError> {
        self.reboot(&*self.cluster()?, &principal.by(), request).await
    }

    async fn remove_node(
        &self,
        principal: &Principal,
        request: RemoveRequest,
    ) -> Result<Removal, ApiError> {
        let cluster = self.cluster()?;
        let (operation, dry_run) = (format!("node rm {}", request.host), request.dry_run);
        let removal = cluster.remove_from(request).await;
        if !dry_run {
            let id = removal.as_ref().map(|removal| removal.id.to_string());
            let changed =
                AuditChange { operation, old: id.unwrap_or_default(), ..AuditChange::default() };
            self.audit_change(&principal.by(), changed, &removal).await;
        }
        removal
    }

    async fn audit(&self, limit: usize) -> Result<AuditLog, ApiError> {
        self.audit_log(limit).await
    }

    async fn apps(&self) -> Result<Vec<AppSummary>, ApiError> {
        self.cluster()?.core.query(views::apps).await
    }

    async fn app(&self, app: &AppName) -> Result<AppDetail, ApiError> {
        let cluster = self.cluster()?;
        let (app, now) = (app.clone(), cluster.core.now());
        cluster.core.query(move |core| views::app_at(core, &app, now)).await?
    }

    async fn state_changes(&self) -> Result<tokio::sync::watch::Receiver<()>, ApiError> {
        Ok(self.cluster()?.core.changed.subscribe())
    }

    async fn revision(&self, app: &AppName) -> Result<SealedRevision, ApiError> {
        let name = app.clone();
        self.cluster()?.core.query(move |core| views::revision(core.state(), &name)).await?
    }

    async fn history(&self, app: &AppName) -> Result<Vec<RevisionView>, ApiError> {
        let app = app.clone();
        self.cluster()?.core.query(move |core| history::history(core, &app)).await?
    }

    async fn history_for(
        &self,
        reader: RevisionReader,
        app: &AppName,
    ) -> Result<Vec<RevisionView>, ApiError> {
        let app = app.clone();
        self.cluster()?
            .core
            .on_snapshot(move |core| history::history_for(&reader, core, &app))
            .await?
    }

    async fn diff_for(
        &self,
        reader: RevisionReader,
        app: &AppName,
        from: &str,
        to: &str,
    ) -> Result<Vec<Difference>, ApiError> {
        let (from, to) = (self.revision_at(app, from).await?, self.revision_at(app, to).await?);
        let compare = move |_: &Core| history::differences_for(&reader, Some(&from), &to);
        self.cluster()?.core.on_snapshot(compare).await
    }

    async fn revision_at(&self, app: &AppName, which: &str) -> Result<SealedRevision, ApiError> {
        let (app, which) = (app.clone(), which.to_owned());
        let query = move |core: &Core| history::find(core.state(), &app, &which).cloned();
        self.cluster()?.core.query(query).await?
    }

    async fn source(&self, app: &AppName, which: &str) -> Result<muster_api::SourceView, ApiError> {
        let (app, which) = (app.clone(), which.to_owned());
        let query = move |core: &Core| views::sources::view(core.state(), &app, &which);
        self.cluster()?.core.on_snapshot(query).await?
    }

    async fn diff(&self, app: &AppName, from: &str, to: &str) -> Result<Vec<Difference>, ApiError> {
        let (app, from, to) = (app.clone(), from.to_owned(), to.to_owned());
        let query = move |core: &Core| {
            let from = history::find(core.state(), &app, &from)?;
            Ok(differences(Some(from), history::find(core.state(), &app, &to)?))
        };
        self.cluster()?.core.query(query).await?
    }

    async fn plan(
        &self,
        principal: &Principal,
        revision: SealedRevision,
        query: PlanQuery,
    ) -> Result<PlanPreview, ApiError> {
        let (cluster, me) = (self.cluster()?, principal.me(self).await?);
        let plan = |revision| self.handle_plan(&cluster, principal, revision, query);
        me.plan_with(self, revision, plan).await
    }

    async fn submit(
        &self,
        principal: &Principal,
        mut request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        let (me, app) = (principal.me(self).await?, request.revision.app.clone());
        if let Some(expected) = request.expected.take() {
            request.expected = Some(me.real_id(self, &app, expected).await);
        }
        let submitted = self.handle_submit(&*self.cluster()?, principal, request).await?;
        Ok(me.redact_submitted(&app, submitted))
    }

    async fn logs(
        &self,
        query: LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ApiError> {
        self.merged_logs(&*self.cluster()?, query).await
    }

    async fn events(
        &self,
        query: EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ApiError> {
        self.merged_events(&*self.cluster()?, query).await
    }

    async fn build(
        &self,
        principal: &Principal,
        build: BuildImage,
        host: Option<HostId>,
        context: BoxStream<Bytes>,
    ) -> Result<BoxStream<Result<BuildEvent, ApiError>>, ApiError> {
        if principal.member().is_some() {
            let request = build.clone();
            let check = move |state: &_, member: &_| confine::check_build(state, member, &request);
            self.cluster()?.confine(principal, check).await?;
        }
        let operation = format!("build {}", build.reference);
        self.audit_change(&principal.by(), AuditChange::of(operation), &Ok(())).await;
        if let (Some(host), Ok(cluster)) = (host, self.cluster())
            && host != cluster.host
        {
            return self.build_remote(&cluster, host, build, context).await;
        }
        self.build_local(build, context).await
    }

    async fn outdated_images(&self) -> Result<OutdatedImages, ApiError> {
        self.cluster()?.outdated_images().await
    }

    async fn check_images(&self, request: CheckImages) -> Result<(), ApiError> {
        self.check_registries(&*self.cluster()?, Some(request.apps)).await.map(drop)
    }

    async fn set_image_policy(
        &self,
        principal: &Principal,
        request: ImagePolicy,
    ) -> Result<ImagePolicy, ApiError> {
        self.change_image_policy(principal, request).await
    }

    async fn image_known(&self, reference: &str) -> Result<ImageKnown, ApiError> {
        Ok(ImageKnown { hosts: self.hosts_with(&*self.cluster()?, reference).await? })
    }
}
