//! `muster ls`.

use crate::Context;
use crate::compose_cli::drop_in::Dialect;
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::ui::format::container::State;
use crate::ui::format::{self, Format, container};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::AppSummary;
use muster_model::Intent;

/// List the apps of the cluster
#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    /// Accepted for compatibility; stopped apps are always listed
    #[arg(short, long)]
    all: bool,
    /// Only apps whose name contains this: `name=TEXT`; `^` and `$` mark its start and end
    #[arg(long, value_name = "FILTER", value_parser = parse_filter)]
    filter: Vec<String>,
    /// `table`, `json` for a list with the fields of Docker Compose, or a template such as `{{.Name}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
}

/// Parses `name=TEXT`.
fn parse_filter(text: &str) -> Result<String, String> {
    let name = text.strip_prefix("name=").map(str::to_owned);
    name.ok_or_else(|| format!("unknown filter `{text}`: use `name=TEXT`"))
}

pub(crate) async fn run(args: LsArgs, context: &Context) -> CliResult {
    let mut apps = context.client().apps().await?;
    apps.retain(|app| args.filter.iter().all(|pattern| matches_pattern(app.app.as_str(), pattern)));
    let is_compose = context.dialect == Dialect::Compose;
    if !context.json && (is_compose || !context.quiet() && args.format != Format::Table) {
        let mut rows = Vec::new();
        for app in &apps {
            // The app may have been removed in the meantime.
            let detail = if_found(context.client().app(&app.app).await)?;
            let states = detail.iter().flat_map(|detail| &detail.replicas).map(State::of);
            let runs = |state: &State| !is_compose || args.all || state.is_active();
            let states: Vec<State> = states.filter(runs).collect();
            if !is_compose || !states.is_empty() {
                rows.push(fields(app, states));
            }
        }
        print(&rows, &args.format, context)?;
        return Ok(Outcome::Done);
    }
    let columns = ["NAME", "STATUS", "READY", "REVISION"].map(Column::new);
    context.print_list(&apps, |app| app.app.as_str(), &columns, |app| row(app, context))?;
    for app in &apps {
        warn_of_conflicts(app, context);
    }
    Ok(Outcome::Done)
}

fn status(app: &AppSummary) -> &'static str {
    match app.intent {
        Intent::Run if app.wanted == 0 => "stopped",
        Intent::Run if app.ready == app.wanted => "running",
        Intent::Run => "changing",
        Intent::Remove | Intent::RemoveWithVolumes => "removing",
    }
}

/// Returns true if a name matches a simple pattern, in which `^` and `$` mark the start and end.
fn matches_pattern(name: &str, pattern: &str) -> bool {
    let (start, rest) = pattern.strip_prefix('^').map_or((false, pattern), |rest| (true, rest));
    let (end, part) = rest.strip_suffix('$').map_or((false, rest), |part| (true, part));
    match (start, end) {
        (true, true) => name == part,
        (true, false) => name.starts_with(part),
        (false, true) => name.ends_with(part),
        (false, false) => name.contains(part),
    }
}

/// Returns the fields of Docker Compose, which counts containers by state.
fn fields(app: &AppSummary, states: Vec<State>) -> format::Row {
    format::row([
        ("Name", app.app.to_string().into()),
        ("Status", container::summary(states).into()),
        // The cluster stores the content of the files, but not their paths.
        ("ConfigFiles", "".into()),
    ])
}

/// Prints the list as Docker Compose does.
fn print(rows: &[format::Row], format: &Format, context: &Context) -> Result<(), CliError> {
    let cell = |row: &format::Row, key| row[key].as_str().unwrap_or_default().to_owned();
    if context.quiet() {
        return rows.iter().try_for_each(|row| context.printer.data(&cell(row, "Name")));
    }
    if *format != Format::Table {
        return format::print_list(format, rows, context);
    }
    let columns = ["NAME", "STATUS", "CONFIG FILES"].map(Column::new);
    let keys = ["Name", "Status", "ConfigFiles"];
    let rows: Vec<_> = rows.iter().map(|row| keys.map(|key| cell(row, key)).to_vec()).collect();
    context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))
}

fn row(app: &AppSummary, context: &Context) -> Vec<String> {
    let id = if context.verbose() { format!(" ({})", app.revision.short()) } else { String::new() };
    vec![
        app.app.to_string(),
        status(app).to_owned(),
        format!("{}/{}", app.ready, app.wanted),
        format!("{}{id}", app.sequence),
    ]
}

/// Warns if the app was changed on both sides of a network partition.
pub(crate) fn warn_of_conflicts(app: &AppSummary, context: &Context) {
    if app.conflicts.is_empty() {
        return;
    }
    let lost: Vec<&str> = app.conflicts.iter().map(|id| id.short()).collect();
    context.printer.warn(&format!(
        "app `{}` was changed on both sides of a network partition: {} is active, {} was \
         discarded; run `muster up` to resolve the conflict",
        app.app,
        app.revision.short(),
        lost.join(", ")
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_matches_a_substring_of_the_name() {
        for (pattern, expected) in [
            ("plane", true),
            ("app", true),
            ("^plane-app$", true),
            ("^app", false),
            ("plane$", false),
        ] {
            assert_eq!(matches_pattern("plane-app", pattern), expected, "{pattern}");
        }
    }
}
