//! `x-preferred-host`: where a service runs if possible, and returns to after a failover. An extension key of muster.

use std::sync::LazyLock;

use serde_json::json;

use super::format::{Format, fields};
use super::scalars::text;
use super::update::{delay, window};
use crate::scope::Scope;
use muster_model::PreferredHost;

/// Name of the key.
pub const KEY: &str = "x-preferred-host";
const REMEDY: &str = "use something like `x-preferred-host: h1`, or `{name: h1, after: 30m}`";
pub(crate) static FORMAT: LazyLock<Format<PreferredHost>> = LazyLock::new(|| {
    let convert = |Settings { name, after, window }| PreferredHost {
        name,
        after_seconds: after / 1000,
        window,
    };
    let format = Settings::format(REMEDY).strict().map(convert);
    let format = format
        .shorthand(json!({"type": "string"}), |it| it.is_string().then(|| json!({"name": it})));
    // A variable that is not set.
    let format = format.after(|value, _| (value != "").then_some(()));
    format.nullable().describe("place new data on a host, and move it back there after a failover")
});

fields! {
    struct Settings {
        /// name or id of the host
        name: String = text(r"\S+", ("the name of a host", REMEDY), is_name),
        /// how long the host must have been healthy before data moves back
        after: u64 = delay().or("10m"),
        /// when data may move back, such as `Sat,Sun 02:00-05:00 Europe/Berlin`
        window: Option<String> = window().optional().by_default("`always`"),
    }
}

/// Returns the preference of the service in scope.
pub(crate) fn convert(scope: &mut Scope<'_>) -> Option<PreferredHost> {
    let preferred = FORMAT.of_service(KEY, scope)?;
    let mode = scope.service.deploy.as_ref().and_then(|deploy| deploy.mode.as_deref());
    if scope.section == "jobs" {
        scope.ignored(KEY, "a job runs where its data is", "set it on a service");
    } else if mode.is_some_and(|mode| mode.starts_with("global")) {
        scope.ignored(KEY, "a global service runs on every host", "remove it");
    } else {
        return Some(preferred);
    }
    None
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.contains(char::is_whitespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_alone_waits_ten_minutes() {
        for (value, after_seconds, window) in [
            (json!("h1"), 600, None),
            (json!({"name": "h1", "after": "5s", "window": "02:00-05:00"}), 5, Some("02:00-05:00")),
        ] {
            let (name, window) = ("h1".to_owned(), window.map(str::to_owned));
            let expected = PreferredHost { name, after_seconds, window };
            assert_eq!(FORMAT.parse(KEY, &value), (Some(expected), Vec::new()), "{value}");
        }
        assert_eq!(FORMAT.parse(KEY, &json!("")), (None, Vec::new()));
    }

    #[test]
    fn errors_name_the_invalid_key() {
        for (value, part) in [
            (json!("node.hostname == h1"), "not the name of a host"),
            (json!(["h1", "h2"]), "not a mapping"),
            (json!({"host": "h1"}), "unknown key `host`"),
            (json!({"name": "h1", "after": 10}), "x-preferred-host.after"),
            (json!({"name": "h1", "window": "at night"}), "not a time window"),
        ] {
            let (found, problems) = FORMAT.parse(KEY, &value);
            assert!(found.is_none() && format!("{problems:?}").contains(part), "{problems:?}");
        }
    }
}
