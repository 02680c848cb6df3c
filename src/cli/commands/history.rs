//! `muster history`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::RevisionView;
use muster_model::{AppName, Intent};
use muster_views::history::describe;

/// Maximum number of changes for each revision. `muster diff` shows all.
const CHANGES_MAX: usize = 4;
const ID_COLUMN: usize = 1;

/// List the revisions of an app, newest first
///
/// The last ten are kept, and older ones that still run. `muster rollback` restores one of them. `*` marks the
/// current one, and `--verbose` adds their ids.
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
    let mut columns = vec![
        Column::new("REVISION"),
        Column::new("ID"),
        Column::new("TIME"),
        Column::new("WHO").optional(1),
        Column::new("HOST").optional(2),
        Column::wrapping("COMMAND"),
        Column::wrapping("CHANGES"),
    ];
    if context.json {
        context.printer.json(&all)?;
    } else if context.quiet() {
        for revision in &all {
            context.printer.data(&revision.sequence.to_string())?;
        }
    } else {
        let mut rows: Vec<_> = all.iter().map(row).collect();
        // Both sides of a network partition can use the same number.
        let is_ambiguous = all.windows(2).any(|pair| pair[0].sequence == pair[1].sequence);
        if !context.verbose() && !is_ambiguous {
            columns.remove(ID_COLUMN);
            rows.iter_mut().for_each(|row| _ = row.remove(ID_COLUMN));
        }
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
                .say(&format!("revision {sequence} has a local copy of its data from {time}"));
        }
    }
    Ok(Outcome::Done)
}

fn row(revision: &RevisionView) -> Vec<String> {
    let mark = if revision.counts { " *" } else { "" };
    let mut changes = match revision.intent {
        Intent::Run => describe(&revision.changes),
        Intent::Remove => vec!["removed the app".to_owned()],
        Intent::RemoveWithVolumes => vec!["removed the app and its volumes".to_owned()],
    };
    let more = changes.len().saturating_sub(CHANGES_MAX);
    changes.truncate(CHANGES_MAX);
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
        show::or_dash(&changes.join("; ")),
    ]
}
