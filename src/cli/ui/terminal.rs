//! The user's terminal: passes keys through to a remote program, or prompts for a line. Always restores the mode.

use std::io::{self, BufRead, IsTerminal, Read};

use super::console::{self, Mode};
use super::printer::Printer;
use crate::errors::CliError;
use muster_model::TerminalSize;

/// Maximum length of an answer in bytes.
const LINE_MAX: u64 = 4096;

/// Passes all keys through unchanged, until the result is dropped.
///
/// # Errors
///
/// If the terminal does not support it.
pub(crate) fn raw_mode() -> Result<Mode, CliError> {
    Mode::raw().map_err(mode_error)
}

fn mode_error(error: io::Error) -> CliError {
    CliError::cluster(format!("cannot use the terminal: {error}"))
}

/// Returns true if both standard input and output are terminals.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// Returns true if the user can be prompted.
pub(crate) fn can_prompt() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Prompts for a line. Does not echo a secret.
///
/// # Errors
///
/// When the terminal is closed or cannot turn off the echo.
pub(crate) async fn prompt(
    printer: &Printer,
    question: &str,
    is_secret: bool,
) -> Result<String, CliError> {
    // Also restored on Ctrl-C.
    let hidden = is_secret.then(Mode::no_echo).transpose().map_err(mode_error)?;
    printer.ask(question);
    let read = || {
        let mut line = String::new();
        io::stdin().lock().take(LINE_MAX).read_line(&mut line).map(|_| line)
    };
    let line = tokio::task::spawn_blocking(read).await;
    if hidden.is_some() {
        // The line break was not echoed either.
        printer.ask("\n");
    }
    let line = line.map_err(io::Error::other).and_then(|line| line);
    let line =
        line.map_err(|error| CliError::cluster(format!("cannot read the terminal: {error}")))?;
    if !line.ends_with('\n') {
        return Err(CliError::user("no answer was given"));
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Asks for confirmation.
///
/// # Errors
///
/// When the user declines, or there is no terminal.
pub(crate) async fn confirm(yes: bool, printer: &Printer) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    if !can_prompt() {
        return Err(CliError::user("cannot ask for confirmation without a terminal")
            .hint("use `--yes` to skip the confirmation"));
    }
    let answer = prompt(printer, "continue? [y/N] ", false).await?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::user("nothing was changed")),
    }
}

/// Returns the size of the terminal, if it is known.
pub(crate) fn size() -> Option<TerminalSize> {
    console::size_of(io::stdout()).filter(|size| size.columns > 0 && size.rows > 0)
}

/// Reads a secret from piped standard input. `what` names it in errors.
///
/// # Errors
///
/// If there is none.
pub(crate) fn secret_from_stdin(what: &str) -> Result<String, CliError> {
    /// Maximum length in bytes. Tokens of cloud providers have several KB.
    const SECRET_MAX: u64 = 32 * 1024;
    let mut text = String::new();
    let read = io::stdin().lock().take(SECRET_MAX).read_to_string(&mut text);
    read.map_err(|error| CliError::user(format!("cannot read standard input: {error}")))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(CliError::user(format!("there is no {what} on standard input"))),
        secret => Ok(secret.to_owned()),
    }
}
