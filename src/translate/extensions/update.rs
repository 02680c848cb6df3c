//! `x-update`: automatic image updates of a service, or at the top level of a whole app. An extension key of muster.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::format::{Format, fields};
use super::scalars::{choice, display, duration};
use crate::scope::Scope;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::Project;
use muster_model::{UPDATE_DELAY_MAX, UpdateLevel, UpdateRules, UpdateWindow};

/// Name of the key.
pub const KEY: &str = "x-update";
const REMEDY: &str = "use something like `x-update: {level: patch, after: 3d}`";
pub(crate) static FORMAT: LazyLock<Format<UpdateRules>> = LazyLock::new(|| {
    let rules = |Update { level, after, window }| UpdateRules {
        level,
        after_seconds: after.map(|millis| millis / 1000),
        window,
    };
    let short = level().map(|level| UpdateRules { level: Some(level), ..UpdateRules::default() });
    let format = Update::format(REMEDY).strict().map(rules).or_if(|it| !it.is_object(), short);
    format.nullable().describe("roll out newer images automatically")
});

fields! {
    struct Update {
        /// how far to update: `off`, `digest`, `patch` or `minor`
        level: Option<UpdateLevel> = level().optional().by_default("inherited, else `off`"),
        /// how long muster must have known an image, such as `3d`
        after: Option<u64> = delay().optional().by_default("inherited, else `0s`"),
        /// when updates may start, such as `Sat,Sun 02:00-05:00 Europe/Berlin`
        window: Option<String> = window().optional().by_default("inherited, else `always`"),
    }
}

/// Returns the rules of the service in scope, including those that it inherits from its app.
pub(crate) fn convert(scope: &mut Scope<'_>) -> UpdateRules {
    let of_app = scope.project.extensions.get(KEY).and_then(|value| FORMAT.parse(KEY, value).0);
    let mut of_app = of_app.unwrap_or_default();
    // Without a level in the file, the agent finds the label by itself.
    if UpdateLevel::opt_out(&scope.service.labels).is_some() {
        of_app.level = of_app.level.and(Some(UpdateLevel::Off));
    }
    FORMAT.of_service(KEY, scope).unwrap_or_default().or(&of_app)
}

/// Checks the rules of the app.
pub(crate) fn add_notes(project: &Project, notes: &mut Notes) {
    let Some(value) = project.extensions.get(KEY) else { return };
    // Files also use this name to hold an anchor for `update_config`.
    let is_ours = |key: &String| ["level", "after", "window"].contains(&key.as_str());
    if value.as_object().is_some_and(|all| !all.keys().any(is_ours)) {
        notes.add(KEY.to_owned(), Verdict::Ignored, "it has no `level`, `after` or `window`", "");
    } else {
        FORMAT.read(KEY, value, notes);
    }
}

fn level() -> Format<UpdateLevel> {
    let off = |value: &Value| (value == false).then(|| json!("off"));
    choice("an update level", &UpdateLevel::ALL).shorthand(json!({"const": false}), off)
}

pub(super) fn delay() -> Format<u64> {
    duration(0..=UPDATE_DELAY_MAX.as_secs() * 1000, "a duration of up to 365 days")
}

pub(super) fn window() -> Format<String> {
    Format::new(json!({"type": "string"}), |value, at| {
        let text = display(value);
        match text.parse::<UpdateWindow>() {
            Ok(_) => Some(text),
            Err(error) => at.fail("", error.to_string(), UpdateWindow::HINT),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_alone_is_a_shorthand() {
        for (value, level, after_seconds) in [
            (json!("patch"), Some(UpdateLevel::Patch), None),
            (json!(false), Some(UpdateLevel::Off), None),
            (json!({"after": "3d"}), None, Some(259_200)),
            (json!({"level": "minor", "after": 0}), Some(UpdateLevel::Minor), Some(0)),
        ] {
            let expected = UpdateRules { level, after_seconds, window: None };
            assert_eq!(FORMAT.parse(KEY, &value), (Some(expected), Vec::new()), "{value}");
        }
    }

    #[test]
    fn errors_name_the_invalid_key() {
        for (value, part) in [
            (json!("major"), "`major` is not an update level"),
            (json!(true), "`digest`, `patch` or `minor`"),
            (json!({"level": "patch", "after": 3}), "x-update.after"),
            (json!({"window": "at night"}), "not a time window"),
            (json!({"levle": "patch"}), "unknown key `levle`"),
        ] {
            let (rules, problems) = FORMAT.parse(KEY, &value);
            assert!(rules.is_none() && format!("{problems:?}").contains(part), "{problems:?}");
        }
    }
}
