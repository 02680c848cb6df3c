//! Parses values of `x-autoscale` and collects errors. Values from variables are texts.

use serde_json::{Map, Value};

use super::{KEY, Problem};
use crate::scope::millis;
use muster_compose::project::parse_duration;

/// Example of steps.
pub(super) const STEPS_EXAMPLE: &str =
    "use for example `steps: [4 per 15s, 100% per 15s]`, up to `1h`";

/// Errors found so far.
#[derive(Debug, Default)]
pub(super) struct Problems {
    pub(super) problems: Vec<Problem>,
}

impl Problems {
    /// Adds an error. `path` is relative to `x-autoscale`, and empty for the whole value.
    pub(super) fn add(&mut self, path: &str, reason: impl Into<String>, remedy: &str) {
        let key = if path.is_empty() { KEY.to_owned() } else { format!("{KEY}.{path}") };
        self.problems.push(Problem { key, reason: reason.into(), remedy: remedy.to_owned() });
    }

    /// Reports unknown keys.
    pub(super) fn check_keys(&mut self, path: &str, all: &Map<String, Value>, known: &[&str]) {
        for key in all.keys().filter(|key| !known.contains(&key.as_str())) {
            let below = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            let remedy = format!("use one of {}", known.join(", "));
            self.add(&below, format!("unknown key `{key}`"), &remedy);
        }
    }

    /// Parses a duration between `least` and `most` to milliseconds.
    pub(super) fn duration(
        &mut self,
        path: &str,
        value: &Value,
        least: u64,
        most: u64,
    ) -> Option<u64> {
        let time = value.as_str().and_then(parse_duration).map(millis);
        // Zero needs no unit.
        let time = time.or_else(|| value.as_u64().filter(|zero| *zero == 0));
        let found = time.filter(|time| (least..=most).contains(time));
        if found.is_none() {
            let (least, most) = (least / 1000, most / 1000);
            let reason = format!("`{value}` is not a duration between {least} and {most} seconds");
            self.add(path, reason, "use for example `15s` or `5m`");
        }
        found
    }
}

/// Parses a finite number.
pub(super) fn number(value: &Value) -> Option<f64> {
    let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
    number.filter(|number| number.is_finite())
}

/// Parses an integer.
pub(super) fn integer(value: &Value) -> Option<u32> {
    let number = value.as_u64().or_else(|| value.as_str()?.trim().parse().ok())?;
    u32::try_from(number).ok()
}

/// Parses a percentage of at least 0: `70` or `70%`, with or without quotes.
pub(super) fn percent(value: &Value) -> Option<f64> {
    let text = value.as_str().map(|text| text.trim().trim_end_matches('%').trim());
    let number = match text {
        Some(text) => text.parse().ok(),
        None => value.as_f64(),
    };
    number.filter(|number: &f64| number.is_finite() && *number >= 0.0)
}
