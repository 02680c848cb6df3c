//! Shared functions of `muster alert` and `muster cluster log-sink`.

use super::terminal;
use crate::Context;
use crate::errors::CliError;
use muster_api::DeliveryFailure;

/// Returns a URL from the command line. For `-`, reads it from standard input, which keeps passwords out of the shell's
/// history.
///
/// # Errors
///
/// If standard input cannot be read.
pub(crate) async fn url(argument: String, context: &Context) -> Result<String, CliError> {
    match argument.as_str() {
        "-" if terminal::can_prompt() => terminal::prompt(&context.printer, "URL: ", true).await,
        "-" => terminal::secret_from_stdin("URL"),
        _ => Ok(argument),
    }
}

/// Warns about hosts that cannot send to a channel or sink.
pub(crate) fn warn(name: &str, failures: &[DeliveryFailure], context: &Context) {
    for DeliveryFailure { host, reason } in failures {
        context.printer.warn(&format!("`{host}` cannot send to `{name}`: {reason}"));
    }
}
