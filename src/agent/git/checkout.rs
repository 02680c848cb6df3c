//! Downloads a commit into a temporary folder, and plans or applies it with `muster git checkout`. A separate
//! process can use the code of `muster up`, and keeps the memory for build contexts out of the agent.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::OnceCell;

use super::confined;
use crate::apps::stored::variables::age_keys;
use crate::handle::Agent;
use muster_api::{ApiError, CheckoutJob, CheckoutResult, GitRequest};
use muster_git::remote::folder_name;
use muster_git::repository::{Repository, with_clean_environment};
use muster_git::{folders, monorepo};
use muster_logic::core::Core;
use muster_model::{AppName, clean_path};
use muster_runtime::subprocess;

const PLAN_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Timeout for building and submitting a commit.
const APPLY_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Maximum number of notes about a Compose file. They are stored on every host.
const NOTES_MAX: usize = 12;
/// Maximum length of a note in characters.
const NOTE_MAX: usize = 400;
/// Folder of a checkout that contains the repository. In a jail, a repository named `bin` or `etc` must not become a
/// folder in which programs are searched or configured.
const TOP: &str = "checkout";
/// Empty folders between `TOP` and the repository. They keep paths such as `../../data` apart from absolute paths.
const PADDING: &str = "_/_/_/_/_/_/_/_/_/_/_/_/_/_/_/_";
/// Where older versions had their checkouts. Never deleted: those versions have mounted data from there.
const FORMER_FOLDER: &str = "git";
/// The socket in a jail. The path of a socket can only have 107 bytes.
const JAIL_SOCKET: &str = "api";

/// Returns the folder that contains all checkouts.
pub(super) fn folder(data_dir: &Path) -> PathBuf {
    let folder = data_dir.join("vcs");
    std::path::absolute(&folder).unwrap_or(folder)
}

/// What to do with a project in a checkout.
#[derive(Debug, Clone)]
pub(super) enum Job {
    /// Only load the project.
    Inspect,
    Plan,
    Apply {
        /// The command for the history.
        command: String,
        /// Like `up --yes`.
        confirms_data: bool,
    },
}

/// One commit in a temporary folder. It is downloaded when it is first needed.
pub(super) struct Checkout<'a> {
    folder: PathBuf,
    agent: &'a Agent,
    repository: &'a Repository<'a>,
    settings: &'a GitRequest,
    branch: &'a str,
    pub(super) commit: &'a str,
    subject: OnceCell<Result<String, ApiError>>,
}

impl<'a> Checkout<'a> {
    /// Uses the folder with this name, or one of its own. Creates nothing yet.
    pub(super) fn new(
        agent: &'a Agent,
        repository: &'a Repository<'a>,
        (branch, commit): (&'a str, &'a str),
        name: Option<&AppName>,
    ) -> Self {
        let name = name.map_or_else(|| agent.git.plan_folder(), AppName::to_string);
        let (folder, settings) = (folder(&agent.config.data_dir).join(name), repository.settings());
        Self { folder, agent, repository, settings, branch, commit, subject: OnceCell::new() }
    }

    /// Returns the checkout of another commit of the same branch.
    pub(super) fn of(&self, commit: &'a str) -> Self {
        Self::new(self.agent, self.repository, (self.branch, commit), None)
    }

    /// Downloads the commit unless that is done, and returns its subject.
    pub(super) async fn subject(&self) -> Result<String, ApiError> {
        self.subject.get_or_init(|| self.download()).await.clone()
    }

    /// Returns the folders of a monorepo.
    pub(super) async fn folders(&self) -> Result<Vec<String>, ApiError> {
        self.subject().await?;
        let (root, path) =
            (self.folder.join(self.inner_root()), self.settings.project.path.clone());
        let found = tokio::task::spawn_blocking(move || monorepo::folders(&root, &path)).await;
        found.map_err(|error| ApiError::cluster(format!("bug: {error}")))?
    }

    /// Returns the path of the repository's files below the folder.
    fn inner_root(&self) -> PathBuf {
        Path::new(TOP).join(PADDING).join(folder_name(&self.settings.url))
    }

    async fn download(&self) -> Result<String, ApiError> {
        self.remove().await;
        let root = self.folder.join(self.inner_root());
        run_blocking(&root, |root| fs::DirBuilder::new().recursive(true).mode(0o700).create(root))
            .await?;
        let subject = self.repository.download(self.branch, self.commit, &root).await?;
        run_blocking(&root, normalise).await?;
        Ok(subject)
    }

    /// Runs a job for the app and the project in `selected`.
    ///
    /// # Errors
    ///
    /// If the commit cannot be downloaded, loaded or built, or the cluster refuses it.
    pub(super) async fn run(
        &self,
        selected: &GitRequest,
        job: Job,
    ) -> Result<CheckoutResult, ApiError> {
        self.subject().await?;
        let root = self.folder.join(self.inner_root());
        let (app, project) = (selected.app.clone(), selected.project.clone());
        let yes = matches!(job, Job::Apply { confirms_data: true, .. });
        let (inspect, command) = match job {
            Job::Inspect => (true, None),
            Job::Plan => (false, None),
            Job::Apply { command, .. } => (false, Some(command)),
        };
        let (confined, name) = (self.settings.confined, app.clone());
        let repository = folders::repository_id(self.settings, self.branch);
        let id = repository.clone();
        let stored = move |core: &Core| {
            let (state, name) = (core.state(), name.as_ref());
            (age_keys(state, confined, name), folders::known(state, name, id.as_ref()))
        };
        let (age_keys, known) = self.agent.cluster()?.core.query(stored).await?;
        let former = folder(&self.agent.config.data_dir).with_file_name(FORMER_FOLDER);
        let (top, former) = (Some(self.folder.join(TOP)), (!confined).then_some(former));
        let job = CheckoutJob {
            root,
            jail: None,
            project,
            app,
            command,
            inspect,
            age_keys,
            top,
            former,
            repository,
            known,
        };
        if !self.settings.confined {
            return self.run_program(&job, yes, &self.agent.config.socket).await;
        }
        let (top, jail) = (Path::new("/"), Some(self.folder.clone()));
        let job = CheckoutJob {
            root: top.join(self.inner_root()),
            top: Some(top.join(TOP)),
            jail,
            ..job
        };
        let (inside, outside) = (top.join(JAIL_SOCKET), self.folder.join(JAIL_SOCKET));
        let run = self.run_program(&job, yes, &inside);
        confined::with_socket(self.agent, &outside, job.app.as_ref(), run).await
    }

    async fn run_program(
        &self,
        job: &CheckoutJob,
        yes: bool,
        socket: &Path,
    ) -> Result<CheckoutResult, ApiError> {
        let input = serde_json::to_string(job)
            .map_err(|error| ApiError::user(format!("cannot use the data folder: {error}")))?;
        let mut command = with_clean_environment(&self.agent.git.program);
        command.arg0("muster").arg("--socket").arg(socket).args(["deploy", "checkout"]);
        command.args(yes.then_some("--yes"));
        if job.jail.is_some() {
            command.env_clear().env("HOME", "/nonexistent").env("TMPDIR", "/");
        }
        let limit = if job.command.is_some() { APPLY_TIMEOUT } else { PLAN_TIMEOUT };
        let result = subprocess::run(command, "muster up", &input, limit).await;
        let result = result.map_err(ApiError::cluster)?;
        // Users know paths relative to the repository.
        let root = PathBuf::from(clean_path(&job.root.to_string_lossy()));
        let text = |bytes: &[u8]| {
            let above = root.ancestors().take(PADDING.split('/').count() + 1).enumerate();
            above.fold(String::from_utf8_lossy(bytes).into_owned(), |text, (n_up, folder)| {
                let (folder, up) = (folder.display().to_string(), "../".repeat(n_up));
                text.replace(&format!("{folder}/"), &up).replace(&folder, &format!("{up}."))
            })
        };
        let stderr = text(&result.stderr);
        let output =
            serde_json::from_str::<Result<CheckoutResult, ApiError>>(&text(&result.stdout));
        let mut done = output.map_err(|_| {
            let last: String =
                stderr.lines().last().unwrap_or_default().chars().take(NOTE_MAX).collect();
            ApiError::cluster(format!("`muster up` ended without a result: {last}"))
        })??;
        let printed = stderr.lines().filter_map(|line| {
            line.strip_prefix("warning: ").or_else(|| line.strip_prefix("note: "))
        });
        let notes = done.plan.notes.iter().map(String::as_str).chain(printed).take(NOTES_MAX);
        done.plan.notes = notes.map(|note| note.chars().take(NOTE_MAX).collect()).collect();
        Ok(done)
    }

    /// Deletes the files.
    pub(super) async fn remove(&self) {
        remove(&self.folder).await;
    }
}

impl Drop for Checkout<'_> {
    /// Deletes the files of a checkout that was cancelled. Otherwise, there are none left.
    fn drop(&mut self) {
        // What remains is deleted before the next checkout, or when the agent starts.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Deletes a folder with checkouts, if it exists.
pub(super) async fn remove(folder: &Path) {
    if let Err(error) = tokio::fs::remove_dir_all(folder).await
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(folder = %folder.display(), %error, "cannot delete a Git checkout");
    }
}

async fn run_blocking(root: &Path, work: fn(&Path) -> io::Result<()>) -> Result<(), ApiError> {
    let path = root.to_owned();
    let result = tokio::task::spawn_blocking(move || work(&path)).await;
    result.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| {
        ApiError::cluster(format!("cannot write to `{}`: {error}", root.display()))
            .hint("check the free disk space on this host")
    })
}

/// Deletes Git's own files, and sets permissions that do not depend on the agent's umask. Images and project files are
/// then the same on every host.
fn normalise(root: &Path) -> io::Result<()> {
    let mut paths = vec![root.to_owned()];
    while let Some(path) = paths.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if path.ends_with(".git") {
            // In a submodule, `.git` is a file.
            if metadata.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }?;
            continue;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                paths.push(entry?.path());
            }
        }
        if !metadata.is_symlink() {
            let mode = if metadata.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 };
            fs::set_permissions(&path, Permissions::from_mode(mode))?;
        }
    }
    Ok(())
}
