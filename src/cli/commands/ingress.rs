//! `muster ingress`.

pub(crate) mod ca;
pub(crate) mod ls;
mod middleware;
mod serve;
mod set;

use std::path::{Path, PathBuf};

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::format::{self, Format};
use crate::ui::show;
use crate::ui::text_file::read;
use muster_api::{AddCertificate, CertificateAdded, RemoveCertificate};

/// Manage the ingress: its sites and their certificates
///
/// Services get sites with `x-ingress` in the Compose file. Without an account for a CA, the
/// cluster signs their certificates itself, and browsers warn about them.
#[derive(Debug, clap::Args)]
pub(crate) struct IngressArgs {
    #[command(subcommand)]
    command: IngressCommand,
}

#[derive(Debug, clap::Subcommand)]
enum IngressCommand {
    /// List all sites with their certificates and problems
    Ls {
        /// `table`, `json`, or a template such as `{{.Host}}`
        #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
        format: Format,
    },
    Serve(serve::ServeArgs),
    Set(Box<set::SetArgs>),
    Ca(ca::CaArgs),
    /// Manage middlewares that sites share
    #[command(subcommand)]
    Middleware(middleware::MiddlewareCommand),
    /// Use certificates that you got elsewhere
    #[command(subcommand)]
    Certificate(CertificateCommand),
}

#[derive(Debug, clap::Subcommand)]
enum CertificateCommand {
    /// Add a certificate, or replace the one for the same host name
    ///
    /// Sites that it covers use it instead of others.
    Add {
        /// The certificate in PEM, followed by those of its CAs
        #[arg(long, value_name = "FILE")]
        cert: PathBuf,
        /// Its private key in PEM, without a passphrase
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
    },
    /// Remove a certificate that was added
    Rm {
        /// First host name of the certificate, see `muster ingress ls`
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: IngressArgs, context: &Context) -> CliResult {
    match args.command {
        IngressCommand::Ls { format } => {
            let outcome = ls::run(&format, context).await?;
            ca::warn_if_unconstrained(context).await;
            Ok(outcome)
        }
        IngressCommand::Serve(args) => serve::run(args, context).await,
        IngressCommand::Set(args) => set::run(*args, context).await,
        IngressCommand::Middleware(command) => middleware::run(command, context).await,
        IngressCommand::Ca(args) => ca::run(args, context).await,
        IngressCommand::Certificate(CertificateCommand::Add { cert, key }) => {
            add(&cert, &key, context).await
        }
        IngressCommand::Certificate(CertificateCommand::Rm { name, dry_run }) => {
            if dry_run.is_set() {
                let all = context.client().web_addresses().await?.certificates;
                let known = all.iter().map(|certificate| &certificate.name);
                return dry_run::remove("certificate", &name, known, context);
            }
            context.set_interrupt_hint("it may have been removed; check with `muster ingress ls`");
            let message = format!("the certificate `{name}` is removed");
            let changed = context.client().remove_certificate(&RemoveCertificate { name }).await?;
            stored::finish(changed, &message, context)
        }
    }
}

async fn add(cert: &Path, key: &Path, context: &Context) -> CliResult {
    let request = AddCertificate { certificate: read(cert)?, key: read(key)? };
    context.set_interrupt_hint("it may have been stored; check with `muster ingress ls`");
    let added = context.client().add_certificate(&request).await?;
    context.print_if_json(&added)?;
    let CertificateAdded { certificate, stored } = added;
    let (hosts, expires) = (show::quoted_list(&certificate.hosts), show::time(certificate.expires));
    let message = format!("the certificate for {hosts}, which expires at {expires}, is stored");
    stored::report(stored, &message, context);
    Ok(Outcome::Done)
}
