//! `muster cluster ca`.

use crate::Context;
use crate::errors::{CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{Authority, AuthorityHost};

/// Show the certificate authority (CA), whose key admits hosts, and which hosts have it
#[derive(Debug, clap::Args)]
pub(crate) struct CaArgs {
    #[command(subcommand)]
    command: Option<CaCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum CaCommand {
    /// Replace the CA
    ///
    /// Every host has the CA's key. Somebody who was root on a host, or has a copy of its
    /// disk, can admit hosts, even after that host was removed. So remove the host first, then
    /// rotate. The old key remains valid only for hosts and operators that exist now. Hosts that
    /// are offline get the new key when they are back. Join tokens become invalid.
    Rotate {
        /// Accepted for scripts; this command never asks
        #[arg(short = 'y', long)]
        yes: bool,
    },
}

pub(crate) async fn run(args: CaArgs, context: &Context) -> CliResult {
    let client = context.client();
    let (authority, message) = match args.command {
        None => (client.authority().await?, "is in use"),
        Some(CaCommand::Rotate { yes: _ }) => {
            context.set_interrupt_hint("it may have been rotated; check with `muster cluster ca`");
            (client.rotate_authority().await?, "is new")
        }
    };
    if context.json {
        return context.finish_with_json(&authority);
    }
    let Authority { number, fingerprint, begins, ends, hosts } = &authority;
    let columns = [Column::new("HOST"), Column::new("STATUS"), Column::wrapping("AUTHORITY")];
    let rows: Vec<_> = hosts.iter().map(row).collect();
    context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    let dates = format!("from {} to {}", show::time(*begins), show::time(*ends));
    context.printer.say(&format!("CA {number} {message}, {dates}: {fingerprint}"));
    let without = hosts.iter().filter(|host| !host.has_it).count();
    if without > 0 {
        let count = show::count(without, "host");
        context.printer.warn(&format!("{count} without it; they will get it automatically"));
    }
    Ok(Outcome::Done)
}

fn row(host: &AuthorityHost) -> Vec<String> {
    let status = show::liveness(host.liveness);
    let has_it = if host.has_it { "has it" } else { "has an older one" };
    vec![host.name.clone(), status.to_owned(), has_it.to_owned()]
}
