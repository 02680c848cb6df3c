//! `muster alert`.

use std::time::Duration;

use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::Column;
use crate::ui::{destinations, show};
use crate::{Context, args};
use muster_api::{AddChannel, AlertsView, ChannelView, NameRequest};
use muster_model::{Channel, HostResource, Receiver, Threshold};

/// Send alerts to a webhook, ntfy, email or a command
///
/// Each channel gets one message when a problem begins and one when it is over: a host is down, a
/// service is unhealthy, an update or a scheduled job has failed, a host is short of CPU, memory
/// or disk space, or a certificate or backup is failing. A heartbeat lets an outside service notice
/// when the whole cluster is down.
#[derive(Debug, clap::Args)]
pub(crate) struct AlertArgs {
    #[command(subcommand)]
    command: AlertCommand,
}

#[derive(Debug, clap::Subcommand)]
enum AlertCommand {
    /// Add a channel, or replace the one with this name
    ///
    /// It is only added if a test message can be sent. URLs may contain `USER:PASSWORD@`, and are
    /// stored encrypted. With `-` in place of a URL, it is read from standard input.
    Add(Box<AddArgs>),
    /// List the channels, and the alerts that are not resolved
    Ls,
    /// Send a test message
    Test {
        /// Name of the channel
        name: String,
    },
    /// Remove a channel
    Rm {
        /// Name of the channel
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("receiver").required(true))]
struct AddArgs {
    /// Name of the channel
    name: String,
    /// Post JSON to this URL; also works for Slack, Mattermost and Discord
    #[arg(long, value_name = "URL", group = "receiver")]
    webhook: Option<String>,
    /// Publish to a topic, such as `https://ntfy.sh/TOPIC`
    #[arg(long, value_name = "URL", group = "receiver")]
    ntfy: Option<String>,
    /// Send email to this address; can be repeated
    #[arg(long, value_name = "ADDRESS", group = "receiver", requires = "smtp")]
    email: Vec<String>,
    /// Mail server: `smtp://HOST` with STARTTLS, `smtps://HOST`, or `smtp+plain://HOST` without encryption
    #[arg(long, value_name = "URL", conflicts_with_all = ["webhook", "ntfy", "command"])]
    smtp: Option<String>,
    /// Sender of the email [default: the first recipient]
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["webhook", "ntfy", "command"])]
    from: Option<String>,
    /// Run this program with JSON on its standard input; it must exist on every host
    #[arg(long, value_name = "PROGRAM", group = "receiver")]
    command: Option<String>,
    /// Send no alerts, but request this URL every 30 s; for healthchecks.io or Uptime Kuma
    #[arg(long, value_name = "URL", group = "receiver")]
    #[arg(conflicts_with_all = ["smtp", "from", "after", "cpu", "memory", "disk"])]
    heartbeat: Option<String>,
    /// Report a host whose CPU usage stays above this, or `off` [default: 95:30m]
    #[arg(long, value_name = "PERCENT[:TIME]", value_parser = |text: &str| threshold(HostResource::Cpu, text))]
    cpu: Option<ThresholdArg>,
    /// Report a host whose memory usage stays above this, or `off` [default: 90:10m]
    #[arg(long, value_name = "PERCENT[:TIME]", value_parser = |text: &str| threshold(HostResource::Memory, text))]
    memory: Option<ThresholdArg>,
    /// Report a disk whose usage stays above this, or `off` [default: 90:5m]
    #[arg(long, value_name = "PERCENT[:TIME]", value_parser = |text: &str| threshold(HostResource::Disk, text))]
    disk: Option<ThresholdArg>,
    /// How long a problem must last before it is reported
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = args::duration)]
    after: Duration,
    /// Do not send a test message
    #[arg(long)]
    no_test: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// An entry of [`Channel::thresholds`].
type ThresholdArg = (HostResource, Option<Threshold>);

fn threshold(resource: HostResource, text: &str) -> Result<ThresholdArg, String> {
    if text == "off" {
        return Ok((resource, None));
    }
    let (percent, seconds) = match text.split_once(':') {
        Some((percent, time)) => (percent, args::duration(time)?.as_secs()),
        None => (text, Threshold::defaults()[&resource].for_seconds.into()),
    };
    let percent = percent.strip_suffix('%').unwrap_or(percent).parse().ok();
    let percent = percent.filter(|percent| Threshold::PERCENTAGES.contains(percent));
    let percent =
        percent.ok_or("use a percentage from 1 to 99, such as `80` or `80:15m`, or `off`")?;
    let for_seconds = seconds.try_into().map_err(|_| "the duration is too long")?;
    Ok((resource, Some(Threshold { percent, for_seconds })))
}

pub(crate) async fn run(args: AlertArgs, context: &Context) -> CliResult {
    match args.command {
        AlertCommand::Add(args) => add(*args, context).await,
        AlertCommand::Ls => ls(context).await,
        AlertCommand::Test { name } => {
            let tested = context.client().test_channel(&NameRequest { name: name.clone() }).await?;
            context.print_if_json(&tested)?;
            context.printer.say(&format!("`{}` sent a test message to `{name}`", tested.host));
            Ok(Outcome::Done)
        }
        AlertCommand::Rm { name, dry_run } if dry_run.is_set() => {
            dry_run::remove("channel", &name, channel_names(context).await?, context)
        }
        AlertCommand::Rm { name, dry_run: _ } => {
            let message = format!("channel `{name}` is removed");
            let changed = context.client().remove_channel(&NameRequest { name }).await?;
            stored::finish(changed, &message, context)
        }
    }
}

async fn add(args: AddArgs, context: &Context) -> CliResult {
    let AddArgs {
        name,
        webhook,
        ntfy,
        email,
        smtp,
        from,
        command,
        heartbeat,
        cpu,
        memory,
        disk,
        after,
        no_test,
        dry_run,
    } = args;
    context.set_interrupt_hint("nothing was changed");
    let url = async |text| destinations::url(text, context).await;
    let receiver = match (webhook, ntfy, smtp, heartbeat) {
        (Some(text), ..) => Receiver::Webhook { url: url(text).await? },
        (_, Some(text), ..) => Receiver::Ntfy { url: url(text).await? },
        (_, _, Some(text), _) => {
            let from = from.or_else(|| email.first().cloned()).unwrap_or_default();
            Receiver::Email { smtp: url(text).await?, from, to: email }
        }
        (.., Some(text)) => Receiver::Heartbeat { url: url(text).await? },
        (None, None, None, None) => Receiver::Command { program: command.unwrap_or_default() },
    };
    let thresholds = [cpu, memory, disk].into_iter().flatten().collect();
    let channel = Channel { receiver, after_seconds: after.as_secs(), thresholds };
    // An older agent would store the channel without its thresholds.
    if channel.needs_current_agents()
        && context.client().alerts().await?.default_thresholds.is_empty()
    {
        let error = CliError::user("the agent is too old for thresholds and heartbeats");
        return Err(error.hint("run `muster cluster upgrade` first"));
    }
    if dry_run.is_set() {
        return dry_run::store("channel", &name, channel_names(context).await?, context);
    }
    context.set_interrupt_hint("it may have been stored; check with `muster alert ls`");
    let sent = if no_test { "" } else { "sent a test message; " };
    let message = format!("{sent}channel `{name}` is stored");
    let request = AddChannel { name, channel, test: !no_test };
    stored::finish(context.client().add_channel(&request).await?, &message, context)
}

async fn channel_names(context: &Context) -> Result<Vec<String>, CliError> {
    Ok(context.client().alerts().await?.channels.into_iter().map(|one| one.name).collect())
}

async fn ls(context: &Context) -> CliResult {
    let all = context.client().alerts().await?;
    if context.json {
        return context.finish_with_json(&all);
    }
    let AlertsView { channels, open, default_thresholds: _ } = all;
    let columns = ["NAME", "TYPE", "TARGET", "AFTER", "CPU", "MEMORY", "DISK"].map(Column::new);
    context.print_list(&channels, |channel| &channel.name, &columns, channel_row)?;
    if !open.is_empty() && !context.quiet() {
        context.printer.data("")?;
        let columns = [Column::new("SINCE"), Column::wrapping("PROBLEM")];
        let row = |alert: &muster_model::OpenAlert| {
            vec![show::time(alert.since.0), alert.alert.message.clone()]
        };
        context.print_list(&open, |alert| &alert.alert.subject, &columns, row)?;
    }
    for channel in &channels {
        destinations::warn(&channel.name, &channel.failures, context);
    }
    if channels.is_empty() {
        context.printer.say("no channels; add one with `muster alert add NAME --ntfy URL`");
    }
    Ok(Outcome::Done)
}

fn channel_row(channel: &ChannelView) -> Vec<String> {
    let ChannelView { name, kind, target, after_seconds, thresholds, failures: _ } = channel;
    let time =
        |seconds: u64| format!("{:#}", jiff::SignedDuration::from_secs(seconds.cast_signed()));
    let after = if kind == "heartbeat" { "-".to_owned() } else { time(*after_seconds) };
    let limits = [HostResource::Cpu, HostResource::Memory, HostResource::Disk].map(|resource| {
        let text = |it: &Threshold| format!("{}% for {}", it.percent, time(it.for_seconds.into()));
        thresholds.get(&resource).map_or("-".to_owned(), text)
    });
    [name.clone(), kind.clone(), target.clone(), after].into_iter().chain(limits).collect()
}
