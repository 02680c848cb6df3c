//! `muster backup set`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::Context;
use crate::commands::cluster::passphrase::{first_line, prompt};
use crate::commands::run::read_variables;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::text_file::read;
use crate::ui::{show, terminal};
use muster_api::{ScheduleBackupTests, SetBackups, SilentHost};
use muster_model::{Retention, Schedule, shown_repository};

const PASSWORD_PROMPT: &str = "password";

/// Choose the repository and schedule for backups
///
/// The repository is a folder that every host mounts at the same path, such as `/mnt/nas/backups`, or an address as for
/// restic: `sftp:user@host:/path`, `s3:https://host/bucket` or `rest:https://host/`. It is created if it does not
/// exist. To change settings later, name the same repository again: what you leave out stays as it is, and 0 turns a
/// `--keep` option off.
///
/// Whoever has the repository and its password can read the data and the secrets of all apps.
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
    /// Days between test restores of each backup; 0 turns them off [default: 30]
    #[arg(long, value_name = "DAYS")]
    test_every: Option<u32>,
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
    /// Returns `base` with these changes, or `None` without options.
    fn apply(&self, base: Retention) -> Option<Retention> {
        let Self { keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly } =
            *self;
        let all = [keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly];
        all.iter().any(Option::is_some).then(|| Retention {
            last: keep_last.unwrap_or(base.last),
            hourly: keep_hourly.unwrap_or(base.hourly),
            daily: keep_daily.unwrap_or(base.daily),
            weekly: keep_weekly.unwrap_or(base.weekly),
            monthly: keep_monthly.unwrap_or(base.monthly),
            yearly: keep_yearly.unwrap_or(base.yearly),
        })
    }
}

fn describe(Retention { last, hourly, daily, weekly, monthly, yearly }: Retention) -> String {
    let counts = [last, hourly, daily, weekly, monthly, yearly].into_iter();
    let all = counts.zip(["newest", "hourly", "daily", "weekly", "monthly", "yearly"]);
    show::list(all.filter(|(count, _)| *count > 0).map(|(count, kind)| format!("{count} {kind}")))
}

pub(super) async fn run(args: SetArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let known = client.volume_backups().await?.settings;
    let known = known.filter(|known| known.repository == shown_repository(&args.repository));
    let is_new = known.is_none();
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
        keep: args.keep.apply(known.map_or(Retention::NONE, |known| known.keep)),
        image: args.image,
    };
    context.set_interrupt_hint("the settings may have been stored; check with `muster backup ls`");
    let mut view = client.set_backups(&request).await?;
    if let Some(days) = args.test_every {
        let scheduled = client.schedule_backup_tests(&ScheduleBackupTests { days }).await;
        let partial = "`--test-every` was not stored, but the other settings were";
        view.test_days = scheduled.inspect_err(|_| context.printer.warn(partial))?.test_days;
    }
    if context.json {
        return context.finish_with_json(&view);
    }
    let when = match &view.schedule {
        Some(schedule) => format!("on the schedule `{schedule}`"),
        None => "only with `muster backup run`".to_owned(),
    };
    context.printer.say(&format!("volumes are backed up to `{}` {when}", view.repository));
    context.printer.say(&format!("backups that are kept: {}", describe(view.keep)));
    match args.test_every {
        Some(0) => context.printer.say("backups are only tested with `muster backup check APP`"),
        Some(days) => {
            let days = show::count(days as usize, "day");
            context
                .printer
                .say(&format!("each backup is restored as a test at intervals of {days}"));
        }
        None => {}
    }
    for SilentHost { host, reason } in &view.unreachable_from {
        context.printer.warn(&format!("host `{host}` cannot use the repository: {reason}"));
    }
    if is_new {
        // A mistyped address leads to an empty repository.
        if let Ok(snapshots) = client.snapshots().await {
            let apps: BTreeSet<_> = snapshots.iter().flat_map(|snapshot| &snapshot.apps).collect();
            context.printer.say(&match apps.is_empty() {
                true => "the repository is new, or has no backups of data yet".to_owned(),
                false => format!(
                    "it has backups of {}; `muster restore --all` brings them back",
                    show::quoted_list(&apps)
                ),
            });
        }
        context.printer.say(
            "store the password outside the cluster too; without it, nobody can read the backups",
        );
    }
    Ok(Outcome::Done)
}
