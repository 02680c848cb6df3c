//! `muster config --source`.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use data_encoding::BASE64;

use crate::Context;
use crate::args::ProjectArgs;
use crate::commands::host::ssh::shell_quote;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::{printer, show};
use muster_api::SourceView;
use muster_model::{AppName, AppSource, SourceFile, SourceKind};
use muster_os::path::is_special_on_windows;

/// The file for variables that came from the shell.
const SHELL_FILE: &str = "muster-shell.env";
const PRIVATE: u32 = 0o600;

pub(super) async fn run(
    project: &ProjectArgs,
    revision: &str,
    folder: Option<&Path>,
    context: &Context,
) -> CliResult {
    let app = load::app_name(project)?;
    let view = context.client().source(&app, revision).await?;
    match folder {
        Some(folder) => restore(&app, &view, folder, context)?,
        None if context.json => context.printer.json(&view)?,
        None => print(&view.source, context)?,
    }
    Ok(Outcome::Done)
}

/// Prints the Compose files. The other files may have passwords.
fn print(source: &AppSource, context: &Context) -> Result<(), CliError> {
    let files = source.files.iter().filter(|(_, file)| file.kind == SourceKind::Compose);
    let files: Vec<_> = files.collect();
    for (path, file) in &files {
        let stored = String::from_utf8_lossy(&content(path, file)?).into_owned();
        // An operator may be reviewing the file of a member, also through a pipe.
        let (path, text) = (printer::line(path), printer::file(&stored));
        if text != stored {
            context.printer.warn(&format!(
                "`{path}` has control characters, which are escaped here; get it unchanged with `-o FOLDER`"
            ));
        }
        match files.len() {
            1 => context.printer.raw(&text)?,
            _ => context.printer.raw(&format!("--- # {path}\n{}\n", text.trim_end()))?,
        }
    }
    if source.files.len() > 1 || !source.variables.is_empty() {
        context
            .printer
            .say("the app has more files or variables; get all of them with `-o FOLDER`");
    }
    Ok(())
}

fn restore(
    app: &AppName,
    view: &SourceView,
    folder: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let source = &view.source;
    let directory = local_path(source, &source.directory)?;
    let mut files = Vec::new();
    for (path, file) in &source.files {
        let mode = file.access.map_or(PRIVATE, |(_, _, mode)| mode & 0o777);
        files.push((local_path(source, path)?, content(path, file)?, mode));
    }
    if !view.variables.is_empty() {
        files.push((directory.join(SHELL_FILE), view.variables.clone().into_bytes(), PRIVATE));
    }
    let shown = folder.display();
    muster_os::private_folder().create(folder).map_err(|error| {
        CliError::user(format!("cannot create `{shown}`: {error}"))
            .hint("name a new folder with `-o`")
    })?;
    for (path, content, mode) in &files {
        let path = folder.join(path);
        write_new(&path, content, *mode).map_err(|error| {
            _ = fs::remove_dir_all(folder);
            CliError::user(format!("cannot write `{}`: {error}", path.display()))
        })?;
    }
    let count = show::count(files.len(), "file");
    context.printer.say(&format!("wrote {count} of app `{app}` to `{shown}`"));
    warn_about_gaps(view, context);
    let command = plan_command(app, source, folder)?;
    context.printer.say(&format!("compare them with the running app: `{command}`"));
    Ok(())
}

fn warn_about_gaps(SourceView { source, variables, .. }: &SourceView, context: &Context) {
    let warn = |text: String| context.printer.warn(&text);
    if !variables.is_empty() {
        warn(format!(
            "`{SHELL_FILE}` has the variables that came from the shell; add them to `.env`"
        ));
    }
    if !source.built.is_empty() {
        warn(format!("the cluster has no build context for {}", show::quoted_list(&source.built)));
    }
    if !source.remote {
        let directory = &source.directory;
        warn(format!(
            "the project folder was `{directory}` on a host; relative mounts only find their data there, so copy \
             these files into it before `muster up`"
        ));
    }
    if !source.folders.is_empty() {
        warn("its relative folders are volumes; deploy it from a machine that is not a host to keep them".to_owned());
    }
    for folder in source.folders.iter().filter(|it| !Path::new(it).starts_with(&source.directory)) {
        warn(format!(
            "create the folder `{folder}` and mount that path, or the app will not find its volume"
        ));
    }
    for (path, file) in &source.files {
        if file.shared.as_ref().is_some_and(|text| BASE64.encode(text.as_bytes()) == file.content) {
            warn(format!(
                "`{path}` only has the variables that the app uses; an operator can get all"
            ));
        }
    }
}

/// Returns a command with the options that the app was deployed with.
fn plan_command(app: &AppName, source: &AppSource, folder: &Path) -> Result<String, CliError> {
    let mut command = format!("muster plan -p {app}");
    for (option, paths) in [
        ("--project-directory", std::slice::from_ref(&source.directory)),
        ("-f", &source.compose_files),
        ("--env-file", &source.env_files),
    ] {
        for path in paths {
            let path = folder.join(local_path(source, path)?);
            command.push_str(&format!(" {option} {}", shell_quote(&path.to_string_lossy())));
        }
    }
    command.extend(source.profiles.iter().map(|name| format!(" --profile {}", shell_quote(name))));
    Ok(command)
}

/// Returns a path relative to the closest folder that contains the project and all its files.
fn local_path(source: &AppSource, path: &str) -> Result<PathBuf, CliError> {
    let contains_all = |root: &&Path| source.files.keys().all(|it| Path::new(it).starts_with(root));
    let root = Path::new(&source.directory).ancestors().find(contains_all);
    let relative = root.and_then(|root| Path::new(path).strip_prefix(root).ok());
    // Any deployer of the app can store any path.
    let is_plain = |name: &OsStr| cfg!(unix) || !is_special_on_windows(&name.to_string_lossy());
    let is_inside = |path: &&Path| {
        path.components().all(|part| matches!(part, Component::Normal(name) if is_plain(name)))
    };
    relative.filter(is_inside).map(Path::to_owned).ok_or_else(|| invalid(path))
}

fn content(path: &str, file: &SourceFile) -> Result<Vec<u8>, CliError> {
    BASE64.decode(file.content.as_bytes()).map_err(|_| invalid(path))
}

fn invalid(path: &str) -> CliError {
    CliError::cluster(format!("the stored file `{path}` is invalid"))
        .hint("inspect the files with `--json`, or choose an earlier revision")
}

fn write_new(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    let mut file = muster_os::create_private(path)?;
    file.write_all(content)?;
    muster_os::set_mode(&file, mode)?;
    file.sync_all()
}
