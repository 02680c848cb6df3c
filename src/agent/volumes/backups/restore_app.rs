//! Restores one app: its images, then a revision that only places it, then its data, and last the revision that runs.

use std::time::{Duration, Instant};

use super::recovery::problem;
use super::restic::Restic;
use super::restore::HostRestores;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls::HostRestore;
use muster_api::{ApiError, Principal, RestoreState, RestoredApp, RestoredVolume};
use muster_backups::adapt::{include_folders, on_hold, repin};
use muster_backups::recovery::AppRecovery;
use muster_backups::targets::{Target, targets};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_logic::volumes::protection;
use muster_model::{AWAITS_RESTORE_SUFFIX, RevisionId, StoredKind, registry_of_image};

/// Maximum wait until the services with data have hosts.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Agent {
    /// Carries out a plan unless it has problems. Without a `command`, only checks the plan.
    pub(super) async fn restore_app(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        restic: &Restic<'_>,
        mut plan: AppRecovery,
        command: Option<String>,
    ) -> RestoredApp {
        if let Err(error) = self.locate_data(cluster, &mut plan).await {
            plan.report.problems.push(problem(error));
        }
        let result = match command.filter(|_| plan.report.problems.is_empty()) {
            Some(command) => {
                self.run_restore(cluster, principal, restic, &mut plan, &command).await
            }
            None => self.check_plan(cluster, &mut plan).await,
        };
        let mut report = plan.report;
        report.problems.extend(result.err().map(problem));
        if !report.problems.is_empty() {
            report.state = RestoreState::Failed;
        }
        report
    }

    async fn locate_data(&self, cluster: &Cluster, plan: &mut AppRecovery) -> Result<(), ApiError> {
        let (found, mut located) = (self.query_data(cluster, plan.names()).await?, plan.clone());
        let locate = move |core: &Core| {
            located.locate(&core.view(), &found);
            located
        };
        *plan = cluster.core.query(locate).await?;
        Ok(())
    }

    /// Makes sure that the folders of an app are managed, as they were in the cluster that saved them.
    async fn manage_folders(&self, cluster: &Cluster, plan: &AppRecovery) -> Result<(), ApiError> {
        loop {
            let before = cluster.core.query(|core| protection::settings(core.state())).await?;
            let mut settings = before.clone();
            include_folders(&mut settings, &plan.revision, plan.folders.iter());
            if settings == before {
                return Ok(());
            }
            let is_current = move |state: &State| protection::settings(state) == before;
            let stored =
                cluster.write_stored(protection::stored_name(), Some(&settings), is_current);
            if stored.await?.changed {
                return Ok(());
            }
        }
    }

    /// Adds the ports that are taken and the images that are nowhere to be had.
    async fn check_plan(&self, cluster: &Cluster, plan: &mut AppRecovery) -> Result<(), ApiError> {
        let refusals = self.host_refusals(cluster, &plan.revision).await?;
        let is_coming = |image: &String| {
            let mut logins =
                plan.objects.iter().filter(|object| object.name.kind == StoredKind::Login);
            plan.images.iter().any(|(images, _)| images.contains(image))
                || logins.any(|login| login.name.name == registry_of_image(image))
        };
        plan.report
            .problems
            .extend(refusals.into_iter().filter(|it| !it.image.as_ref().is_some_and(is_coming)));
        Ok(())
    }

    async fn run_restore(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        restic: &Restic<'_>,
        plan: &mut AppRecovery,
        command: &str,
    ) -> Result<(), ApiError> {
        self.restore_objects(cluster, plan.objects.iter().filter(|object| !object.deploys()))
            .await?;
        if let Some((references, snapshot)) = &plan.images {
            let _guard = cluster.await_backup_lock().await?;
            cluster
                .restore_images(restic, snapshot, references)
                .await
                .map_err(ApiError::cluster)?;
            let entries =
                plan.report.volumes.iter_mut().filter(|volume| volume.snapshot == *snapshot);
            entries.for_each(|volume| volume.host.clone_from(&cluster.settings.name));
        }
        self.manage_folders(cluster, plan).await?;
        let mut revision = plan.revision.clone();
        let pin = move |core: &Core| {
            repin(&core.view(), &mut revision);
            revision
        };
        let revision = cluster.core.query(pin).await?;
        let mut placed = None;
        if !plan.parts.is_empty() {
            let mut held = on_hold(&revision);
            // Nothing else would create these volumes.
            let restored = held
                .volumes
                .iter_mut()
                .filter(|(key, _)| plan.parts.iter().any(|(part, _)| part.key == **key));
            restored.for_each(|(_, spec)| spec.external = false);
            let waiting = format!("{command}{AWAITS_RESTORE_SUFFIX}");
            let id = self.submit_restored(cluster, principal, (held, None), &waiting, None).await?;
            self.restore_data(cluster, plan, &id).await?;
            placed = Some(id);
        }
        self.restore_objects(cluster, plan.objects.iter()).await?;
        self.submit_restored(cluster, principal, (revision, plan.source.take()), command, placed)
            .await?;
        plan.report.state = RestoreState::Restored;
        Ok(())
    }

    async fn restore_data(
        &self,
        cluster: &Cluster,
        plan: &mut AppRecovery,
        id: &RevisionId,
    ) -> Result<(), ApiError> {
        let (app, mut orders) = (&plan.revision.app, HostRestores::new());
        for (Target { key, name, host, snapshot }, host_name) in
            cluster.await_targets(plan, id).await?
        {
            for volume in
                plan.report.volumes.iter_mut().filter(|volume| volume.snapshot == snapshot)
            {
                (volume.volume, volume.host) = (name.clone(), host_name.clone());
            }
            let new =
                || HostRestore { awaited_by: Some(id.clone()), ..HostRestore::new(app, host_name) };
            orders.entry(host).or_insert_with(new).volumes.insert(name, (key, snapshot));
        }
        for RestoredVolume { volume, snapshot, .. } in
            plan.report.volumes.extract_if(.., |it| it.host.is_empty())
        {
            let message = format!("no host is left for `{volume}` of `{}`", snapshot.host);
            if !plan.is_forced {
                return Err(
                    ApiError::user(message).hint("add a host, or leave it out with `--force`")
                );
            }
            plan.report.notes.push(format!("{message}, so it is not restored"));
        }
        self.restore_on_hosts(cluster, orders, &mut plan.report.volumes).await;
        let failed =
            plan.report.volumes.iter().find_map(|volume| Some((volume, volume.failure.as_ref()?)));
        failed.map_or(Ok(()), |(RestoredVolume { volume, host, .. }, reason)| {
            Err(ApiError::cluster(format!("cannot restore `{volume}` on host `{host}`: {reason}"))
                .hint("fix the cause, and run the command again"))
        })
    }
}

impl Cluster {
    /// Returns where the data goes once the revision `id` has been placed, with the names of those hosts.
    async fn await_targets(
        &self,
        plan: &AppRecovery,
        id: &RevisionId,
    ) -> Result<Vec<(Target, String)>, ApiError> {
        let deadline = Instant::now() + PLACEMENT_TIMEOUT;
        loop {
            let (app, parts, id) = (plan.revision.app.clone(), plan.parts.clone(), id.clone());
            let query = move |core: &Core| {
                let view = core.view();
                let plan = view.plans.get(&app).filter(|plan| plan.revision == id);
                let (revision, plan) =
                    view.state.revision(&app, &id).zip(plan).ok_or("the app has no plan yet")?;
                let named = |target: Target| match view.hosts.get(&target.host) {
                    Some(host) if host.facts.saves_apps => Ok((target, host.facts.name.clone())),
                    Some(_) | None => Err(format!(
                        "host `{}` runs an older version",
                        view.host_name(&target.host)
                    )),
                };
                targets(&view, (revision, plan), &parts)?
                    .into_iter()
                    .map(named)
                    .collect::<Result<Vec<_>, String>>()
            };
            match self.core.query(query).await? {
                Ok(targets) => return Ok(targets),
                Err(reason) if Instant::now() > deadline => {
                    return Err(ApiError::user(reason)
                        .hint("add a host that suits it, and run the command again"));
                }
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}
