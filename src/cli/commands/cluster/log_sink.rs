//! `muster cluster log-sink`.

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::destinations;
use crate::ui::show::Column;
use muster_api::{AddLogSink, LogSinkView, NameRequest};
use muster_model::AppName;

/// Forward the output of containers to syslog, Loki or a file
///
/// Every host forwards the output of its own containers. After an interruption, it continues where
/// it stopped.
#[derive(Debug, clap::Args)]
pub(crate) struct LogSinkArgs {
    #[command(subcommand)]
    command: LogSinkCommand,
}

#[derive(Debug, clap::Subcommand)]
enum LogSinkCommand {
    /// Add a sink, or replace the one with this name
    ///
    /// It is only added if a test line can be sent. It gets the output from now on.
    Add {
        /// Name of the sink
        name: String,
        /// `syslog+tcp://HOST`, `syslog+tls://HOST`, `syslog+udp://HOST`, `loki+http://HOST:3100`,
        /// `loki+https://USER:PASSWORD@HOST` or `file:///PATH`; use `-` to read the URL from standard input
        url: String,
        /// Only the output of this app; can be repeated
        #[arg(long = "app", value_name = "NAME")]
        apps: Vec<String>,
        /// Do not send a test line
        #[arg(long)]
        no_test: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// List the sinks, and the hosts that cannot reach them
    Ls,
    /// Remove a sink
    Rm {
        /// Name of the sink
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: LogSinkArgs, context: &Context) -> CliResult {
    let client = context.client();
    match args.command {
        LogSinkCommand::Add { name, url, apps, no_test, dry_run } => {
            context.set_interrupt_hint("nothing was changed");
            let url = destinations::url(url, context).await?;
            if dry_run.is_set() {
                let known = client.log_sinks().await?.into_iter().map(|sink| sink.name);
                return dry_run::store("log sink", &name, known, context);
            }
            context.set_interrupt_hint(
                "it may have been stored; check with `muster cluster log-sink ls`",
            );
            let message = format!("log sink `{name}` is stored");
            let apps = apps.into_iter().map(AppName::new).collect();
            let request = AddLogSink { name, url, apps, test: !no_test };
            stored::finish(client.add_log_sink(&request).await?, &message, context)
        }
        LogSinkCommand::Ls => {
            let all = client.log_sinks().await?;
            let columns = [Column::new("NAME"), Column::new("URL"), Column::wrapping("APPS")];
            context.print_list(&all, |sink| &sink.name, &columns, row)?;
            for sink in &all {
                destinations::warn(&sink.name, &sink.failures, context);
            }
            if all.is_empty() {
                context
                    .printer
                    .say("no log sinks; add one with `muster cluster log-sink add NAME URL`");
            }
            Ok(Outcome::Done)
        }
        LogSinkCommand::Rm { name, dry_run } if dry_run.is_set() => {
            let known = client.log_sinks().await?.into_iter().map(|sink| sink.name);
            dry_run::remove("log sink", &name, known, context)
        }
        LogSinkCommand::Rm { name, dry_run: _ } => {
            let message = format!("log sink `{name}` was removed");
            stored::finish(client.remove_log_sink(&NameRequest { name }).await?, &message, context)
        }
    }
}

fn row(sink: &LogSinkView) -> Vec<String> {
    let apps: Vec<&str> = sink.apps.iter().map(AppName::as_str).collect();
    let apps = if apps.is_empty() { "all".to_owned() } else { apps.join(", ") };
    vec![sink.name.clone(), sink.url.clone(), apps]
}
