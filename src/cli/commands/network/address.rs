//! `muster network address`.

use std::net::IpAddr;

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::{self, Column};
use muster_api::{FloatingAddressView, RemoveFloatingAddress};
use muster_model::FloatingAddress;

/// Manage addresses that move when their host fails
///
/// Ports and sites answer on a floating address. Point your router's port forwarding and your DNS records at one.
#[derive(Debug, clap::Args)]
pub(super) struct AddressArgs {
    #[command(subcommand)]
    command: AddressCommand,
}

#[derive(Debug, clap::Subcommand)]
enum AddressCommand {
    /// Add a floating address, or replace its settings
    ///
    /// Checks that no other machine uses it, and waits until a host holds it.
    Add {
        /// An unused IPv4 or IPv6 address in the hosts' subnet
        #[arg(value_parser = parse_address)]
        address: IpAddr,
        /// Only let this host hold it; can be repeated
        #[arg(long = "on", value_name = "HOST")]
        hosts: Vec<String>,
        /// For clouds: a program that routes the address to a host. The new holder runs `PROGRAM ADDRESS HOST`
        #[arg(long, value_name = "PROGRAM")]
        command: Option<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// List the floating addresses and their holders
    Ls,
    /// Remove a floating address
    Rm {
        /// The address
        #[arg(value_parser = parse_address)]
        address: IpAddr,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    text.parse().map_err(|_| "use an IP address without a prefix length, such as `192.168.1.50`")
}

pub(super) async fn run(args: AddressArgs, context: &Context) -> CliResult {
    let client = context.client();
    match args.command {
        AddressCommand::Add { address, dry_run, .. } if dry_run.is_set() => {
            let known =
                client.floating_addresses().await?.into_iter().map(|it| it.settings.address);
            return dry_run::store("floating address", &address.to_string(), known, context);
        }
        AddressCommand::Add { address, hosts, command, dry_run: _ } => {
            context.set_interrupt_hint(
                "it may have been added; check with `muster network address ls`",
            );
            let request = FloatingAddress { address, hosts: hosts.into_iter().collect(), command };
            let view = client.add_floating_address(&request).await?;
            context.print_if_json(&view)?;
            let holder = view.holder.as_deref().unwrap_or_default();
            context.printer.say(&format!("floating address `{address}` is on `{holder}`"));
            for (host, reason) in &view.unavailable {
                context.printer.warn(&format!("`{host}` cannot take over: {reason}"));
            }
        }
        AddressCommand::Ls => {
            let all = client.floating_addresses().await?;
            if context.json {
                return context.printer.json(&all).map(|()| Outcome::Done);
            }
            let columns = [
                Column::new("ADDRESS"),
                Column::new("HOLDER"),
                Column::wrapping("STANDBYS"),
                Column::wrapping("STATUS"),
            ];
            let rows: Vec<_> = all.iter().map(row).collect();
            context.print_list(&rows, |row| &row[0], &columns, Vec::clone)?;
            if all.is_empty() {
                context.printer.say(
                    "no floating addresses; add one with `muster network address add ADDRESS`",
                );
            }
        }
        AddressCommand::Rm { address, dry_run } if dry_run.is_set() => {
            let known =
                client.floating_addresses().await?.into_iter().map(|it| it.settings.address);
            return dry_run::remove("floating address", &address.to_string(), known, context);
        }
        AddressCommand::Rm { address, dry_run: _ } => {
            let removed =
                client.remove_floating_address(&RemoveFloatingAddress { address }).await?;
            return stored::finish(
                removed,
                &format!("floating address `{address}` was removed"),
                context,
            );
        }
    }
    Ok(Outcome::Done)
}

fn row(view: &FloatingAddressView) -> Vec<String> {
    let FloatingAddressView { settings, holder, standbys, draining, unavailable, problem } = view;
    let mut notes = vec!["ok".to_owned()];
    notes.extend(draining.iter().map(|host| format!("{host} still serves older connections")));
    notes.extend(
        unavailable.iter().map(|(host, reason)| format!("{host} cannot take over: {reason}")),
    );
    vec![
        settings.address.to_string(),
        show::or_dash(holder.as_deref().unwrap_or_default()),
        show::or_dash(&standbys.join(", ")),
        problem.clone().unwrap_or_else(|| notes.join("; ")),
    ]
}
