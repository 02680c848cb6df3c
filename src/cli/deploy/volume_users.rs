//! Waits for the replicas that use some volumes, after a command has replaced their data. The rest of the app may be in
//! any state: such commands are for recovering from failures.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::failure_logs;
use super::failures::{failure_of, status_hint};
use super::follow::{POLL_INTERVAL, Until, follow_current, timeout_error};
use crate::errors::{CliError, if_found};
use crate::ui::show;
use crate::{Context, args};
use muster_api::{AppDetail, ClusterVolumes, ReplicaView, VolumePromoted};
use muster_logic::placement::locate::own_data_of;
use muster_model::{
    AppName, Deployment, Intent, Phase, Replicas, SealedRevision, ServiceName, is_of_any_host,
};
use muster_volume_tasks::Api;

/// Options of commands that replace the data of services.
#[derive(Debug, clap::Args)]
pub(crate) struct WaitArgs {
    /// Do not wait until the services are running
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait until the services are running
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
}

impl WaitArgs {
    pub(crate) fn for_at_most(timeout: Duration) -> Self {
        Self { detach: false, timeout }
    }

    /// Returns true if the user does not want to wait.
    pub(crate) fn is_detached(&self) -> bool {
        self.detach
    }

    /// Waits until all services of a restored app are ready.
    ///
    /// # Errors
    ///
    /// If one of them fails, or the time is over.
    pub(crate) async fn until_restored(
        &self,
        app: &AppName,
        context: &Context,
    ) -> Result<(), CliError> {
        let (client, began) = (context.client(), Instant::now());
        // This agent may still have the revision that waits for the data, which counts as ready.
        let starts =
            |it: SealedRevision| it.intent == Intent::Run && it.unfinished_restore().is_none();
        while !if_found(client.revision(app).await)?.is_some_and(starts) {
            if began.elapsed() >= self.timeout {
                return Err(timeout_error(app, self.timeout));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        follow_current(context, app, Until::Ready, Some(self.timeout)).await
    }

    /// Like [`Self::until_running`] for volumes that stay on their hosts, but also waits for other apps that use them.
    ///
    /// # Errors
    ///
    /// If one of the services fails, `app` is gone, or the timeout expires.
    pub(crate) async fn until_all_running(
        &self,
        app: &AppName,
        volumes: &[(&String, &String)],
        context: &Context,
    ) -> Result<(), CliError> {
        self.until_running(app, volumes.iter().copied(), None, context).await?;
        if self.detach {
            return Ok(());
        }
        let (client, mut others) = (context.client(), BTreeSet::new());
        for listed in client.volumes().await?.hosts {
            let views = listed.volumes.into_iter();
            let views = views.filter(|it| volumes.contains(&(&it.volume.name, &listed.host)));
            others.extend(views.flat_map(|view| view.apps).filter(|other| other != app));
        }
        for other in &others {
            if if_found(client.revision(other).await)?.is_some_and(|it| it.intent == Intent::Run) {
                self.announce_other_app(other, context);
                self.until_running(other, volumes.iter().copied(), None, context).await?;
            }
        }
        Ok(())
    }

    /// Waits, unless detached, until the standby copies are installed. A down or stopped app has no replica to
    /// wait for.
    ///
    /// # Errors
    ///
    /// If the timeout expires.
    pub(crate) async fn until_failed_over(
        &self,
        failovers: &[VolumePromoted],
        context: &Context,
    ) -> Result<(), CliError> {
        if self.detach {
            return Ok(());
        }
        let pending = |all: &ClusterVolumes| {
            failovers.iter().find(|one| one.volumes.iter().any(|it| all.failing_over.contains(it)))
        };
        let (client, deadline) = (context.client(), Instant::now() + self.timeout);
        let all = Api::Client(&client).poll_volumes(deadline, |all| pending(all).is_none()).await?;
        let Some(VolumePromoted { app, volume, host, .. }) = pending(&all) else { return Ok(()) };
        let limit = show::elapsed(self.timeout);
        Err(CliError::cluster(format!("`{volume}` has not failed over to `{host}` after {limit}"))
            .hint(format!("once the app is up, `muster ps -p {app}` says why")))
    }

    /// Names the app whose progress is printed next, since it is not the one on the command line.
    pub(crate) fn announce_other_app(&self, app: &AppName, context: &Context) {
        if !self.detach {
            context.printer.say(&format!("waiting for app `{app}`, which uses the same data"));
        }
    }

    /// Waits, unless detached, until the users of `volumes` run. Each volume is given by its Docker name and its host.
    /// `from` is the host that the volumes have to leave.
    ///
    /// # Errors
    ///
    /// If one of the services fails, the app is gone, or the timeout expires.
    pub(crate) async fn until_running(
        &self,
        app: &AppName,
        volumes: impl Iterator<Item = (&String, &String)>,
        from: Option<&str>,
        context: &Context,
    ) -> Result<(), CliError> {
        if self.detach {
            context.printer.say(&status_hint(app));
            return Ok(());
        }
        context.set_interrupt_hint(status_hint(app));
        let revision = context.client().revision(app).await?;
        let all = volumes.flat_map(|(volume, host)| users_of(&revision, volume, host)).collect();
        let users = VolumeUsers { all, from: from.map(str::to_owned) };
        if users.all.is_empty() {
            return Ok(());
        }
        follow_current(context, app, Until::Using(&users), Some(self.timeout)).await
    }
}

/// The replicas that use some volumes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct VolumeUsers {
    all: BTreeSet<VolumeUser>,
    /// The host that the volumes have to leave.
    from: Option<String>,
}

/// A service that mounts a volume.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct VolumeUser {
    service: ServiceName,
    /// Number of the replica, if the volume belongs to a single replica.
    index: Option<u32>,
    /// Host of the volume.
    host: String,
    /// Whether the service's replicas on other hosts have volumes of their own.
    is_per_host: bool,
}

/// Returns the services that mount a volume, except for those that are stopped or paused.
fn users_of(revision: &SealedRevision, volume: &str, host: &str) -> Vec<VolumeUser> {
    let index = own_data_of(revision, volume).map(|own| own.replica.index);
    let user = |(service, deployment): (&ServiceName, &Deployment)| {
        let keys = deployment.volumes().into_iter();
        let names = Vec::from_iter(keys.flat_map(|key| revision.volume_names(key, 0, None)));
        // A name that depends on the host could be any name.
        let has_host_name = names.iter().any(|name| is_of_any_host(name));
        let is_mounted = has_host_name
            || names.iter().any(|name| name == volume)
            || revision.local_data(deployment).iter().any(|data| data.name == volume)
            || volume.starts_with(&format!("{}_{service}-1_", revision.app));
        let is_per_host = has_host_name || deployment.replicas == Replicas::Global;
        (is_mounted && revision.hold(service).is_none()).then(|| VolumeUser {
            service: service.clone(),
            index,
            host: host.into(),
            is_per_host,
        })
    };
    revision.deployments.iter().filter_map(user).collect()
}

impl VolumeUsers {
    /// Returns true if a replica uses one of the volumes, or will once it has a new host. That includes one that is stuck
    /// on a removed host.
    pub(crate) fn includes(&self, replica: &ReplicaView) -> bool {
        let is_coming = replica.host.is_empty() || replica.current && self.must_move(replica);
        self.all.iter().any(|VolumeUser { service, index, host, is_per_host }| {
            *service == replica.replica.service
                && index.is_none_or(|index| index == replica.replica.index)
                && (*host == replica.host || is_coming || replica.stuck && !is_per_host)
        })
    }

    /// Returns the result if waiting is over. `detail` has only the replicas that this [includes](Self::includes).
    pub(crate) fn result(&self, detail: &AppDetail, app: &AppName) -> Option<Result<(), CliError>> {
        // The last report of a failed host says nothing about the new host.
        if detail.replicas.iter().any(|replica| self.must_move(replica)) {
            return None;
        }
        if detail.failed && failure_logs::failed_replicas(detail).next().is_some() {
            return Some(Err(failure_of(failure_logs::failed_replicas(detail), app)));
        }
        let is_up = |one: &ReplicaView| {
            one.ready || one.phase == Some(Phase::Completed) || one.past.stopped_by_hand
        };
        (detail.replicas.iter().all(is_up) && detail.watched_ms.is_none()).then_some(Ok(()))
    }

    fn must_move(&self, replica: &ReplicaView) -> bool {
        self.from.as_ref() == Some(&replica.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;

    /// Checks the result for a volume of `db/1` that moves from `old` to `new`.
    #[track_caller]
    fn check(replicas: &[(&str, u32, &str, Phase)], watched_ms: Option<u64>, is_ok: Option<bool>) {
        let user = VolumeUser {
            service: "db".into(),
            index: Some(1),
            host: "new".to_owned(),
            is_per_host: false,
        };
        let users = VolumeUsers { all: [user].into(), from: Some("old".to_owned()) };
        let all = replicas.iter().map(|&(service, index, host, phase)| ReplicaView {
            host: host.to_owned(),
            phase: Some(phase),
            ready: phase == Phase::Running,
            ..samples::replica(service, index)
        });
        let failed = replicas.iter().any(|one| one.3 == Phase::Failed);
        let included = all.filter(|replica| users.includes(replica)).collect();
        let detail = AppDetail { failed, watched_ms, ..samples::detail(included, Vec::new()) };
        assert_eq!(users.result(&detail, &"shop".into()).map(|result| result.is_ok()), is_ok);
    }

    #[test]
    fn stale_report_from_the_old_host_is_ignored() {
        check(&[("db", 1, "old", Phase::Running)], None, None);
        check(&[("db", 1, "old", Phase::Failed)], None, None);
        check(&[("db", 1, "", Phase::Pending)], None, None);
    }

    #[test]
    fn replica_must_be_running_and_stable() {
        check(&[("db", 1, "new", Phase::Starting)], None, None);
        check(&[("db", 1, "new", Phase::Running)], Some(3_000), None);
        check(&[("db", 1, "new", Phase::Running)], None, Some(true));
        check(&[("db", 1, "new", Phase::Failed)], None, Some(false));
    }

    #[test]
    fn replicas_with_other_volumes_are_ignored() {
        let running = ("db", 1, "new", Phase::Running);
        check(&[running, ("db", 2, "old", Phase::Pending)], None, Some(true));
        check(&[running, ("web", 1, "new", Phase::Failed)], None, Some(true));
    }
}
