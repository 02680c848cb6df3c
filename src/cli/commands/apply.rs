//! `muster apply`: makes the cluster match a folder of apps.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::{down, up};
use crate::args::{CommonProjectArgs, ProjectArgs};
use crate::deploy::autostart;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::follow::{Until, follow_current};
use crate::deploy::submit::{Wait, check_refusals, show_notes};
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::progress_line::ProgressLine;
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::PlanPreview;
use muster_api::client::Client;
use muster_api::edits::ApplyOptions;
use muster_compose::has_project;
use muster_model::{AppName, CommandKind, Intent, ServiceName, SharedNetworks, start_order};

/// Interval between checks for changed files with `--watch`.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Make the cluster match a folder of apps
///
/// Each subfolder with a Compose file is an app. Starts what is new and updates what has changed, several apps at a
/// time. Apps that create shared networks come first. An error in one app does not stop the others. Fails unless
/// all apps run, including those that have not changed.
#[derive(Debug, clap::Args)]
pub(crate) struct ApplyArgs {
    /// Folder with a subfolder for each app
    folder: PathBuf,
    /// Also remove apps that this command has started and whose subfolder is gone; volumes stay
    #[arg(long)]
    prune: bool,
    /// Keep running, and apply the files again when they change
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Return once all replicas are serving, as `muster up` does in a terminal
    #[arg(long)]
    no_monitor: bool,
    /// Number of apps that change at the same time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=100))]
    parallel: u16,
    /// Maximum time to wait for each app
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
}

impl ApplyArgs {
    /// Returns what to wait for. Services in `monitored` always have to prove stable.
    fn until<'a>(&self, monitored: &'a BTreeSet<ServiceName>) -> Until<'a> {
        if self.no_monitor { Until::Serving(monitored) } else { Until::Ready }
    }
}

/// What happened to an app, in the output of `--json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum AppOutcome {
    Unchanged,
    Updated,
    Removed,
    Failed,
}

#[derive(Debug, Serialize)]
struct ApplyOutput {
    app: String,
    /// Before the change with `--dry-run`.
    end: AppOutcome,
}

/// An app of the folder.
struct Stack {
    folder: PathBuf,
    desired: DesiredApp,
    preview: PlanPreview,
    /// Images that are built first.
    missing: Vec<String>,
}

impl Stack {
    fn changes(&self) -> bool {
        !(self.preview.changes.is_empty() && self.missing.is_empty())
    }
}

pub(crate) async fn run(args: ApplyArgs, context: &Context) -> CliResult {
    let folder = fs::canonicalize(&args.folder).map_err(|error| {
        CliError::user(format!("cannot read `{}`: {error}", args.folder.display()))
    })?;
    if !args.watch {
        return apply_once(&args, &folder, context).await;
    }
    let mut before = None;
    loop {
        let now = files(&folder);
        if before.as_ref() != Some(&now) {
            before = Some(now);
            // The next change may fix the error.
            if let Err(error) = apply_once(&args, &folder, context).await {
                context.printer.error(&error);
            }
            context.printer.say(&format!("watching `{}`; end with Ctrl-C", folder.display()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn apply_once(args: &ApplyArgs, folder: &Path, context: &Context) -> CliResult {
    let start = Instant::now();
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let folders = subfolders(folder)?;
    if !args.dry_run {
        autostart::ensure_agent(context, &client).await?;
    }
    let command = format!("apply {}", folder.display());
    let (mut stacks, mut errors, mut names) = (Vec::new(), Vec::new(), BTreeSet::new());
    for folder in folders {
        match load(&folder, &command, &client, context).await {
            Ok(stack) if names.insert(stack.preview.app.clone()) => stacks.push(stack),
            Ok(stack) => {
                let message = format!(
                    "`{}`: another folder has app `{}`",
                    folder.display(),
                    stack.preview.app
                );
                errors.push(CliError::user(message).hint("set `name` in one of the Compose files"));
            }
            Err(error) => errors.push(error.within(&folder.display().to_string())),
        }
    }
    // The name of an app is unknown if its file has an error, so the app would appear to be gone.
    let gone = match args.prune && errors.is_empty() {
        true => orphaned_apps(&names, &command, &client).await?,
        false => Vec::new(),
    };
    show_plan(&stacks, &gone, context);
    if args.prune && !errors.is_empty() {
        context.printer.warn("no apps were removed because a Compose file has an error");
    }
    let mut outcomes: Vec<ApplyOutput> = Vec::new();
    let (changed, unchanged): (Vec<_>, Vec<_>) = stacks.into_iter().partition(Stack::changes);
    let end = |app: &AppName, end| ApplyOutput { app: app.to_string(), end };
    outcomes.extend(unchanged.iter().map(|stack| end(&stack.preview.app, AppOutcome::Unchanged)));
    if args.dry_run {
        outcomes.extend(changed.iter().map(|stack| end(&stack.preview.app, AppOutcome::Updated)));
        outcomes.extend(gone.iter().map(|app| end(app, AppOutcome::Removed)));
    } else {
        context.set_interrupt_hint("run the same command again to continue");
        for (app, result) in update(changed, &command, args, context).await {
            let outcome = if result.is_ok() { AppOutcome::Updated } else { AppOutcome::Failed };
            outcomes.push(end(&app, outcome));
            errors.extend(result.err());
        }
        for app in gone {
            let result =
                down::remove(&app, false, Wait::Ready(args.timeout), &context.silent()).await;
            let outcome = if result.is_ok() { AppOutcome::Removed } else { AppOutcome::Failed };
            outcomes.push(end(&app, outcome));
            errors.extend(result.err());
        }
        // Unchanged apps come first in `outcomes`, but are checked last, because they may depend on the other apps.
        for (output, result) in
            outcomes.iter_mut().zip(await_unchanged(&unchanged, args, context).await)
        {
            if let Err(error) = result {
                output.end = AppOutcome::Failed;
                errors.push(error);
            }
        }
    }
    context.print_if_json(&outcomes)?;
    let count = |kind| outcomes.iter().filter(|output| output.end == kind).count();
    let would = if args.dry_run { "would be " } else { "" };
    let message = format!(
        "{} {would}updated, {} {would}removed, {} unchanged, {} failed",
        show::count(count(AppOutcome::Updated), "app"),
        count(AppOutcome::Removed),
        count(AppOutcome::Unchanged),
        errors.len(),
    );
    context.printer.say(&format!("{message}, after {}", show::elapsed(start.elapsed())));
    if errors.is_empty() { Ok(Outcome::Done) } else { Err(CliError::all(errors)) }
}

/// Returns the subfolders with a Compose file, sorted by name.
fn subfolders(folder: &Path) -> Result<Vec<PathBuf>, CliError> {
    let failed = |error| CliError::user(format!("cannot read `{}`: {error}", folder.display()));
    let paths = fs::read_dir(folder).map_err(failed)?.map(|entry| entry.map(|entry| entry.path()));
    let mut found = paths.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    found.retain(|path| has_project(path));
    found.sort();
    if found.is_empty() {
        let error =
            CliError::user(format!("no subfolder of `{}` has a Compose file", folder.display()));
        return Err(match has_project(folder) {
            true => error.hint("to run the file in the folder itself, use `muster up` there"),
            false => {
                error.hint("each app needs a folder of its own, such as `photos/compose.yaml`")
            }
        });
    }
    Ok(found)
}

/// Loads an app and compares it with the cluster.
async fn load(
    folder: &Path,
    command: &str,
    client: &Client,
    context: &Context,
) -> Result<Stack, CliError> {
    let rest =
        CommonProjectArgs { folder: Some(folder.to_owned()), ..CommonProjectArgs::default() };
    let project = ProjectArgs { files: Vec::new(), rest };
    let mut desired = DesiredApp::load(Selection::default(), project, command, context).await?;
    let (preview, missing) = desired.preview(client, &ApplyOptions::default()).await?;
    check_refusals(&preview)?;
    Ok(Stack { folder: folder.to_owned(), desired, preview, missing })
}

/// Returns the apps that this command has started and whose folder no longer exists.
async fn orphaned_apps(
    names: &BTreeSet<AppName>,
    command: &str,
    client: &Client,
) -> Result<Vec<AppName>, CliError> {
    let mut gone = Vec::new();
    for app in client.apps().await? {
        if app.intent != Intent::Run || names.contains(&app.app) {
            continue;
        }
        let history = client.history(&app.app).await?;
        // Other commands, such as `scale`, do not affect where an app comes from.
        let last = history.iter().filter(|revision| {
            matches!(
                CommandKind::of(&revision.command),
                CommandKind::Up(None) | CommandKind::Apply(Some(_))
            )
        });
        if last
            .max_by_key(|revision| revision.sequence)
            .is_some_and(|revision| revision.command == command)
        {
            gone.push(app.app);
        }
    }
    Ok(gone)
}

fn show_plan(stacks: &[Stack], gone: &[AppName], context: &Context) {
    for stack in stacks.iter().filter(|stack| stack.changes()) {
        let name = stack.folder.file_name().unwrap_or_default().to_string_lossy();
        context.printer.say(&format!("{name}:"));
        for image in &stack.missing {
            context.printer.say(&format!("  builds {image}"));
        }
        if !stack.preview.changes.is_empty() {
            context.printer.say_lines(&show::plan(&stack.preview.changes, printer::stderr_width()));
        }
        show_notes(&stack.preview, context);
        context.printer.say("");
    }
    for app in gone {
        context
            .printer
            .say(&format!("{app}: removed, because its folder is gone; volumes are kept"));
    }
}

/// Updates apps, several at a time.
async fn update(
    stacks: Vec<Stack>,
    command: &str,
    args: &ApplyArgs,
    context: &Context,
) -> Vec<(AppName, Result<(), CliError>)> {
    let networks: Vec<_> = stacks
        .iter()
        .map(|stack| SharedNetworks::of(&stack.desired.translation.revision))
        .collect();
    let groups = start_order(&networks);
    let mut stacks: Vec<Option<Stack>> = stacks.into_iter().map(Some).collect();
    let mut results = Vec::new();
    for group in groups {
        let group: Vec<Stack> =
            group.into_iter().filter_map(|index| stacks[index].take()).collect();
        let running = stream::iter(group).map(async |mut stack| {
            let app = stack.preview.app;
            let line = ProgressLine::new(&context.printer, app.as_str());
            line.set_message("updating");
            let silent = context.silent();
            let monitored = std::mem::take(&mut stack.desired.monitored);
            let until = Some((args.until(&monitored), args.timeout));
            let applied = up::apply_project(stack.desired, command, until, &silent).await;
            let result = applied.map(drop);
            line.finish(&result);
            (app, result)
        });
        results.extend(running.buffer_unordered(args.parallel.into()).collect::<Vec<_>>().await);
    }
    results
}

/// Waits until unchanged apps run, which an earlier command may not have achieved. The results are in the same order.
async fn await_unchanged(
    stacks: &[Stack],
    args: &ApplyArgs,
    context: &Context,
) -> Vec<Result<(), CliError>> {
    let silent = context.silent();
    let running = stream::iter(stacks).map(async |stack| {
        let (app, until) = (&stack.preview.app, args.until(&stack.desired.monitored));
        let result = follow_current(&silent, app, until, Some(args.timeout)).await;
        result.map_err(|error| error.within(app.as_str()))
    });
    running.buffered(args.parallel.into()).collect().await
}

/// Returns the files next to the Compose files, with the time of their last change and their size.
fn files(folder: &Path) -> BTreeSet<(PathBuf, SystemTime, u64)> {
    let projects = subfolders(folder).unwrap_or_default().into_iter();
    let entries = projects.filter_map(|project| fs::read_dir(project).ok()).flatten().flatten();
    let files = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok().filter(fs::Metadata::is_file)?;
        Some((entry.path(), metadata.modified().ok()?, metadata.len()))
    });
    files.collect()
}
