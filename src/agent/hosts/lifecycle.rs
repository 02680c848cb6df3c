//! Lifecycle of an agent: resumes its membership, joins or leaves a cluster, and restarts in the same process.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use super::setup;
use crate::access::audit::AuditChange;
use crate::cluster::{Cluster, PEER_POLL_INTERVAL};
use crate::handle::{Agent, with_short_timeout};
use crate::rpc::client::live_members;
use muster_api::{ApiError, LeaveRequest, LeaveResponse, Status};
use muster_logic::core::{Core, Event};
use muster_model::{AppName, Intent};
use muster_swarm::Actor;

impl Agent {
    /// Resumes the membership stored on this host's disk, if any.
    ///
    /// # Errors
    ///
    /// If the state cannot be read or the port cannot be bound.
    pub(crate) async fn resume(&self) -> Result<(), ApiError> {
        let encryption = setup::encryption(self).await?;
        self.encryption.set(encryption).expect("the agent resumes only once");
        let Some(cluster) = setup::resume(self).await? else {
            return self.watch_missing_state().await;
        };
        self.mark_member(cluster.identity.cluster()).await;
        self.cluster.send_replace(Some(cluster));
        Ok(())
    }

    /// Runs a background task, and restarts it after a failure. The task may only end once this host has been removed.
    pub(crate) fn keep_running<F: Future<Output = ()> + Send + 'static>(
        &self,
        cluster: &Arc<Cluster>,
        name: &'static str,
        task: impl Fn(Self, Arc<Cluster>) -> F + Send + 'static,
    ) {
        let (agent, own) = (self.clone(), Arc::clone(cluster));
        cluster.supervisor.keep_running(name, move || {
            let (task, removed) = (task(agent.clone(), Arc::clone(&own)), own.removed.clone());
            async move {
                task.await;
                if *removed.borrow() {
                    std::future::pending::<()>().await;
                }
            }
        });
    }

    /// Returns once the core responds, or immediately if there is none. Never returns if the core is dead.
    pub(crate) async fn ping_core(&self) {
        let cluster = self.cluster.borrow().clone();
        if let Some(cluster) = cluster {
            let is_stopping = || cluster.supervisor.stop_token().is_cancelled();
            if cluster.core.query(|_| ()).await.is_err() && !is_stopping() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Releases the port and the store once all tasks have ended, so that the agent can restart in this process.
    pub(crate) async fn release(&self) -> Result<(), ApiError> {
        self.cluster.send_replace(None);
        setup::await_port(self).await
    }

    /// Makes this host a member of a cluster, then waits up to `meeting` until it knows another member.
    ///
    /// # Errors
    ///
    /// If the host is already a member, or cannot become one.
    pub(crate) async fn enter_cluster(
        &self,
        action: &str,
        make: impl Future<Output = Result<Arc<Cluster>, ApiError>>,
        meeting: Duration,
    ) -> Result<Status, ApiError> {
        let _one = self.setup_lock.try_acquire().map_err(|_| busy())?;
        let info = with_short_timeout(self.engine.info()).await.and_then(Result::ok);
        if let Some(docker) = info.and_then(|info| info.offers.unsupported) {
            return Err(ApiError::user(docker.to_string()).hint(docker.hint()));
        }
        self.leave_after_removal().await?;
        let result = make.await;
        self.audit_membership(action, &result).await;
        let cluster = result?;
        self.mark_member(cluster.identity.cluster()).await;
        // An `up` may follow immediately and needs this host's inventory.
        cluster.observer.refresh().await;
        // After "joined", users expect to see the other hosts.
        let peer_joined = async {
            while cluster.core.query(|core| live_members(core).len() < 2).await.unwrap_or(false) {
                tokio::time::sleep(PEER_POLL_INTERVAL).await;
            }
        };
        // If a firewall blocks the connections, this times out and the status shows the problem.
        let _ = tokio::time::timeout(meeting, peer_joined).await;
        self.cluster.send_replace(Some(cluster));
        self.local_status().await
    }

    async fn audit_membership(&self, action: &str, result: &Result<Arc<Cluster>, ApiError>) {
        let new = result.as_ref().map(|cluster| cluster.identity.cluster().to_owned());
        let (what, new) = (action.to_owned(), new.unwrap_or_default());
        self.audit_change(&Actor::local(), AuditChange::to(what, new), result).await;
    }

    /// Deletes the cluster if this host is its only member.
    ///
    /// # Errors
    ///
    /// If there are other hosts, or apps are still running and the request is not forced.
    pub(crate) async fn dissolve_cluster(
        &self,
        request: LeaveRequest,
    ) -> Result<LeaveResponse, ApiError> {
        let _one = self.setup_lock.try_acquire().map_err(|_| busy())?;
        let cluster = self.cluster()?;
        let name = cluster.identity.cluster().to_owned();
        let apps = cluster.core.query(move |core| check_leave(core, request)).await??;
        cluster.changes.apply(Event::Removed(cluster.host.clone())).await?;
        // Fails only if the agent is stopping.
        let _ = cluster.removed.clone().wait_for(|removed| *removed).await;
        drop(cluster);
        let left = self
            .leave_after_removal()
            .await
            .map(|()| LeaveResponse { cluster: name.clone(), apps });
        let changed =
            AuditChange { operation: "leave".to_owned(), old: name, ..AuditChange::default() };
        self.audit_change(&Actor::local(), changed, &left).await;
        left
    }

    /// Leaves a cluster from which this host was removed.
    ///
    /// # Errors
    ///
    /// If it is still a member, or cannot leave yet.
    async fn leave_after_removal(&self) -> Result<(), ApiError> {
        let Some(cluster) = self.cluster.borrow().clone() else { return Ok(()) };
        if !*cluster.removed.borrow() {
            let is_alone = cluster.core.query(is_alone).await?;
            return Err(already_member(cluster.identity.cluster(), is_alone));
        }
        setup::leave(self, &cluster).await?;
        drop(cluster);
        self.cluster.send_replace(None);
        setup::await_port(self).await
    }
}

fn busy() -> ApiError {
    ApiError::user(
        "another `cluster init`, `join`, `leave` or `restore` is in progress on this host",
    )
}

/// Returns true if the cluster has no other hosts.
fn is_alone(core: &Core) -> bool {
    core.view().hosts.keys().all(|host| *host == core.me())
}

fn already_member(cluster: &str, is_alone: bool) -> ApiError {
    let refusal = ApiError::user(format!("this host already belongs to cluster `{cluster}`"));
    refusal.hint(if is_alone {
        "it is the only host there; to join another cluster, run `muster cluster leave` first"
    } else {
        "run `muster host ls` to see its hosts"
    })
}

/// Checks whether this host can delete its cluster. Returns the apps that are still running.
fn check_leave(core: &Core, request: LeaveRequest) -> Result<Vec<AppName>, ApiError> {
    if !is_alone(core) {
        let name = core.view().host_name(core.me());
        return Err(ApiError::user("this cluster has other hosts")
            .hint(format!("to remove this one, run `muster host forget {name}` on another host")));
    }
    let state = core.state();
    let runs =
        |app: &&AppName| state.winner(app).is_some_and(|revision| revision.intent == Intent::Run);
    let apps: Vec<AppName> = state.apps().filter(runs).cloned().collect();
    match apps.first() {
        Some(app) if !request.force => {
            Err(ApiError::user(format!("app `{app}` is still running on this host")).hint(format!(
                "run `muster down -p {app}` first, or use `--force`, which removes all containers \
                 and keeps the volumes"
            )))
        }
        _ => Ok(apps),
    }
}
