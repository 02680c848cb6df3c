//! What `--help` shows besides the definitions of the commands: a one-screen overview, and examples.

use std::fmt::Write;

use clap::Command;
use clap::builder::StyledStr;

/// Blocks that start with a command in brackets, such as `[volume mv]`, and end with an empty line.
const EXAMPLES: &str = include_str!("help/examples.txt");

/// The commands that the overview lists with their summaries.
const COMMON_COMMANDS: &str = "up ps logs exec rollback down dashboard doctor";

/// All other commands.
const COMMAND_GROUPS: [(&str, &str); 8] = [
    ("Apps", "ls plan check config configs secret watch adopt create apply git"),
    ("Services", "start stop restart scale autoscale pause unpause kill rm wait"),
    ("Updates", "history diff rollout build pull push image"),
    ("Containers", "run job attach cp forward port"),
    ("Data", "volume backup restore"),
    ("Monitoring", "top stats events alert"),
    ("Cluster", "host cluster ingress network access context agent"),
    ("Other", "export migrate version completion"),
];

/// Returns the examples of a command such as `volume mv`: a comment and a command line for each.
pub fn examples(path: &str) -> Option<&'static str> {
    let header = format!("[{path}]\n");
    EXAMPLES.split("\n\n").find_map(|block| block.strip_prefix(&header)).map(str::trim_end)
}

/// Adds examples to the help of all commands.
pub(crate) fn with_examples(root: Command) -> Command {
    root.mut_subcommands(|command| add_examples(command, ""))
}

fn add_examples(command: Command, parent: &str) -> Command {
    let path = format!("{parent}{}", command.get_name());
    let command = command.mut_subcommands(|below| add_examples(below, &format!("{path} ")));
    let Some(examples) = examples(&path) else { return command };
    let header = command.get_styles().get_header();
    let mut text = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    _ = write!(text, "{header}Examples:{header:#}");
    examples.lines().for_each(|line| _ = write!(text, "\n  {line}"));
    command.after_help(text)
}

/// Returns the help of `muster` itself, which fits a terminal of 80 by 24 characters.
pub fn overview(root: &Command) -> StyledStr {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let about =
        |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = StyledStr::new();
    _ = writeln!(text, "{}", about(root));
    _ = writeln!(text, "{header}Usage:{header:#} muster [OPTIONS] <COMMAND>\n");
    for command in COMMON_COMMANDS.split(' ').filter_map(|name| root.find_subcommand(name)) {
        _ = writeln!(text, "  {literal}{:<12}{literal:#}{}", command.get_name(), about(command));
    }
    _ = writeln!(text);
    for (title, names) in COMMAND_GROUPS {
        _ = writeln!(text, "{header}{title}:{header:#}{:gap$}{names}", "", gap = 13 - title.len());
    }
    _ = write!(
        text,
        "\n`muster COMMAND --help` has options and examples; `muster help` describes all."
    );
    text
}
