//! Finds the snapshot and the path in it that `--volume VOLUME/PATH` and `--at` name.

use std::collections::BTreeSet;

use serde::Serialize;

use super::short_id;
use crate::commands::volume::data_name;
use crate::errors::{CliError, if_found};
use crate::ui::show;
use crate::{Context, args};
use muster_api::client::{Client, ClientError};
use muster_api::{BackupPath, RestoreVolumes, RestoredVolume, VolumeContent, VolumesRestored};
use muster_backups::history::Doubts;
use muster_model::{
    AppName, Intent, SealedRevision, Snapshot, clean_path, folder_key, is_path_name,
};

/// Minimum number of digits that identify a snapshot, as in the agent.
const ID_DIGITS_MIN: usize = 4;
/// A mounted file is saved as a folder with one entry of this name.
const SINGLE_FILE: &str = ".muster-file";

/// What the user has asked for.
#[derive(Debug)]
pub(crate) struct Wanted {
    /// A volume or folder, which a path in it may follow.
    pub(crate) volume: String,
    /// Only snapshots from this host.
    pub(crate) host: Option<String>,
    /// A time, or the start of a snapshot's id.
    pub(crate) at: Option<String>,
}

/// A file or folder in a snapshot.
#[derive(Debug, Serialize)]
pub(crate) struct Found {
    pub(crate) snapshot: Snapshot,
    /// Empty for the volume itself.
    pub(crate) path: String,
    pub(crate) content: VolumeContent,
    /// Why the snapshot may not have the data that the user wants back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<String>,
}

/// The backups of one app, or of all.
pub(crate) struct Lookup {
    client: Client,
    app: Option<AppName>,
    /// The app's revision, if the cluster runs it.
    revision: Option<SealedRevision>,
    snapshots: Vec<Snapshot>,
}

impl Lookup {
    pub(crate) async fn new(app: Option<AppName>, client: Client) -> Result<Self, CliError> {
        let mut snapshots = client.snapshots().await?;
        let mut revision = None;
        if let Some(app) = &app {
            snapshots.retain(|snapshot| snapshot.apps.contains(app));
            revision = running_revision(app, &client).await?;
        }
        Ok(Self { client, app, revision, snapshots })
    }

    /// Splits `VOLUME/PATH` after the longest start that names a volume. Without such a prefix, the whole text counts
    /// as the volume.
    ///
    /// # Errors
    ///
    /// If the name fits several volumes, or the path leaves the volume.
    pub(crate) fn split(&self, text: &str) -> Result<(String, String), CliError> {
        let ends = text.rmatch_indices('/').map(|(end, _)| end);
        for (start, rest) in [text.len()].into_iter().chain(ends).map(|end| text.split_at(end)) {
            let volume = match self.volume_named(start)? {
                None if !is_relative(start) && !is_path_name(start) => {
                    self.volume_named(&format!("./{start}"))?
                }
                volume => volume,
            };
            let Some(volume) = volume else { continue };
            let names: Vec<&str> = rest.split('/').filter(|it| !matches!(*it, "" | ".")).collect();
            if names.contains(&"..") {
                return Err(CliError::user(format!("invalid path `{text}`"))
                    .hint("write the path in the volume without `..`"));
            }
            return Ok((volume, names.join("/")));
        }
        let volume = if is_relative(text) { data_name(text)? } else { text.to_owned() };
        Ok((volume, String::new()))
    }

    /// Finds a file or folder to read. Also works for an app that is gone, or whose host is.
    pub(crate) async fn read(&self, wanted: &Wanted) -> Result<Found, CliError> {
        let (volume, path) = self.split(&wanted.volume)?;
        // The agent also knows former names of folders, and which snapshots are doubtful.
        if let Some(revision) = &self.revision {
            let preview = wanted.preview(&revision.app, &volume);
            match self.client.restore_volumes(&preview).await {
                Ok(plan) => {
                    let RestoredVolume { snapshot, doubt, .. } = only_volume(&plan, &volume)?;
                    return browse(snapshot.clone(), path, doubt.clone(), &self.client).await;
                }
                Err(ClientError::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let cluster = self.client.status().await?.cluster.unwrap_or_default();
        let snapshot = self.newest(&volume, wanted, &cluster)?;
        let earlier = self
            .snapshots
            .iter()
            .filter(|one| one.volume == snapshot.volume && one.at < snapshot.at);
        let earlier: Vec<Snapshot> = earlier.cloned().collect();
        let doubt =
            Doubts::new(&self.snapshots, [].into_iter()).review(&volume, snapshot, &earlier).doubt;
        browse(snapshot.clone(), path, doubt, &self.client).await
    }

    /// Returns the name under which the app or the repository knows a volume or folder.
    fn volume_named(&self, text: &str) -> Result<Option<String>, CliError> {
        let (own, key) = match is_relative(text) {
            true => {
                let folder = text.strip_prefix("./").unwrap_or(text).trim_end_matches('/');
                (data_name(text)?, folder_key(folder))
            }
            false => (text.to_owned(), text.to_owned()),
        };
        if let Some(revision) = &self.revision {
            let mut data = revision.all_deployments().flat_map(|(_, it)| revision.local_data(it));
            if revision.volumes.contains_key(&own) || data.any(|data| data.name == own) {
                return Ok(Some(own));
            }
            // The command may run outside the project folder.
            let project = revision.data.folder.as_ref().filter(|_| is_relative(text));
            let inner = project.map(|project| clean_path(&format!("{project}/{text}")));
            if let Some(folder) = inner.filter(|path| revision.data.managed.contains_key(path)) {
                return Ok(Some(folder));
            }
            if let Some(stand_in) = revision.volumes.get(&key) {
                return Ok(Some(stand_in.name.clone()));
            }
        }
        if self.snapshots.iter().any(|snapshot| snapshot.volume == own) {
            return Ok(Some(own));
        }
        // Without the app, the path of its project folder is unknown.
        let end = text.strip_prefix('.').filter(|end| end.starts_with('/') && end.len() > 1);
        let end = end.filter(|_| self.revision.is_none());
        let fits = |Snapshot { volume, apps, .. }: &&Snapshot| {
            apps.iter().any(|app| *volume == format!("{app}_{key}"))
                || is_path_name(volume) && end.is_some_and(|end| volume.ends_with(end))
        };
        let names: BTreeSet<&String> =
            self.snapshots.iter().filter(fits).map(|snapshot| &snapshot.volume).collect();
        if names.len() > 1 {
            return Err(CliError::user(format!("`{text}` matches several volumes"))
                .hint(format!("use one of {}", show::quoted_list(&names))));
        }
        Ok(names.first().map(|name| (*name).clone()))
    }

    /// Returns the newest matching snapshot. Prefers this cluster's snapshots to those of other clusters.
    fn newest(&self, volume: &str, wanted: &Wanted, cluster: &str) -> Result<&Snapshot, CliError> {
        let names = self.revision.as_ref().map(|revision| revision.volume_names(volume, 0, None));
        let names = names.filter(|names| names.len() == 1).unwrap_or_default();
        let of_volume = || {
            self.snapshots.iter().filter(|one| one.volume == volume || names.contains(&one.volume))
        };
        let app = self.app.as_ref().map(|app| format!(" {app}")).unwrap_or_default();
        let hint = format!("run `muster backup ls{app}` to see all backups");
        if of_volume().next().is_none() {
            let known: BTreeSet<&String> = self.snapshots.iter().map(|one| &one.volume).collect();
            let hint = match self.app.is_some() && !known.is_empty() {
                true => format!("the app has backups of {}", show::quoted_list(&known)),
                false => hint,
            };
            return Err(CliError::user(format!("there is no backup of `{volume}`")).hint(hint));
        }
        let id = wanted.at.as_deref().filter(|at| at.len() >= ID_DIGITS_MIN);
        let named = id.and_then(|id| self.snapshots.iter().find(|one| one.id.starts_with(id)));
        let until = until(wanted.at.as_deref());
        let matching = of_volume().filter(|one| {
            let is_in_time = match named {
                Some(named) => one.id == named.id,
                None => wanted.at.is_none() || until.is_some_and(|until| one.at.0 <= until),
            };
            is_in_time && wanted.host.as_ref().is_none_or(|host| one.host == *host)
        });
        matching.max_by_key(|one| (one.cluster == cluster, one.at)).ok_or_else(|| {
            CliError::user(format!("there is no matching backup of `{volume}`")).hint(hint)
        })
    }
}

impl Wanted {
    /// Returns the request for a plan that restores the whole volume.
    pub(crate) fn preview(&self, app: &AppName, volume: &str) -> RestoreVolumes {
        RestoreVolumes {
            app: app.to_string(),
            volume: Some(volume.to_owned()),
            host: self.host.clone(),
            at: self.at.clone(),
            until: until(self.at.as_deref()),
            dry_run: true,
        }
    }
}

impl Found {
    /// Returns the file's address in the API.
    pub(crate) fn location(&self) -> BackupPath {
        BackupPath { snapshot: self.snapshot.id.clone(), path: self.path.clone() }
    }

    /// Says which snapshot was chosen, and warns if it is doubtful.
    pub(crate) fn announce(&self, context: &Context) {
        let Snapshot { id, at, volume, apps, host, .. } = &self.snapshot;
        let (id, at) = (short_id(id), show::time(at.0));
        let volume = show::backed_up_volume(volume, apps);
        context.printer.say(&format!("backup {id} of `{volume}` on `{host}`, from {at}"));
        if let Some(doubt) = &self.doubt {
            context.printer.warn(&format!("this backup is doubtful: {doubt}"));
        }
    }
}

/// Returns the revision of an app, unless the app is unknown, removed, or still waiting for its data.
pub(crate) async fn running_revision(
    app: &AppName,
    client: &Client,
) -> Result<Option<SealedRevision>, ClientError> {
    let revision = if_found(client.revision(app).await)?;
    Ok(revision.filter(|it| it.intent == Intent::Run && it.unfinished_restore().is_none()))
}

/// Reads `--at` as a time. An id can look like a time, so a snapshot with this id takes precedence.
pub(crate) fn until(at: Option<&str>) -> Option<u64> {
    args::parse_time(at?).ok()
}

/// Returns the volume of a plan. A key of the Compose file can stand for one volume of each replica or host.
pub(crate) fn only_volume<'p>(
    plan: &'p VolumesRestored,
    name: &str,
) -> Result<&'p RestoredVolume, CliError> {
    if let [one] = plan.volumes.as_slice() {
        return Ok(one);
    }
    let all = plan.volumes.iter().map(|one| format!("`{}` on `{}`", one.volume, one.host));
    Err(CliError::user(format!("`{name}` stands for several volumes: {}", show::list(all)))
        .hint("choose one by its full name, or with `--host`"))
}

/// Looks up a path in a snapshot.
pub(crate) async fn browse(
    snapshot: Snapshot,
    mut path: String,
    doubt: Option<String>,
    client: &Client,
) -> Result<Found, CliError> {
    let at = |path: &str| BackupPath { snapshot: snapshot.id.clone(), path: path.to_owned() };
    let mut content = client.browse_backup(&at(&path)).await?;
    if let VolumeContent::Folder { entries, .. } = &content
        && path.is_empty()
        && matches!(entries.as_slice(), [only] if only.name == SINGLE_FILE)
    {
        SINGLE_FILE.clone_into(&mut path);
        content = client.browse_backup(&at(&path)).await?;
    }
    Ok(Found { snapshot, path, content, doubt })
}

fn is_relative(text: &str) -> bool {
    matches!(text.split('/').next(), Some("." | ".."))
}
