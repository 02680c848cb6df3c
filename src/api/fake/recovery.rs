//! Restores of apps and files by the fake agent. Every snapshot has the file `notes.txt` and the folder `photos`.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::FakeState;
use super::volume_backups::restored_volume;
use crate::{
    ApiError, AppBackupsView, AppsRestored, BackupDownload, BackupPath, Refusal, RestoreApps,
    RestoreFiles, RestoreState, RestoredApp, RestoredVolume, SavedVolume, TestedBackup,
    VolumeContent, VolumeEntry, VolumeEntryKind,
};
use muster_model::{AppName, Intent, Revision, SealedRevision};

const NOTES: &str = "buy milk\n";
/// Time of the newest snapshots, and of the files in them.
pub(super) const SAVED_AT: u64 = 1_790_000_000;

/// What backups contain, and the requests to restore apps and files from them.
#[derive(Debug, Default)]
pub struct FakeRecovery {
    /// Why the newest snapshot of the running app is doubtful.
    pub doubt: Option<String>,
    /// Whether a volume of the running app should have a backup, and has none.
    pub lacks_backup: bool,
    /// Number of restores that were forced.
    pub n_forced: usize,
    /// Results for definitions and settings in every backup.
    pub definitions: Vec<SavedVolume>,
    /// The state of each app's backups.
    pub views: Vec<AppBackupsView>,
    /// Why the cluster's settings were not saved.
    pub settings_failure: Option<String>,
    /// Results of test restores.
    pub tests: Vec<TestedBackup>,
    /// Days between test restores, if they were set.
    pub test_days: Option<u32>,
    /// Apps whose definitions are in the repository.
    pub saved: BTreeMap<AppName, SavedApp>,
    /// The tar archive that a download of any folder returns.
    pub archive: Vec<u8>,
    /// Whether downloads fail after their last byte.
    pub aborts: bool,
    /// Whether downloads never end.
    pub stalls: bool,
    /// Whether the backend answers requests to restore apps like an agent that does not know them.
    pub is_old: bool,
    /// All requests to restore apps, without dry runs, oldest first.
    pub restored_apps: Vec<RestoreApps>,
    /// All requests to restore files, oldest first.
    pub restored_files: Vec<RestoreFiles>,
    /// All downloads, oldest first.
    pub downloads: Vec<BackupPath>,
}

/// An app in the repository. It has one volume.
#[derive(Debug, Clone)]
pub struct SavedApp {
    /// The app's definition.
    pub revision: SealedRevision,
    /// Why the app is refused unless the restore is forced.
    pub problem: Option<String>,
    /// Why the app's volume cannot be restored.
    pub failure: Option<String>,
    /// Whether a host still has its volume.
    pub replaces: bool,
}

pub(super) fn refusal(message: impl Into<String>) -> Refusal {
    Refusal { message: message.into(), hint: None, image: None }
}

pub(super) fn restore_apps(
    state: &mut FakeState,
    request: RestoreApps,
) -> Result<AppsRestored, ApiError> {
    if state.recovery.is_old {
        return Err(ApiError::not_found("the agent does not support this request"));
    }
    let mut saved = state.recovery.saved.clone();
    if let Some(app) = request.apps.iter().find(|app| !saved.contains_key(*app)) {
        return Err(ApiError::not_found(format!("the repository has no app `{app}`")));
    }
    let is_all = request.apps.is_empty();
    saved.retain(|app, _| is_all || request.apps.contains(app));
    let apps = saved.into_iter().map(|(app, saved)| restore_app(state, &request, app, saved));
    let for_all = |text: &str| Vec::from_iter(is_all.then(|| text.to_owned()));
    let restored = AppsRestored {
        cluster: "lost".to_owned(),
        until: SAVED_AT,
        apps: apps.collect(),
        settings: for_all("2 certificates"),
        notes: for_all("add hosts and people again"),
    };
    if !request.dry_run {
        state.recovery.restored_apps.push(request);
    }
    Ok(restored)
}

fn restore_app(
    state: &mut FakeState,
    request: &RestoreApps,
    original: AppName,
    SavedApp { revision, problem, failure, replaces }: SavedApp,
) -> RestoredApp {
    let app = request.name.clone().unwrap_or(original);
    let problems = Vec::from_iter(problem.filter(|_| !request.force).map(refusal));
    let failure = failure.filter(|_| !request.dry_run);
    let is_present = state
        .apps
        .get(&app)
        .is_some_and(|(it, _)| it.intent == Intent::Run && it.unfinished_restore().is_none());
    let result = if is_present {
        RestoreState::Present
    } else if !problems.is_empty() || failure.is_some() {
        RestoreState::Failed
    } else if request.dry_run {
        RestoreState::Planned
    } else {
        let opened = revision.open().expect("it was made by this version");
        let revision = SealedRevision::new(Revision { app: app.clone(), ..opened });
        state.apps.insert(app.clone(), (revision, 0));
        RestoreState::Restored
    };
    let volume = format!("{app}_data");
    let volume = RestoredVolume { volume, replaces, failure, ..restored_volume("bbbb2222") };
    let volumes = Vec::from_iter((!is_present).then_some(volume));
    RestoredApp { app, state: result, saved: Some(SAVED_AT), volumes, notes: Vec::new(), problems }
}

pub(super) fn browse(path: &str) -> Result<VolumeContent, ApiError> {
    let (size, modified) = (NOTES.len() as u64, SAVED_AT.cast_signed());
    let entry = |name: &str, kind| VolumeEntry { name: name.to_owned(), kind, size, modified };
    let entries = match path {
        "" => vec![
            entry("photos", VolumeEntryKind::Folder),
            entry("notes.txt", VolumeEntryKind::File),
        ],
        "photos" => vec![entry("cat.jpg", VolumeEntryKind::File)],
        "notes.txt" => {
            return Ok(VolumeContent::File { size, modified, text: None, truncated: false });
        }
        _ => return Err(ApiError::not_found(format!("the backup has no `{path}`"))),
    };
    Ok(VolumeContent::Folder { entries, truncated: false })
}

pub(super) fn download(
    recovery: &mut FakeRecovery,
    request: BackupPath,
) -> Result<BackupDownload, ApiError> {
    let content = match browse(&request.path)? {
        VolumeContent::File { .. } => Bytes::from(NOTES),
        VolumeContent::Folder { .. } => Bytes::from(recovery.archive.clone()),
    };
    recovery.downloads.push(request);
    let (aborts, stalls) = (recovery.aborts, recovery.stalls);
    let end = stream::once(async move {
        // Lets the server send the content first.
        tokio::task::yield_now().await;
        if stalls {
            std::future::pending::<()>().await;
        }
        if aborts { Err(ApiError::cluster("restic failed")) } else { Ok(Bytes::new()) }
    });
    Ok(BackupDownload { chunks: Box::pin(stream::iter([Ok(content)]).chain(end)) })
}
