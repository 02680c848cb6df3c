//! Options that several commands share.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use clap::{Arg, Args, Command};

use muster_model::{WallSeconds, declared_resource};

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub(super) struct GlobalArgs {
    /// Socket of the agent [env: MUSTER_SOCKET] [default: /run/muster.sock]
    #[arg(long, global = true, value_name = "PATH", help_heading = "Global options")]
    pub(super) socket: Option<PathBuf>,
    /// Use the cluster of a context, see `muster context` [env: MUSTER_CONTEXT]
    #[arg(long, global = true, value_name = "NAME", help_heading = "Global options")]
    pub(super) context: Option<String>,
    /// Print data as JSON
    #[arg(long, global = true, help_heading = "Global options")]
    pub(super) json: bool,
    /// Print only errors; lists contain only names
    #[arg(short, long, global = true, help_heading = "Global options")]
    pub(super) quiet: bool,
    /// Print more details
    #[arg(short, long, global = true, help_heading = "Global options")]
    pub(super) verbose: bool,
    /// When to use colours: `never`, `always`, or `auto` if the terminal supports them
    #[arg(long, value_name = "WHEN", hide = true)]
    pub(super) ansi: Option<String>,
}

/// Heading for the project options. Each option sets it, because a heading on the group would also
/// apply to the options after it.
const PROJECT_HEADING: &str = "Project options";

/// Which project: before the command or after it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct ProjectArgs {
    /// Compose file, `-` for standard input; can be repeated
    #[arg(short = 'f', long = "file", value_name = "FILE", help_heading = PROJECT_HEADING)]
    pub(super) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) rest: CommonProjectArgs,
}

/// The same without `-f`, for commands where it means to follow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct ProjectArgsLong {
    /// Compose file, `-` for standard input; can be repeated
    #[arg(long = "file", value_name = "FILE", help_heading = PROJECT_HEADING)]
    pub(super) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) rest: CommonProjectArgs,
}

/// What both have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct CommonProjectArgs {
    /// Name of the project and its app
    #[arg(short = 'p', long, value_name = "NAME", help_heading = PROJECT_HEADING)]
    pub(super) project_name: Option<String>,
    /// Base folder for relative paths in the file
    #[arg(long, value_name = "FOLDER", help_heading = PROJECT_HEADING)]
    pub(super) project_directory: Option<PathBuf>,
    /// Profile to enable; can be repeated
    #[arg(long = "profile", value_name = "NAME", help_heading = PROJECT_HEADING)]
    pub(super) profiles: Vec<String>,
    /// File with variables, instead of `.env`; can be repeated
    #[arg(long = "env-file", value_name = "FILE", help_heading = PROJECT_HEADING)]
    pub(super) env_files: Vec<PathBuf>,
    /// Folder to use instead of the current one. If set, `COMPOSE_FILE` and similar variables are ignored.
    #[arg(skip)]
    pub(super) folder: Option<PathBuf>,
    /// Set if the project is in a temporary checkout of a Git repository.
    #[arg(skip)]
    pub(super) checkout: Option<CheckoutArgs>,
}

/// A checkout of a Git repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CheckoutArgs {
    /// The checkout's top folder, and what the cluster has of the folders around it.
    pub(super) root: muster_translate::Checkout,
    /// Variables to use instead of the environment.
    pub(super) variables: BTreeMap<String, String>,
    /// Keys for encrypted env files, one per line.
    pub(super) age_keys: String,
}

impl From<ProjectArgsLong> for ProjectArgs {
    fn from(long: ProjectArgsLong) -> Self {
        let ProjectArgsLong { files, rest } = long;
        Self { files, rest }
    }
}

impl ProjectArgs {
    /// Combines options before and after the command. Lists are appended, and later values win.
    #[must_use]
    pub(super) fn merge(mut self, later: impl Into<Self>) -> Self {
        let later = later.into();
        self.files.extend(later.files);
        self.rest.project_name = later.rest.project_name.or(self.rest.project_name);
        self.rest.project_directory = later.rest.project_directory.or(self.rest.project_directory);
        self.rest.profiles.extend(later.rest.profiles);
        self.rest.env_files.extend(later.rest.env_files);
        self.rest.folder = later.rest.folder.or(self.rest.folder);
        self.rest.checkout = later.rest.checkout.or(self.rest.checkout);
        self
    }
}

/// Parses a duration such as `90`, `15m`, `1h30m` or `2d`. Without a unit, it is in seconds.
///
/// # Errors
///
/// If the text is not a duration.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    if let Ok(seconds) = text.parse::<u64>() {
        return Ok(Duration::from_secs(seconds));
    }
    let invalid = || format!("invalid duration `{text}`: use a number with a unit, such as `30s`");
    let span: jiff::Span = text.parse().map_err(|_| invalid())?;
    let signed =
        span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).map_err(|_| invalid())?;
    Duration::try_from(signed).map_err(|_| invalid())
}

/// A time limit that knows whether the user has given it, even if it equals the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeout {
    pub(super) duration: Duration,
    pub(super) is_explicit: bool,
}

impl Timeout {
    /// Returns the time, unless it is the default.
    pub(super) fn explicit(self) -> Option<Duration> {
        self.is_explicit.then_some(self.duration)
    }
}

/// Parses a [`Timeout`] like [`duration`].
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeoutParser;

impl TypedValueParser for TimeoutParser {
    type Value = Timeout;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Timeout, clap::Error> {
        self.parse_ref_(command, arg, value, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Timeout, clap::Error> {
        let time = duration.parse_ref(command, arg, value)?;
        Ok(Timeout { duration: time, is_explicit: source != ValueSource::DefaultValue })
    }
}

/// Returns the current time of this machine.
pub(super) fn now() -> WallSeconds {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallSeconds(now.as_secs())
}

/// Numbers up to this limit are seconds ago in [`parse_time`]; higher numbers are seconds since 1970.
const RELATIVE_SECONDS_MAX: u64 = 1_000_000_000;

/// Parses a point in time as Unix time: a duration before now such as `10m`, or a time such as
/// `2026-12-22T19:48:30Z`, in this machine's time zone without `Z` or an offset.
///
/// # Errors
///
/// If the text is neither.
pub(super) fn parse_time(text: &str) -> Result<u64, String> {
    let now = now().0;
    match duration(text) {
        Ok(ago) if ago.as_secs() > RELATIVE_SECONDS_MAX => return Ok(ago.as_secs()),
        Ok(ago) => return Ok(now.saturating_sub(ago.as_secs())),
        Err(_) => {}
    }
    let exact = text.parse::<jiff::Timestamp>().ok();
    let local = || {
        let local = text.parse::<jiff::civil::DateTime>().ok()?;
        local.to_zoned_datetime(jiff::tz::TimeZone::system()).ok().map(|zoned| zoned.timestamp())
    };
    let time = exact.or_else(local).and_then(|time| u64::try_from(time.as_second()).ok());
    time.ok_or_else(|| {
        format!("invalid time `{text}`: use `10m` for ten minutes ago, or `2026-12-22T19:48:30Z`")
    })
}

/// Parses `key=value`, or `key` with an empty value.
///
/// # Errors
///
/// If the key is empty, or a resource has an invalid value.
pub(super) fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("`{text}` has no key: use a label such as `disk=ssd`"));
    }
    declared_resource(key, value)?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Parses `key=value` to set a label, or `key-` to remove it.
///
/// # Errors
///
/// If the text is neither, or the label is invalid.
pub(super) fn label_change(text: &str) -> Result<(String, Option<String>), String> {
    if text.contains('=') {
        return label(text).map(|(key, value)| (key, Some(value)));
    }
    match text.strip_suffix('-') {
        Some(key) if !key.is_empty() => Ok((key.to_owned(), None)),
        Some(_) | None => Err(format!(
            "invalid label `{text}`: use `disk=ssd` to set one, or `disk-` to remove it"
        )),
    }
}

/// Returns the labels as a map. The last value of a key wins.
pub(super) fn labels(labels: Vec<(String, String)>) -> BTreeMap<String, String> {
    labels.into_iter().collect()
}

/// Splits the values of `--advertise` into the first, if it is an address with a port, and the others.
pub(super) fn split_advertised(
    mut all: Vec<String>,
) -> (Option<std::net::SocketAddr>, Vec<String>) {
    let first = all.first().and_then(|first| first.parse().ok());
    (first, all.split_off(usize::from(first.is_some())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_with_units() {
        assert_eq!(duration("90"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("15m"), Ok(Duration::from_secs(900)));
        assert_eq!(duration("1h30m"), Ok(Duration::from_secs(5400)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2d"), Ok(Duration::from_secs(172_800)));
        for wrong in ["", "m", "-5m", "soon", "1y"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn time_is_absolute_or_relative() {
        assert_eq!(parse_time("2026-12-22T19:48:30Z"), Ok(1_797_968_910));
        assert_eq!(parse_time("2026-12-22T20:48:30+01:00"), Ok(1_797_968_910));
        assert_eq!(parse_time("1797968910"), Ok(1_797_968_910));
        let now = now().0;
        let ago = parse_time("10m").unwrap();
        assert!((now - 601..=now).contains(&ago), "{ago}");
        assert!(parse_time("2026-12-22T19:48:30").is_ok() && parse_time("2026-12-22").is_ok());
        for wrong in ["", "yesterday", "2026-13-01"] {
            assert!(parse_time(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn label_change_sets_or_removes() {
        let set = |key: &str, value: Option<&str>| Ok((key.to_owned(), value.map(str::to_owned)));
        assert_eq!(label_change("disk=ssd"), set("disk", Some("ssd")));
        assert_eq!(label_change("disk="), set("disk", Some("")));
        assert_eq!(label_change("a-b=c-"), set("a-b", Some("c-")));
        assert_eq!(label_change("disk-"), set("disk", None));
        assert_eq!(label_change("muster.resource.tpu=2"), set("muster.resource.tpu", Some("2")));
        assert!(label_change("muster.resource.tpu=some").is_err());
        for wrong in ["", "-", "disk", "=ssd"] {
            assert!(label_change(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn options_after_the_command_override_and_lists_append() {
        let args = |file: &str, name: Option<&str>| ProjectArgs {
            files: vec![file.into()],
            rest: CommonProjectArgs {
                project_name: name.map(str::to_owned),
                ..CommonProjectArgs::default()
            },
        };
        let both = args("a", Some("one")).merge(args("b", Some("two")));
        assert_eq!(both.files, [PathBuf::from("a"), PathBuf::from("b")]);
        assert_eq!(both.rest.project_name.as_deref(), Some("two"));
        let first = args("a", Some("one")).merge(args("b", None));
        assert_eq!(first.rest.project_name.as_deref(), Some("one"));
    }
}
