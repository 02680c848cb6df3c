//! `muster host drain`, `activate` and `label`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::volumes::{self, Moves};
use crate::deploy::drain::{self, DrainResult};
use crate::deploy::stored::report_copies;
use crate::deploy::submit::show_changes;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::printer::Paint;
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::{HostChange, HostChanged, HostPlan};
use muster_model::Availability;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ChangeCommand {
    /// Move a host's replicas to other hosts, and place no new ones there
    ///
    /// Each replica starts elsewhere first, and stops when the new one is healthy. Replicas with
    /// data on the host stay, and are listed, unless you use `--with-volumes`. Without it, this also
    /// works while the host is down.
    Drain(DrainArgs),
    /// Use a drained host again
    ///
    /// Replicas move there one at a time, only to balance the hosts.
    Activate(ChangeArgs),
    /// Set or remove labels of a host
    ///
    /// Use them in `deploy.placement`: `node.labels.disk == ssd`. Replicas move if the host no
    /// longer meets their constraints.
    Label(LabelArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ChangeArgs {
    /// Name or id of the host
    host: String,
    #[command(flatten)]
    how: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArgs {
    /// Also move volumes, with the services that mount them, as `muster volume mv` does
    #[arg(long, conflicts_with = "detach")]
    with_volumes: bool,
    /// Replace unused copies of these volumes on their new hosts, which become local copies for 7 days
    #[arg(long, requires = "with_volumes")]
    replace: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LabelArgs {
    /// Name or id of the host
    host: String,
    /// `key=value` sets a label, `key-` removes it
    #[arg(required = true, value_name = "KEY=VALUE|KEY-", value_parser = args::label_change)]
    labels: Vec<(String, Option<String>)>,
    #[command(flatten)]
    how: CommonArgs,
}

#[derive(Debug, clap::Args)]
struct CommonArgs {
    /// Do not wait until all replicas have moved
    #[arg(short, long)]
    detach: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
}

/// Output of `--json`.
#[derive(Debug, serde::Serialize)]
struct ChangeOutput {
    changed: HostChanged,
    /// `None` with `--detach`.
    end: Option<DrainResult>,
}

pub(super) async fn run(command: ChangeCommand, context: &Context) -> CliResult {
    match command {
        ChangeCommand::Drain(DrainArgs {
            with_volumes,
            replace,
            change: ChangeArgs { host, how },
        }) => {
            let availability = Some(Availability::Drain);
            let change = HostChange { host, availability, ..HostChange::default() };
            apply(
                change,
                (&how, with_volumes.then_some(Moves { replace, timeout: how.timeout })),
                "is drained",
                context,
            )
            .await
        }
        ChangeCommand::Activate(args) => {
            let availability = Some(Availability::Active);
            let change = HostChange { host: args.host, availability, ..HostChange::default() };
            apply(change, (&args.how, None), "is active", context).await
        }
        ChangeCommand::Label(args) => {
            let message = args.labels.iter().map(|(key, value)| match value {
                Some(value) => format!("has the label `{key}={value}`"),
                None => format!("has no label `{key}`"),
            });
            let message = message.collect::<Vec<_>>().join(" and ");
            let labels = args.labels.into_iter().collect();
            let change = HostChange { host: args.host, availability: None, labels };
            apply(change, (&args.how, None), &message, context).await
        }
    }
}

/// Shows the plan, changes the host, waits, and reports the result.
async fn apply(
    change: HostChange,
    (how, moves): (&CommonArgs, Option<Moves>),
    message: &str,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let mut plan = client.plan_host(&change).await?;
    let (mut targets, mut early_moves) = (BTreeMap::new(), Vec::new());
    if let Some(moves) = moves {
        targets = volumes::add_moves(&mut plan);
        early_moves = moves.of_anonymous_volumes(&mut plan, &client).await?;
        let early = early_moves.iter().map(|args| (&args.volume, &args.host));
        moves.check_targets(targets.iter().chain(early), &client).await?;
    }
    drain::warn_of_lost_data(&plan, context);
    if how.dry_run {
        return dry_run(&plan, message, context);
    }
    show_changes(&plan.changes, context);
    context.set_interrupt_hint(format!(
        "it may have been changed; {}",
        drain::status_hint(&plan.host)
    ));
    for args in &early_moves {
        crate::commands::volume::mv::move_volume(args, &client, context).await?;
    }
    let changed = client.change_host(&change).await?;
    context.set_interrupt_hint(drain::status_hint(&plan.host));
    let HostChanged { host, stored, alive, .. } = &changed;
    if changed.changed {
        context.printer.say(&format!("host `{host}` {message}"));
        report_copies(*stored, *alive, context);
    } else {
        context.printer.say(&format!("host `{host}` {message} already"));
    }
    if how.detach {
        context.printer.say(&drain::status_hint(host));
        return finish(ChangeOutput { changed, end: None }, moves.is_some(), context);
    }
    if let Some(moves) = moves {
        moves.run(host, &targets, &client, context).await?;
    }
    let end = drain::follow(context, &client, &plan, change.availability, how.timeout).await?;
    finish(ChangeOutput { changed, end: Some(end) }, moves.is_some(), context)
}

fn dry_run(plan: &HostPlan, message: &str, context: &Context) -> CliResult {
    if context.json {
        context.printer.json(plan)?;
    } else if !plan.changes.is_empty() {
        context.printer.data(&show::plan(&plan.changes, printer::stdout_width()))?;
    }
    let summary = match (plan.changed, show::plan_summary(&plan.changes)) {
        (false, _) => format!("{message} already"),
        (true, summary) if summary.is_empty() => "no replica would change".to_owned(),
        (true, summary) => summary,
    };
    context.printer.say(&format!("host `{}`: {summary}", plan.host));
    Ok(Outcome::Done)
}

/// Reports the result and returns the exit code. Replicas with data may stay, unless their volumes were to move.
fn finish(done: ChangeOutput, with_volumes: bool, context: &Context) -> CliResult {
    context.print_if_json(&done)?;
    let (Some(end), host) = (&done.end, &done.changed.host) else { return Ok(Outcome::Done) };
    if !end.moved.is_empty() {
        let (count, time) = (show::count(end.moved.len(), "replica"), show::elapsed(end.elapsed));
        context.printer.say(&format!("{count} left `{host}` after {time}"));
    }
    let (expected, complaints): (Vec<_>, Vec<_>) =
        end.stays.iter().partition(|pinned| pinned.has_data && !with_volumes);
    for pinned in expected {
        context.printer.warn(&format!(
            "`{}` stays on `{host}`: {}\n  {} {}",
            pinned.replica,
            pinned.reason,
            Paint::Cyan.on("hint:"),
            pinned.hint
        ));
    }
    if complaints.is_empty() {
        return Ok(Outcome::Done);
    }
    let complaints = complaints.into_iter().map(|pinned| crate::errors::ErrorMessage {
        message: format!("`{}` stays on `{host}`: {}", pinned.replica, pinned.reason),
        hint: Some(pinned.hint.clone()),
    });
    Err(CliError { kind: Kind::User, complaints: complaints.collect(), excerpt: None })
}
