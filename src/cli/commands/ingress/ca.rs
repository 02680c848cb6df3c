//! `muster ingress ca`.

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use muster_api::{LocalAuthorityRotated, LocalAuthorityView, PermittedNames, RotateLocalAuthority};

/// Print the certificate of the cluster's own CA
///
/// Install it on your devices, so that they trust the certificates that the cluster signs itself. They only trust it
/// for the names that this command lists.
#[derive(Debug, clap::Args)]
pub(super) struct CaArgs {
    #[command(subcommand)]
    command: Option<CaCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum CaCommand {
    /// Replace the CA, and the certificates that it has signed
    ///
    /// The new one is valid for local names such as `.lan`, for private addresses, and for the hosts and sites
    /// that need it now. Devices warn about these sites until you install it, and trust the old one until you remove
    /// it.
    Rotate {
        /// Also permit a domain with all names below it, an address or a network; can be repeated
        #[arg(long = "name", value_name = "NAME")]
        names: Vec<String>,
        /// Permit only what `--name` lists, and `localhost`
        #[arg(long, requires = "names")]
        only: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(super) async fn run(args: CaArgs, context: &Context) -> CliResult {
    match args.command {
        None => print(context).await?,
        Some(CaCommand::Rotate { dry_run, .. }) if dry_run.is_set() => {
            context.client().local_authority().await?;
            let change = "replace the cluster's CA and all certificates that it has signed";
            return dry_run::finish(&[change.to_owned()], context);
        }
        Some(CaCommand::Rotate { names, only, dry_run: _ }) => {
            rotate(&RotateLocalAuthority { names, only }, context).await?;
        }
    }
    Ok(Outcome::Done)
}

async fn print(context: &Context) -> Result<(), CliError> {
    let authority = context.client().local_authority().await?;
    match context.json {
        true => context.printer.json(&authority)?,
        false => context.printer.data(authority.certificate.trim_end())?,
    }
    describe(&authority, context);
    Ok(())
}

async fn rotate(request: &RotateLocalAuthority, context: &Context) -> Result<(), CliError> {
    context.set_interrupt_hint("it may have been rotated; check with `muster ingress ca`");
    let rotated = context.client().rotate_local_authority(request).await?;
    context.print_if_json(&rotated)?;
    let LocalAuthorityRotated { authority, stored } = rotated;
    stored::report(stored, "the new CA is stored", context);
    describe(&authority, context);
    context.printer.say(
        "hosts replace their certificates within seconds; on your devices, remove the old \
         authority and install the one that `muster ingress ca` prints",
    );
    Ok(())
}

fn describe(authority: &LocalAuthorityView, context: &Context) {
    if let Some(PermittedNames { domains, names, networks }) = &authority.permitted {
        context.printer.say(&format!("valid for these domains: {}", domains.join(", ")));
        let others = [names.as_slice(), networks].concat().join(", ");
        context.printer.say(&format!("valid for these names and addresses: {others}"));
    }
    warn(authority, context);
}

/// Warns if the cluster has a CA that is valid for every name.
pub(super) async fn warn_if_unconstrained(context: &Context) {
    if let Ok(authority) = context.client().local_authority().await {
        warn(&LocalAuthorityView { uncovered: Vec::new(), ..authority }, context);
    }
}

/// Warns if the cluster has a CA that is valid for every name, or not for all that need it.
pub(crate) async fn warn_about_scope(context: &Context) {
    if let Ok(authority) = context.client().local_authority().await {
        warn(&authority, context);
    }
}

fn warn(authority: &LocalAuthorityView, context: &Context) {
    if authority.permitted.is_none() {
        context.printer.warn(
            "the cluster's CA has no name constraints, so its key can impersonate any site \
             to devices that trust it; replace it with `muster ingress ca rotate`",
        );
    }
    if !authority.uncovered.is_empty() {
        context.printer.warn(&format!(
            "the cluster's CA is not valid for `{}`, so browsers will show a warning; replace it \
             with `muster ingress ca rotate`",
            authority.uncovered.join("`, `")
        ));
    }
}
