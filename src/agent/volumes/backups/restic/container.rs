//! Runs restic in a container of its own, and reads its output. Credentials are in a file in memory, so that they
//! appear neither in arguments nor in `docker inspect`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::locks::Locks;
use super::{Restic, ResticError, TOOL};
use crate::containers::tool::ToolContainer;
use muster_backups::restic::CACHE_PATH;
use muster_backups::restic::files::{ENV_FILE, INPUT_FILE, files, secret_file};
use muster_backups::restic::output::{Output, RunResult};
use muster_docker::ExecOutput;
use muster_model::{ContainerSpec, HealthSpec, Mount, MountSource, PullPolicy, is_path_name};
use muster_storage::restic_memory;
use muster_storage::size::DiskUsage;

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
const LOST: &str = "the connection to the container was lost";

/// Arguments and mounts of a call.
#[derive(Debug, Default)]
pub(super) struct Invocation {
    pub(super) arguments: Vec<String>,
    /// Name of a volume or managed folder, and where it is mounted.
    pub(super) volume: Option<(String, String)>,
    pub(super) read_only: bool,
    /// Size of the volume to back up, which decides restic's memory settings.
    pub(super) usage: DiskUsage,
    /// Whether a user is waiting, so that the call must fail quickly if the server does not respond.
    pub(super) fail_fast: bool,
    /// Describes the call to users. Only set by callers that hold `Backups::lock`.
    pub(super) activity: Option<String>,
    /// Standard input for restic.
    pub(super) input: Option<String>,
    /// Whether to discard restic's standard output.
    pub(super) discards_output: bool,
}

impl Invocation {
    pub(super) fn new(arguments: &[&str]) -> Self {
        let arguments = arguments.iter().map(|one| (*one).to_owned()).collect();
        Self { arguments, ..Self::default() }
    }

    pub(super) fn quick(arguments: &[&str]) -> Self {
        Self { fail_fast: true, ..Self::new(arguments) }
    }
}

impl Restic<'_> {
    /// Returns the output of a call that must succeed.
    pub(super) async fn run(&self, call: &Invocation) -> Result<String, ResticError> {
        let output = self.run_to_end(call).await?;
        if output.code == 0 { Ok(output.stdout) } else { Err(output.error()) }
    }

    /// Runs restic, and waits while the repository is locked.
    pub(super) async fn run_to_end(&self, call: &Invocation) -> Result<RunResult, ResticError> {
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
                // `unlock` only removes locks that are at least half an hour old.
                self.run_once(&Invocation::new(&["unlock"])).await?;
            }
            sleep(LOCK_RETRY_DELAY).await;
        }
    }

    /// Passes on the output of a call unchanged. Stops when the receiver is gone.
    pub(super) async fn stream<E>(
        &self,
        call: &Invocation,
        to: &mpsc::Sender<Result<Bytes, E>>,
    ) -> Result<(), ResticError> {
        self.fetch_image().await?;
        let mut container = TOOL.start(self.cluster, self.spec(call), BTreeMap::new()).await?;
        let (mut errors, mut result) =
            (Output::default(), Err(ResticError::NotRun(LOST.to_owned())));
        loop {
            // Both branches are cancel-safe, since nothing is read afterwards.
            let next = tokio::select! {
                next = container.read() => next,
                () = to.closed() => None,
            };
            let Some(Ok(next)) = next else { break };
            match next {
                // The next round notices a closed channel.
                ExecOutput::Output(bytes) => _ = to.send(Ok(Bytes::copy_from_slice(&bytes))).await,
                ExecOutput::Errors(bytes) => errors.add_errors(&bytes),
                ExecOutput::Ended(code) => {
                    result = if code == 0 { Ok(()) } else { Err(errors.finish(code).error()) };
                    break;
                }
            }
        }
        container.remove().await?;
        result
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
        Err(ResticError::NotRun(LOST.to_owned()))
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
        let input = call.input.as_ref().map(|_| format!(" < {INPUT_FILE}")).unwrap_or_default();
        let output = if call.discards_output { " > /dev/null" } else { "" };
        let script = format!(". {ENV_FILE} && exec restic \"$@\"{input}{output}");
        let environment = [("RESTIC_CACHE_DIR", CACHE_PATH), ("RESTIC_PROGRESS_FPS", "0.5")];
        let environment = environment.iter().chain(restic_memory::variables(call.usage));
        ContainerSpec {
            image: settings.image.clone(),
            // restic treats a lock with its own host name as stale if it cannot see the process, and a container sees
            // no other processes.
            hostname: Some(format!("muster-restic-{:016x}", rand::random::<u64>())),
            entrypoint: Some(to_strings(&["/bin/sh", "-c", &script, "restic"])),
            command: Some(call.arguments.clone()),
            environment: environment.map(|&(name, value)| (name.into(), value.into())).collect(),
            mounts: mounts.chain(repository).chain(volume).collect(),
            files: files(settings)
                .into_iter()
                .chain(call.input.iter().map(|text| secret_file(INPUT_FILE, text)))
                .collect(),
            health: Some(HealthSpec { test: Some(to_strings(&["NONE"])), ..HealthSpec::default() }),
            stdin_open: true,
            stdin_once: true,
            // restic reaches the repository like the host itself, and reads files of any owner.
            network_mode: Some("host".to_owned()),
            userns: Some("host".to_owned()),
            security_opt: to_strings(&["label=disable"]),
            logging: Some(("none".to_owned(), BTreeMap::new())),
            ..ContainerSpec::default()
        }
    }
}
