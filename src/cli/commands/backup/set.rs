//! `muster backup set`.

use std::path::PathBuf;

use crate::Context;
use crate::commands::cluster::passphrase::{first_line, prompt};
use crate::commands::run::read_variables;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::terminal;
use crate::ui::text_file::read;
use muster_api::{SetBackups, SilentHost};
use muster_model::{Retention, Schedule, shown_repository};

const PASSWORD_PROMPT: &str = "password";

/// Choose the repository and schedule for backups
///
/// The repository is a folder that every host mounts at the same path, such as `/mnt/nas/backups`, or an address as for
/// restic: `sftp:user@host:/path`, `s3:https://host/bucket` or `rest:https://host/`. It is created if it does not
/// exist. To change settings later, name the same repository again: what you leave out stays as it is.
#[derive(Debug, clap::Args)]
pub(super) struct SetArgs {
    /// Folder or address of the repository
    repository: String,
    /// File with the password of the repository in its first line [default: asks for it]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// File with variables for restic, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// Private SSH key without a passphrase, for `sftp:`
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// SSH keys of the server as `ssh-keyscan SERVER` prints them, for `sftp:` [default: those that it has now]
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<PathBuf>,
    /// Certificate of the CA of an HTTPS server, if it is not a public one
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Certificate and private key in one file, if an HTTPS server requires them
    #[arg(long, value_name = "FILE")]
    tls_client_cert: Option<PathBuf>,
    /// When to back up, in the format of cron [default: `0 3 * * *`, every night at three]
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as `Europe/Berlin` [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "schedule")]
    timezone: Option<String>,
    /// Only back up with `muster backup run`
    #[arg(long, conflicts_with = "schedule")]
    no_schedule: bool,
    #[command(flatten)]
    keep: RetentionArgs,
    /// Image with restic [default: `restic/restic`, in a version that was tested with muster]
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
}

/// Which backups of each volume to keep. Without any of these options, 7 daily, 5 weekly and 12 monthly ones.
#[derive(Debug, clap::Args)]
struct RetentionArgs {
    /// Keep the newest N backups of each volume [default: 7 daily, 5 weekly and 12 monthly ones]
    #[arg(long, value_name = "N")]
    keep_last: Option<u32>,
    /// Keep the last backup of each of N hours
    #[arg(long, value_name = "N")]
    keep_hourly: Option<u32>,
    /// Keep the last backup of each of N days
    #[arg(long, value_name = "N")]
    keep_daily: Option<u32>,
    /// Keep the last backup of each of N weeks
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u32>,
    /// Keep the last backup of each of N months
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u32>,
    /// Keep the last backup of each of N years
    #[arg(long, value_name = "N")]
    keep_yearly: Option<u32>,
}

impl RetentionArgs {
    /// Returns the retention, or `None` without options.
    fn retention(&self) -> Option<Retention> {
        let Self { keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly } =
            self;
        let all = [keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly];
        let [last, hourly, daily, weekly, monthly, yearly] = all.map(|n| n.unwrap_or_default());
        let is_set = all.iter().any(|n| n.is_some());
        is_set.then_some(Retention { last, hourly, daily, weekly, monthly, yearly })
    }
}

pub(super) async fn run(args: SetArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let known = client.volume_backups().await?.settings;
    let is_new = known.is_none_or(|known| known.repository != shown_repository(&args.repository));
    let password = match &args.password_file {
        Some(path) => Some(first_line(PASSWORD_PROMPT, path)?),
        None if is_new && terminal::can_prompt() => {
            Some(prompt(PASSWORD_PROMPT, true, context).await?)
        }
        None if is_new => {
            let message = "a new repository needs a password";
            return Err(CliError::new(Kind::Usage, message).hint("use `--password-file FILE`"));
        }
        None => None,
    };
    let schedule = args.schedule.map(|cron| Schedule {
        cron,
        timezone: args.timezone,
        concurrency: Default::default(),
        missed_fires: Default::default(),
    });
    let request = SetBackups {
        repository: args.repository,
        password,
        environment: args.env_file.as_deref().map(read_variables).transpose()?,
        ssh_key: args.ssh_key.as_deref().map(read).transpose()?,
        known_hosts: args.known_hosts.as_deref().map(read).transpose()?,
        ca_certificate: args.cacert.as_deref().map(read).transpose()?,
        client_certificate: args.tls_client_cert.as_deref().map(read).transpose()?,
        schedule,
        no_schedule: args.no_schedule,
        keep: args.keep.retention(),
        image: args.image,
    };
    context.set_interrupt_hint("the settings may have been stored; check with `muster backup ls`");
    let view = client.set_backups(&request).await?;
    if context.json {
        return context.finish_with_json(&view);
    }
    let when = match &view.schedule {
        Some(schedule) => format!("`{schedule}`"),
        None => "only with `muster backup run`".to_owned(),
    };
    context.printer.say(&format!("volumes are backed up to `{}`: {when}", view.repository));
    for SilentHost { host, reason } in &view.unreachable_from {
        context.printer.warn(&format!("host `{host}` cannot use the repository: {reason}"));
    }
    if is_new {
        context.printer.say(
            "store the password outside the cluster too; without it, nobody can read the backups",
        );
    }
    Ok(Outcome::Done)
}
