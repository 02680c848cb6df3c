//! Waits for other hosts that back up or restore volumes of the same services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, RpcError};
use muster_api::ApiError;
use muster_backups::duties::captured_apps;
use muster_logic::core::Core;
use muster_logic::volumes::backups::Group;
use muster_logic::volumes::backups::together::{Barriers, Step};
use muster_model::{AppName, HostId, Liveness, ServiceName, WallSeconds};
use muster_storage::start_gate::STOP_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time until other hosts have copied most files of their volumes.
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long the host that has started a restore may be silent.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an idle host is expected to begin its part of a backup.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long services stay paused for services on other hosts.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval once services may be paused.
const PAUSED_POLL_INTERVAL: Duration = Duration::from_millis(15);

/// The hosts that capture volumes at the same moment as this host.
///
/// Replicas with volumes of their own must all take part. The hosts of an app only try to take part, since a backup
/// from another moment is better than none.
pub(super) struct Barrier<'m> {
    cluster: &'m Cluster,
    /// What the hosts report steps for. A subject without hosts is a service, and stands for the hosts of its replicas.
    subjects: Vec<Subject>,
    /// Whether the other hosts have gone on without this host, or this host without them.
    is_missed: AtomicBool,
}

type Subject = (AppName, ServiceName, Option<BTreeSet<HostId>>);

impl<'m> Barrier<'m> {
    /// `spread` has the apps that are captured on several hosts in the backup `run`.
    pub(super) fn new(
        cluster: &'m Cluster,
        group: &Group,
        run: Option<WallSeconds>,
        spread: &BTreeMap<AppName, BTreeSet<HostId>>,
    ) -> Self {
        let services: BTreeSet<Subject> =
            group.members.iter().map(|id| (id.app.clone(), id.service.clone(), None)).collect();
        let apps = captured_apps(group).into_iter().filter_map(|app| {
            Some((app.clone(), Barriers::whole_app(run?), Some(spread.get(app)?.clone())))
        });
        Self {
            cluster,
            subjects: services.into_iter().chain(apps).collect(),
            is_missed: false.into(),
        }
    }

    /// Returns true if the copy is useless unless all hosts take part.
    pub(super) fn is_strict(&self) -> bool {
        self.subjects.iter().any(|(_, _, hosts)| hosts.is_none())
    }

    /// Returns true if this host has captured its data at another moment than the other hosts.
    pub(super) fn is_missed(&self) -> bool {
        self.is_missed.load(Ordering::Relaxed) && !self.subjects.is_empty()
    }

    /// Waits until the services that have to stop for an app have done so on all hosts.
    pub(super) async fn await_pause(&self) -> Result<(), String> {
        if self.is_strict() { Ok(()) } else { self.reach(Step::Stopped).await }
    }

    /// Waits until nothing writes on any host.
    pub(super) async fn reach_moment(&self) -> Result<(), String> {
        self.reach(if self.is_strict() { Step::Stopped } else { Step::Done }).await
    }

    /// Waits until all hosts have completed a step.
    pub(super) async fn reach(&self, step: Step) -> Result<(), String> {
        let (limit, interval) = match step {
            Step::Ready => (COPY_TIMEOUT, POLL_INTERVAL / 5),
            Step::Stopped => (STOP_TIMEOUT, PAUSED_POLL_INTERVAL),
            Step::Done => (PAUSE_TIMEOUT, PAUSED_POLL_INTERVAL),
        };
        let (deadline, mut last_busy) = (Instant::now() + limit, Instant::now());
        for subject in &self.subjects {
            while !self.is_missed() {
                let reason = match self.report(subject, Some(step)).await {
                    Ok((true, _)) => break,
                    Ok((false, is_busy)) => {
                        last_busy =
                            if is_busy || self.is_strict() { Instant::now() } else { last_busy };
                        if Instant::now() < deadline && last_busy.elapsed() < ARRIVAL_TIMEOUT {
                            sleep(interval).await;
                            continue;
                        }
                        format!(
                            "other hosts with replicas of `{}` did not back it up at the same time",
                            subject.1
                        )
                    }
                    Err(error) => error.message,
                };
                if self.is_strict() {
                    return Err(reason);
                }
                tracing::warn!(app = %subject.0, ?step, "backing up without the app's other hosts");
                self.leave(false).await;
            }
        }
        Ok(())
    }

    /// Tells other hosts that this one has copied its volumes, or has failed.
    pub(super) async fn leave(&self, is_copied: bool) {
        self.is_missed.fetch_or(!is_copied, Ordering::Relaxed);
        for subject in &self.subjects {
            let step = (is_copied || !self.is_strict()).then_some(Step::Done);
            if let Err(error) = self.report(subject, step).await {
                tracing::info!(app = %subject.0, %error, "cannot report the end of a copy");
            }
        }
    }

    /// Returns whether all hosts have completed the step, and whether another one is at work.
    async fn report(
        &self,
        subject: &Subject,
        step: Option<Step>,
    ) -> Result<(bool, bool), ApiError> {
        let (cluster, (app, service, _), key) = (self.cluster, subject.clone(), subject.clone());
        let query = move |core: &Core| {
            let (view, (app, service, hosts)) = (core.view(), key);
            let mut hosts = hosts.unwrap_or_else(|| {
                let all =
                    view.plans.get(&app).into_iter().flat_map(|plan| plan.of_service(&service));
                all.filter(|assignment| !assignment.outgoing).map(|it| it.host.clone()).collect()
            });
            hosts.retain(|host| view.liveness(host) != Liveness::Dead);
            let mut others =
                view.state.backups().filter(|(host, _)| *host != view.me && hosts.contains(*host));
            (
                others.any(|(_, report)| report.doing.is_some()),
                hosts.clone(),
                core.coordinator(&app).clone(),
            )
        };
        let (is_busy, hosts, coordinator) = cluster.core.query(query).await?;
        let is_complete = if hosts.len() < 2 {
            true
        } else if coordinator == cluster.host {
            cluster.backups.coordinator.barriers().complete(
                (app, service),
                (&cluster.host, step),
                &hosts,
            )
        } else {
            let request = calls::BackingUp { app, service, step, hosts };
            cluster.call(&coordinator, &request, RPC_TIMEOUT).await?
        };
        Ok((is_complete, is_busy))
    }
}

impl Cluster {
    /// Reports a step of a restore, and waits until all other hosts have completed it.
    ///
    /// # Errors
    ///
    /// If another host has failed.
    pub(super) async fn complete(
        &self,
        together: Option<&(HostId, u64)>,
        step: Step,
    ) -> Result<(), String> {
        let Some((starter, restore)) = together else { return Ok(()) };
        let mut last_heard = Instant::now();
        loop {
            let answer = if *starter == self.host {
                let all = self.backups.coordinator.complete(*restore, &self.host, step);
                all.map_err(RpcError::from)
            } else {
                let request = calls::Restoring { restore: *restore, step };
                self.call(starter, &request, RPC_TIMEOUT).await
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
