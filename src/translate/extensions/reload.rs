//! `x-reload`: signal that makes a program reload its secrets and configs. An extension key of
//! muster, because Docker Compose replaces the containers.

use serde_json::Value;

use crate::pods;
use crate::scope::Scope;
use muster_model::signal;

/// Name of the key.
pub const KEY: &str = "x-reload";

/// Returns the signal of a service in Docker's format.
pub(crate) fn convert(scope: &mut Scope<'_>, is_one_shot: bool) -> Option<String> {
    let value = scope.service.other.get(KEY)?.clone();
    let Some(signal) = read(&value) else {
        let reason = format!("`{value}` is not a signal that a program can handle");
        scope.refused(KEY, reason, "use the signal that makes it reload, such as `SIGHUP`");
        return None;
    };
    if is_one_shot {
        let reason = "the service runs to its end, and its next run gets the new files anyway";
        scope.refused(KEY, reason, "remove `x-reload`");
        return None;
    }
    let leads = |other: &String| {
        pods::leader(scope.project, other).is_some_and(|leader| leader.as_str() == scope.key)
    };
    let joins = pods::leader(scope.project, scope.key).is_some();
    if joins || scope.project.services.keys().any(leads) {
        let reason = "services that share a network are replaced together";
        scope.refused(
            KEY,
            reason,
            "remove `x-reload`, or use service names instead of a shared network",
        );
        return None;
    }
    Some(signal)
}

/// Parses a signal name or number. `null` and `false` are invalid.
pub fn read(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => signal(text.trim()),
        Value::Number(number) => signal(&number.to_string()),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}
