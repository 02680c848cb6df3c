//! `muster cluster ca`.

use crate::Context;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{Authority, AuthorityHost};

/// Show the certificate authority (CA) that admits hosts
#[derive(Debug, clap::Args)]
pub(crate) struct CaArgs {
    #[command(subcommand)]
    command: Option<CaCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum CaCommand {
    /// Replace the CA
    ///
    /// Every host has the CA's key, so a stolen host can admit others. Remove that host first, then rotate. Current
    /// hosts and people keep their access, and offline hosts get the new key later. Join tokens become invalid.
    Rotate {
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: CaArgs, context: &Context) -> CliResult {
    let client = context.client();
    let (authority, message) = match args.command {
        None => (client.authority().await?, "is in use"),
        Some(CaCommand::Rotate { dry_run }) if dry_run.is_set() => {
            let number = client.authority().await?.number;
            let changes = [format!("replace CA {number}"), "invalidate all join tokens".to_owned()];
            return dry_run::finish(&changes, context);
        }
        Some(CaCommand::Rotate { dry_run: _ }) => {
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
