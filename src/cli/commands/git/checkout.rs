//! `muster git checkout`, which agents run: plans or applies the files of a commit like `muster up`. Reads a
//! [`CheckoutJob`] from standard input, and writes the result or the error as JSON.

mod folders;

use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use rustix::process::{Signal, chdir, chroot, set_parent_process_death_signal};

use crate::args::{CheckoutArgs, CommonProjectArgs, ProjectArgs};
use crate::commands::up;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::{folder_switch, load, submit};
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::printer;
use crate::{Context, build};
use muster_api::client::Client;
use muster_api::edits::ApplyOptions;
use muster_api::{
    Advice, ApiError, CheckoutJob, CheckoutResult, ErrorKind, GitPlan, GitProject,
    RepositoryFolders,
};
use muster_compose::has_project;
use muster_model::{
    AppName, HostId, MountSource, Origin, Revision, SealedRevision, SharedNetworks, WallSeconds,
    clean_path, is_within, relative_to, sha256_hex,
};
use muster_translate::{Build, BuildContext, Checkout, Translation};

/// Maximum number of changes or notes in the result. The agent stores it on every host.
const LISTED_MAX: usize = 50;
/// Maximum length of an error in characters.
const ERROR_MAX: usize = 8000;
/// Start of the text that stands for a file in Git LFS. Its length is a multiple of 3, so base64 needs no padding.
const LFS_POINTER: &[u8; 36] = b"version https://git-lfs.github.com/s";
/// The loader's hint for a missing `env_file`, and the one that fits a repository, which should have no passwords.
const ENV_FILE_HINTS: (&str, &str) = (
    "create it, or set `required: false` for it",
    "commit it encrypted with SOPS; or store its values with `muster secret create --variable`, use them \
     as `${NAME}` under `environment`, and set `required: false` for the file",
);

pub(super) async fn run(yes: bool, context: &Context) -> CliResult {
    // An agent that restarts deletes the checkout, and a build must not continue with part of it. This only fails for
    // an invalid signal.
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    let job = serde_json::from_reader(std::io::stdin())
        .map_err(|error| CliError::user(format!("only agents can use this command: {error}")))?;
    let result = execute(job, yes, context).await.map_err(|Failure(error)| error);
    context.printer.json_line(&result).map(|()| Outcome::Done)
}

/// The error for the agent. [`ErrorKind::Conflict`] means that the commit needs an approval.
struct Failure(ApiError);

impl From<CliError> for Failure {
    fn from(error: CliError) -> Self {
        Self(flatten_error(error))
    }
}

async fn execute(
    job: CheckoutJob,
    yes: bool,
    context: &Context,
) -> Result<CheckoutResult, Failure> {
    if let Some(jail) = &job.jail {
        enter_jail(jail)?;
        if job.app.is_none() {
            return Ok(without_changes(load::project_name(&project(&job, None)?)?));
        }
    }
    let client = context.client();
    let app = match &job.app {
        Some(app) => app.clone(),
        None => load::project_name(&project(&job, None)?)?,
    };
    let project = project(&job, Some(folders::describe(&job, &app, &client).await?))?;
    // Warnings go to standard error, where the agent collects them.
    let mut wanted = DesiredApp::load(Selection::default(), project, "up", context).await?;
    check_mounts(&wanted.translation.revision, &job)?;
    check_large_files(&wanted.translation, &job.root, context)?;
    let folders = folders::records(&job, &wanted.translation, &client).await?;
    if job.jail.is_some() {
        check_builds(&wanted.translation.builds)?;
    }
    hide_local_files(&mut wanted, &client).await?;
    let networks = SharedNetworks::of(&wanted.translation.revision);
    if job.inspect {
        build::name_images(&client, &mut wanted.translation).await?;
        let revision = wanted.translation.revision;
        return Ok(CheckoutResult {
            digest: digest(&revision, &folders),
            folders,
            networks,
            ..without_changes(revision.app)
        });
    }
    let (preview, _) = wanted.preview(&client, &ApplyOptions::default()).await?;
    submit::check_refusals(&preview)?;
    let note = |Advice { message, hint }: Advice| match hint {
        Some(hint) => format!("{message}; {hint}"),
        None => message,
    };
    let plan = GitPlan {
        app: preview.app,
        from: preview.from,
        more_changes: preview.changes.len().saturating_sub(LISTED_MAX),
        changes: preview.changes.into_iter().take(LISTED_MAX).collect(),
        notes: preview.notes.into_iter().take(LISTED_MAX).map(note).collect(),
    };
    let planned = CheckoutResult {
        plan,
        digest: digest(&wanted.translation.revision, &folders),
        folders,
        networks,
        submitted: None,
    };
    let Some(command) = &job.command else { return Ok(planned) };
    let mut risks = folder_switch::describe(&wanted, &client).await?;
    if job.jail.is_none() {
        risks.extend(folders::rename_warning(&wanted.translation.revision, &client).await?);
    }
    if !risks.is_empty() && !yes {
        return Err(Failure(ApiError {
            kind: ErrorKind::Conflict,
            message: risks.join("\n"),
            hint: None,
        }));
    }
    wanted.is_data_confirmed = true;
    folders::prepare(&job, &mut wanted.translation, &client).await?;
    // Without progress, the error of a failed build contains its last lines.
    let applied = up::apply_project(wanted, command, None, &context.silent()).await?;
    Ok(CheckoutResult { submitted: Some(applied.submitted), ..planned })
}

/// Hashes a revision without its origin, and the files for its volumes. The names of its built images are hashes of
/// their contexts.
fn digest(revision: &Revision, folders: &RepositoryFolders) -> String {
    let origin = Origin { host: HostId::new(""), at: WallSeconds(0), ..revision.origin.clone() };
    let sealed = SealedRevision::new(Revision { origin, ..revision.clone() });
    let (id, files) =
        (sealed.id().as_str(), String::from_iter(folders.values().map(|it| &*it.content)));
    let hash = if files.is_empty() { id } else { &sha256_hex(format!("{id}{files}").as_bytes()) };
    hash[..32].to_owned()
}

/// Makes a folder the root of the file system. No path or link in the repository can then lead to a file of the host,
/// whichever key names it.
fn enter_jail(jail: &Path) -> Result<(), CliError> {
    chroot(jail).and_then(|()| chdir("/")).map_err(|error| {
        CliError::cluster(format!("cannot confine the checkout: {error}"))
            .hint("give the agent the `CAP_SYS_CHROOT` capability")
    })
}

fn without_changes(app: AppName) -> CheckoutResult {
    let plan = GitPlan { app, from: None, changes: Vec::new(), more_changes: 0, notes: Vec::new() };
    CheckoutResult {
        plan,
        digest: String::new(),
        networks: SharedNetworks::default(),
        folders: RepositoryFolders::new(),
        submitted: None,
    }
}

/// Refuses builds that need Git or OpenSSH, which a jail does not have.
fn check_builds(builds: &[Build]) -> Result<(), CliError> {
    let is_url = |context: &BuildContext| matches!(context, BuildContext::Address(address) if !address.starts_with("docker-image:"));
    let needs_program = |build: &&Build| {
        !build.ssh.is_empty() || build.contexts.values().chain([&build.context]).any(is_url)
    };
    let Some(Build { service, .. }) = builds.iter().find(needs_program) else { return Ok(()) };
    let message = format!("a confined source cannot build `{service}` with `ssh` or from a URL");
    Err(CliError::user(message).hint("build the image elsewhere and push it to a registry"))
}

/// Returns the options that select the project in the checkout.
fn project(job: &CheckoutJob, checkout: Option<Checkout>) -> Result<ProjectArgs, CliError> {
    let GitProject { path, files, profiles, env_files, mut variables } = job.project.clone();
    let mut files: Vec<PathBuf> = files.into_iter().map(PathBuf::from).collect();
    let mut folder = PathBuf::from(clean_path(&job.root.join(&path).to_string_lossy()));
    if folder.is_file() {
        files.insert(0, folder.clone());
        folder.pop();
    }
    // Compose would continue its search in the folders above.
    if !folder.is_dir() || files.is_empty() && !has_project(&folder) {
        let location =
            if path.is_empty() { "at its top".to_owned() } else { format!("in `{path}`") };
        return Err(CliError::user(format!("the repository has no Compose file {location}"))
            .hint("specify the file or its folder with `--path`"));
    }
    variables.entry("PWD".to_owned()).or_insert_with(|| folder.display().to_string());
    let rest = CommonProjectArgs {
        project_name: job.app.as_ref().map(ToString::to_string),
        project_directory: None,
        profiles,
        env_files: env_files.into_iter().map(PathBuf::from).collect(),
        folder: Some(folder),
        checkout: Some(CheckoutArgs {
            root: checkout.unwrap_or_else(|| Checkout::from(&job.root)),
            variables,
            age_keys: job.age_keys.clone(),
        }),
    };
    Ok(ProjectArgs { files, rest })
}

/// Refuses mounts that still refer to the checkout, which is deleted afterwards.
fn check_mounts(revision: &Revision, job: &CheckoutJob) -> Result<(), CliError> {
    let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
    let binds = mounts.filter_map(|mount| match &mount.source {
        MountSource::Bind { path, .. } => Some(path.clone()),
        MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
    });
    // Above `top` are the folder of this checkout, and the folder of all checkouts.
    let n_up = if job.top.is_some() && job.jail.is_none() { 2 } else { 0 };
    let all = folders::top(job).ancestors().nth(n_up).unwrap_or(&job.root);
    let all = clean_path(&all.to_string_lossy());
    for path in binds.chain(revision.volumes.values().filter_map(|volume| volume.bound_path())) {
        if is_within(&path, &all) {
            let inside = relative_to(&path, &clean_path(&job.root.to_string_lossy()));
            let path = inside.map_or_else(|| path.clone(), |inside| format!("./{inside}"));
            return Err(CliError::user(format!("cannot mount `{path}` from a repository"))
                .hint("commit it and mount it read-only, or use a named volume"));
        }
    }
    Ok(())
}

/// Refuses to mount the pointers that Git LFS leaves in place of files, and warns if images or volumes may get some.
fn check_large_files(
    translation: &Translation,
    root: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let pointer = BASE64.encode(LFS_POINTER);
    if let Some(file) = translation.revision.files().find(|it| it.content.starts_with(&pointer)) {
        return Err(CliError::user(format!(
            "the file for `{}` is in Git LFS, which is not fetched",
            file.target
        ))
        .hint("commit it without LFS, or put it into an image in a registry"));
    }
    let attributes = std::fs::read_to_string(root.join(".gitattributes")).unwrap_or_default();
    if attributes.contains("filter=lfs") && translation.builds.len() + translation.folders.len() > 0
    {
        context
            .printer
            .warn("files in Git LFS are not fetched: builds and volumes get their pointers");
    }
    Ok(())
}

/// Keeps the agent from preferring paths of this host. The agent only prefers them for a revision without a host, and
/// which host polls must make no difference.
async fn hide_local_files(wanted: &mut DesiredApp, client: &Client) -> Result<(), CliError> {
    if let Some(host) = client.status().await?.host {
        wanted.translation.revision.origin.host = host;
    }
    Ok(())
}

/// Combines all problems of an error and its excerpt in one message.
fn flatten_error(error: CliError) -> ApiError {
    let CliError { kind, mut complaints, excerpt } = error;
    let is_single = complaints.len() == 1 && excerpt.is_none();
    let hint = complaints.first_mut().filter(|_| is_single).and_then(|message| message.hint.take());
    let problems = complaints.into_iter().map(|message| match message.hint {
        Some(hint) => format!("{}\n  hint: {hint}", message.message),
        None => message.message,
    });
    let text = problems.chain(excerpt).collect::<Vec<_>>().join("\n");
    let text = text.lines().map(printer::uncoloured).collect::<Vec<_>>().join("\n");
    let text = text.replace(ENV_FILE_HINTS.0, ENV_FILE_HINTS.1);
    let message: String = text.trim_start_matches("error: ").chars().take(ERROR_MAX).collect();
    match kind {
        Kind::User | Kind::Usage => ApiError::user(message).hint_if(hint),
        Kind::Cluster | Kind::Interrupted | Kind::BrokenPipe => {
            ApiError::cluster(message).hint_if(hint)
        }
    }
}
