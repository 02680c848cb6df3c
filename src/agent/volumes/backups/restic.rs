//! The commands of restic that muster uses.

mod container;
mod locks;

use std::path::PathBuf;

use bytes::Bytes;
use jiff::Timestamp;
use tokio::sync::mpsc;

use self::container::Invocation;
use super::settings::{KnownRepository, not_configured, read};
use crate::cluster::Cluster;
use crate::containers::tool::Tool;
use crate::handle::Agent;
use muster_api::{ApiError, VolumeContent, VolumeEntryKind};
pub(super) use muster_backups::restic::errors::ResticError;
use muster_backups::restic::files::NEW_KNOWN_HOSTS;
use muster_backups::restic::listing::{self, InnerPath};
pub(super) use muster_backups::restic::output::SavedSnapshot;
use muster_backups::restic::output::Summary;
use muster_backups::restic::{HOST_ROOT, output};
use muster_backups::retention::expired;
use muster_backups::settings::Recovery;
use muster_logic::volumes::backups::Source;
use muster_model::{BACKUP_APP, BackupSettings, Snapshot, WallSeconds, is_path_name};
use muster_storage::restic_memory;
use muster_sync::SINGLE_FILE;

const READ_CONFIG: [&str; 3] = ["cat", "config", "--no-lock"];
/// Tag of the snapshots of volumes and images.
const DATA_TAG: &str = "muster";
/// Tag of definitions and settings, which older versions would take for volumes.
const DEFINITION_TAG: &str = "muster-app";
pub(super) const TOOL: Tool = Tool { app: BACKUP_APP, name: "restic" };
/// Where restored files appear in the container.
const RESTORE_PATH: &str = "/restored";
/// Number of snapshots that one call removes.
const FORGET_MAX: usize = 500;
/// The host name in snapshots that belong to no host.
const ANY_HOST: &str = "cluster";
/// Name of the only file in a snapshot that belongs to no host.
const DEFINITION_FILE: &str = "muster.json";

/// The repository.
pub(super) struct Restic<'r> {
    agent: &'r Agent,
    cluster: &'r Cluster,
    settings: BackupSettings,
    /// The backup that new snapshots are part of.
    run: Option<WallSeconds>,
}

impl<'r> Restic<'r> {
    /// Returns the cluster's repository.
    ///
    /// # Errors
    ///
    /// If none is set.
    pub(super) async fn new(agent: &'r Agent, cluster: &'r Cluster) -> Result<Self, ApiError> {
        let settings = cluster.core.query(|core| read(core.state())).await?;
        Ok(Self::with_settings(agent, cluster, settings.ok_or_else(not_configured)?))
    }

    pub(super) fn with_settings(
        agent: &'r Agent,
        cluster: &'r Cluster,
        settings: BackupSettings,
    ) -> Self {
        Self { agent, cluster, settings, run: None }
    }

    /// Returns the same repository for the snapshots of one backup.
    pub(super) fn for_run(&self, run: Option<WallSeconds>) -> Self {
        Self { run, settings: self.settings.clone(), ..*self }
    }

    pub(super) fn settings(&self) -> &BackupSettings {
        &self.settings
    }

    /// Opens the repository, or creates it if it does not exist. Returns the keys of a new SFTP server.
    pub(super) async fn prepare(&self) -> Result<Option<String>, ResticError> {
        let keys = self.cache().join(NEW_KNOWN_HOSTS);
        let is_unknown = self.settings.is_sftp() && self.settings.known_hosts.is_none();
        if is_unknown {
            // Fails if no keys of an earlier server are left.
            let _ = tokio::fs::remove_file(&keys).await;
        }
        match self.open().await {
            // Otherwise, a host whose file server is not mounted would get a repository of its own.
            Err(ResticError::NoRepository) if self.known_id().await.is_none() => {
                self.run(&Invocation::quick(&["init"])).await.map(|_| ())
            }
            opened => opened,
        }?;
        let keys = match is_unknown {
            true => tokio::fs::read_to_string(&keys).await.ok(),
            false => None,
        };
        Ok(keys.filter(|keys| !keys.trim().is_empty()))
    }

    /// Checks that this host can use the repository.
    pub(super) async fn open(&self) -> Result<(), ResticError> {
        self.identify(&Invocation::quick(&READ_CONFIG)).await.map(drop)
    }

    /// Makes all hosts expect the repository that this host finds, unless they already know which one to expect.
    pub(super) async fn remember(&self) -> Result<(), ApiError> {
        if self.known_id().await.is_none() {
            let id = self.identify(&Invocation::quick(&READ_CONFIG)).await?;
            let known =
                id.map(|id| KnownRepository { address: self.settings.shown_repository(), id });
            self.cluster.write_stored(KnownRepository::name(), known.as_ref(), |_| true).await?;
        }
        Ok(())
    }

    async fn known_id(&self) -> Option<String> {
        let known =
            self.cluster.core.query(|core| core.state().stored_json(&KnownRepository::name()));
        let known: KnownRepository = known.await.ok()??;
        (known.address == self.settings.shown_repository()).then_some(known.id)
    }

    /// Returns the id of the repository, and fails if the cluster knows a different id.
    async fn identify(&self, call: &Invocation) -> Result<Option<String>, ResticError> {
        let id = output::repository_id(&self.run(call).await?);
        match self.known_id().await {
            Some(known) if id.as_ref() != Some(&known) => Err(ResticError::OtherRepository),
            Some(_) | None => Ok(id),
        }
    }

    /// Does the same, but waits for a server that does not respond. The caller holds `Backups::lock`.
    pub(super) async fn await_open(&self) -> Result<(), ResticError> {
        let mut call = Invocation::new(&READ_CONFIG);
        call.activity = Some("opening the repository".to_owned());
        self.identify(&call).await.map(drop)
    }

    /// Backs up a volume from the Docker volume `from`, which is the volume itself, or a copy made at `copied`.
    pub(super) async fn back_up(
        &self,
        source: &Source,
        from: &str,
        copied: Option<WallSeconds>,
    ) -> Result<SavedSnapshot, ResticError> {
        let Source { name, exclude, .. } = source;
        let path = format!("{}{name}", if is_path_name(name) { HOST_ROOT } else { "/" });
        let tags = self.tags(DATA_TAG, source).await;
        let host = &self.cluster.settings.name;
        let mut call = Invocation::new(&["backup", "--json", "--host", host, "--tag", &tags]);
        if let Some(at) = copied {
            call.arguments.extend(["--time".to_owned(), format_time(at)]);
        }
        for pattern in exclude {
            let inside = if pattern.starts_with('/') { path.as_str() } else { "" };
            call.arguments.extend(["--exclude".to_owned(), format!("{inside}{pattern}")]);
        }
        call.arguments.extend(["--".to_owned(), path.clone()]);
        let is_file = is_path_name(from)
            && tokio::fs::metadata(from).await.is_ok_and(|found| found.is_file());
        call.volume =
            Some((from.to_owned(), if is_file { format!("{path}/{SINGLE_FILE}") } else { path }));
        call.read_only = true;
        call.usage = restic_memory::measure(&self.agent.storage, from).await;
        call.activity = Some(format!("uploading volume `{name}`"));
        let output = self.run_to_end(&call).await?;
        let saved = Summary::parse(&output.stdout).ok_or_else(|| output.error())?;
        // Files can disappear from a volume that is in use. The snapshot has all other files.
        if output.code == 0 || output.only_lacks_removed_files() && copied.is_none() {
            return Ok(saved);
        }
        // A restore would choose the incomplete snapshot, which would also displace a complete snapshot.
        let mut forget = Invocation::new(&["forget", &saved.id]);
        forget.activity = Some(format!("removing the incomplete backup of volume `{name}`"));
        let reason = output.error().to_string();
        Err(ResticError::Incomplete(match self.run(&forget).await {
            Ok(_) => reason,
            Err(error) => {
                format!("{reason}; cannot remove the incomplete backup `{}`: {error}", saved.id)
            }
        }))
    }

    /// Restores a snapshot into an empty Docker volume. restic checks the hash of all data that it downloads. With
    /// `verify`, it also reads the files back, which takes as long for holes as for data.
    pub(super) async fn restore(
        &self,
        snapshot: &Snapshot,
        to: &str,
        verify: bool,
    ) -> Result<(), ResticError> {
        self.restore_with(snapshot, to, verify.then(|| "--verify".to_owned())).await
    }

    /// Restores one file or folder of a snapshot, and the folders above it.
    pub(super) async fn restore_path(
        &self,
        snapshot: &Snapshot,
        to: &str,
        path: &InnerPath,
    ) -> Result<(), ResticError> {
        let whole = InnerPath::parse(&path.below(&snapshot.path));
        let whole = whole.map_err(|error| ResticError::NotRun(error.message))?;
        self.restore_with(snapshot, to, Some(format!("--include={}", whole.pattern()))).await
    }

    async fn restore_with(
        &self,
        snapshot: &Snapshot,
        to: &str,
        option: Option<String>,
    ) -> Result<(), ResticError> {
        // The lock of an interrupted restore would block the cleanup for half an hour. Without a lock, a cleanup can at
        // worst make the restore fail.
        let mut call = Invocation::new(&[
            "restore",
            "--no-lock",
            &snapshot.id,
            "--target",
            RESTORE_PATH,
            "--sparse",
        ]);
        call.arguments.extend(option);
        call.volume = Some((to.to_owned(), format!("{RESTORE_PATH}{}", snapshot.path)));
        call.activity = Some(format!("restoring volume `{}`", snapshot.volume));
        self.run(&call).await.map(|_| ())
    }

    /// Downloads a snapshot without keeping it, which checks the hashes of its data.
    pub(super) async fn read_through(&self, snapshot: &Snapshot) -> Result<(), ResticError> {
        let mut call = Invocation::new(&["dump", "--no-lock", &snapshot.id, "/"]);
        (call.discards_output, call.activity) =
            (true, Some(format!("reading volume `{}`", snapshot.volume)));
        self.run(&call).await.map(|_| ())
    }

    /// Saves the JSON of a definition or of the settings.
    pub(super) async fn save_json(
        &self,
        source: &Source,
        json: String,
        at: WallSeconds,
    ) -> Result<SavedSnapshot, ResticError> {
        let (tags, time) = (self.tags(DEFINITION_TAG, source).await, format_time(at));
        let mut call = Invocation::new(&[
            "backup", "--json", "--host", ANY_HOST, "--tag", &tags, "--time", &time,
        ]);
        call.arguments
            .extend(["--stdin".to_owned(), format!("--stdin-filename={DEFINITION_FILE}")]);
        let size = json.len() as u64;
        (call.input, call.activity) = (Some(json), Some(format!("saving `{}`", source.name)));
        let saved = Summary::parse(&self.run(&call).await?).filter(|saved| saved.size == size);
        saved.ok_or_else(|| ResticError::Incomplete("restic has not saved all of it".to_owned()))
    }

    /// Reverses [`Restic::save_json`].
    pub(super) async fn read_json(&self, snapshot: &Snapshot) -> Result<String, ResticError> {
        self.run(&Invocation::quick(&["dump", "--no-lock", &snapshot.id, &snapshot.path])).await
    }

    /// Lists a folder in a snapshot, or describes a file.
    pub(super) async fn list(
        &self,
        snapshot: &Snapshot,
        path: &InnerPath,
    ) -> Result<Option<Result<VolumeContent, VolumeEntryKind>>, ResticError> {
        let path = path.below(&snapshot.path);
        let output = self
            .run(&Invocation::quick(&["ls", "--json", "--no-lock", &snapshot.id, &path]))
            .await?;
        Ok(listing::parse(&output, &path))
    }

    /// Sends a file of a snapshot, or a folder as a tar archive of its entries.
    pub(super) async fn dump<E>(
        &self,
        snapshot: &Snapshot,
        (path, is_folder): (&InnerPath, bool),
        to: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<(), ResticError> {
        let (id, path) = (&snapshot.id, path.below(&snapshot.path));
        let (root, path) =
            if is_folder { (format!("{id}:{path}"), "/") } else { (id.clone(), &*path) };
        self.stream(&Invocation::new(&["dump", "--no-lock", &root, path]), to).await
    }

    /// Returns all snapshots of volumes, oldest first.
    pub(super) async fn snapshots(&self) -> Result<Vec<Snapshot>, ResticError> {
        Ok(self.everything().await?.into_iter().filter(Snapshot::is_data).collect())
    }

    /// Like [`Restic::snapshots`], with the definitions and settings.
    pub(super) async fn everything(&self) -> Result<Vec<Snapshot>, ResticError> {
        // Reading needs no lock, so this also works while another host is writing.
        let call = Invocation::quick(&[
            "snapshots",
            "--json",
            "--no-lock",
            "--tag",
            DATA_TAG,
            "--tag",
            DEFINITION_TAG,
        ]);
        output::snapshots(&self.run(&call).await?)
    }

    /// Removes old snapshots of this cluster, and data that no other needs.
    pub(super) async fn clean_up(&self) -> Result<(), ResticError> {
        let activity = || Some("removing old backups".to_owned());
        self.await_open().await?;
        let (all, now) = (self.everything().await?, self.cluster.core.now().wall);
        let expired = expired(&all, self.cluster.identity.cluster(), &self.settings.keep, now);
        for some in expired.chunks(FORGET_MAX) {
            let mut call = Invocation { activity: activity(), ..Invocation::new(&["forget"]) };
            call.arguments.extend(some.iter().map(|snapshot| snapshot.id.clone()));
            self.run(&call).await?;
        }
        self.run(&Invocation { activity: activity(), ..Invocation::new(&["prune"]) })
            .await
            .map(|_| ())
    }

    /// Checks the structure of the repository.
    pub(super) async fn check(&self) -> Result<(), ResticError> {
        let mut call = Invocation::new(&["check"]);
        call.activity = Some("checking the repository".to_owned());
        self.run(&call).await.map(|_| ())
    }

    /// Returns the folder with the cache of the repository.
    fn cache(&self) -> PathBuf {
        self.agent.config.data_dir.join("restic-cache")
    }

    /// Returns the tags of a new snapshot.
    async fn tags(&self, kind: &str, Source { name, apps, .. }: &Source) -> String {
        let mut tags =
            vec![kind.to_owned(), format!("cluster={}", self.cluster.identity.cluster())];
        tags.extend(apps.iter().map(|app| format!("app={app}")));
        tags.push(format!("volume={}", name.replace(',', "_")));
        tags.extend(self.run.map(|run| format!("run={}", run.0)));
        tags.extend(self.agent.storage.origin_of(name).map(|id| format!("origin={id:016x}")));
        let recovery =
            self.cluster.core.query(|core| Recovery::read(core.state())).await.ok().flatten();
        tags.extend(recovery.map(|recovery| format!("predecessor={}", recovery.predecessor)));
        tags.join(",")
    }
}

/// Formats a time for `--time`. Containers use UTC.
fn format_time(at: WallSeconds) -> String {
    let at = i64::try_from(at.0).ok().and_then(|at| Timestamp::from_second(at).ok());
    at.unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_use_restic_syntax() {
        assert_eq!(format_time(WallSeconds(1_790_000_000)), "2026-09-21 14:13:20");
    }
}
