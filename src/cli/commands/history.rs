//! `muster history`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::RevisionView;
use muster_model::AppName;

/// Maximum number of changes for each revision. `muster diff` shows all.
const CHANGES_MAX: usize = 4;

/// List the revisions of an app, newest first
///
/// The last ten are kept, and older ones that still run. `muster rollback` restores one of them.
#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// App, instead of that of the Compose file
    #[arg(value_name = "APP")]
    app: Option<String>,
}

pub(crate) async fn run(args: HistoryArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = match args.app {
        Some(app) => AppName::new(app),
        None => load::app_name(&global.merge(args.project))?,
    };
    let all = context.client().history(&app).await?;
    let columns = [
        Column::new("REVISION"),
        Column::new("ID").optional(2),
        Column::new("TIME"),
        Column::new("WHO").optional(1),
        Column::new("HOST"),
        Column::new("COMMAND"),
        Column::wrapping("CHANGES"),
    ];
    if context.json {
        context.printer.json(&all)?;
    } else if context.quiet() {
        for revision in &all {
            context.printer.data(&revision.sequence.to_string())?;
        }
    } else {
        let rows: Vec<_> = all.iter().map(row).collect();
        context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    }
    for revision in all.iter().filter(|revision| revision.undone.is_some()) {
        let why = revision.undone.as_deref().unwrap_or_default();
        context.printer.say(&format!("revision {} was rolled back: {why}", revision.sequence));
    }
    for RevisionView { sequence, snapshot, .. } in &all {
        if let Some(snapshot) = snapshot.as_ref().filter(|one| one.problem.is_none()) {
            let time = show::time(snapshot.at);
            context
                .printer
                .say(&format!("revision {sequence} has a snapshot of its data from {time}"));
        }
    }
    Ok(Outcome::Done)
}

fn row(revision: &RevisionView) -> Vec<String> {
    let mark = if revision.counts { " *" } else { "" };
    let mut changes: Vec<String> =
        revision.changes.iter().take(CHANGES_MAX).map(ToString::to_string).collect();
    let more = revision.changes.len().saturating_sub(CHANGES_MAX);
    if more > 0 {
        changes.push(format!("{more} more"));
    }
    if revision.undone.is_some() {
        changes.insert(0, "rolled back".to_owned());
    }
    vec![
        format!("{}{mark}", revision.sequence),
        revision.revision.short().to_owned(),
        show::time(revision.at),
        show::or_dash(revision.by.as_deref().unwrap_or_default()),
        revision.host.clone(),
        revision.command.clone(),
        show::or_dash(&changes.join(", ")),
    ]
}
