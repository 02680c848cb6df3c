//! `--yes`, `--dry-run`, `--json` and `--timeout`. Adds `--yes` and `--timeout` to the commands that need them and
//! have none of their own. `--dry-run` is never added, because a command that ignored it would do damage.

pub(crate) mod dry_run;
mod table;

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};

use self::table::{COMMANDS, Flag};
use crate::{args, renamed};

/// Parser id of a `--timeout` that limits the whole command.
const TIME_LIMIT_ID: &str = "time_limit";

/// Adds the missing options to a top-level command and its subcommands.
pub(crate) fn add_missing(command: Command) -> Command {
    add_below("", command)
}

fn add_below(parent: &str, command: Command) -> Command {
    let path = format!("{parent}{}", command.get_name());
    let mut command = command.mut_subcommands(|below| add_below(&format!("{path} "), below));
    let flags = flags_of(&path).unwrap_or_default();
    if flags.contains(&Flag::Yes) && !has_option(&command, "yes") {
        // Not listed, because the command never asks. Scripts can pass it without knowing that.
        let yes = Arg::new("yes").short('y').long("yes").action(ArgAction::SetTrue);
        command = command.arg(yes.hide(true));
    }
    if flags.contains(&Flag::Timeout) && !has_option(&command, "timeout") {
        command = match has_option(&command, "wait-timeout") {
            true => command.mut_args(|arg| match arg.get_long() {
                Some("wait-timeout") => arg.visible_alias("timeout"),
                _ => arg,
            }),
            false => {
                let limit = Arg::new(TIME_LIMIT_ID).long("timeout").value_name("TIME");
                let limit = limit.value_parser(args::duration).help_heading(None::<&str>);
                command.arg(limit.help("Maximum time to wait"))
            }
        };
    }
    command
}

fn flags_of(path: &str) -> Option<&'static [Flag]> {
    let path = renamed::current_path(path);
    COMMANDS.iter().find(|(known, _)| *known == path).map(|(_, flags)| *flags)
}

fn has_option(command: &Command, long: &str) -> bool {
    crate::compose_cli::bool_flags::find_option(command, &format!("--{long}")).is_some()
}

/// Returns the path of the parsed command, such as `volume mv`, and its own arguments.
fn innermost(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut names = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        names.push(name);
        matches = below;
    }
    (names.join(" "), matches)
}

/// Returns the value of a `--timeout` that [`add_missing`] has added.
pub(crate) fn time_limit(matches: &ArgMatches) -> Option<Duration> {
    innermost(matches).1.try_get_one(TIME_LIMIT_ID).ok().flatten().copied()
}

/// Returns true if the parsed command has no result to print as JSON.
pub(crate) fn lacks_json(matches: &ArgMatches) -> bool {
    flags_of(&innermost(matches).0).is_some_and(|flags| !flags.contains(&Flag::Json))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    /// Returns the commands that can be run, with their paths. Leaves out those that the help does not list.
    fn listed<'c>(parent: &str, command: &'c Command) -> Vec<(String, &'c Command)> {
        let mut all = Vec::new();
        for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
            let path = format!("{parent}{}", below.get_name());
            all.extend(listed(&format!("{path} "), below));
            all.extend((!below.is_subcommand_required_set()).then_some((path, below)));
        }
        all
    }

    #[test]
    fn every_command_has_a_row() {
        let root = Cli::command();
        let mut paths: Vec<String> = listed("", &root).into_iter().map(|(path, _)| path).collect();
        paths.extend(["images", "volumes"].map(str::to_owned));
        paths.sort();
        assert_eq!(paths, Vec::from_iter(COMMANDS.iter().map(|(path, _)| *path)));
    }

    #[test]
    fn options_match_the_table() {
        let root = Cli::command();
        let mut wrong = Vec::new();
        for (path, command) in listed("", &root) {
            let flags = flags_of(&path).unwrap_or_default();
            let options =
                [(Flag::Yes, "yes"), (Flag::DryRun, "dry-run"), (Flag::Timeout, "timeout")];
            for (flag, long) in options {
                // `config` accepts `--dry-run` because Docker Compose does.
                let is_needed = flags.contains(&flag) || (&*path, flag) == ("config", Flag::DryRun);
                if is_needed != has_option(command, long) {
                    wrong.push(format!("{path} --{long}"));
                }
            }
        }
        assert!(wrong.is_empty(), "the table and the parser differ for {wrong:#?}");
    }

    #[test]
    fn commands_that_remove_or_replace_have_a_dry_run() {
        let verbs =
            ["rm", "prune", "forget", "revoke", "logout", "rotate", "restore", "mv", "down"];
        for (path, flags) in COMMANDS {
            let has_dry_run = flags.contains(&Flag::DryRun);
            assert!(has_dry_run || !path.split(' ').any(|word| verbs.contains(&word)), "{path}");
            assert!(!has_dry_run || flags.contains(&Flag::Yes), "{path}");
        }
    }

    #[test]
    fn timeout_limits_only_commands_without_their_own() {
        for (line, expected) in [
            ("pull --timeout 90s", Some(90)),
            ("cluster join - --timeout 1m", Some(60)),
            ("join - --timeout 1m", Some(60)),
            ("pull", None),
            ("up --timeout 5", None),
            ("start --timeout 5", None),
            ("run web --timeout 5", None),
        ] {
            let matches = Cli::command().get_matches_from(format!("muster {line}").split(' '));
            assert_eq!(time_limit(&matches), expected.map(Duration::from_secs), "{line}");
        }
    }
}
