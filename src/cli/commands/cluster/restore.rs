//! `muster cluster restore`.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::file::{open, read};
use super::init;
use super::passphrase::PassphraseArgs;
use super::{app, report_excluded};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::{show, terminal};
use crate::{Context, args};
use muster_api::{RestoreRequest, Status};
use muster_logic::state::backup::{Contents, ExcludedData};
use muster_model::{AppName, Backup};

/// Restore a cluster from a backup, starting with this host
///
/// Use this when all hosts are lost, on a host without a cluster. Contexts keep working. Old hosts are listed as dead
/// until they come back, and services with data wait for them. In a running cluster, `--app` restores single apps.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// Backup file; `-` is standard input
    file: PathBuf,
    /// Restore only this app, into the running cluster; can be repeated
    #[arg(long = "app", value_name = "NAME", conflicts_with_all = ["name", "advertise", "labels", "without"])]
    apps: Vec<String>,
    /// Name of this host [default: its host name]
    #[arg(long)]
    name: Option<String>,
    /// Address and UDP port where other hosts reach this one [default: that of the default route]
    #[arg(long, value_name = "ADDRESS:PORT")]
    advertise: Option<SocketAddr>,
    /// Label for placement; can be repeated [default: those of the old host of the same name]
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::label)]
    labels: Vec<(String, String)>,
    /// Old host that is permanently lost with its data, as with `muster host forget --force`; can be repeated
    #[arg(long, value_name = "HOST")]
    without: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    passphrase: PassphraseArgs,
}

pub(super) async fn run(args: RestoreArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let sealed = read(&args.file)?;
    let status = context.client().status().await?;
    if args.apps.is_empty() {
        ensure_no_cluster(&status)?;
    }
    let passphrase = args.passphrase.get(false, context).await?;
    let backup = open(&args.file, &sealed, passphrase)?;
    let contents = Contents::of(&backup);
    print_contents(&backup, &contents, context);
    if !args.apps.is_empty() {
        let apps: Vec<AppName> = args.apps.iter().map(AppName::new).collect();
        return app::restore_apps(&backup, &contents, &apps, args.yes, args.dry_run, context).await;
    }
    if args.dry_run.is_set() {
        let change = format!("restore cluster `{}` with this host as its first", backup.cluster);
        return dry_run::finish(&[change], context);
    }
    context
        .printer
        .say("this host will become the first member of that cluster; other hosts can join it");
    terminal::confirm(args.yes, &context.printer).await?;
    let request = RestoreRequest {
        name: args.name,
        advertise: args.advertise,
        labels: args::labels(args.labels),
        without: args.without,
        backup,
    };
    context.set_interrupt_hint("the cluster may have been restored; check with `muster host ls`");
    let status = context.client().restore(&request).await?;
    init::report_membership(&status, "restored the cluster with this machine", context)?;
    context
        .printer
        .say("to add a host, run `muster access token create` here and `muster cluster join TOKEN` there");
    let is_left_out = |left: &&ExcludedData| {
        request.without.iter().any(|one| *one == left.host || one == left.id.as_str())
    };
    if let Some(ExcludedData { host, id, .. }) =
        contents.left().iter().find(|left| !is_left_out(left))
    {
        context.printer.say(&format!(
            "services with data wait until their host is back; if `{host}` is permanently lost, \
             run `muster down` for their apps, then `muster host forget --force {id}`, then `muster \
             restore APP` to get them back from a backup"
        ));
    }
    Ok(Outcome::Done)
}

fn ensure_no_cluster(status: &Status) -> Result<(), CliError> {
    let Some(cluster) = &status.cluster else { return Ok(()) };
    let message = format!("host `{}` already belongs to cluster `{cluster}`", status.name);
    Err(CliError::user(message).hint(
        "use `--app NAME` to restore an app into it; to restore a whole cluster, use a host \
         without one",
    ))
}

fn print_contents(backup: &Backup, contents: &Contents, context: &Context) {
    let Backup { made, muster, host, cluster, .. } = backup;
    let printer = &context.printer;
    printer.say(&format!(
        "backup of cluster `{cluster}`, made on `{host}` at {} by muster {muster}",
        show::time(made.0)
    ));
    let list = |what: &str, names: Vec<String>| {
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        printer.say(&format!("  {what:<10} {names}"));
    };
    list("apps", contents.apps().iter().map(ToString::to_string).collect());
    let hosts = contents.hosts().into_iter();
    list("hosts", hosts.map(|(_, host)| format!("{} ({})", host.name, host.address)).collect());
    list("people", contents.operators());
    let left = contents.left();
    if !left.is_empty() {
        printer.say("not included, because it was stored on the hosts:");
        report_excluded(&left, context);
    }
}
