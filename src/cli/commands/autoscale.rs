//! `muster autoscale`.

pub(crate) mod vertical;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::{Column, table, table_if_any};
use crate::ui::{printer, show};
use muster_api::{AutoscaleView, ScaleDecisionView, one_of};

/// Show autoscaling: what was measured, and what was decided and why
///
/// RECOMMENDED is what a replica should reserve: its recent memory usage, and enough CPU for 90 % of
/// the time, both plus 15 %. GIVEN are the limits that `x-autoscale.vertical` has set. REPLICAS is
/// the number of replicas for one metric alone. The highest one counts, then windows, steps, `min`
/// and `max`. `muster scale SERVICE=N` sets another number within `min` and `max`.
#[derive(Debug, clap::Args)]
pub(crate) struct AutoscaleArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    only: Vec<String>,
}

pub(crate) async fn run(args: AutoscaleArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let mut all = context.client().autoscale(&app).await?;
    let is_known = |name: &&String| all.iter().any(|view| view.service.as_str() == name.as_str());
    if let Some(unknown) = args.only.iter().find(|name| !is_known(name)) {
        let known = all.iter().map(|view| view.service.as_str());
        let message = format!("app `{app}` has no service `{unknown}` with `x-autoscale`");
        return Err(CliError::user(message).hint(one_of(unknown, known)));
    }
    let is_wanted = |one: &AutoscaleView| args.only.iter().any(|name| name == one.service.as_str());
    all.retain(|view| args.only.is_empty() || is_wanted(view));
    if context.json {
        return context.finish_with_json(&all);
    }
    if context.quiet() {
        all.iter().try_for_each(|view| context.printer.data(view.service.as_str()))?;
        return Ok(Outcome::Done);
    }
    if all.is_empty() {
        context.printer.say(&format!("no service of app `{app}` has `x-autoscale`"));
        return Ok(Outcome::Done);
    }
    context.printer.data(&render(&all, printer::stdout_width()))?;
    // Older agents do not support this request.
    if let Ok(view) = context.client().provider().await
        && let Some(command) = &view.command
    {
        let (hosts, most) = (view.hosts, view.hosts_max);
        let message = format!("`{command}` adds hosts: {hosts} of at most {most} exist");
        context.printer.say(&format!("{message}; check details with `muster host provider`"));
    }
    for one in &all {
        if let Some(reason) = &one.hold {
            let (service, target) = (&one.service, one.target);
            let message = format!("service `{service}` stays at {target} replicas: {reason}");
            context.printer.warn(&message);
        }
        vertical::warnings(one).iter().for_each(|message| context.printer.warn(message));
    }
    Ok(Outcome::Done)
}

/// Formats the services, their metrics, and the last decisions.
fn render(all: &[AutoscaleView], width: Option<u16>) -> String {
    let columns = ["SERVICE", "READY", "TARGET", "MIN", "MAX", "RECOMMENDED"].map(Column::new);
    let rows = all.iter().map(|view| {
        let numbers =
            [view.ready, view.target, view.min, view.max].map(|number| number.to_string());
        let recommended = view.recommended.map_or_else(
            || "-".to_owned(),
            |one| format!("{} CPUs, {}", one.cpus, show::bytes(one.memory)),
        );
        [vec![view.service.to_string()], numbers.to_vec(), vec![recommended]].concat()
    });
    let mut parts = vec![table(&columns, &rows.collect::<Vec<_>>(), width)];
    let columns = [
        Column::new("SERVICE"),
        Column::new("METRIC"),
        Column::new("NOW"),
        Column::new("TARGET"),
        Column::new("REPLICAS"),
        Column::wrapping("PROBLEM"),
    ];
    let rows = all.iter().flat_map(|view| {
        view.rules.iter().map(|rule| {
            vec![
                view.service.to_string(),
                rule.metric.clone(),
                rule.shown.clone(),
                rule.target.clone(),
                rule.wants.map_or_else(|| "-".to_owned(), |wants| wants.to_string()),
                show::or_dash(rule.problem.as_deref().unwrap_or_default()),
            ]
        })
    });
    parts.extend(table_if_any(&columns, rows, width));
    let rows = all.iter().flat_map(|view| {
        view.decisions.iter().map(|ScaleDecisionView { at, from, to, reason }| {
            let service = view.service.to_string();
            vec![service, show::time(*at), from.to_string(), to.to_string(), reason.clone()]
        })
    });
    parts.extend(table_if_any(&vertical::DECISION_COLUMNS, rows, width));
    parts.extend(vertical::render(all, width));
    parts.join("\n\n")
}
