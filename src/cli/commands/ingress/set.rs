//! `muster ingress set`.

use std::path::PathBuf;

use crate::Context;
use crate::commands::cluster::passphrase::first_line;
use crate::errors::{CliResult, Outcome};
use crate::ui::text_file::read;
use muster_api::{ExternalAccount, SetAcme};

/// Directory of Let's Encrypt for tests.
const STAGING_DIRECTORY: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";

/// Get certificates from a public CA
///
/// Registers an account, which accepts the CA's terms of service. The cluster then orders and renews the
/// certificates of all sites. The CA must reach port 80 or 443 of the hosts to which their DNS records
/// point. What you leave out stays as it is. Orders that have failed are repeated at once.
#[derive(Debug, clap::Args)]
pub(super) struct SetArgs {
    /// Email address for the account
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Directory of another CA that supports ACME [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    directory: Option<String>,
    /// Use the test servers of Let's Encrypt, whose certificates no browser trusts
    #[arg(long, conflicts_with = "directory")]
    staging: bool,
    /// Certificate in PEM that verifies the server of the CA [default: those of the system]
    #[arg(long, value_name = "FILE")]
    directory_ca: Option<PathBuf>,
    /// Key ID, for CAs that require an existing account
    #[arg(long, value_name = "ID", requires = "eab_key_file")]
    eab_key_id: Option<String>,
    /// File with that key in its first line
    #[arg(long, value_name = "FILE", requires = "eab_key_id")]
    eab_key_file: Option<PathBuf>,
    /// Program that changes DNS records, for wildcards and hosts that the CA cannot reach
    ///
    /// It is called with `present NAME VALUE` to create the TXT record NAME, and with `cleanup NAME VALUE` to delete
    /// it. It has to be installed on every host. An empty text removes it.
    #[arg(long, value_name = "PROGRAM")]
    dns_command: Option<String>,
    /// Order no more certificates; existing ones are used until they expire
    #[arg(long, conflicts_with_all = ["email", "directory", "staging", "directory_ca", "eab_key_id", "dns_command"])]
    off: bool,
}

pub(super) async fn run(args: SetArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let external = match (args.eab_key_id, &args.eab_key_file) {
        (Some(id), Some(file)) => Some(ExternalAccount { id, key: first_line("key", file)? }),
        (_, _) => None,
    };
    let request = SetAcme {
        email: args.email,
        directory: args.directory.or_else(|| args.staging.then(|| STAGING_DIRECTORY.to_owned())),
        directory_ca: args.directory_ca.as_deref().map(read).transpose()?,
        external,
        dns_command: args.dns_command,
        off: args.off,
    };
    context.set_interrupt_hint("the settings may be stored; check with `muster ingress ls`");
    let view = context.client().set_acme(&request).await?;
    if context.json {
        return context.finish_with_json(&view);
    }
    context.printer.say(&match (&view.directory, &view.email) {
        (Some(directory), Some(email)) => {
            format!("certificates are ordered from `{directory}` for {email}")
        }
        (_, _) => "no certificates are ordered any more; existing ones are used until they expire"
            .to_owned(),
    });
    Ok(Outcome::Done)
}
