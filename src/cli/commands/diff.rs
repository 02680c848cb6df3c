//! `muster diff`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::Difference;
use muster_views::history::with_short_mounts;

/// Compare two revisions of an app
///
/// Name a revision by its number in `muster history` or the start of its id. The content of secrets
/// is not shown.
#[derive(Debug, clap::Args)]
pub(crate) struct DiffArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Older revision
    #[arg(value_name = "OLD")]
    from: String,
    /// Newer revision
    #[arg(value_name = "NEW")]
    to: String,
}

pub(crate) async fn run(args: DiffArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let all = context.client().diff(&app, &args.from, &args.to).await?;
    if context.json {
        context.printer.json(&all)?;
    } else if all.is_empty() {
        context.printer.say(&format!("revisions {} and {} are identical", args.from, args.to));
    } else {
        let columns = [
            Column::new("SERVICE"),
            Column::new("KEY"),
            Column::wrapping("BEFORE"),
            Column::wrapping("AFTER"),
        ];
        let rows: Vec<_> = with_short_mounts(&all).iter().map(row).collect();
        context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    }
    Ok(Outcome::Done)
}

fn row(difference: &Difference) -> Vec<String> {
    let text = |text: &Option<String>| show::or_dash(text.as_deref().unwrap_or_default());
    vec![
        show::or_dash(difference.service.as_ref().map_or("", |service| service.as_str())),
        show::or_dash(&difference.key),
        text(&difference.before),
        text(&difference.after),
    ]
}
