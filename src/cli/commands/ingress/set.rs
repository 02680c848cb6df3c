//! `muster ingress set`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::Context;
use crate::commands::cluster::passphrase::first_line;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::text_file::read;
use muster_api::{ExternalAccount, SetAcme};
use muster_model::DnsProvider;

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
    /// DNS provider of lego, such as `cloudflare` or `rfc2136`, instead of a program
    ///
    /// Replaces the previous provider with all its options. An empty text removes it.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["dns_command", "off"])]
    dns_provider: Option<String>,
    /// File with the variables that lego needs for the provider, such as its token
    #[arg(long, value_name = "FILE", requires = "dns_provider")]
    dns_env_file: Option<PathBuf>,
    /// DNS server that lego queries, if those of the hosts hide your public zone; can be repeated
    #[arg(long, value_name = "HOST[:PORT]", requires = "dns_provider")]
    dns_resolver: Vec<String>,
    /// Image with lego 4 and a shell [default: goacme/lego:v4.35.2]
    #[arg(long, value_name = "IMAGE", requires = "dns_provider")]
    dns_image: Option<String>,
    /// Use one certificate for all sites directly below a domain; can be repeated. An empty text removes all
    #[arg(long, value_name = "DOMAIN", conflicts_with = "off")]
    wildcard: Option<Vec<String>>,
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
    let environment =
        args.dns_env_file.as_deref().map(read_credentials).transpose()?.unwrap_or_default();
    let (resolvers, image) = (args.dns_resolver, args.dns_image);
    let request = SetAcme {
        email: args.email,
        directory: args.directory.or_else(|| args.staging.then(|| STAGING_DIRECTORY.to_owned())),
        directory_ca: args.directory_ca.as_deref().map(read).transpose()?,
        external,
        dns_command: args.dns_command,
        dns_provider: args.dns_provider.map(|name| DnsProvider {
            name,
            environment,
            resolvers,
            image,
        }),
        wildcards: args.wildcard.map(|all| all.into_iter().filter(|one| !one.is_empty()).collect()),
        off: args.off,
    };
    if request.dns_provider.is_some() || request.wildcards.is_some() {
        // An agent without this call would store the other settings, and ignore the new settings.
        context.client().middlewares().await?;
    }
    context.set_interrupt_hint("the settings may be stored; check with `muster ingress ls`");
    let view = context.client().set_acme(&request).await?;
    if context.json {
        return context.finish_with_json(&view);
    }
    context.printer.say(&match (&view.directory, &view.email) {
        (Some(directory), Some(email)) => {
            format!("certificates are ordered from `{directory}` for {email}")
        }
        (_, _) => "certificates are no longer ordered; existing ones are used until they expire"
            .to_owned(),
    });
    Ok(Outcome::Done)
}

fn read_credentials(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    muster_compose::read_variables(&read(path)?, &|name| std::env::var(name).ok()).map_err(|why| {
        // The rest of the message may quote the line.
        let line = why.split(':').next().unwrap_or_default();
        CliError::user(format!("invalid variable in {line} of `{}`", path.display()))
            .hint("write it as `NAME='VALUE'`")
    })
}
