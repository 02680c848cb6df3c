//! Waits for other hosts that back up or restore volumes of the same services.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, RpcError};
use crate::volumes::STOP_TIMEOUT;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_logic::volumes::backups::together::Step;
use muster_model::{AppName, HostId, Liveness, ReplicaId, ServiceName};

/// Polling interval.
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
        let of = (app.clone(), service.clone());
        let look = move |core: &Core| {
            let (view, (app, service)) = (core.view(), of);
            let all = view.plans.get(&app).into_iter().flat_map(|plan| &plan.assignments);
            let all = all.filter(|one| one.replica.service == service && !one.outgoing);
            let live = all.filter(|one| view.liveness(&one.host) != Liveness::Dead);
            let hosts: BTreeSet<HostId> = live.map(|one| one.host.clone()).collect();
            (hosts, core.coordinator(&app).clone())
        };
        let (hosts, coordinator) = cluster.core.query(look).await?;
        if hosts.len() < 2 {
            return Ok(true);
        }
        if coordinator == cluster.host {
            let mut meetings = cluster.together.barriers();
            return Ok(meetings.complete((app, service), (&cluster.host, step), &hosts));
        }
        let ask = calls::BackingUp { app, service, step, hosts };
        Ok(self.call(cluster, &coordinator, &ask, RPC_TIMEOUT).await?)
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
        let mut heard = Instant::now();
        loop {
            let answer = if *starter == cluster.host {
                let all = cluster.together.complete(*restore, &cluster.host, step);
                all.map_err(RpcError::from)
            } else {
                let ask = calls::Restoring { restore: *restore, step };
                self.call(cluster, starter, &ask, RPC_TIMEOUT).await
            };
            match answer {
                Ok(true) => return Ok(()),
                Ok(false) => heard = Instant::now(),
                Err(RpcError::Refused(error)) => return Err(error.message),
                Err(RpcError::Silent(error)) if heard.elapsed() > COORDINATOR_TIMEOUT => {
                    return Err(error.message);
                }
                Err(RpcError::Silent(_)) => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn services(members: &BTreeSet<ReplicaId>) -> BTreeSet<(AppName, ServiceName)> {
    members.iter().map(|one| (one.app.clone(), one.service.clone())).collect()
}
