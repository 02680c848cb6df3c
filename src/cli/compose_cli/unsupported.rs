//! Commands and options of Docker Compose without an equivalent. muster accepts those that make no difference, and
//! refuses the others with a reason and an alternative.
//!
//! These options are hidden from `--help`. `tests/parity/options.tsv` lists all options of Docker Compose, and a test
//! checks that muster either supports each of them or has it in [`OPTIONS`].

use clap::builder::ValueRange;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, CommandFactory, FromArgMatches};

use super::bool_flags;
use super::drop_in::{self, Dialect};
use crate::errors::{CliError, Kind};
use crate::ui::printer;
use crate::{Cli, Context, flags, help, renamed};

/// An option of Docker Compose without an equivalent.
#[derive(Debug)]
pub struct UnsupportedOption {
    /// The commands with this option; empty for global options.
    pub commands: &'static [&'static str],
    /// Long name without `--`. Empty if muster supports the long form.
    pub long: &'static str,
    /// Short name.
    pub short: Option<char>,
    /// Whether it has a value.
    pub has_value: bool,
    /// How muster handles it.
    pub answer: Handling,
}

/// How muster handles an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handling {
    /// Accepted silently: muster always behaves like this, as the text explains.
    Always(&'static str),
    /// Accepted with a note that it has no effect, and the reason.
    Ignored(&'static str),
    /// Refused with a reason and an alternative.
    Refused(&'static str, &'static str),
}

pub use crate::deprecated::foreign::*;
use Handling::{Always, Ignored, Refused};

const fn flag(
    commands: &'static [&'static str],
    long: &'static str,
    answer: Handling,
) -> UnsupportedOption {
    UnsupportedOption { commands, long, short: None, has_value: false, answer }
}

const fn value(
    commands: &'static [&'static str],
    long: &'static str,
    answer: Handling,
) -> UnsupportedOption {
    UnsupportedOption { commands, long, short: None, has_value: true, answer }
}

impl UnsupportedOption {
    const fn or(mut self, short: char) -> Self {
        self.short = Some(short);
        self
    }
}

const ATTESTATIONS: Handling = Ignored("attestations only apply to images in a registry");
const ORPHANS: Handling = Always("services that are no longer in the file are always removed");
const ALWAYS_LISTED: Handling = Always("stopped containers are always listed");
const NO_TRUNC: Handling = Always("names are only truncated to fit a terminal");
const QUIET: Handling = Always("`--quiet` hides all progress");

/// All options without an equivalent.
pub const OPTIONS: &[UnsupportedOption] = &[
    flag(&[""], "all-resources", Ignored("unused networks and volumes are never created")),
    flag(&[""], "compatibility", Ignored("container names always contain hyphens")),
    value(&[""], "parallel", Ignored("each host limits its own operations")),
    value(&[""], "progress", Ignored("progress depends on the terminal; hide it with `--quiet`")),
    value(
        &["attach"],
        "detach-keys",
        Ignored("Ctrl-C ends the command, and the program keeps running"),
    ),
    flag(
        &["attach"],
        "sig-proxy",
        Ignored("signals are not forwarded; use `muster kill -s SIGNAL`"),
    ),
    value(
        &["build"],
        "builder",
        Refused(
            "images are built by the host's own Docker Engine",
            "run the command on the host that should build",
        ),
    ),
    flag(
        &["build"],
        "check",
        Refused("muster only checks Dockerfiles when it builds them", "run `docker build --check`"),
    ),
    value(&["build"], "memory", Ignored("BuildKit has no such limit")).or('m'),
    flag(
        &["build"],
        "print",
        Refused("muster does not use Buildx Bake", "show the build settings with `muster config`"),
    ),
    value(&["build"], "provenance", ATTESTATIONS),
    value(&["build"], "sbom", ATTESTATIONS),
    value(
        &["build"],
        "ssh",
        Refused("SSH keys are set in the Compose file", "set `build.ssh` of the service"),
    ),
    flag(&["cp"], "all", Ignored("address containers of `muster run` as `SERVICE-run`")),
    flag(&["create", "up", "run"], "quiet-pull", QUIET),
    flag(&["create", "up", "run", "down", "kill"], "remove-orphans", ORPHANS),
    value(
        &["down"],
        "rmi",
        Ignored(
            "images are kept for `muster rollback`; remove unused ones with \
             `muster image prune --all`",
        ),
    ),
    value(
        &["export"],
        "index",
        Refused(
            "`muster export` writes Kubernetes manifests",
            "copy the files of a container with `muster cp --index NUMBER SERVICE:/ -`",
        ),
    ),
    flag(&["stats"], "all", ALWAYS_LISTED).or('a'),
    flag(&["ps", "stats"], "no-trunc", NO_TRUNC),
    flag(&["ps"], "orphans", ORPHANS),
    value(&["pull"], "policy", Ignored("`muster pull` always asks the registry for newer images")),
    value(&["run"], "pull", Ignored("`pull_policy` in the Compose file applies")),
    flag(&["run", "up"], "quiet-build", QUIET),
    flag(&["scale"], "no-deps", Always("other services do not change")),
    flag(
        &["up"],
        "renew-anon-volumes",
        Refused(
            "containers that are replaced keep the data of their anonymous volumes",
            "run `muster rm -s SERVICE` first, which removes them",
        ),
    )
    .or('V'),
    flag(&["watch"], "prune", Always("agents remove images that no revision needs")),
];

/// All commands without an equivalent, each with the reason and an alternative.
pub const COMMANDS: &[(&str, &str, &str)] = &[
    (
        "bridge",
        "muster does not support converter plugins",
        "write Kubernetes manifests with `muster export`",
    ),
    (
        "commit",
        "muster cannot create images from containers",
        "build them with `muster up --build`",
    ),
    (
        "publish",
        "muster cannot publish Compose files to a registry",
        "copy the file, or store it in version control",
    ),
];

/// Parser id of `--dry-run`. In Docker Compose, it is a global option.
const DRY_RUN_ID: &str = "dry_run";

/// Arguments of a command without an equivalent.
#[derive(Debug, clap::Args)]
pub(crate) struct IgnoredArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    _rest: Vec<String>,
}

/// Returns the error for a command without an equivalent.
pub(crate) fn refuse(name: &str) -> CliError {
    let known = COMMANDS.iter().find(|(command, ..)| *command == name);
    let (_, reason, instead) = known.copied().unwrap_or((name, "there is no such command", ""));
    CliError::new(Kind::Usage, format!("cannot run `{name}`: {reason}")).hint(instead)
}

/// Adds the options in [`OPTIONS`] to the parser.
pub fn parser() -> Command {
    let own = Cli::command();
    let names: Vec<String> =
        own.get_subcommands().map(|command| command.get_name().to_owned()).collect();
    let dry_run = Arg::new(DRY_RUN_ID).long("dry-run").global(true).hide(true);
    let mut all = with_options(own, "").arg(dry_run.action(ArgAction::SetTrue));
    for name in names {
        all = all.mut_subcommand(&name, |command| with_options(command, &name));
    }
    all
}

fn with_options(command: Command, name: &str) -> Command {
    OPTIONS.iter().filter(|one| one.commands.contains(&name)).fold(command, |command, one| {
        // A flag may have `=false`, as in Go.
        let count = if one.has_value { ValueRange::from(1) } else { ValueRange::from(0..=1) };
        let mut arg = Arg::new(id(one)).hide(true).num_args(count).action(ArgAction::Append);
        if !one.has_value {
            arg = arg.require_equals(true).default_missing_value("true");
        }
        if !one.long.is_empty() {
            arg = arg.long(one.long);
        }
        if let Some(short) = one.short {
            arg = arg.short(short);
        }
        command.arg(arg)
    })
}

/// Returns the parser id of an option, which differs from the ids of all fields.
fn id(one: &UnsupportedOption) -> &'static str {
    if one.long.is_empty() { "-" } else { one.long }
}

/// Parses the arguments of the program.
///
/// # Errors
///
/// If they are invalid, or if help was requested, which clap also returns as an error.
pub fn parse_from(
    arguments: impl IntoIterator<Item = impl Into<std::ffi::OsString> + Clone>,
) -> Result<Cli, clap::Error> {
    let (dialect, mut arguments) = drop_in::read(arguments.into_iter().map(Into::into).collect())?;
    let mut parser = parser();
    if dialect == Dialect::Compose {
        drop_in::replace(&parser, &mut arguments);
        parser = drop_in::adapt(parser);
    }
    let arguments = bool_flags::without_values(&parser, arguments);
    let program = arguments.first().cloned().unwrap_or_default();
    let matches = match parser.try_get_matches_from_mut(&arguments) {
        // The overview and the examples are only built when they are shown. `muster help` prints the full list.
        Err(error)
            if dialect != Dialect::Compose
                && error.kind() == clap::error::ErrorKind::DisplayHelp
                && arguments.iter().skip(1).ne(["help"]) =>
        {
            let root = self::parser();
            let overview = help::overview(&root);
            help::with_examples(root).override_help(overview).try_get_matches_from(arguments)?
        }
        // Without a command, Docker Compose prints its help and succeeds.
        Err(error) if dialect == Dialect::Compose && is_bare(&error) => {
            parser.try_get_matches_from_mut([program, "--help".into()])?
        }
        matches => matches.map_err(|error| renamed::with_listed_suggestions(error, &parser))?,
    };
    let mut cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut parser))?;
    cli.dialect = dialect;
    cli.foreign = find_unsupported(&matches);
    if let Some(choice) = &cli.global.ansi {
        printer::choose_colours(choice);
    }
    if wants_dry_run(&matches) {
        cli.foreign.push(&NO_DRY_RUN);
    }
    if cli.global.json && flags::lacks_json(&matches) {
        cli.foreign.push(&NO_JSON);
    }
    cli.time_limit = flags::time_limit(&matches);
    Ok(cli)
}

fn is_bare(error: &clap::Error) -> bool {
    use clap::error::ErrorKind::{DisplayHelpOnMissingArgumentOrSubcommand, MissingSubcommand};
    matches!(error.kind(), MissingSubcommand | DisplayHelpOnMissingArgumentOrSubcommand)
}

static NO_DRY_RUN: UnsupportedOption =
    flag(&[], "dry-run", Refused("this command has no dry run", "see what it does with `--help`"));

static NO_JSON: UnsupportedOption = flag(&[], "json", Ignored("this command has no JSON output"));

/// Returns the options in [`OPTIONS`] that were given.
fn find_unsupported(matches: &ArgMatches) -> Vec<&'static UnsupportedOption> {
    let (name, below) = matches.subcommand().unzip();
    let find_in = |matches: &ArgMatches, name: &'static str, one: &UnsupportedOption| {
        let given = || {
            let is_given = matches.value_source(id(one)) == Some(ValueSource::CommandLine);
            let mut values = matches.get_many::<String>(id(one)).into_iter().flatten();
            is_given && (one.has_value || values.any(|value| value != "false"))
        };
        one.commands.contains(&name) && given()
    };
    let command = OPTIONS.iter().flat_map(|one| one.commands).find(|one| Some(**one) == name);
    let is_given = |one: &&UnsupportedOption| {
        find_in(matches, "", one)
            || command.zip(below).is_some_and(|(command, below)| find_in(below, command, one))
    };
    OPTIONS.iter().filter(is_given).collect()
}

/// Returns true for `--dry-run` with a command that does not support it.
fn wants_dry_run(matches: &ArgMatches) -> bool {
    let (mut command, mut matches) = (Cli::command(), matches);
    while let Some((name, below)) = matches.subcommand() {
        let Some(next) = command.find_subcommand(name).cloned() else { break };
        (command, matches) = (next, below);
    }
    let has_own = command.get_arguments().any(|arg| arg.get_id() == DRY_RUN_ID);
    !has_own && matches.try_get_one::<bool>(DRY_RUN_ID).ok().flatten() == Some(&true)
}

/// Checks the given options, and prints a note for those without effect.
///
/// # Errors
///
/// If an option is refused.
pub(crate) fn check_options(
    given: &[&UnsupportedOption],
    context: &Context,
) -> Result<(), CliError> {
    for one in given {
        let name = match (one.long, one.short) {
            ("", Some(short)) => format!("-{short}"),
            (long, _) => format!("--{long}"),
        };
        match one.answer {
            Always(_) => {}
            Ignored(reason) => context.printer.say(&format!("ignoring `{name}`: {reason}")),
            Refused(reason, instead) => {
                let message = format!("cannot use `{name}`: {reason}");
                return Err(CliError::new(Kind::Usage, message).hint(instead));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(line: &str) -> Vec<&'static str> {
        let args = ["muster"].into_iter().chain(line.split(' '));
        let cli = parse_from(args).map_err(|error| error.to_string()).unwrap();
        cli.foreign.iter().map(|one| id(one)).collect()
    }

    #[test]
    fn parser_definition_is_valid() {
        parser().debug_assert();
    }

    #[test]
    fn unsupported_options_are_detected() {
        for (message, expected) in [
            ("up -d", &[][..]),
            ("up --remove-orphans -t 5 -V", &["remove-orphans", "renew-anon-volumes"]),
            ("--ansi never --parallel 4 stats --all", &["parallel", "all"]),
            ("run --pull always web sh --pull", &["pull"]),
            ("up --dry-run", &[]),
            ("--dry-run up", &[]),
            ("--dry-run pull", &["dry-run"]),
            ("pull --dry-run", &["dry-run"]),
            ("host forget beta --dry-run", &[]),
            ("--json exec web ls", &["json"]),
            ("--json nodes", &[]),
        ] {
            assert_eq!(given(message), expected, "{message}");
        }
        assert!(parse_from(["muster", "--dry-run", "up"]).is_ok_and(|cli| cli.is_dry_up()));
    }
}
