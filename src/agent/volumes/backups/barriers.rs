//! Waits for other hosts that back up or restore volumes of the same services.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, RpcError};
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_logic::volumes::backups::together::Step;
use muster_model::{AppName, HostId, Liveness, ReplicaId, ServiceName};
use muster_storage::start_gate::STOP_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time until other hosts have copied most files of their volumes.
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long the host that has started a restore may be silent.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(60);

impl Agent {
    /// Waits until all hosts have completed a step in the backup of the services of these replicas.
    pub(super) async fn await_barrier(
        &self,
        cluster: &Cluster,
        members: &BTreeSet<ReplicaId>,
        step: Step,
    ) -> Result<(), String> {
        let limit = if step == Step::Ready { COPY_TIMEOUT } else { STOP_TIMEOUT };
        let deadline = Instant::now() + limit;
        for (app, service) in services(members) {
            loop {
                let all = self.report_step(cluster, (&app, &service), Some(step)).await;
                if all.map_err(|error| error.message)? {
                    break;
                }
                if Instant::now() > deadline {
                    let message = "did not back it up at the same time";
                    return Err(format!("other hosts with replicas of `{service}` {message}"));
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Tells other hosts that this one has copied its volumes, or has failed.
    pub(super) async fn leave_barrier(
        &self,
        cluster: &Cluster,
        members: &BTreeSet<ReplicaId>,
        is_copied: bool,
    ) {
        for (app, service) in services(members) {
            let step = is_copied.then_some(Step::Done);
            if let Err(error) = self.report_step(cluster, (&app, &service), step).await {
                tracing::info!(%app, %service, %error, "cannot report the end of a copy");
            }
        }
    }

    /// Returns true if all hosts with replicas of a service have completed the step.
    async fn report_step(
        &self,
        cluster: &Cluster,
        (app, service): (&AppName, &ServiceName),
        step: Option<Step>,
    ) -> Result<bool, ApiError> {
        let (app, service) = (app.clone(), service.clone());
        let key = (app.clone(), service.clone());
        let query = move |core: &Core| {
            let (view, (app, service)) = (core.view(), key);
            let all = view.plans.get(&app).into_iter().flat_map(|plan| &plan.assignments);
            let all = all
                .filter(|assignment| assignment.replica.service == service && !assignment.outgoing);
            let live = all.filter(|assignment| view.liveness(&assignment.host) != Liveness::Dead);
            let hosts: BTreeSet<HostId> = live.map(|assignment| assignment.host.clone()).collect();
            (hosts, core.coordinator(&app).clone())
        };
        let (hosts, coordinator) = cluster.core.query(query).await?;
        if hosts.len() < 2 {
            return Ok(true);
        }
        if coordinator == cluster.host {
            let mut meetings = cluster.backup_coordinator.barriers();
            return Ok(meetings.complete((app, service), (&cluster.host, step), &hosts));
        }
        let request = calls::BackingUp { app, service, step, hosts };
        Ok(self.call(cluster, &coordinator, &request, RPC_TIMEOUT).await?)
    }

    /// Reports a step of a restore, and waits until all other hosts have completed it.
    ///
    /// # Errors
    ///
    /// If another host has failed.
    pub(super) async fn complete(
        &self,
        cluster: &Cluster,
        together: Option<&(HostId, u64)>,
        step: Step,
    ) -> Result<(), String> {
        let Some((starter, restore)) = together else { return Ok(()) };
        let mut last_heard = Instant::now();
        loop {
            let answer = if *starter == cluster.host {
                let all = cluster.backup_coordinator.complete(*restore, &cluster.host, step);
                all.map_err(RpcError::from)
            } else {
                let request = calls::Restoring { restore: *restore, step };
                self.call(cluster, starter, &request, RPC_TIMEOUT).await
            };
            match answer {
                Ok(true) => return Ok(()),
                Ok(false) => last_heard = Instant::now(),
                Err(RpcError::Rejected(error)) => return Err(error.message),
                Err(RpcError::Unreachable(error)) if last_heard.elapsed() > COORDINATOR_TIMEOUT => {
                    return Err(error.message);
                }
                Err(RpcError::Unreachable(_)) => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn services(members: &BTreeSet<ReplicaId>) -> BTreeSet<(AppName, ServiceName)> {
    members.iter().map(|id| (id.app.clone(), id.service.clone())).collect()
}
