//! Identifies the local project that an app's `./data` was copied from. The cluster looks that data up by app name,
//! which two projects can share, and which changes when a project folder is renamed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::errors::{CliError, if_found};
use muster_api::CURRENT_SOURCE;
use muster_api::client::Client;
use muster_compose::has_project;
use muster_model::{AppName, AppSource, Intent, PROJECT_FOLDER_LABEL, Revision};
use muster_translate::Translation;

/// A project on a laptop that is about to be deployed, with folders that become volumes.
pub(super) struct Project<'p> {
    pub(super) translation: &'p Translation,
    pub(super) source: &'p AppSource,
    pub(super) folder: &'p Path,
    /// Whether only some of the project's services are selected.
    pub(super) is_partial: bool,
}

/// The project on a laptop whose folders became the volumes of an app.
struct Owner {
    directory: String,
    /// The home folder of the project's user, if that is known.
    home: Option<String>,
    /// When the app was last changed.
    changed: SystemTime,
}

impl Owner {
    async fn of(app: &AppName, client: &Client) -> Result<Option<Self>, CliError> {
        let Some(current) = if_found(client.revision(app).await)? else { return Ok(None) };
        let changed = UNIX_EPOCH + Duration::from_secs(current.origin.at.0 + 1);
        if current.intent == Intent::RemoveWithVolumes {
            let mut labels = current.volumes.values().map(|spec| &spec.labels);
            let directory = labels.find_map(|labels| labels.get(PROJECT_FOLDER_LABEL).cloned());
            return Ok(directory.map(|directory| Self { directory, home: None, changed }));
        }
        let source = match client.source(app, CURRENT_SOURCE).await {
            // A client that may not read the source may not change the app either.
            Err(error) if error.is_forbidden() => None,
            Err(_) if is_from_git(app, client).await? => None,
            // An older version may have kept no source.
            response => if_found(response)?.map(|view| view.source),
        };
        Ok(source.and_then(|AppSource { directory, home, folders, .. }| {
            (!folders.is_empty()).then_some(Self { directory, home, changed })
        }))
    }

    /// Returns true if the project still exists on this machine, at a path other than `here`.
    fn exists_elsewhere(&self, here: &Path) -> bool {
        let here = fs::canonicalize(here).ok();
        fs::canonicalize(&self.directory).is_ok_and(|own| has_project(&own) && Some(own) != here)
    }

    fn is_gone(&self) -> bool {
        !Path::new(&self.directory).exists()
    }

    /// Returns true if a folder was created after the app's last change, as a fresh checkout is. Renaming does not count.
    fn predates(&self, folder: &Path) -> bool {
        fs::metadata(folder).and_then(|it| it.created()).is_ok_and(|at| at >= self.changed)
    }
}

async fn is_from_git(app: &AppName, client: &Client) -> Result<bool, CliError> {
    Ok(if_found(client.git_sources().await)?.iter().flatten().any(|git| git.app == *app))
}

/// Returns the path of another local project that owns the app's data, if there is one.
///
/// # Errors
///
/// If the agent does not respond.
pub(crate) async fn other_project(
    app: &AppName,
    here: &Path,
    client: &Client,
) -> Result<Option<String>, CliError> {
    Ok(Owner::of(app, client).await?.filter(|it| it.exists_elsewhere(here)).map(|it| it.directory))
}

/// Returns a warning if the project may take over the data of another project with the same name.
pub(super) async fn takeover_warning(
    wanted: &Project<'_>,
    last_run: Option<&Revision>,
    client: &Client,
) -> Result<Option<String>, CliError> {
    let (new, here, source) = (&wanted.translation.revision, wanted.folder, wanted.source);
    let is_unrelated = !wanted.is_partial
        && last_run
            .is_some_and(|old| old.deployments.keys().all(|it| new.deployment(it).is_none()));
    let is_other = |owner: &Owner| {
        // A moved project cannot be told apart from a different, older one.
        let is_local = owner.home.is_none() || owner.home == source.home;
        let has_moved = is_local && owner.is_gone() && !owner.predates(here);
        owner.directory != source.directory
            && (owner.exists_elsewhere(here) || has_moved || is_unrelated)
    };
    let Some(owner) = Owner::of(&new.app, client).await?.filter(is_other) else { return Ok(None) };
    Ok(apps_with_folders(wanted, client).await?.contains(&new.app).then(|| {
        format!(
            "app `{}` has the data of the project in `{}`, and this one would take it over; if they differ, give \
             it its own `name`",
            new.app, owner.directory
        )
    }))
}

/// Returns a warning if a new app looks like a renamed project, which would start without its data.
pub(super) async fn rename_warning(
    wanted: &Project<'_>,
    client: &Client,
) -> Result<Option<String>, CliError> {
    let (new, here) = (&wanted.translation.revision, wanted.folder);
    for app in apps_with_folders(wanted, client).await? {
        let Some(owner) = Owner::of(&app, client).await?.filter(Owner::is_gone) else { continue };
        let current = client.revision(&app).await?;
        let previous = match current.intent {
            Intent::Remove => if_found(client.revision_at(&app, "previous").await)?,
            Intent::Run | Intent::RemoveWithVolumes => None,
        };
        let services = &previous.as_ref().unwrap_or(&current).deployments;
        // Pipelines deploy fresh checkouts under names of their own, and leave folders behind with `down -v`.
        let is_renamed = if services.is_empty() {
            !owner.predates(here) && Path::new(&owner.directory).parent() == here.parent()
        } else {
            (!owner.predates(here) || here.ends_with(new.app.as_str()))
                && new.deployments.keys().all(|it| services.contains_key(it))
        };
        if is_renamed {
            return Ok(Some(format!(
                "app `{app}` has the data of the project in `{}`, which is gone; if you renamed that folder, add \
                 `name: {app}` to the Compose file, or app `{}` starts without that data",
                owner.directory, new.app
            )));
        }
    }
    Ok(None)
}

/// Returns the apps that have a volume for one of the folders of a project.
async fn apps_with_folders(
    wanted: &Project<'_>,
    client: &Client,
) -> Result<BTreeSet<AppName>, CliError> {
    let all = client.volumes().await?;
    let volumes = all.hosts.iter().flat_map(|host| &host.volumes).map(|view| &view.volume);
    let owners = volumes.filter_map(|volume| {
        let app = volume.app.as_ref()?;
        let key = volume.name.strip_prefix(app.as_str())?.strip_prefix('_')?;
        wanted.translation.folders.iter().any(|it| it.volume == key).then(|| app.clone())
    });
    // An unresponsive host may hold this app's volumes.
    let own = all.silent.first().map(|_| wanted.translation.revision.app.clone());
    Ok(owners.chain(own).collect())
}
