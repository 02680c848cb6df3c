//! Loads and translates the Compose file, and finds the name of the app.

use std::collections::BTreeSet;

use super::local_paths::reject_local_data;
use super::single_host;
use crate::Context;
use crate::args::{ProjectArgs, now};
use crate::errors::{CliError, ErrorMessage, Kind};
use crate::ui::printer::{self, Paint, coloured, line};
use muster_api::client::{Client, ClientError};
use muster_api::{ErrorKind, edits, secret_sources};
use muster_compose::secrets::{Keys, SecretSources};
use muster_compose::{Diagnostic, LoadOptions, Loaded, Location, Related, Skip, Uninterpolated};
use muster_model::{AppName, AppSource, HostId, Revision, SealedRevision, ServiceName};
use muster_translate::{LocationIndex, Note, Translation, Verdict, source};

/// Returns the app: `-p`, `COMPOSE_PROJECT_NAME`, or the name of the project. The first two need no
/// Compose file.
///
/// # Errors
///
/// If the name is invalid, or the file cannot be loaded.
pub(crate) fn app_name(args: &ProjectArgs) -> Result<AppName, CliError> {
    let explicit = args.rest.project_name.clone();
    let explicit = explicit.or_else(|| std::env::var("COMPOSE_PROJECT_NAME").ok());
    match explicit.filter(|name| !name.is_empty()) {
        Some(name) if AppName::new(&name).is_valid() => Ok(AppName::new(name)),
        Some(name) => Err(CliError::user(format!("invalid project name `{name}`"))
            .hint("use lower-case letters, digits, `-` and `_`, starting with a letter or digit")),
        None => project_name(args)
            .map_err(|error| error.hint("without a Compose file, choose the app with `-p`")),
    }
}

/// Returns the name of the project, even if it requires variables that only the cluster has.
///
/// # Errors
///
/// If it cannot be loaded for another reason.
pub(crate) fn project_name(args: &ProjectArgs) -> Result<AppName, CliError> {
    let options = options(args)?;
    let secrets = with_keys(SecretSources::default(), args, &options);
    let name = match muster_compose::load_with_secrets(&options, &secrets) {
        Ok(loaded) => loaded.project.name,
        Err(failed) => muster_compose::name_despite(&failed, &options, &secrets)
            .ok_or_else(|| load_error(&failed))?,
    };
    Ok(AppName::new(name))
}

/// Like [`app_name`], but returns `None` if neither an option, a variable nor a Compose file selects an app.
///
/// # Errors
///
/// If the name is invalid, or the file cannot be loaded.
pub(crate) fn selected_app(args: &ProjectArgs) -> Result<Option<AppName>, CliError> {
    let options = options(args)?;
    let is_selected =
        is_named(&options) || has_file(&options) || options.project_directory.is_some();
    is_selected.then(|| app_name(args)).transpose()
}

fn is_named(options: &LoadOptions) -> bool {
    options.project_name.is_some() || options.environment.contains_key("COMPOSE_PROJECT_NAME")
}

fn has_file(options: &LoadOptions) -> bool {
    let directory = options.project_directory.clone().unwrap_or_default();
    !options.files.is_empty()
        || options.environment.contains_key("COMPOSE_FILE")
        || options.working_directory.join(directory).ancestors().any(muster_compose::has_project)
}

/// Returns true if there is a Compose file with this service. With `-p`, commands also work without a file.
///
/// # Errors
///
/// If there is a file that cannot be loaded.
pub(crate) async fn has_service(
    args: &ProjectArgs,
    service: &str,
    client: &Client,
) -> Result<bool, CliError> {
    let options = options(args)?;
    if is_named(&options) && !has_file(&options) {
        return Ok(false);
    }
    let stored = stored_variables(client).await?.unwrap_or_default();
    let loaded = load_with_stored(args, &[service.to_owned()], stored, None)?;
    Ok(loaded.project.services.contains_key(service))
}

/// Asks the cluster for the names of its stored variables. Returns `None` if no agent is running.
///
/// # Errors
///
/// If the agent does not answer: a password must not silently become empty.
pub(crate) async fn stored_variables(client: &Client) -> Result<Option<SecretSources>, CliError> {
    match client.variables().await {
        Ok(variables) => Ok(Some(secret_sources(variables))),
        Err(ClientError::NoAgent { .. } | ClientError::Denied { .. }) => Ok(None),
        // An older version, or a host without a cluster.
        Err(ClientError::Refused(error)) if error.kind != ErrorKind::Cluster => {
            Ok(Some(SecretSources::default()))
        }
        Err(error) => Err(error.into()),
    }
}

fn with_keys(stored: SecretSources, args: &ProjectArgs, options: &LoadOptions) -> SecretSources {
    let keys = match &args.rest.checkout {
        Some(checkout) => Keys::from_text(checkout.age_keys.clone()),
        None => Keys::from_environment(&options.environment),
    };
    SecretSources { keys, ..stored }
}

/// Loads the Compose file. Named services are enabled regardless of their profiles. Prints warnings
/// if there is a `context`.
///
/// # Errors
///
/// If it cannot be loaded. The error contains the locations.
pub(crate) fn load(
    args: &ProjectArgs,
    services: &[String],
    context: Option<&Context>,
) -> Result<Loaded, CliError> {
    load_with_stored(args, services, SecretSources::default(), context)
}

/// Like [`load`], with the result of [`stored_variables`].
///
/// # Errors
///
/// See [`load`].
pub(crate) fn load_with_stored(
    args: &ProjectArgs,
    services: &[String],
    stored: SecretSources,
    context: Option<&Context>,
) -> Result<Loaded, CliError> {
    load_with_options(args, services, stored, context).map(|(loaded, _)| loaded)
}

/// Loads a project, and also returns the options that were used.
fn load_with_options(
    args: &ProjectArgs,
    services: &[String],
    stored: SecretSources,
    context: Option<&Context>,
) -> Result<(Loaded, LoadOptions), CliError> {
    let mut options = options(args)?;
    let secrets = with_keys(stored, args, &options);
    let load = |options: &LoadOptions| {
        muster_compose::load_with_secrets(options, &secrets).map_err(|failed| load_error(&failed))
    };
    let mut loaded = load(&options)?;
    let disabled = loaded.project.disabled_services.iter();
    let profiles: Vec<String> = disabled
        .filter(|(name, _)| services.contains(name))
        .flat_map(|(_, service)| service.profiles.clone())
        .collect();
    if !profiles.is_empty() {
        if options.profiles.is_empty() {
            // Profiles from options replace those from the environment.
            let active = loaded.project.environment.get("COMPOSE_PROFILES");
            options.profiles = active.iter().flat_map(|all| all.split(',')).map(trimmed).collect();
        }
        options.profiles.extend(profiles);
        loaded = load(&options)?;
    }
    if let Some(context) = context {
        print_diagnostics(&loaded.warnings, context);
    }
    Ok((loaded, options))
}

/// Loads the Compose file without some steps, and prints warnings.
///
/// # Errors
///
/// If it cannot be loaded. The error contains the locations.
pub(crate) fn load_without(
    skip: Skip,
    args: &ProjectArgs,
    context: &Context,
) -> Result<Loaded, CliError> {
    let options = LoadOptions { skip, ..options(args)? };
    let secrets = with_keys(SecretSources::default(), args, &options);
    let loaded = muster_compose::load_with_secrets(&options, &secrets)
        .map_err(|failed| load_error(&failed))?;
    print_diagnostics(&loaded.warnings, context);
    Ok(loaded)
}

/// Loads the Compose file without interpolation. With `any_value`, values are not checked.
///
/// # Errors
///
/// If it cannot be loaded. The error contains the locations.
pub(crate) fn load_uninterpolated(
    skip: Skip,
    any_value: bool,
    args: &ProjectArgs,
    context: &Context,
) -> Result<Uninterpolated, CliError> {
    let options = LoadOptions { skip, ..options(args)? };
    let loaded = muster_compose::load_uninterpolated(&options, any_value);
    let loaded = loaded.map_err(|failed| load_error(&failed))?;
    print_diagnostics(&loaded.warnings, context);
    Ok(loaded)
}

/// Loads the Compose file without printing messages. Returns `None` after an error.
pub(crate) fn try_load_raw(skip: Skip, args: &ProjectArgs) -> Option<Uninterpolated> {
    let options = LoadOptions { skip, ..options(args).ok()? };
    muster_compose::load_uninterpolated(&options, true).ok()
}

fn print_diagnostics(warnings: &[Diagnostic], context: &Context) {
    for warning in warnings {
        context.printer.say_lines(&render_diagnostic(warning));
    }
}

fn trimmed(name: &str) -> String {
    name.trim().to_owned()
}

/// Variables that select a project.
const PROJECT_VARIABLES: [&str; 3] = ["COMPOSE_FILE", "COMPOSE_PROJECT_NAME", "COMPOSE_ENV_FILES"];

fn options(args: &ProjectArgs) -> Result<LoadOptions, CliError> {
    let ProjectArgs { files, rest } = args.clone();
    let is_elsewhere = rest.folder.is_some();
    let working_directory = rest
        .folder
        .map_or_else(std::env::current_dir, Ok)
        .map_err(|error| CliError::user(format!("cannot use the current folder: {error}")))?;
    // Windows does not set `HOME`.
    let home = muster_os::home().map(|home| ("HOME".into(), home.into()));
    // Skip variables that are not UTF-8.
    let environment = std::env::vars_os()
        .chain(home)
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| !is_elsewhere || !PROJECT_VARIABLES.contains(&name.as_str()));
    Ok(LoadOptions {
        files,
        project_directory: rest.project_directory,
        project_name: rest.project_name,
        profiles: rest.profiles,
        env_files: rest.env_files,
        environment: rest.checkout.map_or_else(|| environment.collect(), |one| one.variables),
        working_directory,
        stdin: None,
        skip: Skip::default(),
    })
}

fn load_error(failed: &muster_compose::Failed) -> CliError {
    let all: Vec<String> = failed.diagnostics.iter().map(render_diagnostic).collect();
    CliError { kind: Kind::User, complaints: Vec::new(), excerpt: Some(all.join("\n\n")) }
}

/// Renders a message about a Compose file with the lines. Control characters in the file are
/// escaped.
fn render_diagnostic(diagnostic: &Diagnostic) -> String {
    let at =
        |location: &Location| Location { file: line(&location.file).into(), ..location.clone() };
    let related = diagnostic.related.iter().map(|one| Related {
        location: at(&one.location),
        excerpt: one.excerpt.clone(),
        label: line(&one.label),
    });
    let shown = Diagnostic {
        severity: diagnostic.severity,
        message: line(&diagnostic.message),
        location: diagnostic.location.as_ref().map(at),
        excerpt: diagnostic.excerpt.clone(),
        related: related.collect(),
        hint: diagnostic.hint.as_deref().map(line),
    };
    coloured(&shown.render_within(printer::stderr_has_colours(), printer::stderr_width()))
}

/// A project for the cluster.
#[derive(Debug)]
pub(crate) struct TranslatedProject {
    pub(crate) translation: Translation,
    /// See [`muster_api::SubmitRequest::folder`].
    pub(crate) folder: String,
    /// The only host for the app, see [`single_host`].
    pub(crate) host: Option<String>,
    /// Services for which the file says how updates are judged.
    pub(crate) monitored: BTreeSet<ServiceName>,
    /// Services whose profiles are not enabled. They keep running, as with Docker Compose, unless Git decides.
    pub(crate) inactive: BTreeSet<ServiceName>,
    /// The files for the cluster to keep; `None` if Git has them.
    pub(crate) source: Option<AppSource>,
}

/// Returns the project for the cluster. Prints what differs from the file.
///
/// # Errors
///
/// If the file cannot be loaded, or has refused keys.
pub(crate) fn translate_project(
    args: &ProjectArgs,
    services: &[String],
    stored: SecretSources,
    command: &str,
    context: &Context,
) -> Result<TranslatedProject, CliError> {
    let (loaded, options) = load_with_options(args, services, stored, Some(context))?;
    // The agent sets the host.
    let origin = muster_translate::Context {
        host: HostId::new(""),
        remote: context.remote().is_some() || !muster_os::HAS_AGENT,
        command: command.to_owned(),
        at: now(),
    };
    let translation = match &args.rest.checkout {
        Some(checkout) => {
            muster_translate::translate_checkout(&loaded.project, &origin, &checkout.root)
        }
        None => muster_translate::translate(&loaded.project, &origin),
    };
    let places = LocationIndex::of(&loaded);
    // Informative notes are only shown by `check`.
    for note in translation.notes.iter().filter(|note| note.verdict != Verdict::Done) {
        print_note(note, &places, context);
    }
    if translation.refusals.is_empty() {
        if let Some(remote) = context.remote() {
            reject_local_data(&translation.revision, remote.name())?;
        }
        let folder = loaded.project.working_dir.to_string_lossy().into_owned();
        let host = single_host::selected_host(&loaded.project.environment);
        let monitored = monitored_services(&loaded);
        let capture = || source::capture(&options, &loaded.project, &translation, origin.remote);
        let source = args.rest.checkout.is_none().then(capture);
        let inactive = loaded.project.disabled_services.keys().filter(|_| source.is_some());
        let inactive = inactive.map(ServiceName::new).collect();
        return Ok(TranslatedProject { translation, folder, host, monitored, inactive, source });
    }
    let complaints = translation.refusals.iter().map(|note| ErrorMessage {
        message: format!(
            "`{}`{} cannot be run: {}",
            note.path,
            location_suffix(&places, &note.path),
            note.reason
        ),
        hint: note.remedy.clone(),
    });
    Err(CliError { kind: Kind::User, complaints: complaints.collect(), excerpt: None })
}

/// Returns the services for which the file says how updates are judged or ended. A revision does not show whether a
/// default value was spelled out.
fn monitored_services(loaded: &Loaded) -> BTreeSet<ServiceName> {
    let services = loaded.project.services.iter().filter(|(_, service)| {
        let deploy = service.deploy.as_ref();
        let update = deploy.and_then(|deploy| deploy.update_config.as_ref());
        let is_judged = update.is_some_and(|update| {
            update.monitor.is_some()
                || update.failure_action.is_some()
                || update.max_failure_ratio.is_some()
        });
        is_judged
            || deploy.is_some_and(|deploy| deploy.rollback_config.is_some())
            || service.other.contains_key("x-rollout")
    });
    services.map(|(name, _)| ServiceName::new(name)).collect()
}

fn print_note(note: &Note, places: &LocationIndex<'_>, context: &Context) {
    let word = match note.verdict {
        Verdict::Ignored => Paint::Yellow.on("warning:"),
        Verdict::Done | Verdict::Approximated | Verdict::Refused => Paint::Cyan.on("note:"),
    };
    let location = location_suffix(places, &note.path);
    let Note { path, verdict, reason, remedy } = note;
    context.printer.say(&format!("{word} `{path}`{location} is {verdict}: {reason}"));
    if let Some(remedy) = remedy {
        context.printer.say(&format!("  {} {remedy}", Paint::Cyan.on("hint:")));
    }
}

/// Returns a location such as ` at compose.yaml:3`, if it is known.
fn location_suffix(places: &LocationIndex<'_>, path: &str) -> String {
    let location = places.find(path);
    location.map_or_else(String::new, |at| format!(" at {}:{}", at.file, at.line))
}

/// Returns the current revision for changes.
///
/// # Errors
///
/// If the revision was created by a newer version of muster, and this version would lose part of it.
pub(crate) fn edit_revision(current: &SealedRevision) -> Result<Revision, CliError> {
    Ok(edits::open(current)?)
}

/// Sets the origin of a changed revision.
pub(crate) fn with_origin(revision: Revision, command: &str) -> Revision {
    edits::with_origin(revision, command, now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_names_follow_compose_rules() {
        for name in ["shop", "0", "a-b_c"] {
            assert!(AppName::new(name).is_valid(), "{name}");
        }
        for name in ["", "-a", "_a", "Shop", "a b", "a/b", "ä"] {
            assert!(!AppName::new(name).is_valid(), "{name}");
        }
    }
}
