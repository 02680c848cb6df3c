//! Every command with its arguments and options, read from the parser itself.

use clap::{Arg, ArgAction, Command, CommandFactory};
use muster::cli::Cli;

use crate::facts::{Facts, RELEASES, missing, none_missing};

#[test]
fn every_command_and_option_is_there() {
    let mut root = Cli::command();
    root.build();
    let mut facts = Facts::new();
    describe(&root, "muster", &mut facts);
    none_missing(&missing(&RELEASES, "options.tsv", &facts));
}

fn describe(command: &Command, path: &str, facts: &mut Facts) {
    facts.insert(path.to_owned());
    for argument in command.get_arguments() {
        for name in names(argument) {
            let abilities = abilities(argument).into_iter();
            facts.extend(abilities.map(|ability| format!("{path}\t{name}\t{ability}")));
        }
    }
    // `help` repeats all commands.
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        for name in std::iter::once(below.get_name()).chain(below.get_all_aliases()) {
            describe(below, &format!("{path} {name}"), facts);
        }
    }
}

/// Returns all names of an option, or `argument 1` for a positional argument.
fn names(argument: &Arg) -> Vec<String> {
    if argument.is_positional() {
        return vec![format!("argument {}", argument.get_index().expect("the command is built"))];
    }
    let long =
        argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let short = argument.get_short().into_iter();
    let short = short.chain(argument.get_all_short_aliases().unwrap_or_default());
    let long = long.map(|name| format!("--{name}"));
    long.chain(short.map(|name| format!("-{name}"))).collect()
}

/// Returns what users may type. Each is a permission, so a version that allows more keeps all of them.
fn abilities(argument: &Arg) -> Vec<String> {
    let count = argument.get_num_args().expect("the command is built");
    let mut all = Vec::new();
    let mut may = |is: bool, words: &str| all.extend(is.then(|| words.to_owned()));
    may(count.min_values() == 0, "without a value");
    may(count.max_values() > 0, "with a value");
    may(count.max_values() > 0 && !argument.is_require_equals_set(), "with a value after a space");
    may(count.max_values() > 1, "with several values");
    may(!argument.is_required_set(), "left out");
    let adds_up = matches!(argument.get_action(), ArgAction::Append | ArgAction::Count);
    may(adds_up, "several times");
    may(argument.is_allow_hyphen_values_set(), "with a value that begins with `-`");
    if count.max_values() > 0 {
        let known = argument.get_possible_values().into_iter();
        all.extend(known.map(|value| format!("value {}", value.get_name())));
        let defaults = argument.get_default_values().iter();
        all.extend(defaults.map(|value| format!("default {}", value.to_string_lossy())));
    }
    all.extend(argument.get_env().map(|name| format!("variable {}", name.to_string_lossy())));
    all
}
