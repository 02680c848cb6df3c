//! Validates the settings of a Git source, without contacting the repository.

use std::time::Duration;

use crate::records::{Part, TrackedApp, folder_settings, monorepo_name};
use crate::remote::Remote;
use muster_api::{
    ApiError, GitCredential, GitProject, GitRequest, Permissions, Principal, forbidden,
};
use muster_model::{AppName, ProjectRole, clean_path};

const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Shortest polling interval. Each check starts Git and opens a connection.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// Returns the time between two checks.
pub fn poll_interval(settings: &GitRequest) -> Duration {
    settings.every_seconds.map_or(DEFAULT_POLL_INTERVAL, Duration::from_secs)
}

/// Returns valid settings, with the credential and host keys of a known source if they have none.
///
/// # Errors
///
/// If a setting is invalid, or not available to this client.
pub fn validate(
    (principal, me): (&Principal, &Permissions),
    mut request: GitRequest,
    known: &[TrackedApp],
) -> Result<GitRequest, ApiError> {
    let remote = Remote::parse(&request.url)?;
    if remote == Remote::Path {
        let message = "a repository on a host's disk can only be chosen on a host of the cluster";
        principal
            .require_local()
            .map_err(|error| ApiError { message: message.to_owned(), ..error })?;
    }
    if me.is_member() && !request.confined {
        return Err(forbidden("members may only set up confined sources").hint("add `--confined`"));
    }
    request.app.as_ref().map(|app| check_manager(me, app, known)).transpose()?;
    // Members must not get at the repositories of others, nor choose the host keys for them.
    let may_lend = |one: &&TrackedApp| match me.is_member() {
        true => one.source.settings.confined && me.has(&one.app, ProjectRole::Admin),
        false => !one.source.by_member || Some(&one.app) == request.app.as_ref(),
    };
    // Prefer the app's own source, then the newest one.
    let same = known.iter().filter(|app| app.source.settings.url == request.url).filter(may_lend);
    let same = same.max_by_key(|app| (Some(&app.app) == request.app.as_ref(), app.source.number));
    if let Some(GitRequest { credential, known_hosts, .. }) = same.map(|app| &app.source.settings) {
        request.credential = request.credential.or_else(|| credential.clone());
        request.known_hosts = request.known_hosts.or_else(|| known_hosts.clone());
    }
    check_credential(&remote, request.credential.as_ref())?;
    request.app.as_ref().map(check_app).transpose()?;
    request.branch.as_deref().map(check_branch).transpose()?;
    if !(POLL_INTERVAL_MIN..=POLL_INTERVAL_MAX).contains(&poll_interval(&request)) {
        let message =
            format!("invalid polling interval of {} s", poll_interval(&request).as_secs());
        return Err(
            ApiError::user(message).hint("use `--every` with a duration from `5s` to `30d`")
        );
    }
    request.project = validate_project(request.project)?;
    Ok(request)
}

/// Like [`validate`], for a monorepo.
///
/// # Errors
///
/// Also for settings that only fit a single app.
pub fn validate_monorepo(
    client: (&Principal, &Permissions),
    request: GitRequest,
    known: &[TrackedApp],
) -> Result<GitRequest, ApiError> {
    if request.app.is_some() || !request.project.files.is_empty() || request.confined {
        return Err(ApiError::user("`-p`, `-f` and `--confined` do not apply to `--all`")
            .hint("remove them, or follow that app on its own with `--path FOLDER`"));
    }
    let parent = GitProject { path: request.project.path.clone(), ..GitProject::default() };
    let path = validate_project(parent)?.path;
    // Env files are relative to the folder of each app.
    let mut settings = validate(client, folder_settings(&request, "app", None), known)?;
    settings.project.path = path;
    Ok(settings)
}

/// Checks that a client may set or remove the source of an app.
///
/// # Errors
///
/// For a member who is not an admin of the project, or if the source has the rights of an operator.
pub fn check_manager(
    me: &Permissions,
    app: &AppName,
    known: &[TrackedApp],
) -> Result<(), ApiError> {
    me.require(app, ProjectRole::Admin)?;
    if me.is_member() && known.iter().any(|one| one.app == *app && !one.source.settings.confined) {
        let message =
            format!("members may not change the source of app `{app}`: it is not confined");
        return Err(forbidden(message).hint("ask an operator"));
    }
    Ok(())
}

/// Returns the name and the branch of settings that are to be stored.
///
/// # Errors
///
/// If something is missing that a plan determines.
pub fn app_and_branch(
    settings: &GitRequest,
    is_monorepo: bool,
) -> Result<(AppName, String), ApiError> {
    let missing = |field: &str| {
        ApiError::user(format!("the request has no `{field}`"))
            .hint("copy it from the response of `/v1/git/plan`")
    };
    if Remote::parse(&settings.url)? == Remote::Ssh && settings.known_hosts.is_none() {
        return Err(missing("known_hosts"));
    }
    let app = if is_monorepo { Some(monorepo_name(settings)) } else { settings.app.clone() };
    let app = app.ok_or_else(|| missing("app"))?;
    Ok((app, settings.branch.clone().ok_or_else(|| missing("branch"))?))
}

fn check_credential(remote: &Remote, credential: Option<&GitCredential>) -> Result<(), ApiError> {
    let is_line = |text: &str| !text.is_empty() && !text.contains(char::is_control);
    let (message, hint) = match (remote, credential) {
        (Remote::Http(_) | Remote::Daemon | Remote::Path, None) => return Ok(()),
        (Remote::Http(_), Some(GitCredential::Token { username, token })) => {
            if is_line(username) && is_line(token) {
                return Ok(());
            }
            ("the user name or token is empty or spans multiple lines", "pass only the token")
        }
        (Remote::Ssh, Some(GitCredential::SshKey(key))) => {
            if key.contains("PRIVATE KEY-----") {
                return Ok(());
            }
            ("the SSH key is not a private key", "pass the file without `.pub`")
        }
        (Remote::Ssh, None | Some(GitCredential::Token { .. })) => {
            ("an SSH URL needs a key", "pass a deploy key with `--ssh-key FILE`, or use HTTPS")
        }
        (Remote::Daemon | Remote::Path, Some(GitCredential::Token { .. })) => {
            ("a token needs an HTTPS URL", "use `https://HOST/PATH`")
        }
        (Remote::Http(_) | Remote::Daemon | Remote::Path, Some(GitCredential::SshKey(_))) => {
            ("an SSH key needs an SSH URL", "use `git@HOST:PATH`")
        }
    };
    Err(ApiError::user(message).hint(hint))
}

pub(crate) fn check_app(app: &AppName) -> Result<(), ApiError> {
    let fits = Part::ALL.iter().all(|part| part.stored_name(app).is_valid());
    if fits && app.is_valid() {
        return Ok(());
    }
    Err(ApiError::user(format!("`{app}` is not a valid name for an app that follows a branch")).hint(
        "use `-p` with up to 58 lower-case letters, digits, `-` and `_`, and a letter or digit at \
         both ends",
    ))
}

/// Rejects names that Git would read as a pattern or a refspec.
fn check_branch(branch: &str) -> Result<(), ApiError> {
    let is_special = |c: char| c.is_control() || " ~^:?*[\\".contains(c);
    if branch.is_empty() || branch.contains(is_special) || branch.contains("..") {
        return Err(ApiError::user(format!("invalid branch name `{branch}`"))
            .hint("use a name such as `main`"));
    }
    Ok(())
}

/// Returns the project with a clean path.
fn validate_project(project: GitProject) -> Result<GitProject, ApiError> {
    let path = clean_path(&project.path);
    let files = project.files.iter().chain(&project.env_files);
    for relative in std::iter::once(&project.path).chain(files) {
        let whole =
            if *relative == project.path { path.clone() } else { format!("{path}/{relative}") };
        let is_outside = clean_path(&whole).split('/').next() == Some("..");
        if is_outside || relative.starts_with('/') || relative == "-" {
            return Err(ApiError::user(format!("`{relative}` is not a path in the repository"))
                .hint("use a relative path, such as `apps/shop`"));
        }
    }
    Ok(GitProject { path: if path == "." { String::new() } else { path }, ..project })
}
