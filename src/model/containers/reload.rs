//! Updating secrets and configs of a running container (`x-reload`).

use serde::{Deserialize, Serialize};

use crate::ContainerSpec;

/// Describes a container that was created from another spec and receives the files of the current one. The specs are
/// otherwise identical.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reload {
    /// Hash of the spec from which the container was created.
    pub made_from: String,
    /// Signal that makes the program reload its files.
    pub signal: String,
}

/// New files for an existing container.
#[derive(Debug, Clone, PartialEq)]
pub struct NewFiles {
    /// The spec that contains them.
    pub spec: ContainerSpec,
    /// Hash of that spec.
    pub spec_hash: String,
    /// Signal to send once they are written. `None` if the container is not running.
    pub signal: Option<String>,
}

/// Names of Linux signals without `SIG`, as known to Docker. Excludes `KILL` and `STOP`, which programs cannot handle.
const SIGNALS: [&str; 34] = [
    "ABRT", "ALRM", "BUS", "CHLD", "CLD", "CONT", "FPE", "HUP", "ILL", "INT", "IO", "IOT", "PIPE",
    "POLL", "PROF", "PWR", "QUIT", "RTMAX", "RTMIN", "SEGV", "STKFLT", "SYS", "TERM", "TRAP",
    "TSTP", "TTIN", "TTOU", "URG", "USR1", "USR2", "VTALRM", "WINCH", "XCPU", "XFSZ",
];
/// Highest signal number on Linux.
const SIGNAL_MAX: u8 = 64;
/// Numbers of `KILL` and `STOP`.
const UNCATCHABLE_SIGNALS: [u8; 2] = [9, 19];

/// Returns a signal in Docker's notation: `SIGHUP` for `hup`, `1` for `1`. Returns `None` if it does not exist or
/// cannot be handled.
pub fn signal(text: &str) -> Option<String> {
    if let Ok(number) = text.parse::<u8>() {
        let is_one = (1..=SIGNAL_MAX).contains(&number) && !UNCATCHABLE_SIGNALS.contains(&number);
        return is_one.then(|| number.to_string());
    }
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    // `RTMIN+1` to `RTMIN+15`, `RTMAX-14` to `RTMAX-1`.
    let within = |rest: &str, max: u8| {
        let number = rest.parse::<u8>().ok().filter(|number| (1..=max).contains(number));
        number.is_some_and(|number| number.to_string() == rest)
    };
    let is_known = SIGNALS.contains(&name)
        || name.strip_prefix("RTMIN+").is_some_and(|rest| within(rest, 15))
        || name.strip_prefix("RTMAX-").is_some_and(|rest| within(rest, 14));
    is_known.then(|| format!("SIG{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_catchable_signals_are_accepted() {
        for (text, expected) in [
            ("SIGHUP", Some("SIGHUP")),
            ("hup", Some("SIGHUP")),
            ("USR1", Some("SIGUSR1")),
            ("1", Some("1")),
            ("64", Some("64")),
            ("SIGRTMIN+3", Some("SIGRTMIN+3")),
            ("RTMAX-14", Some("SIGRTMAX-14")),
            ("RTMIN+16", None),
            ("RTMIN++1", None),
            ("0", None),
            ("65", None),
            ("-1", None),
            ("9", None),
            ("SIGKILL", None),
            ("STOP", None),
            ("SIGSIGHUP", None),
            ("reload", None),
            ("", None),
        ] {
            assert_eq!(signal(text).as_deref(), expected, "{text}");
        }
    }
}
