//! `muster host provider`.

use std::time::Duration;

use crate::errors::{CliResult, Outcome};
use crate::ui::show::{Column, table};
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::{ProviderChange, ProviderDecisionView, ProviderStepView, ProviderView};

/// Add and remove hosts automatically
///
/// When replicas have no room or a host is empty, muster runs a program of yours, which only its owner may write to.
/// The program gets the missing resources and a join token as JSON; see docs/reference/provider.md.
#[derive(Debug, clap::Args)]
pub(crate) struct ProviderArgs {
    #[command(subcommand)]
    command: Option<ProviderCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum ProviderCommand {
    /// Show the settings, the current step and recent decisions
    Show,
    /// Set the program or its limits; other settings stay
    ///
    /// This also ends a pause after failures.
    Set(Box<SetArgs>),
    /// Stop adding and removing hosts; existing ones stay
    Off,
}

#[derive(Debug, clap::Args)]
struct SetArgs {
    /// Path of the program, the same on all hosts. Hosts without it do not run it
    #[arg(value_name = "PROGRAM")]
    program: Option<String>,
    /// Minimum number of live hosts [default: 1]
    #[arg(long, value_name = "N")]
    min: Option<u32>,
    /// Maximum number of hosts, including dead ones and machines that have not joined [default: 10]
    #[arg(long, value_name = "N")]
    max: Option<u32>,
    /// Also remove hosts that it did not add [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    any_host: Option<bool>,
    /// How long a replica waits for room before a host is added [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    pending: Option<Duration>,
    /// How long a host is empty before it is removed [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    empty: Option<Duration>,
    /// Pause after a host was added or removed [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    pause: Option<Duration>,
    /// How long a machine may take to join [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    join_within: Option<Duration>,
    /// How long the program may take to answer [default: 2m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    answer_within: Option<Duration>,
}

pub(crate) async fn run(args: ProviderArgs, context: &Context) -> CliResult {
    let client = context.client();
    let change = match args.command {
        None | Some(ProviderCommand::Show) => {
            let view = client.provider().await?;
            return render(&view, context);
        }
        Some(ProviderCommand::Off) => ProviderChange { off: true, ..ProviderChange::default() },
        Some(ProviderCommand::Set(args)) => change(*args),
    };
    context.set_interrupt_hint("it may have been changed; check with `muster host provider`");
    let view = client.set_provider(&change).await?;
    match &view.command {
        Some(command) => context.printer.say(&format!(
            "`{command}` adds hosts, {} to {} of them",
            view.hosts_min, view.hosts_max
        )),
        None => context.printer.say("hosts are no longer added or removed; existing ones are kept"),
    }
    context.print_if_json(&view)?;
    warn(&view, context);
    Ok(Outcome::Done)
}

fn change(args: SetArgs) -> ProviderChange {
    let SetArgs { program, min, max, any_host, pending, empty, pause, join_within, answer_within } =
        args;
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());
    ProviderChange {
        command: program,
        off: false,
        hosts_min: min,
        hosts_max: max,
        any_host,
        pending_seconds: seconds(pending),
        empty_seconds: seconds(empty),
        pause_seconds: seconds(pause),
        join_seconds: seconds(join_within),
        answer_seconds: seconds(answer_within),
    }
}

fn render(view: &ProviderView, context: &Context) -> CliResult {
    if context.json {
        return context.finish_with_json(view);
    }
    let Some(command) = &view.command else {
        context
            .printer
            .say("no host provider is configured; set one with `muster host provider set PROGRAM`");
        return Ok(Outcome::Done);
    };
    if context.quiet() {
        context.printer.data(command)?;
        return Ok(Outcome::Done);
    }
    let columns = [
        Column::new("PROGRAM"),
        Column::new("HOSTS"),
        Column::new("MIN"),
        Column::new("MAX"),
        Column::new("RUN BY"),
        Column::wrapping("NOW"),
    ];
    let row = vec![
        command.clone(),
        view.hosts.to_string(),
        view.hosts_min.to_string(),
        view.hosts_max.to_string(),
        show::or_dash(view.decides.as_deref().unwrap_or_default()),
        view.step.as_ref().map_or_else(|| "-".to_owned(), describe_step),
    ];
    let width = printer::stdout_width();
    let mut parts = vec![table(&columns, &[row], width)];
    let columns = [Column::new("WHEN"), Column::wrapping("WHAT AND WHY")];
    let rows = view.decisions.iter();
    let rows = rows.map(|ProviderDecisionView { at, what }| vec![show::time(*at), what.clone()]);
    parts.extend(show::table_if_any(&columns, rows, width));
    context.printer.data(&parts.join("\n\n"))?;
    warn(view, context);
    Ok(Outcome::Done)
}

fn describe_step(step: &ProviderStepView) -> String {
    let ProviderStepView { stage, machine, host, reason } = step;
    let subject = match (host, machine) {
        (Some(host), _) => format!(" `{host}`"),
        (None, Some(machine)) => format!(" {machine}"),
        (None, None) => String::new(),
    };
    format!("{stage}{subject}: {reason}")
}

/// Warns about problems with adding and removing hosts.
fn warn(view: &ProviderView, context: &Context) {
    if let Some(problem) = &view.problem {
        context.printer.warn(problem);
    }
    if let (Some(command), Some(_)) = (&view.command, view.lacking.first()) {
        let hosts = show::quoted_list(&view.lacking);
        let message = format!("`{command}` is missing on {hosts}, so other hosts will run it");
        context.printer.detail(&message);
    }
}
