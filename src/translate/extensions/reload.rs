//! `x-reload`: signal that makes a program reload its secrets and configs. An extension key of
//! muster, because Docker Compose replaces the containers.

use std::sync::LazyLock;

use serde_json::Value;

use super::format::Format;
use super::scalars::{display, scalar, schema};
use crate::pods;
use crate::scope::Scope;
use muster_model::signal;

/// Name of the key.
pub const KEY: &str = "x-reload";
pub(crate) static FORMAT: LazyLock<Format<String>> = LazyLock::new(|| {
    let remedy = "use the signal that makes it reload, such as `SIGHUP`";
    let expected = ("a signal that a program can handle", remedy);
    scalar(schema("integer", "[A-Za-z0-9+-]+"), expected, read)
        .describe("signal that makes a program read changed configs and secrets")
});

/// Returns the signal of a service in Docker's format.
pub(crate) fn convert(scope: &mut Scope<'_>, is_one_shot: bool) -> Option<String> {
    let signal = FORMAT.of_service(KEY, scope)?;
    if is_one_shot {
        let reason = "the service runs to completion, and its next run gets the new files anyway";
        scope.refused(KEY, reason, "remove `x-reload`");
        return None;
    }
    if pods::shares_network(scope.project, scope.key) {
        let reason = "services that share a network are replaced together";
        let remedy = "remove `x-reload`, or use service names instead of a shared network";
        scope.refused(KEY, reason, remedy);
        return None;
    }
    Some(signal)
}

/// Parses a signal name or number. `null` and `false` are invalid.
pub fn read(value: &Value) -> Option<String> {
    signal(display(value).trim())
}
