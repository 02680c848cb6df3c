//! `muster host whatif`.

use crate::Context;
use crate::errors::{CliResult, Outcome};
use crate::ui::printer;
use crate::ui::show::{self, Column};
use muster_api::{Impact, ImpactKind, Prediction};

/// Show what would happen if a host failed
///
/// Runs the planner without the host, and changes nothing. Lists what would move or wait, the data
/// that would be lost, and the addresses that would stop answering.
#[derive(Debug, clap::Args)]
pub(crate) struct WhatifArgs {
    /// Name or id of the host [default: a line for each live host]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    host: Option<String>,
}

pub(crate) async fn run(args: WhatifArgs, context: &Context) -> CliResult {
    match args.host {
        Some(host) => show_impacts(&context.client().whatif(&host).await?, context),
        None => show_hosts(&context.client().whatif_all().await?, context),
    }
}

fn show_hosts(all: &[Prediction], context: &Context) -> CliResult {
    if context.json {
        return context.finish_with_json(&all);
    }
    let row = |one: &Prediction| {
        vec![
            one.host.clone(),
            if one.recovers() { "yes" } else { "no" }.to_owned(),
            one.summary.clone(),
        ]
    };
    let columns = [Column::new("HOST"), Column::new("RECOVERS"), Column::wrapping("IF IT FAILS")];
    context.printer.data(&show::table(
        &columns,
        &Vec::from_iter(all.iter().map(row)),
        printer::stdout_width(),
    ))?;
    if let Some(Prediction { host, .. }) = all.iter().find(|one| !one.recovers()) {
        context.printer.say(&format!("run `muster host whatif {host}` for details and remedies"));
    }
    Ok(Outcome::Done)
}

fn show_impacts(prediction: &Prediction, context: &Context) -> CliResult {
    if context.json {
        return context.finish_with_json(prediction);
    }
    let mut rows = Vec::new();
    for impact in &prediction.impacts {
        rows.push(vec![
            format!("{} {}", if impact.severe { "!" } else { " " }, label(impact)),
            impact.subject.clone(),
            impact.detail.clone(),
        ]);
        rows.extend(
            impact
                .remedy
                .iter()
                .map(|remedy| vec![String::new(), String::new(), format!("hint: {remedy}")]),
        );
    }
    if !rows.is_empty() {
        let columns = [Column::new("  IMPACT"), Column::new("WHAT"), Column::wrapping("DETAILS")];
        context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    }
    context.printer.say(&format!("if `{}` fails: {}", prediction.host, prediction.summary));
    Ok(Outcome::Done)
}

fn label(impact: &Impact) -> &'static str {
    match impact.kind {
        ImpactKind::DataLoss if !impact.in_sync.is_empty() => "in sync",
        ImpactKind::DataLoss => "data loss",
        ImpactKind::Wait => "wait",
        ImpactKind::NoRoom => "no room",
        ImpactKind::Unreachable => "unreachable",
        ImpactKind::Move | ImpactKind::AddressMove => "move",
        ImpactKind::Stop => "stop",
    }
}
