//! `muster ps`.

use clap::ValueEnum;

use super::ls;
use crate::Context;
use crate::args::{ProjectArgs, now};
use crate::compose_cli::drop_in::Dialect;
use crate::deploy::failure_logs::failure_logs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::format::container::State;
use crate::ui::format::{self, Format, container};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{AppDetail, ReplicaView, one_of};
use muster_model::{Health, NetworkName, ServiceName, WallSeconds, run_name};

/// List the replicas of an app, on all hosts
///
/// Columns that do not fit the terminal are left out; `--json` has all.
#[derive(Debug, clap::Args)]
pub(crate) struct PsArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Accepted for compatibility; stopped containers are always listed
    #[arg(short, long)]
    all: bool,
    /// List services with their addresses instead of replicas
    #[arg(long)]
    services: bool,
    /// Only list replicas in these states
    #[arg(long, value_name = "STATE", value_enum)]
    status: Vec<State>,
    /// Only list replicas in a state: `status=STATE`
    #[arg(long, value_name = "FILTER", value_parser = parse_filter)]
    filter: Vec<State>,
    /// `table`, `json` for one object per line with the fields of Docker Compose, or a template such as
    /// `{{.Name}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    only: Vec<String>,
}

/// Parses `status=STATE`.
fn parse_filter(text: &str) -> Result<State, String> {
    let state = text.strip_prefix("status=").and_then(|state| State::from_str(state, true).ok());
    state.ok_or_else(|| format!("unknown filter `{text}`: use `status=running` or another state"))
}

pub(crate) async fn run(args: PsArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let is_compose = context.dialect == Dialect::Compose;
    let mut detail = match context.client().app(&app).await {
        // Scripts may list containers before the first `up`.
        Err(error) if is_compose && error.is_not_found() => return Ok(Outcome::Done),
        detail => detail?,
    };
    retain_services(&mut detail, &args.only)?;
    let mut states: Vec<State> = args.status.into_iter().chain(args.filter).collect();
    if states.is_empty() && is_compose && !args.all {
        states = vec![State::Running, State::Paused, State::Restarting];
        let AppDetail { services, replicas, .. } = &mut detail;
        let is_one_off = |name: &ServiceName| {
            services.iter().any(|service| run_name(&service.service) == *name)
                && services.iter().all(|service| service.service != *name)
        };
        replicas.retain(|replica| !is_one_off(&replica.replica.service));
    }
    if !states.is_empty() {
        detail.replicas.retain(|replica| states.contains(&State::of(replica)));
        let AppDetail { services, replicas, .. } = &mut detail;
        services.retain(|service| {
            replicas.iter().any(|replica| replica.replica.service == service.service)
        });
    }
    if context.json {
        return context.finish_with_json(&detail);
    }
    let width = printer::stdout_width();
    let now = now();
    let mut fields: Vec<format::Row> =
        detail.replicas.iter().map(|replica| fields(replica, &detail, now)).collect();
    if args.format != Format::Table {
        let revision = context.client().revision(&app).await?;
        for (row, replica) in fields.iter_mut().zip(&detail.replicas) {
            container::add_spec(row, replica, &revision);
        }
    }
    if args.services && (context.quiet() || is_compose) {
        for service in &detail.services {
            context.printer.data(service.service.as_str())?;
        }
    } else if context.quiet() {
        for replica in &detail.replicas {
            let name = if is_compose { docker_id(replica) } else { show::replica_name(replica) };
            context.printer.data(&name)?;
        }
    } else if args.services {
        context.printer.data(&show::services(&detail.services, width))?;
    } else if !format::print(&args.format, &fields, context)? {
        let table = if is_compose { docker_table(&fields, width) } else { table(&detail, width) };
        context.printer.data(&table)?;
    }
    for message in detail.services.iter().filter_map(show::rollout) {
        context.printer.say(&message);
    }
    if !context.quiet()
        && !is_compose
        && let Some(logs) = failure_logs(&context.client(), &detail).await
    {
        context.printer.say_lines(&logs);
    }
    for message in detail.services.iter().filter_map(show::scaling) {
        context.printer.say(&message);
    }
    detail.reduced_protection.iter().for_each(|message| context.printer.warn(message));
    ls::warn_of_conflicts(&detail.summary, context);
    Ok(Outcome::Done)
}

fn table(detail: &AppDetail, width: Option<u16>) -> String {
    let rows: Vec<_> = detail.replicas.iter().map(|replica| row(replica, detail)).collect();
    let columns = [
        Column::new("REPLICA"),
        Column::new("HOST"),
        Column::wrapping("STATUS"),
        Column::new("IMAGE").optional(1),
        Column::wrapping("ADDRESS").optional(2),
        Column::wrapping("PORTS"),
    ];
    show::table(&columns, &rows, width)
}

/// Formats the list of `docker-compose ps`, with the hosts.
fn docker_table(rows: &[format::Row], width: Option<u16>) -> String {
    let titles = ["NAME", "IMAGE", "SERVICE", "HOST", "CREATED", "STATUS", "PORTS"];
    let columns = titles.map(Column::new);
    let keys = ["Name", "Image", "Service", "Host", "RunningFor", "Status", "Ports"];
    let cell = |row: &format::Row, key| row[key].as_str().unwrap_or_default().to_owned();
    let rows: Vec<_> = rows.iter().map(|row| keys.map(|key| cell(row, key)).to_vec()).collect();
    show::table(&columns, &rows, width)
}

/// Returns the fields of Docker Compose, and the host.
fn fields(replica: &ReplicaView, detail: &AppDetail, now: WallSeconds) -> format::Row {
    let service = detail.services.iter().find(|service| service.service == replica.replica.service);
    let ports = service.map(|service| service.ports.as_slice()).unwrap_or_default();
    let publishers = ports.iter().map(|port| {
        let url = port.host_ip.map_or_else(|| "0.0.0.0".to_owned(), |ip| ip.to_string());
        serde_json::json!({
            "URL": url,
            "TargetPort": port.target,
            "PublishedPort": port.published,
            "Protocol": port.protocol.as_str(),
        })
    });
    let health = match container::health(replica) {
        Health::None => "",
        Health::Starting => "starting",
        Health::Healthy => "healthy",
        Health::Unhealthy => "unhealthy",
    };
    let networks: Vec<&str> = replica.addresses.keys().map(NetworkName::as_str).collect();
    let name = docker_name(replica);
    let created = container::created(replica, now);
    format::row([
        ("ID", docker_id(replica).into()),
        ("Name", name.into()),
        ("Project", replica.replica.app.to_string().into()),
        ("Service", replica.replica.service.to_string().into()),
        ("Host", replica.host.clone().into()),
        ("Image", replica.image.clone().into()),
        ("State", State::of(replica).as_str().into()),
        ("Status", container::status(replica, now).into()),
        ("Health", health.into()),
        ("ExitCode", replica.exit_code.unwrap_or_default().into()),
        ("CreatedAt", container::date(created).into()),
        ("RunningFor", container::ago(now, created).into()),
        ("Networks", networks.join(",").into()),
        ("Ports", container::ports(ports).into()),
        ("Publishers", publishers.collect::<Vec<_>>().into()),
    ])
}

/// Returns the full id of the container. Agents of older versions only report its name, which Docker accepts as well.
fn docker_id(replica: &ReplicaView) -> String {
    replica.past.id.clone().unwrap_or_else(|| docker_name(replica))
}

fn docker_name(replica: &ReplicaView) -> String {
    replica.container.clone().unwrap_or_else(|| show::replica_name(replica))
}

fn row(replica: &ReplicaView, detail: &AppDetail) -> Vec<String> {
    let service = detail.services.iter().find(|service| service.service == replica.replica.service);
    let ports = service.map(|service| show::ports(&service.ports)).unwrap_or_default();
    vec![
        show::replica_name(replica),
        show::or_dash(&replica.host),
        status(replica),
        replica.image.clone(),
        show::addresses(replica.addresses.values()),
        show::or_dash(&ports),
    ]
}

fn status(replica: &ReplicaView) -> String {
    let mut message = show::phase(replica);
    if replica.phase.is_some() {
        message = format!("{message} {}", show::age(replica.age_seconds));
    }
    if !replica.current && replica.phase.is_some() {
        message.push_str(", old");
    }
    match &replica.reason {
        Some(reason) => format!("{message}: {reason}"),
        None => message,
    }
}

/// Removes other services.
///
/// # Errors
///
/// If a service is not in the app.
pub(crate) fn retain_services(detail: &mut AppDetail, services: &[String]) -> Result<(), CliError> {
    if services.is_empty() {
        return Ok(());
    }
    check_services(detail, services)?;
    let wanted = |service: &ServiceName| services.iter().any(|name| name == service.as_str());
    detail.replicas.retain(|replica| wanted(&replica.replica.service));
    detail.services.retain(|service| wanted(&service.service));
    Ok(())
}

/// Checks that the app has these services.
///
/// # Errors
///
/// If a service is not in the app.
pub(crate) fn check_services(detail: &AppDetail, services: &[String]) -> Result<(), CliError> {
    let known: Vec<&str> = detail.services.iter().map(|service| service.service.as_str()).collect();
    match services.iter().find(|name| !known.contains(&name.as_str())) {
        Some(name) => {
            Err(CliError::user(format!("app `{}` has no service `{name}`", detail.summary.app))
                .hint(one_of(name, known)))
        }
        None => Ok(()),
    }
}
