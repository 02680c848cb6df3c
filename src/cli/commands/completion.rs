//! `muster completion`, and the answers to the scripts that it prints.
//!
//! To complete a word, a script runs the program with the name of the shell in [`COMPLETE_ENV_VAR`], and the typed
//! words as arguments.

mod names;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Arg, Command, CommandFactory};
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use clap_complete::env::Shells;

use self::names::{NameKind, NameSource};
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::printer::{Level, Printer};
use crate::{Cli, Context};

/// Environment variable that requests completions.
const COMPLETE_ENV_VAR: &str = "MUSTER_COMPLETE";
const PROGRAM: &str = "muster";

/// Generate shell completions or man pages
///
/// Completes commands, options and names, such as services and hosts. To enable them, add `source <(muster completion
/// bash)` to `~/.bashrc`, `source <(muster completion zsh)` to `~/.zshrc`, or `muster completion fish | source` to
/// `~/.config/fish/config.fish`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompletionArgs {
    /// The shell, or `man` for man pages
    shell: Target,
    /// Folder for the man pages, such as `/usr/local/share/man/man1`
    #[arg(value_name = "FOLDER", required_if_eq("shell", "man"))]
    folder: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Target {
    Bash,
    Elvish,
    Fish,
    Powershell,
    Zsh,
    Man,
}

pub(crate) fn run(args: CompletionArgs, context: &Context) -> CliResult {
    let shell = match (args.shell, args.folder) {
        (Target::Bash, None) => "bash",
        (Target::Elvish, None) => "elvish",
        (Target::Fish, None) => "fish",
        (Target::Powershell, None) => "powershell",
        (Target::Zsh, None) => "zsh",
        (Target::Man, folder) => {
            let folder = folder.unwrap_or_default();
            write_manual(&folder).map_err(|error| {
                CliError::user(format!("cannot write man pages to `{}`: {error}", folder.display()))
            })?;
            return Ok(Outcome::Done);
        }
        (_, Some(_)) => {
            let message = "only man pages are written to a folder";
            return Err(CliError::new(Kind::Usage, message).hint("redirect the script to a file"));
        }
    };
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let completer = shells.completer(shell).expect("clap_complete knows these shells");
    completer.write_registration(COMPLETE_ENV_VAR, PROGRAM, PROGRAM, PROGRAM, &mut script)?;
    context.printer.raw(String::from_utf8_lossy(&script).trim_start())?;
    Ok(Outcome::Done)
}

fn write_manual(folder: &Path) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    clap_mangen::generate_to(crate::help::with_examples(Cli::command()), folder)
}

/// Answers a completion script. Returns false if no completions were requested.
///
/// Never prints errors, which would appear in the middle of the user's command line.
pub fn complete(arguments: impl IntoIterator<Item = OsString>) -> bool {
    let Some(shell) = std::env::var(COMPLETE_ENV_VAR).ok().filter(|shell| !shell.is_empty()) else {
        return false;
    };
    let args: Vec<OsString> = arguments.into_iter().skip_while(|one| one != "--").skip(1).collect();
    if let Some(text) = completions_for(&shell, args) {
        // Fails only if the shell has stopped waiting.
        let _ = Printer::new(Level::Quiet).raw(&text);
    }
    true
}

fn completions_for(shell: &str, args: Vec<OsString>) -> Option<String> {
    let variable = |name| std::env::var(name).ok();
    // fish and PowerShell pass the words up to the cursor.
    let position = variable("_CLAP_COMPLETE_INDEX").and_then(|index| index.parse::<usize>().ok());
    let position = position.unwrap_or(args.len().saturating_sub(1));
    let has_dash = args.get(position).is_some_and(|word| word.to_string_lossy().starts_with('-'));
    let known = Arc::new(NameSource::from_args(&args));
    let mut command = with_names(Cli::command(), "", &known);
    let shells = Shells::builtins();
    let mut text = Vec::new();
    let folder = std::env::current_dir().ok();
    shells
        .completer(shell)?
        .write_complete(&mut command, args, folder.as_deref(), &mut text)
        .ok()?;
    let text = String::from_utf8(text).ok()?;
    let separator = variable("_CLAP_IFS").unwrap_or_else(|| "\n".to_owned());
    Some(if has_dash { text } else { without_options(&text, &separator) })
}

/// Removes options if there are other completions. They are shown after the user has typed `-`.
fn without_options(text: &str, separator: &str) -> String {
    let is_option = |line: &&str| line.starts_with('-');
    if text.split(separator).all(|line| line.is_empty() || is_option(&line)) {
        return text.to_owned();
    }
    let others: Vec<&str> = text.split(separator).filter(|line| !is_option(line)).collect();
    others.join(separator)
}

/// Adds existing names as completions for the arguments of a command and its subcommands.
fn with_names(command: Command, path: &str, known: &Arc<NameSource>) -> Command {
    let command = command.mut_args(|argument| match name_kind(path, &argument) {
        Some(kind) => {
            let (known, end) = (Arc::clone(known), suffix(&argument));
            argument.add(ArgValueCandidates::new(move || {
                let names = known.names(kind).into_iter();
                names.map(|name| CompletionCandidate::new(name + end)).collect()
            }))
        }
        None => argument,
    });
    command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        with_names(below, path.trim_start(), known)
    })
}

/// Returns the text that follows a name, such as `=` in `scale web=3`.
fn suffix(argument: &Arg) -> &'static str {
    match value_name(argument).as_str() {
        "SERVICE=N" => "=",
        _ => "",
    }
}

fn value_name(argument: &Arg) -> String {
    let name = argument.get_value_names().and_then(<[_]>::first).map(ToString::to_string);
    name.unwrap_or_else(|| argument.get_id().as_str().to_ascii_uppercase())
}

/// Returns the kind of name that an argument expects, unless it is a new name.
fn name_kind(command: &str, argument: &Arg) -> Option<NameKind> {
    let option = argument.get_long().unwrap_or_default();
    match (value_name(argument).as_str(), option, command) {
        ("SERVICE" | "SERVICE=N", ..) => Some(NameKind::Service),
        ("HOST", ..) => Some(NameKind::Host),
        ("APP", ..) | (_, "project-name" | "app", _) => Some(NameKind::App),
        ("JOB", ..) => Some(NameKind::Job),
        ("IMAGE", ..) => Some(NameKind::Image),
        ("NETWORK", ..) => Some(NameKind::Network),
        ("VOLUME", ..) => Some(NameKind::Volume),
        ("PERSON", ..) => Some(NameKind::Person),
        (_, "context", _) => Some(NameKind::Context),
        (_, "profile", _) => Some(NameKind::Profile),
        ("NAME", "", "context use" | "context show" | "context move" | "context rm") => {
            Some(NameKind::Context)
        }
        ("NAME", "", "secret rm" | "secret rotate") => Some(NameKind::Secret),
        ("NAME", "", "configs show" | "configs rm" | "configs rotate") => Some(NameKind::Config),
        (..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_offered_only_as_a_fallback() {
        for (all, expected) in
            [("web\ndb\n--help\n-h", "web\ndb"), ("--help\n-h", "--help\n-h"), ("", "")]
        {
            assert_eq!(without_options(all, "\n"), expected);
        }
    }

    #[test]
    fn name_arguments_have_completions() {
        let mut all = Vec::new();
        let mut collect = |command: &Command, path: &str| {
            for argument in command.get_arguments() {
                if let Some(kind) = name_kind(path, argument) {
                    all.push(format!("{path} {}: {kind:?}", argument.get_id()));
                }
            }
        };
        let root = Cli::command();
        for one in root.get_subcommands() {
            collect(one, one.get_name());
            for below in one.get_subcommands() {
                collect(below, &format!("{} {}", one.get_name(), below.get_name()));
            }
        }
        for expected in [
            "logs services: Service",
            "scale targets: Service",
            "host drain host: Host",
            "history app: App",
            "job run job: Job",
            "image rm images: Image",
            "context use name: Context",
            "secret rm names: Secret",
            "configs show name: Config",
            "access rm operator: Person",
            "volume mv volume: Volume",
            "volume mv host: Host",
            "network inspect network: Network",
        ] {
            assert!(all.iter().any(|one| one == expected), "`{expected}` is not in {all:#?}");
        }
        assert!(!all.iter().any(|one| one.starts_with("secret create")), "a new name");
    }
}
