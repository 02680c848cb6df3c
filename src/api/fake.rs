//! An in-memory backend for tests of the router, the client and the command line. Each query advances the startup of an
//! app by one step.

mod adoption;
mod backup;
mod builds;
mod copies;
mod dashboard;
mod diagnostics;
mod exec;
mod git;
mod history;
mod hosts;
mod images;
mod ingress;
mod jobs;
mod monitoring;
mod projects;
mod provider;
mod recovery;
pub mod samples;
mod state;
mod stored;
mod tokens;
mod trends;
mod views;
mod volume_backups;
mod volumes;

use std::sync::{Arc, Mutex, MutexGuard};

use async_trait::async_trait;
use bytes::Bytes;

pub use self::recovery::{FakeRecovery, SavedApp};
pub use self::state::FakeState;
use self::views::{changes, detail, drain_plan, host_at, host_id, index_of};
use super::{
    Action, ApiError, AppDetail, AppStats, AppSummary, AuditLog, Authority, AutoscaleView, Backend,
    Change, ClusterEvent, Difference, ErrorKind, EventsQuery, FollowItem, HostChange, HostChanged,
    HostDetail, HostPlan, HostSummary, ImageKnown, InitRequest, JoinRequest, LeaveRequest,
    LeaveResponse, LogLine, LogsQuery, NetworkReport, NetworkView, OperatorRemoved,
    OperatorRequest, OperatorToken, OperatorView, PeerReport, PlanPreview, PlanQuery, Principal,
    Removal, RemoveOperatorRequest, RemoveRequest, RenewRequest, Renewal, ResolverReport,
    RevisionView, Status, SubmitRequest, Submitted, Token, TokenRequest, WitnessView,
};
use muster_docker::{BoxStream, BuildEvent, BuildImage};
use muster_model::{AppName, HostId, Intent, ReplicaId, SealedRevision};
use muster_swarm::Caller;

/// Images whose name contains this never start.
pub const BROKEN: &str = "broken";
/// Images whose name contains this keep starting forever.
pub const STUCK: &str = "stuck";
/// Images whose name contains this run, but never accept connections.
pub const SILENT: &str = "silent";
/// Images whose name contains this have data on their host.
pub const PINNED: &str = "pinned";
/// Images whose name contains this exit with the code that follows it, such as `exits-3`.
pub const EXITS: &str = "exits-";
/// Images whose name contains this keep running, even if they are never restarted.
pub const SERVER: &str = "server";
/// Names of the hosts in the fake cluster. The first one responds to requests.
pub const HOSTS: [&str; 3] = ["alpha", "beta", "gamma"];

/// The fake backend.
#[derive(Debug)]
pub struct FakeBackend {
    state: Arc<Mutex<FakeState>>,
}

impl FakeBackend {
    /// Returns a host in a cluster of three, without apps.
    pub fn new() -> Self {
        let state = FakeState { in_cluster: true, ..FakeState::default() };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the backend's state.
    pub fn state(&self) -> MutexGuard<'_, FakeState> {
        self.state.lock().expect("no test panics while it holds the state")
    }

    /// Returns the state for a request that requires a cluster.
    fn require_cluster(&self) -> Result<MutexGuard<'_, FakeState>, ApiError> {
        let mut state = self.state();
        if let Some(error) = state.next_error.take() {
            return Err(error);
        }
        if !state.in_cluster {
            let error = ApiError::user("this host does not belong to a cluster")
                .hint("create a cluster with `muster cluster init`, or join one with `muster cluster join TOKEN`");
            return Err(ApiError { kind: ErrorKind::NotInCluster, ..error });
        }
        Ok(state)
    }

    /// Like [`Self::require_cluster`], and records the client that requests a change.
    fn record_change(&self, principal: &Principal) -> Result<MutexGuard<'_, FakeState>, ApiError> {
        let mut state = self.require_cluster()?;
        state.askers.push(principal.clone());
        Ok(state)
    }

    fn set_in_cluster(&self, in_cluster: bool) -> Result<(), ApiError> {
        let mut state = self.state();
        if state.in_cluster && in_cluster {
            return Err(ApiError::user("this host already belongs to cluster `fake`"));
        }
        state.in_cluster = in_cluster;
        Ok(())
    }

    fn current_status(&self) -> Status {
        let in_cluster = self.state().in_cluster;
        Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: None,
            name: HOSTS[0].to_owned(),
            host: in_cluster.then(|| host_id(0)),
            cluster: in_cluster.then(|| "fake".to_owned()),
            address: in_cluster.then(|| ([192, 0, 2, 1], 7400).into()),
            subnet: None,
            pool: None,
            overlay: None,
            engine_version: "20.10.24".to_owned(),
            hosts_alive: if in_cluster { HOSTS.len() as u32 } else { 0 },
            removed_from: None,
            missing_state: None,
        }
    }
}

impl Default for FakeBackend {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl Backend for FakeBackend {
    async fn status(&self) -> Result<Status, ApiError> {
        Ok(self.current_status())
    }

    async fn witness(&self) -> Result<WitnessView, ApiError> {
        self.require_cluster().map(|_| WitnessView::default())
    }

    async fn init(&self, _: InitRequest) -> Result<Status, ApiError> {
        self.set_in_cluster(true)?;
        Ok(self.current_status())
    }

    async fn join(&self, request: JoinRequest) -> Result<Status, ApiError> {
        if request.token != "good-token" {
            return Err(ApiError::user("the token is unknown or was used")
                .hint("make another one with `muster access token create`"));
        }
        self.set_in_cluster(true)?;
        Ok(self.current_status())
    }

    async fn leave(&self, request: LeaveRequest) -> Result<LeaveResponse, ApiError> {
        let apps: Vec<AppName> = self.require_cluster()?.apps.keys().cloned().collect();
        if !request.force && !apps.is_empty() {
            return Err(ApiError::user("an app still runs here"));
        }
        self.set_in_cluster(false)?;
        Ok(LeaveResponse { cluster: "fake".to_owned(), apps })
    }

    async fn create_token(
        &self,
        principal: &Principal,
        request: TokenRequest,
    ) -> Result<Token, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        let TokenRequest { ttl_seconds, uses } = request;
        Ok(Token { token: "good-token".to_owned(), ttl_seconds, uses })
    }

    async fn operators(&self) -> Result<Vec<OperatorView>, ApiError> {
        Ok(self.require_cluster()?.operators.clone())
    }

    async fn create_operator(
        &self,
        principal: &Principal,
        request: OperatorRequest,
    ) -> Result<OperatorToken, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        let OperatorRequest { name, role, ttl_seconds } = request;
        Ok(OperatorToken { token: "good-invitation".to_owned(), name, role, ttl_seconds })
    }

    async fn remove_operator(
        &self,
        principal: &Principal,
        request: RemoveOperatorRequest,
    ) -> Result<OperatorRemoved, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        self.remove_one(&request.operator)
    }

    async fn authority(&self) -> Result<Authority, ApiError> {
        self.authority_view()
    }

    async fn rotate_authority(&self, principal: &Principal) -> Result<Authority, ApiError> {
        self.record_change(principal)?.rotations += 1;
        self.authority_view()
    }

    async fn renew(&self, _: &Caller, _: RenewRequest) -> Result<Renewal, ApiError> {
        drop(self.require_cluster()?);
        Ok(Renewal { grant: None, members: Vec::new() })
    }

    async fn note_refused(&self, principal: &Principal, action: &str, _: &ApiError) {
        self.state().refused.push((principal.clone(), action.to_owned()));
    }

    async fn nodes(&self) -> Result<Vec<HostSummary>, ApiError> {
        Ok(views::host_list(&*self.require_cluster()?))
    }

    async fn remove_node(
        &self,
        principal: &Principal,
        request: RemoveRequest,
    ) -> Result<Removal, ApiError> {
        if !request.dry_run {
            self.state().askers.push(principal.clone());
        }
        self.remove(&request)
    }

    async fn audit(&self, limit: usize) -> Result<AuditLog, ApiError> {
        self.audit_log(limit)
    }

    async fn peers(&self) -> Result<Vec<PeerReport>, ApiError> {
        drop(self.require_cluster()?);
        Ok(diagnostics::peers())
    }

    async fn network_report(&self) -> Result<NetworkReport, ApiError> {
        drop(self.require_cluster()?);
        Ok(diagnostics::network())
    }

    async fn resolver(&self) -> Result<ResolverReport, ApiError> {
        drop(self.require_cluster()?);
        Ok(diagnostics::resolver(0))
    }

    async fn stats(&self, app: &AppName) -> Result<AppStats, ApiError> {
        let mut state = self.require_cluster()?;
        state.measured += 1;
        let (revision, polls) = state.app(app)?;
        let silent = diagnostics::silent_hosts(&state);
        Ok(diagnostics::stats(&detail(revision, *polls), state.measured, silent))
    }

    async fn autoscale(&self, app: &AppName) -> Result<Vec<AutoscaleView>, ApiError> {
        let state = self.require_cluster()?;
        let (revision, polls) = state.app(app)?;
        Ok(diagnostics::autoscale(revision, &detail(revision, *polls)))
    }

    async fn metrics(&self) -> Result<String, ApiError> {
        drop(self.require_cluster()?);
        Ok(diagnostics::metrics())
    }

    async fn networks(&self) -> Result<Vec<NetworkView>, ApiError> {
        let state = self.require_cluster()?;
        Ok(state.apps.values().flat_map(|(revision, _)| views::networks(revision)).collect())
    }

    async fn host(&self, host: &str) -> Result<HostDetail, ApiError> {
        let mut state = self.require_cluster()?;
        let index = index_of(host)?;
        let (leaving, stays) = drain_plan(&state, index);
        let requested = state.host_changes.last().and_then(|change| change.availability);
        let moves = requested.is_some_and(|requested| requested != host_at(index).availability);
        let polls = if moves { state.host_looks } else { usize::MAX };
        let leaving = leaving.into_iter().skip(polls).collect();
        state.host_looks += 1;
        let node = host_at(index);
        let availability = requested.unwrap_or(node.availability);
        let node = HostSummary { availability, ..node };
        Ok(HostDetail { node, replicas: Vec::new(), leaving, stays })
    }

    async fn plan_host(&self, change: HostChange) -> Result<HostPlan, ApiError> {
        let state = self.require_cluster()?;
        let index = index_of(&change.host)?;
        let host = HOSTS[index].to_owned();
        if change.availability == Some(host_at(index).availability) {
            return Ok(HostPlan { host, ..HostPlan::default() });
        }
        let (leaving, stays) = drain_plan(&state, index);
        let change = |replica: &ReplicaId, action, to: usize, reason: &str| Change {
            reload: false,
            action,
            subject: replica.to_string(),
            host: HOSTS[to % HOSTS.len()].to_owned(),
            reason: reason.to_owned(),
        };
        let moves = leaving.iter().map(|id| change(id, Action::Move, index + 1, "drained"));
        let rest = stays
            .iter()
            .map(|replica| change(&replica.replica, Action::Stay, index, &replica.reason));
        let changes = moves.chain(rest).collect();
        Ok(HostPlan { host, changed: true, changes, leaving, stays, loses_data: Vec::new() })
    }

    async fn change_host(
        &self,
        principal: &Principal,
        change: HostChange,
    ) -> Result<HostChanged, ApiError> {
        let mut state = self.record_change(principal)?;
        let index = index_of(&change.host)?;
        let changed = change.availability != Some(host_at(index).availability);
        state.host_changes.push(change);
        state.host_looks = 0;
        Ok(HostChanged { host: HOSTS[index].to_owned(), changed, stored: 2, alive: 3 })
    }

    async fn apps(&self) -> Result<Vec<AppSummary>, ApiError> {
        let mut state = self.require_cluster()?;
        if state.lags() {
            return Ok(Vec::new());
        }
        Ok(state.apps.values().map(|(revision, polls)| detail(revision, *polls).summary).collect())
    }

    async fn app(&self, app: &AppName) -> Result<AppDetail, ApiError> {
        views::next_detail(&mut *self.require_cluster()?, app)
    }

    async fn revision(&self, app: &AppName) -> Result<SealedRevision, ApiError> {
        Ok(self.require_cluster()?.app(app)?.0.clone())
    }

    async fn history(&self, app: &AppName) -> Result<Vec<RevisionView>, ApiError> {
        self.history_views(app)
    }

    async fn history_for(
        &self,
        _: crate::RevisionReader,
        app: &AppName,
    ) -> Result<Vec<RevisionView>, ApiError> {
        self.history_views(app)
    }

    async fn revision_at(&self, app: &AppName, which: &str) -> Result<SealedRevision, ApiError> {
        self.find_revision(app, which)
    }

    async fn diff(&self, app: &AppName, from: &str, to: &str) -> Result<Vec<Difference>, ApiError> {
        let (from, to) = (self.find_revision(app, from)?, self.find_revision(app, to)?);
        Ok(history::differences(&from, &to))
    }

    async fn plan(
        &self,
        _: &Principal,
        revision: SealedRevision,
        _: PlanQuery,
    ) -> Result<PlanPreview, ApiError> {
        let state = self.require_cluster()?;
        let old = state.apps.get(&revision.app).map(|(old, _)| old);
        Ok(PlanPreview {
            app: revision.app.clone(),
            from: old.map(|old| old.id().clone()),
            changes: changes(old.map(|old| &**old), &revision),
            refusals: state.refusals.clone(),
            notes: state.notes.clone(),
        })
    }

    async fn submit(
        &self,
        principal: &Principal,
        request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        let mut state = self.record_change(principal)?;
        let mut revision = request.revision.open().expect("it was made by this version");
        let old = state.apps.get(&revision.app).map(|(old, _)| old.clone());
        if request.expected.is_some()
            && request.expected.as_ref() != old.as_ref().map(|old| old.id())
        {
            let message =
                format!("app `{}` was changed by somebody else in the meantime", revision.app);
            return Err(ApiError { kind: ErrorKind::Conflict, message, hint: None });
        }
        if old.is_none() && revision.intent != Intent::Run {
            return Err(ApiError::unknown_app(&revision.app));
        }
        state.submitted.push(request);
        let old_sequence = old.as_ref().map_or(0, |old| old.sequence);
        let changed = !changes(old.as_deref(), &revision).is_empty();
        let revision = old.filter(|_| !changed).unwrap_or_else(|| {
            revision.sequence = old_sequence + 1;
            let revision = SealedRevision::new(revision);
            state.apps.insert(revision.app.clone(), (revision.clone(), 0));
            state.history.push(revision.clone());
            revision
        });
        let (id, sequence) = (revision.id().clone(), revision.sequence);
        let alive = HOSTS.len() as u32;
        Ok(Submitted { revision: id, sequence, changed, stored: 2, alive })
    }

    async fn logs(
        &self,
        query: LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ApiError> {
        let mut state = self.require_cluster()?;
        state.logs_asked.push(query.clone());
        Ok(diagnostics::logs(&state, &query))
    }

    async fn events(
        &self,
        query: EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ApiError> {
        Ok(diagnostics::events(&*self.require_cluster()?, &query))
    }

    async fn build(
        &self,
        principal: &Principal,
        build: BuildImage,
        _: Option<HostId>,
        context: BoxStream<Bytes>,
    ) -> Result<BoxStream<Result<BuildEvent, ApiError>>, ApiError> {
        drop(self.require_cluster()?);
        Ok(builds::build(Arc::clone(&self.state), principal.clone(), build, context))
    }

    async fn image_known(&self, reference: &str) -> Result<ImageKnown, ApiError> {
        let known = self.require_cluster()?.images.contains(reference);
        Ok(ImageKnown { hosts: known.then(|| HOSTS[0].to_owned()).into_iter().collect() })
    }
}
