//! Sets up logging, and formats an error with its causes on one line.

use std::error::Error;
use std::str::FromStr;

use tracing_subscriber::EnvFilter;

/// Log filter if `MUSTER_LOG` is not set.
const DEFAULT_FILTER: &str = "info";

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Plain text.
    Human {
        /// Whether to use colours.
        colours: bool,
    },
    /// One JSON object per line.
    Json,
}

/// Why logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The filter is invalid.
    #[error("invalid log filter `MUSTER_LOG={filter}`")]
    Filter {
        /// The filter as given.
        filter: String,
        /// The parser's error.
        #[source]
        cause: tracing_subscriber::filter::ParseError,
    },
    /// Logging is already set up.
    #[error("bug: logging is set up twice")]
    Twice,
}

/// Writes the agent's log to standard error. Without a filter, the level is `info`.
///
/// # Errors
///
/// If the filter is invalid or logging is already set up.
pub fn init(format: LogFormat, filter: Option<&str>) -> Result<(), TelemetryError> {
    let filter = filter.unwrap_or(DEFAULT_FILTER);
    let filter = EnvFilter::from_str(&with_crate_targets(filter))
        .map_err(|cause| TelemetryError::Filter { filter: filter.to_owned(), cause })?;
    let base = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let set = match format {
        LogFormat::Json => base.json().try_init(),
        LogFormat::Human { colours } => base.with_ansi(colours).try_init(),
    };
    set.map_err(|_| TelemetryError::Twice)
}

/// Rewrites targets such as `muster::agent`, the public path of a crate, to the name that it logs under. The level of
/// the agent also applies to its monitoring, unless the filter names that crate.
fn with_crate_targets(filter: &str) -> String {
    let crates = ["agent", "api", "cli", "dashboard", "doctor"];
    let filter = crates.iter().fold(filter.to_owned(), |filter, name| {
        filter.replace(&format!("muster::{name}"), &format!("muster_{name}"))
    });
    let agent = filter.split(',').filter_map(|directive| directive.strip_prefix("muster_agent"));
    let whole = agent.filter(|rest| !rest.starts_with("::"));
    // Of two directives for the same target, the later one applies.
    whole.fold(String::new(), |all, rest| all + "muster_monitoring" + rest + ",") + &filter
}

/// Returns the filter in `MUSTER_LOG`, if it is set.
pub fn filter_from_environment() -> Option<String> {
    std::env::var("MUSTER_LOG").ok().filter(|filter| !filter.is_empty())
}

/// Formats an error and its causes on one line: `cannot write the store: disk full`. Omits causes whose text is already
/// included.
pub fn chain(error: &dyn Error) -> String {
    let mut message = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let text = inner.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        cause = inner.source();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot write the store")]
    struct Outer(#[source] std::io::Error);

    #[test]
    fn filter_accepts_public_paths_as_targets() {
        let filter = with_crate_targets("muster=warn,muster::agent=debug,muster::api::server");
        let expected = "muster_monitoring=debug,muster=warn,muster_agent=debug,muster_api::server";
        assert_eq!(filter, expected);
        assert_eq!(with_crate_targets("muster::agent::git=debug"), "muster_agent::git=debug");
    }

    #[test]
    fn error_chain_lists_each_cause_once() {
        let error = Outer(std::io::Error::other("disk full"));
        assert_eq!(chain(&error), "cannot write the store: disk full");
        assert_eq!(chain(&std::io::Error::other("disk full")), "disk full");
    }
}
