//! `muster network`.

mod address;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{ApiError, ErrorKind, NetworkService, NetworkView, did_you_mean};

/// Show networks, and manage floating addresses
#[derive(Debug, clap::Args)]
pub(crate) struct NetworkArgs {
    #[command(subcommand)]
    command: NetworkCommand,
}

#[derive(Debug, clap::Subcommand)]
enum NetworkCommand {
    /// List the networks of all apps
    Ls,
    /// Show the subnets, services and replicas of a network
    ///
    /// A network that several apps share has a part in each of them. With `--json`, it is a list of these parts.
    Inspect {
        /// Name of the network in Docker, such as `shop_default`, or of a shared network
        network: String,
    },
    Address(address::AddressArgs),
}

pub(crate) async fn run(args: NetworkArgs, context: &Context) -> CliResult {
    match args.command {
        NetworkCommand::Address(args) => return address::run(args, context).await,
        NetworkCommand::Ls => list(&context.client().networks().await?, context)?,
        NetworkCommand::Inspect { network } => {
            let all = context.client().networks().await?;
            let with = |name: fn(&NetworkView) -> Option<&str>| {
                all.iter().filter(|one| name(one) == Some(&network)).collect::<Vec<_>>()
            };
            match with(|network| Some(&network.name)).as_slice() {
                [one] if context.json => context.printer.json(one)?,
                [] => match with(|network| network.shared.as_deref()).as_slice() {
                    [] => return Err(CliError::from(unknown_network(&network, &all))),
                    parts => inspect(parts, true, context)?,
                },
                parts => inspect(parts, parts.len() > 1, context)?,
            }
        }
    }
    Ok(Outcome::Done)
}

fn unknown_network(network: &str, all: &[NetworkView]) -> ApiError {
    let known = all.iter().map(|network| network.name.as_str());
    ApiError {
        kind: ErrorKind::NotFound,
        message: format!("no network `{network}` in this cluster"),
        hint: Some(did_you_mean(network, known, "list the networks with `muster network ls`")),
    }
}

fn list(all: &[NetworkView], context: &Context) -> Result<(), CliError> {
    let columns = [
        Column::new("NAME"),
        Column::new("APP"),
        Column::new("HOSTS"),
        Column::new("SERVICES"),
        Column::new("REPLICAS"),
        Column::new("INTERNAL"),
        Column::new("PART OF"),
        Column::wrapping("SUBNETS").optional(1),
    ];
    let row = |network: &NetworkView| {
        let replicas: usize = network.services.iter().map(|service| service.replicas.len()).sum();
        vec![
            network.name.clone(),
            network.app.to_string(),
            network.blocks.len().to_string(),
            network.services.len().to_string(),
            replicas.to_string(),
            if network.internal { "yes" } else { "-" }.to_owned(),
            network.shared.clone().unwrap_or_else(|| "-".to_owned()),
            show::or_dash(&show::list(network.blocks.values())),
        ]
    };
    context.print_list(all, |network| &network.name, &columns, row)
}

/// Shows a network. The services of a `shared` one are listed with their app.
fn inspect(parts: &[&NetworkView], shared: bool, context: &Context) -> Result<(), CliError> {
    if context.json {
        return context.printer.json(&parts);
    }
    let width = printer::stdout_width();
    let blocks = parts.iter().flat_map(|part| &part.blocks);
    let blocks: Vec<_> =
        blocks.map(|(host, block)| vec![host.clone(), block.to_string()]).collect();
    let hosts = show::table(&[Column::new("HOST"), Column::new("ADDRESSES")], &blocks, width);
    let mut rows = Vec::new();
    for part in parts {
        let app = if shared { format!("{}/", part.app) } else { String::new() };
        part.services.iter().for_each(|service| add_rows(service, &app, &mut rows));
    }
    let columns = [
        Column::new("SERVICE"),
        Column::new("HOST"),
        Column::new("ADDRESS"),
        Column::wrapping("STATUS"),
    ];
    context.printer.data(&format!("{hosts}\n\n{}", show::table(&columns, &rows, width)))
}

/// Adds a row for a service, and one for each of its replicas.
fn add_rows(service: &NetworkService, app: &str, rows: &mut Vec<Vec<String>>) {
    let address = service.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
    let fixed = service.fixed.map(|address| address.to_string());
    let also: Vec<String> = fixed.into_iter().chain(service.aliases.iter().cloned()).collect();
    let names = match also.is_empty() {
        true => "-".to_owned(),
        false => format!("also {}", also.join(", ")),
    };
    rows.push(vec![format!("{app}{}", service.service), "-".to_owned(), address, names]);
    for replica in &service.replicas {
        rows.push(vec![
            format!("  {app}{}/{}", replica.replica.service, replica.replica.index),
            replica.host.clone(),
            replica.address.to_string(),
            if replica.ready { "ready" } else { "not ready" }.to_owned(),
        ]);
    }
}
