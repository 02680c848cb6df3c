//! Converts Docker's errors into [`EngineError`], which distinguishes unreachable, rejected, timed out and missing
//! image. Shortens error messages to one sentence.

use bollard::errors::Error;

use crate::EngineError;
use muster_runtime::telemetry::chain;

/// Prefixes that the daemon and runtime add to the actual error, outermost first.
const ERROR_PREFIXES: [&str; 10] = [
    "Error response from daemon: ",
    "Cannot start service: ",
    "failed to create task for container: ",
    "failed to create shim task: ",
    "OCI runtime create failed: ",
    "runc create failed: ",
    "unable to start container process: ",
    "starting container process caused: ",
    "container init caused: ",
    "error during container init: ",
];

/// Part of the error for a mount of the wrong type, which first quotes the path on the host.
const MOUNT_MISMATCH: &str = "mount a directory onto a file";

/// Maximum length of an error message in bytes. A build step's output would hide the reason.
const DETAIL_MAX: usize = 400;

/// Converts "not found" into `None`.
pub(super) fn not_found_as_none<T>(
    answer: Result<T, EngineError>,
) -> Result<Option<T>, EngineError> {
    match answer {
        Ok(value) => Ok(Some(value)),
        Err(EngineError::Refused { status: 404, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Converts the error of a call that was to `action`.
pub(super) fn engine_error(socket: &str, action: &str, error: Error) -> EngineError {
    let unreachable =
        |detail: String| EngineError::Unreachable { socket: socket.to_owned(), detail };
    let refused = |status, detail: &str| EngineError::Refused {
        action: action.to_owned(),
        status,
        detail: root_cause(detail),
    };
    match error {
        Error::DockerResponseServerError { status_code, message }
            if status_code == 400 && is_version_error(&message) =>
        {
            EngineError::Version {
                found: root_cause(&message),
                supported: "the API version has to be negotiated again".into(),
            }
        }
        Error::DockerResponseServerError { status_code, message } => refused(status_code, &message),
        Error::DockerStreamError { error } => refused(200, &error),
        Error::SocketNotFoundError(_) => unreachable("the socket does not exist".to_owned()),
        Error::IOError { err } => unreachable(chain(&err)),
        Error::HyperResponseError { err } => unreachable(chain(&err)),
        Error::HyperLegacyError { err } => unreachable(chain(&err)),
        Error::RequestTimeoutError => unreachable("no answer".to_owned()),
        other => refused(0, &format!("invalid response: {other}")),
    }
}

/// The daemon was replaced by one that does not support the negotiated version.
fn is_version_error(message: &str) -> bool {
    message.contains("client version")
        && (message.contains("too old") || message.contains("too new"))
}

/// Returns the actual error without the prefixes.
pub(super) fn root_cause(message: &str) -> String {
    let mut text = message.trim().lines().next().unwrap_or_default();
    for wrapper in ERROR_PREFIXES {
        if let Some(at) = text.find(wrapper) {
            text = &text[at + wrapper.len()..];
        }
    }
    // A container keeps its first mount point, even after a restore has put a file where Docker had created a folder.
    if let Some(path) = text.split('"').nth(1).filter(|_| text.contains(MOUNT_MISMATCH)) {
        return format!(
            "`{path}` is a folder where the container has a file, or the reverse; Docker creates a folder \
             if the path is missing. Remove the mount, or correct the path and run `muster up --force-recreate`"
        );
    }
    let text = text.trim_end_matches(": unknown").trim_end_matches('.').trim();
    // `str::floor_char_boundary` is newer than the minimum supported Rust version.
    let prefix = (0..=DETAIL_MAX).rev().find_map(|end| text.get(..end));
    prefix.unwrap_or_default().to_owned()
}

/// Converts "not found" for `reference` into [`EngineError::NoImage`].
pub(super) fn or_no_image(error: EngineError, reference: &str) -> EngineError {
    match error {
        EngineError::Refused { status, detail, .. } if is_image_not_found(status, &detail) => {
            EngineError::NoImage { reference: reference.to_owned(), detail }
        }
        other => other,
    }
}

/// 200 means that the error was reported within a stream.
fn is_image_not_found(status: u16, detail: &str) -> bool {
    let detail = detail.to_ascii_lowercase();
    let phrases = [
        "no such image",
        "manifest unknown",
        "name unknown",
        "repository does not exist",
        "reference does not exist",
        "not found: manifest",
    ];
    matches!(status, 200 | 404 | 500) && phrases.iter().any(|word| detail.contains(word))
}
