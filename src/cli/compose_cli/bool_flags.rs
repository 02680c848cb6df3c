//! Values of switches, such as `--quiet=false`, which Docker Compose accepts for all of its switches.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};

/// Removes the values of switches, and switches with the value `false`. Values that are neither true nor false are left
/// to the parser.
pub(crate) fn without_values(parser: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let mut commands = vec![parser];
    let mut plain = Vec::with_capacity(arguments.len());
    let mut rest = arguments.into_iter();
    plain.extend(rest.next());
    while let Some(argument) = rest.next() {
        let text = argument.to_str().unwrap_or_default();
        let command = commands[commands.len() - 1];
        let is_option = text.len() > 1 && text.starts_with('-');
        if text == "--"
            || !is_option && command.find_subcommand(text).is_none() && has_trailing_args(command)
        {
            // The rest is for another program.
            plain.push(argument);
            break;
        }
        if !is_option {
            commands.extend(command.find_subcommand(text));
            plain.push(argument);
            continue;
        }
        let (name, value) = text.split_once('=').map_or((text, None), |(n, v)| (n, Some(v)));
        let found = commands.iter().rev().find_map(|command| find_option(command, name));
        let is_switch = found.is_some_and(|arg| matches!(arg.get_action(), ArgAction::SetTrue));
        match value.filter(|_| is_switch).map(parse_bool) {
            Some(Some(true)) => plain.push(name.into()),
            Some(Some(false)) => {}
            Some(None) | None => {
                let is_followed = value.is_none() && found.is_some_and(has_separate_value);
                plain.push(argument);
                if is_followed {
                    plain.extend(rest.next());
                }
            }
        }
    }
    plain.extend(rest);
    plain
}

/// Returns true if everything after the first positional argument is passed to another program.
fn has_trailing_args(command: &Command) -> bool {
    command.get_arguments().any(Arg::is_trailing_var_arg_set)
}

/// Returns the option with a name such as `--quiet` or `-q`.
pub(crate) fn find_option<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    let mut all = command.get_arguments();
    match name.strip_prefix("--") {
        Some(long) => all.find(|arg| {
            let aliases = arg.get_all_aliases().unwrap_or_default();
            arg.get_long() == Some(long) || aliases.contains(&long)
        }),
        None => {
            let mut letters = name.strip_prefix('-')?.chars();
            let letter = letters.next().filter(|_| letters.next().is_none())?;
            all.find(|arg| arg.get_short() == Some(letter))
        }
    }
}

/// Returns true if the value of an option is the next argument.
pub(crate) fn has_separate_value(option: &Arg) -> bool {
    option.get_action().takes_values() && !option.is_require_equals_set()
}

/// Parses a value as Go does.
fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose_cli::unsupported;

    #[test]
    fn values_are_stripped_only_from_known_flags() {
        let parser = unsupported::parser();
        for (input, expected) in [
            ("muster up -d --watch=false --wait=true", "muster up -d --wait"),
            ("muster --quiet=1 ps --all=F -q=0", "muster --quiet ps"),
            ("muster up --wait=maybe", "muster up --wait=maybe"),
            ("muster -f up up --no-build=false", "muster -f up up"),
            ("muster up --scale web=1 --pull=always", "muster up --scale web=1 --pull=always"),
            ("muster run --rm=false web app --rm=false", "muster run web app --rm=false"),
            ("muster exec -T=true web -- --rm=false", "muster exec -T web -- --rm=false"),
            ("muster secret ls --json=false", "muster secret ls"),
            ("muster", "muster"),
        ] {
            let args = input.split(' ').map(OsString::from).collect();
            let expected: Vec<OsString> = expected.split(' ').map(OsString::from).collect();
            assert_eq!(without_values(&parser, args), expected, "{input}");
        }
    }
}
