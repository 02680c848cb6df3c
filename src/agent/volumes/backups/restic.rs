//! Runs restic in a container of its own, and reads its output. Credentials are in a file in memory, so that they
//! appear neither in arguments nor in `docker inspect`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::settings::{not_configured, read};
use crate::cluster::Cluster;
use crate::containers::tool::{Tool, ToolContainer};
use crate::handle::Agent;
use muster_api::ApiError;
use muster_docker::ExecOutput;
use muster_logic::volumes::backups::Source;
use muster_model::{
    BackupSettings, ContainerSpec, HealthSpec, Mount, MountSource, PullPolicy, Retention, Snapshot,
    WallSeconds, is_path_name,
};
pub(super) use muster_storage::restic::errors::ResticError;
use muster_storage::restic::files::{ENV_FILE, NEW_KNOWN_HOSTS, files};
use muster_storage::restic::locks::Locks;
pub(super) use muster_storage::restic::output::SavedSnapshot;
use muster_storage::restic::output::{Output, RunResult, Summary};
use muster_storage::restic::{APP, CACHE_PATH, HOST_ROOT, memory, output};
use muster_storage::size::DiskUsage;
use muster_sync::SINGLE_FILE;

pub(super) const TOOL: Tool = Tool { app: APP, name: "restic" };
/// Where restored files appear in the container.
const RESTORE_PATH: &str = "/restored";
/// How long to wait for a locked repository. restic considers a lock stale after 30 minutes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(40 * 60);
/// Pause between attempts.
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// After so many failed attempts to reach the repository, a waiting user is notified. Backups by schedule go on trying
/// for a quarter of an hour.
const ATTEMPTS: usize = 3;
/// Stands for the exit code of a call that was ended because its repository cannot be used.
const EXIT_ABORTED: i64 = -1;

/// The repository.
pub(super) struct Restic<'r> {
    agent: &'r Agent,
    cluster: &'r Cluster,
    settings: BackupSettings,
}

/// Arguments and mounts of a call.
#[derive(Debug, Default)]
struct Invocation {
    arguments: Vec<String>,
    /// Name of a volume or managed folder, and where it is mounted.
    volume: Option<(String, String)>,
    read_only: bool,
    /// Size of the volume to back up, which decides restic's memory settings.
    usage: DiskUsage,
    /// Whether a user is waiting, so that it must fail quickly if the server does not respond.
    fail_fast: bool,
    /// Describes the call to users. Only set by callers that hold [`Cluster::backup_lock`].
    activity: Option<String>,
}

impl Invocation {
    fn new(arguments: &[&str]) -> Self {
        let arguments = arguments.iter().map(|one| (*one).to_owned()).collect();
        Self { arguments, ..Self::default() }
    }

    fn quick(arguments: &[&str]) -> Self {
        Self { fail_fast: true, ..Self::new(arguments) }
    }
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
        Self { agent, cluster, settings }
    }

    /// Opens the repository, or creates it if it does not exist. Returns the keys of a new SFTP server.
    pub(super) async fn prepare(&self) -> Result<Option<String>, ResticError> {
        let keys = self.cache().join(NEW_KNOWN_HOSTS);
        let is_unknown = self.settings.is_sftp() && self.settings.known_hosts.is_none();
        if is_unknown {
            // Fails if there are none of an earlier server.
            let _ = tokio::fs::remove_file(&keys).await;
        }
        match self.open().await {
            Err(ResticError::NoRepository) => {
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
        self.run(&Invocation::quick(&["cat", "config", "--no-lock"])).await.map(|_| ())
    }

    /// Does the same, but waits for a server that does not respond. The caller holds [`Cluster::backup_lock`].
    pub(super) async fn await_open(&self) -> Result<(), ResticError> {
        let mut call = Invocation::new(&["cat", "config", "--no-lock"]);
        call.activity = Some("opening the repository".to_owned());
        self.run(&call).await.map(|_| ())
    }

    /// Backs up a volume from the Docker volume `from`, which is the volume itself, or a copy made at `copied`.
    pub(super) async fn back_up(
        &self,
        source: &Source,
        from: &str,
        copied: Option<WallSeconds>,
    ) -> Result<SavedSnapshot, ResticError> {
        let Source { name, apps, exclude, .. } = source;
        let path = format!("{}{name}", if is_path_name(name) { HOST_ROOT } else { "/" });
        let apps = apps.iter().map(|app| format!(",app={app}")).collect::<String>();
        let tags = format!("{}{apps},volume={}", self.tags(), name.replace(',', "_"));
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
        call.usage = memory::measure(&self.agent.storage, from).await;
        call.activity = Some(format!("uploading volume `{name}`"));
        let output = self.run_to_end(&call).await?;
        let saved = Summary::parse(&output.stdout).ok_or_else(|| output.error())?;
        // Files can disappear from a volume that is in use. The snapshot has all others.
        if output.code == 0 || output.only_lacks_removed_files() && copied.is_none() {
            return Ok(saved);
        }
        // A restore would choose the incomplete snapshot, and it would displace a complete one.
        let mut forget = Invocation::new(&["forget", &saved.id]);
        forget.activity = Some(format!("removing the incomplete backup of volume `{name}`"));
        let reason = output.error().to_string();
        Err(ResticError::Incomplete(match self.run(&forget).await {
            Ok(_) => reason,
            Err(error) => {
                format!("{reason}; cannot remove the incomplete snapshot `{}`: {error}", saved.id)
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
        let mut call =
            Invocation::new(&["restore", &snapshot.id, "--target", RESTORE_PATH, "--sparse"]);
        call.arguments.extend(verify.then(|| "--verify".to_owned()));
        call.volume = Some((to.to_owned(), format!("{RESTORE_PATH}{}", snapshot.path)));
        call.activity = Some(format!("restoring volume `{}`", snapshot.volume));
        self.run(&call).await.map(|_| ())
    }

    /// Returns all snapshots of volumes, oldest first.
    pub(super) async fn snapshots(&self) -> Result<Vec<Snapshot>, ResticError> {
        // Reading needs no lock, so this also works while another host is writing.
        let call = Invocation::quick(&["snapshots", "--json", "--no-lock", "--tag", "muster"]);
        output::snapshots(&self.run(&call).await?)
    }

    /// Removes old snapshots of this cluster, and data that no other needs.
    pub(super) async fn clean_up(&self) -> Result<(), ResticError> {
        let tags = self.tags();
        let by = ["forget", "--prune", "--tag", &tags, "--group-by", "host,tags"];
        let mut call = Invocation::new(&by);
        call.arguments.extend(retention_args(&self.settings.keep));
        call.activity = Some("removing old backups".to_owned());
        self.run(&call).await.map(|_| ())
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

    /// Returns the tags of all snapshots of this cluster.
    fn tags(&self) -> String {
        format!("muster,cluster={}", self.cluster.identity.cluster())
    }

    /// Returns the output of a call that must succeed.
    async fn run(&self, call: &Invocation) -> Result<String, ResticError> {
        let output = self.run_to_end(call).await?;
        if output.code == 0 { Ok(output.stdout) } else { Err(output.error()) }
    }

    /// Runs restic, and waits while the repository is locked.
    async fn run_to_end(&self, call: &Invocation) -> Result<RunResult, ResticError> {
        self.fetch_image().await?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let mut locks = Locks::default();
        loop {
            let output = self.run_once(call).await?;
            if !output.is_locked() || Instant::now() > deadline {
                return Ok(output);
            }
            if call.activity.is_some() {
                let activity = "waiting for the locked repository".to_owned();
                self.cluster.report_backup_progress(Some(activity)).await;
            }
            let listed = self.run_once(&Invocation::new(&["list", "locks", "--no-lock"])).await?;
            if listed.code == 0 && locks.are_stale(&listed.stdout, Instant::now()) {
                // Of these, it removes only those that are at least half an hour old.
                self.run_once(&Invocation::new(&["unlock"])).await?;
            }
            sleep(LOCK_RETRY_DELAY).await;
        }
    }

    async fn fetch_image(&self) -> Result<(), ResticError> {
        let fetched = self.cluster.fetch_image(&self.settings.image, PullPolicy::Missing).await;
        fetched.map_err(ResticError::NotRun)
    }

    async fn run_once(&self, call: &Invocation) -> Result<RunResult, ResticError> {
        let volumes = call
            .volume
            .iter()
            .filter(|(name, _)| !is_path_name(name))
            .map(|(name, _)| ("volume".to_owned(), name.clone()))
            .collect();
        let mut container = TOOL.start(self.cluster, self.spec(call), volumes).await?;
        let output = self.collect_output(&mut container, call).await;
        container.remove().await?;
        output
    }

    async fn collect_output(
        &self,
        container: &mut ToolContainer<'_>,
        call: &Invocation,
    ) -> Result<RunResult, ResticError> {
        let (mut output, mut reported_at) = (Output::default(), Instant::now());
        let mut trouble = None;
        if let Some(doing) = &call.activity {
            self.cluster.report_backup_progress(Some(doing.clone())).await;
        }
        while let Some(result) = container.read().await {
            match result? {
                ExecOutput::Output(bytes) => output.add(&bytes)?,
                ExecOutput::Errors(bytes) => output.add_errors(&bytes),
                ExecOutput::Ended(code) => return Ok(output.finish(code)),
            }
            let before = std::mem::replace(&mut trouble, output.retried_request());
            if let Some(now) = &trouble {
                if now.is_permanent || call.fail_fast && now.attempts >= ATTEMPTS {
                    return Ok(output.finish(EXIT_ABORTED));
                }
                if let Some(doing) = call.activity.as_ref().filter(|_| trouble != before) {
                    let message = format!("{doing}, retrying after an error: {}", now.reason);
                    self.cluster.report_backup_progress(Some(message)).await;
                }
                continue;
            }
            if let (Some(doing), Some(percent)) = (&call.activity, output.percent)
                && reported_at.elapsed() >= PROGRESS_INTERVAL
            {
                reported_at = Instant::now();
                self.cluster.report_backup_progress(Some(format!("{doing}: {percent} %"))).await;
            }
        }
        Err(ResticError::NotRun("the connection to the container was lost".to_owned()))
    }

    fn spec(&self, call: &Invocation) -> ContainerSpec {
        let settings = &self.settings;
        let bind = |path: &str, target: &str, create| Mount {
            target: target.to_owned(),
            read_only: false,
            source: MountSource::Bind {
                path: path.to_owned(),
                create,
                propagation: None,
                recursive: None,
                selinux: None,
            },
        };
        let volume = call.volume.iter().map(|(name, target)| Mount {
            target: target.clone(),
            read_only: call.read_only,
            source: match is_path_name(name) {
                true => bind(name, target, false).source,
                false => {
                    MountSource::Volume { name: "volume".to_owned(), nocopy: true, subpath: None }
                }
            },
        });
        let repository = settings.folder().map(|path| bind(path, path, false));
        let mounts = [bind(&self.cache().to_string_lossy(), CACHE_PATH, true)].into_iter();
        let to_strings =
            |to_strings: &[&str]| to_strings.iter().map(|word| (*word).to_owned()).collect();
        let script = format!(". {ENV_FILE} && exec restic \"$@\"");
        let environment = [("RESTIC_CACHE_DIR", CACHE_PATH), ("RESTIC_PROGRESS_FPS", "0.5")];
        let environment = environment.iter().chain(memory::variables(call.usage));
        ContainerSpec {
            image: settings.image.clone(),
            // restic takes a lock with its own host name for stale if it cannot see the process, and a container sees
            // none.
            hostname: Some(format!("muster-restic-{:016x}", rand::random::<u64>())),
            entrypoint: Some(to_strings(&["/bin/sh", "-c", &script, "restic"])),
            command: Some(call.arguments.clone()),
            environment: environment.map(|&(name, value)| (name.into(), value.into())).collect(),
            mounts: mounts.chain(repository).chain(volume).collect(),
            files: files(settings),
            health: Some(HealthSpec { test: Some(to_strings(&["NONE"])), ..HealthSpec::default() }),
            stdin_open: true,
            stdin_once: true,
            // It reaches the repository like the host itself, and reads files of any owner.
            network_mode: Some("host".to_owned()),
            userns: Some("host".to_owned()),
            security_opt: to_strings(&["label=disable"]),
            logging: Some(("none".to_owned(), BTreeMap::new())),
            ..ContainerSpec::default()
        }
    }
}

/// Returns the options for `forget`.
fn retention_args(keep: &Retention) -> Vec<String> {
    let Retention { last, hourly, daily, weekly, monthly, yearly } = keep;
    let all = [
        ("last", last),
        ("hourly", hourly),
        ("daily", daily),
        ("weekly", weekly),
        ("monthly", monthly),
        ("yearly", yearly),
    ];
    let all = all.into_iter().filter(|(_, n)| **n > 0);
    all.map(|(name, n)| format!("--keep-{name}={n}")).collect()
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
    fn options_use_restic_syntax() {
        assert_eq!(format_time(WallSeconds(1_790_000_000)), "2026-09-21 14:13:20");
        let keep = Retention { last: 3, daily: 7, ..Retention::NONE };
        assert_eq!(retention_args(&keep), ["--keep-last=3", "--keep-daily=7"]);
    }
}
