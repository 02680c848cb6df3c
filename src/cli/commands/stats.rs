//! `muster stats`.

use std::time::Duration;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::reconnect::{is_retryable, reopen, report_host, warn_unresponsive};
use crate::ui::show::{Column, table};
use crate::ui::{printer, show};
use muster_api::{AppStats, HostNote, ReplicaStats, ServiceStats, SilentHost, one_of};
use muster_model::AppName;

/// Polling interval. Hosts do not measure more often.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Show CPU, memory, network and connections of an app
///
/// On a terminal, it updates until you interrupt it. 100 % CPU is one core. Connections are those
/// to a service's address and published ports; for UDP, flows.
#[derive(Debug, clap::Args)]
pub(crate) struct StatsArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Print once and exit (default without a terminal)
    #[arg(long)]
    no_stream: bool,
    /// `table`, `json` for one object per line, or a template such as `{{.Name}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    only: Vec<String>,
}

pub(crate) async fn run(args: StatsArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project.clone()))?;
    let width = printer::stdout_width();
    let is_table = args.format == Format::Table;
    if args.no_stream || context.json || context.quiet() || width.is_none() || !is_table {
        print_once(&app, &args, context).await?;
        return Ok(Outcome::Done);
    }
    // The screen had other content before.
    context.printer.raw("\u{1b}[2J")?;
    // On a terminal, the screen shows silent hosts itself and would overwrite the warning.
    let is_heard = printer::stderr_width().is_none();
    let client = context.client();
    let mut silent = Vec::new();
    loop {
        let stats = match client.stats(&app).await {
            Err(error) if is_retryable(&error) => {
                let open = async || client.stats(&app).await;
                reopen(&context.printer, error.into(), open).await?
            }
            answer => answer?,
        };
        let stats = retain_services(stats, &args.only)?;
        for note in changes(&silent, &stats.silent).iter().filter(|_| is_heard) {
            report_host(&context.printer, note);
        }
        silent.clone_from(&stats.silent);
        let mut text = render(&stats, printer::stdout_width());
        for silent in &stats.silent {
            let message = format!("no response from `{}`: {}", silent.host, silent.reason);
            text.push_str(&format!("\n\n{}", printer::line(&message)));
        }
        context.printer.raw(&frame(&text))?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the hosts that went silent since the last update, and those that are back.
fn changes(before: &[SilentHost], now: &[SilentHost]) -> Vec<HostNote> {
    let is_in = |hosts: &[SilentHost], host: &str| hosts.iter().any(|one| one.host == host);
    let gone = now.iter().filter(|host| !is_in(before, &host.host));
    let back = before.iter().filter(|host| !is_in(now, &host.host));
    let gone =
        gone.map(|host| HostNote { host: host.host.clone(), missing: Some(host.reason.clone()) });
    gone.chain(back.map(|host| HostNote { host: host.host.clone(), missing: None })).collect()
}

/// Moves to the top left corner and clears the rest of the screen.
fn frame(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(|line| format!("{line}\u{1b}[K")).collect();
    format!("\u{1b}[H{}\n\u{1b}[J", lines.join("\n"))
}

async fn print_once(app: &AppName, args: &StatsArgs, context: &Context) -> Result<(), CliError> {
    let stats = retain_services(context.client().stats(app).await?, &args.only)?;
    let rows: Vec<format::Row> = stats.replicas.iter().map(fields).collect();
    if context.json {
        context.printer.json(&stats)?;
    } else if context.quiet() {
        for replica in &stats.replicas {
            context.printer.data(&name(replica))?;
        }
    } else if !format::print(&args.format, &rows, context)? {
        context.printer.data(&render(&stats, printer::stdout_width()))?;
    }
    warn_unresponsive(&context.printer, &stats.silent);
    Ok(())
}

/// Keeps only the given services.
///
/// # Errors
///
/// If the app does not have one of them.
fn retain_services(mut stats: AppStats, only: &[String]) -> Result<AppStats, CliError> {
    let known: Vec<&str> = stats.services.iter().map(|service| service.service.as_str()).collect();
    if let Some(unknown) = only.iter().find(|name| !known.contains(&name.as_str())) {
        let message = format!("app `{}` has no service `{unknown}`", stats.app);
        return Err(CliError::user(message).hint(one_of(unknown, known)));
    }
    let is_wanted = |service: &str| only.is_empty() || only.iter().any(|name| name == service);
    stats.services.retain(|service| is_wanted(service.service.as_str()));
    stats.replicas.retain(|replica| is_wanted(replica.replica.service.as_str()));
    Ok(stats)
}

/// Formats the replicas, followed by the services.
fn render(stats: &AppStats, width: Option<u16>) -> String {
    let columns = [
        Column::new("REPLICA"),
        Column::new("HOST"),
        Column::new("CPU %"),
        Column::new("MEM USAGE / LIMIT"),
        Column::new("MEM %").optional(2),
        Column::new("NET I/O"),
        Column::new("CONNECTIONS").optional(3),
        Column::new("PIDS").optional(1),
    ];
    let rows: Vec<_> = stats.replicas.iter().map(replica_row).collect();
    let replicas = table(&columns, &rows, width);
    let columns = [
        Column::new("SERVICE"),
        Column::new("READY"),
        Column::new("CPU %"),
        Column::new("MEMORY"),
        Column::new("CONN/S"),
        Column::new("CONNECTIONS"),
        Column::new("NET I/O PER SECOND").optional(1),
    ];
    let rows: Vec<_> = stats.services.iter().map(service_row).collect();
    format!("{replicas}\n\n{}", table(&columns, &rows, width))
}

fn name(replica: &ReplicaStats) -> String {
    format!("{}/{}", replica.replica.service, replica.replica.index)
}

/// Returns the fields that `docker stats` has.
fn fields(replica: &ReplicaStats) -> format::Row {
    let cells = replica_row(replica);
    let cell = |index: usize| serde_json::Value::from(cells[index].as_str());
    format::row([
        ("Name", replica.container.clone().into()),
        ("Container", replica.container.clone().into()),
        ("ID", replica.container.clone().into()),
        ("Service", replica.replica.service.to_string().into()),
        ("Host", cell(1)),
        ("CPUPerc", cell(2)),
        ("MemUsage", cell(3)),
        ("MemPerc", cell(4)),
        ("NetIO", cell(5)),
        // Not measured. Docker prints the same if it has no value.
        ("BlockIO", "--".into()),
        ("PIDs", cell(7)),
    ])
}

fn replica_row(replica: &ReplicaStats) -> Vec<String> {
    let usage = replica.usage;
    let share = match usage.memory_limit {
        0 => "-".to_owned(),
        limit => percent(usage.memory as f64 / limit as f64),
    };
    vec![
        name(replica),
        replica.host.clone(),
        replica.cpus.map_or_else(|| "-".to_owned(), percent),
        format!("{} / {}", show::bytes(usage.memory), show::bytes(usage.memory_limit)),
        share,
        format!("{} / {}", show::decimal_bytes(usage.received), show::decimal_bytes(usage.sent)),
        replica.connections.to_string(),
        usage.pids.to_string(),
    ]
}

fn service_row(service: &ServiceStats) -> Vec<String> {
    let bytes = |value: f64| show::decimal_bytes(value.max(0.0) as u64);
    vec![
        service.service.to_string(),
        format!("{}/{}", service.ready, service.wanted),
        percent(service.cpus),
        show::bytes(service.memory),
        format!("{:.1}", service.connections_per_second),
        service.connections.to_string(),
        format!("{} / {}", bytes(service.received_per_second), bytes(service.sent_per_second)),
    ]
}

/// Formats 0.125 as `12.50%`.
fn percent(part: f64) -> String {
    format!("{:.2}%", part * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_reachability_changes_are_reported_once() {
        let silent = |names: &str| -> Vec<SilentHost> {
            let one = |name: &str| SilentHost { host: name.to_owned(), reason: "why".to_owned() };
            names.split_whitespace().map(one).collect()
        };
        let cases = [
            ("", "", ""),
            ("", "beta", "beta missing"),
            ("beta", "beta gamma", "gamma missing"),
            ("beta gamma", "gamma delta", "delta missing, beta back"),
        ];
        for (before, now, expected) in cases {
            let notes = changes(&silent(before), &silent(now)).into_iter().map(|note| {
                let how = if note.missing.is_some() { "missing" } else { "back" };
                format!("{} {how}", note.host)
            });
            assert_eq!(notes.collect::<Vec<_>>().join(", "), expected, "{before}; {now}");
        }
    }
}
