//! Restores the apps and settings of a cluster from its backups. [`muster_backups::recovery`] plans each app, and
//! `restore_app` restores it. What has been done shows in the cluster's state, so a second run continues the first.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::restic::Restic;
use super::settings::default_settings;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    ApiError, AppsRestored, Principal, Refusal, RestoreApps, RestoreState, RestoredApp,
};
use muster_backups::catalog::Catalog;
use muster_backups::definition::{Definition, decode};
use muster_backups::recovery::{AppRecovery, command, is_present, present, skipped};
use muster_backups::settings::{ClusterSettings, Policy, Recovery, SavedObject};
use muster_logic::core::Core;
use muster_model::{AppName, Snapshot, StoredKind, WallSeconds};

const NOT_RESTORED: &str = "hosts and people are not part of a backup: add more hosts with `muster host add`, \
                            and invite people again with `muster access invite`";

/// Returns the content of a definition or of the settings.
async fn read<T: serde::de::DeserializeOwned>(
    restic: &Restic<'_>,
    snapshot: &Snapshot,
) -> Result<T, ApiError> {
    let unreadable = |reason| {
        ApiError::user(format!("cannot read the backup of `{}`: {reason}", snapshot.volume))
            .hint("choose an earlier one with `--at`")
    };
    decode(&restic.read_json(snapshot).await?).map_err(unreadable)
}

pub(super) fn problem(error: ApiError) -> Refusal {
    Refusal { message: error.message, hint: error.hint, image: None }
}

impl Agent {
    /// Restores apps that the cluster does not run, or only returns the plan.
    pub(super) async fn recover_apps(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        request: RestoreApps,
    ) -> Result<AppsRestored, ApiError> {
        cluster.check_name(&request).await?;
        // A run whose client has gone away may still be at work.
        let _guard = if request.dry_run {
            None
        } else {
            Some(cluster.backups.recovery_lock.acquire().await)
        };
        let restic = Restic::new(self, cluster).await?;
        let (all, progress) = (
            restic.everything().await?,
            cluster.core.query(|core| Recovery::read(core.state())).await?,
        );
        let catalog = Arc::new(Catalog::select(
            all,
            &request,
            cluster.identity.cluster(),
            progress.as_ref(),
        )?);
        let until = catalog.snapshots.last().map_or(0, |snapshot| snapshot.at.0);
        let mut result =
            AppsRestored { cluster: catalog.cluster.clone(), until, ..AppsRestored::default() };
        let (mut apps, mut objects, mut policy) = (request.apps.clone(), Vec::new(), None);
        if apps.is_empty() {
            let (saved, settings) = match catalog.settings() {
                Some(snapshot) => {
                    (snapshot.at, Some(read::<ClusterSettings>(&restic, snapshot).await?))
                }
                None => Default::default(),
            };
            apps = catalog.apps_since(saved);
            result.notes.push(NOT_RESTORED.to_owned());
            match settings {
                Some(settings) => {
                    apps.extend(settings.apps);
                    result.notes.extend(settings.manual);
                    (objects, policy) = (settings.objects, Some(settings.policy));
                }
                None => result.notes.push("the backups have no settings of the cluster".to_owned()),
            }
            result.notes.extend(catalog.apps_since(WallSeconds(0)).difference(&apps).map(|app| {
                format!("app `{app}` is left out, because it no longer ran; `muster restore {app}` brings it back")
            }));
        }
        let (saved, objects) = (objects.clone(), Arc::new(objects));
        let missing = move |core: &Core| -> BTreeSet<String> {
            saved
                .iter()
                .filter(|object| object.change(core.state()).is_some())
                .map(SavedObject::describe)
                .collect()
        };
        result.settings.extend(cluster.core.query(missing).await?);
        let is_whole = request.apps.is_empty() && !request.dry_run;
        if is_whole {
            self.note_progress(cluster, &catalog, apps.clone()).await?;
            self.restore_objects(cluster, objects.iter().filter(|object| !object.deploys()))
                .await?;
        }
        for (app, definition) in cluster.read_definitions(&restic, &catalog, &request, apps).await?
        {
            let restore = async {
                let Some(mut definition) = definition? else {
                    let is_done = progress.as_ref().is_some_and(|it| !it.pending.contains(&app));
                    let is_accepted =
                        is_done || request.force || catalog.cluster == cluster.identity.cluster();
                    let (catalog, app) = (Arc::clone(&catalog), app.clone());
                    return cluster
                        .core
                        .query(move |core| present(&core.view(), &catalog, &app, is_accepted))
                        .await;
                };
                if catalog.cluster == cluster.identity.cluster() {
                    // A role that is gone was revoked.
                    definition.objects.retain(|object| object.name.kind != StoredKind::Project);
                }
                let (catalog, objects, asked) =
                    (Arc::clone(&catalog), Arc::clone(&objects), request.clone());
                let plan = move |core: &Core| {
                    AppRecovery::plan(&core.view(), (&catalog, &objects), &asked, definition)
                };
                let plan = cluster.core.on_snapshot(plan).await?.map_err(crate::errors::refused)?;
                let command = (!request.dry_run).then(|| command(&request));
                Ok(self.restore_app(cluster, principal, &restic, plan, command).await)
            };
            result
                .apps
                .push(restore.await.unwrap_or_else(|error| skipped(&app, Some(problem(error)))));
        }
        result.apps.sort_by(|a, b| a.app.cmp(&b.app));
        let is_failed = |app: &&RestoredApp| app.state == RestoreState::Failed;
        let failed: BTreeSet<AppName> =
            result.apps.iter().filter(is_failed).map(|it| it.app.clone()).collect();
        if is_whole {
            // A monorepo would deploy the apps that are missing, without their data.
            if failed.is_empty() {
                self.restore_objects(cluster, objects.iter()).await?;
            } else if objects.iter().any(SavedObject::deploys) {
                result
                    .notes
                    .push("monorepos and webhooks are restored once all apps are".to_owned());
            }
            self.note_progress(cluster, &catalog, failed).await?;
        }
        // The policy is restored last, so that a frequent schedule does not hold up the restore.
        if let Some(policy) = policy {
            result.settings.extend(self.restore_policy(cluster, policy, request.dry_run).await?);
        }
        Ok(result)
    }

    /// Stores the objects that the cluster lacks.
    pub(super) async fn restore_objects(
        &self,
        cluster: &Cluster,
        objects: impl Iterator<Item = &SavedObject>,
    ) -> Result<(), ApiError> {
        let objects: Vec<SavedObject> = objects.cloned().collect();
        let missing = move |core: &Core| {
            objects.iter().filter_map(|object| object.change(core.state())).collect()
        };
        cluster.change_stored(cluster.core.query(missing).await?).await.map(drop)
    }

    /// Restores when backups are made and kept, unless a user has chosen that in this cluster. Describes the change.
    async fn restore_policy(
        &self,
        cluster: &Cluster,
        saved: Policy,
        dry_run: bool,
    ) -> Result<Option<String>, ApiError> {
        let restic = Restic::new(self, cluster).await?;
        let current = Policy::of(restic.settings());
        if current == saved || current != Policy::of(&default_settings()) {
            return Ok(None);
        }
        if !dry_run {
            self.write_backup_settings(cluster, &saved.apply(restic.settings().clone())).await?;
        }
        Ok(Some("schedule and retention of backups".to_owned()))
    }

    async fn note_progress(
        &self,
        cluster: &Cluster,
        catalog: &Catalog,
        pending: BTreeSet<AppName>,
    ) -> Result<(), ApiError> {
        if catalog.cluster == cluster.identity.cluster() {
            return Ok(());
        }
        let progress = Recovery { predecessor: catalog.cluster.clone(), pending };
        cluster.write_stored(Recovery::stored_name(), Some(&progress), |_| true).await.map(drop)
    }
}

/// An app by its new name, with its definition unless it is present.
type Read = (AppName, Result<Option<Definition>, ApiError>);

impl Cluster {
    /// Checks the name for a copy.
    async fn check_name(&self, request: &RestoreApps) -> Result<(), ApiError> {
        let Some(name) = request.name.clone() else { return Ok(()) };
        if request.apps.len() != 1 || request.apps.contains(&name) || !name.is_valid() {
            return Err(ApiError::user(format!("cannot restore as `{name}`"))
                .hint("name one app, and give its copy another name of lowercase letters, digits, `-` and `_`"));
        }
        let taken = ApiError::user(format!("app `{name}` already exists"))
            .hint("choose another name for the copy");
        if self.core.query(move |core| is_present(&core.view(), &name)).await? {
            Err(taken)
        } else {
            Ok(())
        }
    }

    /// Returns the apps in the order of their restore: those that use volumes of others come last.
    async fn read_definitions(
        &self,
        restic: &Restic<'_>,
        catalog: &Catalog,
        request: &RestoreApps,
        apps: BTreeSet<AppName>,
    ) -> Result<Vec<Read>, ApiError> {
        let mut all: Vec<Read> = Vec::new();
        for app in apps {
            let name = request.name.clone().unwrap_or_else(|| app.clone());
            let key = name.clone();
            let definition = match catalog.definition(&app) {
                _ if self.core.query(move |core| is_present(&core.view(), &key)).await? => Ok(None),
                Some(snapshot) => read(restic, snapshot).await.map(Some),
                None => Err(ApiError::user("it has never been backed up")
                    .hint("deploy it again with `muster up`")),
            };
            all.push((name, definition));
        }
        all.sort_by_key(|(_, read)| {
            read.iter()
                .flatten()
                .any(|definition| definition.revision.volumes.values().any(|spec| spec.external))
        });
        Ok(all)
    }
}
