//! `muster access audit`.

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::AuditEntry;

/// Show who changed what, and verify the log
///
/// Every host has its own log. Each line contains the hash of the one before, which reveals changed
/// and removed lines. Note the last hash to detect that the newest lines are missing.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditArgs {
    /// Number of lines to show, from the newest
    #[arg(long, value_name = "N", default_value_t = 50)]
    tail: usize,
}

pub(crate) async fn run(args: AuditArgs, context: &Context) -> CliResult {
    let log = context.client().audit(args.tail).await?;
    if context.json {
        context.printer.json(&log)?;
    } else {
        let columns = [
            Column::new("N"),
            Column::new("TIME"),
            Column::new("WHO"),
            Column::new("FROM").optional(2),
            Column::wrapping("WHAT"),
            Column::new("OLD").optional(1),
            Column::new("NEW").optional(1),
            Column::wrapping("RESULT"),
        ];
        let rows: Vec<_> = log.entries.iter().map(row).collect();
        context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    }
    match log.broken {
        Some(broken) => Err(CliError::cluster(format!("the audit log was altered: {broken}"))
            .hint("compare it with a backup of the state folder")),
        None => {
            context.printer.say(&format!("the log is unaltered; last hash {}", log.head));
            Ok(Outcome::Done)
        }
    }
}

fn row(entry: &AuditEntry) -> Vec<String> {
    let time = show::time(entry.at);
    let short = |id: &str| show::or_dash(id.get(..12).unwrap_or(id));
    vec![
        entry.number.to_string(),
        time,
        entry.who.clone(),
        entry.from.clone(),
        entry.what.clone(),
        short(&entry.old),
        short(&entry.new),
        entry.result.clone(),
    ]
}
