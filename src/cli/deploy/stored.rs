//! Shared functions of `muster secret` and `muster configs`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use data_encoding::BASE64;

use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::Column;
use crate::ui::{show, terminal};
use crate::{Context, args};
use muster_api::{StoreRequest, StoredChanged, StoredView, UnstoreRequest, VariableView};
use muster_model::{AppName, StoredKind, StoredName, is_variable_name, variable_name};

/// The objects that a command is about.
#[derive(Debug)]
pub(crate) struct Scope {
    pub(crate) kind: StoredKind,
    /// Only variables can belong to a project.
    pub(crate) project: Option<AppName>,
}

impl From<StoredKind> for Scope {
    fn from(kind: StoredKind) -> Self {
        Self { kind, project: None }
    }
}

impl Scope {
    /// Returns the name under which an object is stored.
    ///
    /// # Errors
    ///
    /// If it is not the name of a variable. The error does not repeat it, since it may be `NAME=VALUE`.
    pub(crate) fn name(&self, name: &str) -> Result<StoredName, CliError> {
        if self.kind != StoredKind::Variable {
            return Ok(StoredName::new(self.kind, name));
        }
        if !is_variable_name(name) {
            return Err(CliError::user("invalid name for a variable").hint(
                "use letters, digits and `_`, and pass the value in a file or on standard input",
            ));
        }
        Ok(variable_name(self.project.as_ref(), name))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    /// Name in Compose files
    name: String,
    #[command(flatten)]
    input: InputArgs,
    /// Add a label; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::label)]
    labels: Vec<(String, String)>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    /// Names to remove
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// The new content.
#[derive(Debug, clap::Args)]
pub(crate) struct InputArgs {
    /// File with the content [default: standard input]
    #[arg(value_name = "FILE", default_value = "-", hide_default_value = true)]
    file: PathBuf,
}

impl InputArgs {
    /// Returns the content in base64. Prompts for a secret if standard input is a terminal.
    ///
    /// # Errors
    ///
    /// If it cannot be read or is too large.
    pub(crate) async fn read(
        self,
        name: &StoredName,
        context: &Context,
    ) -> Result<String, CliError> {
        let max = name.kind.kib_max() * 1024;
        let is_input = self.file.as_os_str() == "-";
        if is_input && name.kind != StoredKind::Config && terminal::can_prompt() {
            let secret = terminal::prompt(&context.printer, &format!("{name}: "), true).await?;
            return Ok(BASE64.encode(secret.as_bytes()));
        }
        if is_input && io::stdin().is_terminal() {
            context.printer.say(&format!("type the {name}, then press Ctrl-D on a new line"));
        }
        let source = match is_input {
            true => "standard input".to_owned(),
            false => format!("`{}`", self.file.display()),
        };
        let read = move || {
            let mut bytes = Vec::new();
            // One more byte to detect files that are too large.
            let limit = max as u64 + 1;
            match is_input {
                true => io::stdin().lock().take(limit).read_to_end(&mut bytes),
                false => File::open(&self.file)?.take(limit).read_to_end(&mut bytes),
            }?;
            Ok(bytes)
        };
        // In a thread, because reading from a terminal would block Ctrl-C.
        let bytes = tokio::task::spawn_blocking(read).await.map_err(io::Error::other);
        let bytes = bytes.and_then(|bytes| bytes);
        let bytes =
            bytes.map_err(|error| CliError::user(format!("cannot read {source}: {error}")))?;
        if bytes.len() > max {
            let (kind, max) = (name.kind, name.kind.kib_max());
            return Err(CliError::user(format!("{source} is larger than {max} KiB"))
                .hint(format!("split it into several {kind}s, or use a volume")));
        }
        Ok(BASE64.encode(if name.kind == StoredKind::Variable { value_of(&bytes) } else { &bytes }))
    }
}

/// Removes what editors and `echo` add to a value: a byte order mark, and line breaks at the end.
fn value_of(file: &[u8]) -> &[u8] {
    let mut value = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    while let [rest @ .., b'\r' | b'\n'] = value {
        value = rest;
    }
    value
}

/// Returns a stored variable, or `None` for other names.
///
/// # Errors
///
/// If the agent does not answer, or is too old for variables.
pub(crate) async fn variable(
    name: &StoredName,
    context: &Context,
) -> Result<Option<VariableView>, CliError> {
    if name.kind != StoredKind::Variable {
        return Ok(None);
    }
    let mut all = context.client().variables().await?.into_iter();
    Ok(all.find(|one| variable_name(one.project.as_ref(), &one.name) == *name))
}

/// Reports the apps that do not have the new content.
pub(crate) fn report_outdated(apps: &[AppName], kind: StoredKind, context: &Context) {
    if !apps.is_empty() {
        let names = show::quoted_list(apps);
        let message = format!("not updated to the new {kind}: {names}; run `muster up` to update");
        context.printer.say(&format!("{message} {}", if apps.len() == 1 { "it" } else { "them" }));
    }
}

pub(crate) async fn create(scope: &Scope, args: CreateArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let CreateArgs { name, input, labels } = args;
    let (kind, name) = (scope.kind, scope.name(&name)?);
    // An older agent names the remedy here, and only reports an invalid request below.
    variable(&name, context).await?;
    let content = input.read(&name, context).await?;
    context
        .set_interrupt_hint(format!("it may have been stored; check with `{} ls`", kind.command()));
    let labels = args::labels(labels);
    let request = StoreRequest { name: name.clone(), content, labels, replace: false };
    let changed = context.client().store(&request).await?;
    let outcome = finish(changed, &format!("{name} is stored"), context);
    // It may replace a variable of the cluster.
    if let Some(variable) = variable(&name, context).await? {
        report_outdated(&variable.outdated, kind, context);
    }
    outcome
}

pub(crate) async fn ls(kind: StoredKind, context: &Context) -> CliResult {
    let all = of_kind(kind, context).await?;
    let columns = [
        Column::new("NAME"),
        Column::new("SIZE"),
        Column::wrapping("APPS"),
        Column::new("UPDATED"),
        Column::new("CREATED").optional(2),
        Column::wrapping("LABELS").optional(1),
    ];
    context.print_list(&all, |file| &file.name.name, &columns, row)?;
    if all.is_empty() {
        let command = kind.command();
        context.printer.say(&format!("no {kind}s; create one with `{command} create NAME`"));
    }
    Ok(Outcome::Done)
}

/// Returns the stored configs or secrets.
///
/// # Errors
///
/// If the agent does not answer.
pub(crate) async fn of_kind(
    kind: StoredKind,
    context: &Context,
) -> Result<Vec<StoredView>, CliError> {
    let mut all = context.client().stored().await?;
    all.retain(|file| file.name.kind == kind);
    Ok(all)
}

fn row(file: &StoredView) -> Vec<String> {
    let StoredView { name, created, updated, size, labels, apps } = file;
    vec![
        name.name.clone(),
        // Viewers do not get the size of a secret.
        if *size == 0 { "-".to_owned() } else { show::bytes(*size) },
        show::or_dash(&show::list(apps)),
        show::time(*updated),
        show::time(*created),
        show::or_dash(&show::labels(labels)),
    ]
}

pub(crate) async fn rm(scope: &Scope, args: RmArgs, context: &Context) -> CliResult {
    if args.dry_run.is_set() {
        return preview_removal(scope, &args.names, context).await;
    }
    let kind = scope.kind;
    let ls = format!("{} ls", kind.command());
    context.set_interrupt_hint(format!("some may have been removed; check with `{ls}`"));
    let names: Vec<String> = args.names.iter().map(|name| format!("`{name}`")).collect();
    let stored = args.names.iter().map(|name| Ok(scope.name(name)?.name));
    let request = UnstoreRequest { kind, names: stored.collect::<Result<_, CliError>>()? };
    let changed = context.client().unstore(&request).await?;
    let (noun, verb) = if names.len() == 1 { ("", "is") } else { ("s", "are") };
    finish(changed, &format!("{kind}{noun} {} {verb} removed", names.join(", ")), context)
}

async fn preview_removal(scope: &Scope, names: &[String], context: &Context) -> CliResult {
    let files = of_kind(scope.kind, context).await?;
    let mut changes = Vec::new();
    for name in names {
        let name = scope.name(name)?;
        let of_file = files.iter().find(|file| file.name == name).map(|file| file.apps.clone());
        let Some(apps) = of_file.or(variable(&name, context).await?.map(|one| one.apps)) else {
            let hint = format!("list them with `{} ls`", scope.kind.command());
            return Err(CliError::user(format!("there is no {name}")).hint(hint));
        };
        if !apps.is_empty() {
            return Err(CliError::user(format!("{name} is used by {}", show::quoted_list(&apps)))
                .hint("remove it from their Compose files and run `muster up`, or `muster down`"));
        }
        changes.push(format!("remove {name}"));
    }
    dry_run::finish(&changes, context)
}

pub(crate) fn finish(changed: StoredChanged, message: &str, context: &Context) -> CliResult {
    context.print_if_json(&changed)?;
    report(changed, message, context);
    Ok(Outcome::Done)
}

/// Reports a change to the user.
pub(crate) fn report(changed: StoredChanged, message: &str, context: &Context) {
    let StoredChanged { changed: _, stored, alive } = changed;
    context.printer.say(message);
    report_copies(stored, alive, context);
}

/// Warns if only one of several live hosts has stored a change. `--verbose` also shows the numbers.
pub(crate) fn report_copies(stored: u32, alive: u32, context: &Context) {
    let hosts = show::count(alive as usize, "live host");
    context.printer.detail(&format!("the change is stored on {stored} of {hosts}"));
    if stored < 2.min(alive) {
        context.printer.warn(
            "only this host has stored the change; it is lost if the disk fails before another \
             host has a copy",
        );
    }
}
