//! The command line of Docker Compose, for a link to `muster` with the name `docker-compose`, and for the plugin
//! `docker-muster` of the Docker CLI. Changes the parser where the two command lines differ; the commands check
//! [`Dialect`] for the rest.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command};

use super::bool_flags;
use crate::Context;
use crate::errors::{CliResult, Outcome};

/// Which command-line conventions to follow where the two differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Dialect {
    /// muster's own.
    #[default]
    Muster,
    /// Docker Compose's.
    Compose,
}

/// The version of Docker Compose whose command line muster supports. Installers read it from `--version`.
pub(crate) const VERSION: &str = "5.5.1";
/// The text for `--version`, which also has muster's own version.
const LONG_VERSION: &str =
    concat!("v5.5.1 (command line of muster ", env!("CARGO_PKG_VERSION"), ")");
/// What Docker Compose prints before its version.
pub(crate) const VERSION_TITLE: &str = "Docker Compose version";

/// Global options of the Docker CLI, and whether they have a value. It passes them on before the name of the plugin.
const DOCKER_OPTIONS: [(&[&str], bool); 6] = [
    (&["-D", "--debug", "--tls", "--tlsverify"], false),
    (&["--config", "-l", "--log-level", "--tlscacert", "--tlscert", "--tlskey"], true),
    (ENGINE_OPTIONS, true),
    (&["-v", "--version"], false),
    (&["-h", "--help"], false),
    (&["--cli-plugin-extra-dir"], true),
];
/// The options that select another Docker Engine.
const ENGINE_OPTIONS: &[&str] = &["-c", "--context", "-H", "--host"];

/// Commands with a different meaning in muster, and the hidden commands that replace them.
const REPLACED_COMMANDS: [(&str, &str); 2] = [("export", "compose-export"), ("top", "compose-top")];

/// Returns the dialect that the name of the program selects, and the arguments without those of the Docker CLI.
///
/// # Errors
///
/// If the Docker CLI was told to use another Docker Engine.
pub(crate) fn read(arguments: Vec<OsString>) -> Result<(Dialect, Vec<OsString>), clap::Error> {
    let program = arguments.first().map(Path::new).and_then(Path::file_name);
    let name = program.and_then(OsStr::to_str).unwrap_or_default();
    let name = name.strip_suffix(std::env::consts::EXE_SUFFIX).unwrap_or(name);
    let Some(plugin) = name.strip_prefix("docker-") else {
        return Ok((Dialect::Muster, arguments));
    };
    let mut at = 1;
    let mut remote_option = None;
    while let Some(option) = arguments.get(at).and_then(|one| one.to_str()) {
        let (key, value) = option.split_once('=').unzip();
        let key = key.unwrap_or(option);
        let Some((_, has_value)) = DOCKER_OPTIONS.iter().find(|(names, _)| names.contains(&key))
        else {
            break;
        };
        if ENGINE_OPTIONS.contains(&key) {
            remote_option = Some(key.to_owned());
        }
        at += if *has_value && value.is_none() { 2 } else { 1 };
    }
    if arguments.get(at).is_none_or(|one| one != plugin) {
        // The Docker CLI did not start the program.
        return Ok((Dialect::Compose, arguments));
    }
    if let Some(option) = remote_option {
        let message = format!(
            "`docker {option}` does not select a muster cluster: use `docker {plugin} --context \
             NAME`, see `muster context --help`"
        );
        return Err(Command::new("docker").error(ErrorKind::ArgumentConflict, message));
    }
    let rest = arguments[at + 1..].iter().cloned();
    Ok((Dialect::Compose, arguments[..1].iter().cloned().chain(rest).collect()))
}

/// Changes the options that Docker Compose uses differently.
pub(crate) fn adapt(parser: Command) -> Command {
    let version = Arg::new("version").short('v').long("version").action(ArgAction::Version);
    let parser = parser
        .display_name(VERSION_TITLE)
        .version(LONG_VERSION)
        .disable_version_flag(true)
        .mut_arg("verbose", |arg| arg.short(None::<char>))
        .arg(version.help("Print version"));
    let parser = ["up", "down"].into_iter().fold(parser, |parser, name| {
        parser.mut_subcommand(name, |command| {
            let command = command
                .mut_arg("timeout", |arg| arg.visible_alias(None::<&str>).long("wait-timeout"));
            command.mut_arg("grace", |arg| arg.long("timeout"))
        })
    });
    parser.mut_subcommand("run", |command| {
        command.mut_arg("project_name", |arg| arg.short(None::<char>)).mut_args(|arg| {
            match arg.get_id().as_str() {
                "publish" => arg.short('p'),
                "volume" => arg.short('v'),
                _ => arg,
            }
        })
    })
}

/// Replaces the command if it has a different meaning in muster.
pub(crate) fn replace(parser: &Command, arguments: &mut [OsString]) {
    let Some(at) = command_index(parser, arguments) else { return };
    if let Some((_, own)) = REPLACED_COMMANDS.iter().find(|(theirs, _)| arguments[at] == *theirs) {
        arguments[at] = (*own).into();
    }
}

/// Returns the position of the command: the first argument that is neither an option nor its value.
fn command_index(parser: &Command, arguments: &[OsString]) -> Option<usize> {
    let mut at = 1;
    loop {
        let text = arguments.get(at)?.to_str()?;
        if !text.starts_with('-') {
            return Some(at);
        }
        let is_followed =
            bool_flags::find_option(parser, text).is_some_and(bool_flags::has_separate_value);
        at += if is_followed { 2 } else { 1 };
    }
}

/// The metadata that the Docker CLI requests when it looks for plugins.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
struct Metadata {
    schema_version: &'static str,
    vendor: &'static str,
    version: &'static str,
    short_description: &'static str,
}

/// Describes the plugin to the Docker CLI.
pub(crate) fn describe(context: &Context) -> CliResult {
    context.printer.json(&Metadata {
        schema_version: "0.1.0",
        vendor: "muster",
        version: env!("CARGO_PKG_VERSION"),
        short_description: "Docker Compose on several machines",
    })?;
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<OsString> {
        text.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn binary_name_selects_the_dialect() {
        for (called, dialect, expected) in [
            ("muster up", Dialect::Muster, "muster up"),
            ("/usr/bin/muster muster", Dialect::Muster, "/usr/bin/muster muster"),
            ("docker-compose up", Dialect::Compose, "docker-compose up"),
            ("/x/docker-compose compose up", Dialect::Compose, "/x/docker-compose up"),
            ("docker-muster muster up", Dialect::Compose, "docker-muster up"),
            ("docker-muster --debug -l info muster ps", Dialect::Compose, "docker-muster ps"),
            ("docker-muster -p muster up", Dialect::Compose, "docker-muster -p muster up"),
            ("docker-compose --context a ps", Dialect::Compose, "docker-compose --context a ps"),
        ] {
            let found = read(words(called)).map_err(|error| error.to_string());
            assert_eq!(found, Ok((dialect, words(expected))), "{called}");
        }
        for remote_option in ["--context=far", "-H tcp://far"] {
            assert!(read(words(&format!("docker-muster {remote_option} muster ps"))).is_err());
        }
    }

    #[test]
    fn commands_with_different_semantics_are_replaced() {
        let parser = crate::compose_cli::unsupported::parser();
        for (input, expected) in [
            ("docker-compose top", "docker-compose compose-top"),
            ("docker-compose -f top top web", "docker-compose -f top compose-top web"),
            ("docker-compose --ansi never export", "docker-compose --ansi never compose-export"),
            (
                "docker-compose -ftop --compatibility top",
                "docker-compose -ftop --compatibility compose-top",
            ),
            ("docker-compose up top", "docker-compose up top"),
            ("docker-compose", "docker-compose"),
        ] {
            let mut arguments = words(input);
            replace(&parser, &mut arguments);
            assert_eq!(arguments, words(expected), "{input}");
        }
    }
}
