//! Formats of single values that several extension keys use. Values from variables are strings.

use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::format::{Format, Shared};
use crate::scope::millis;
use muster_compose::project::parse_duration;

/// For error messages: what a value should be, such as "a port", and the remedy.
pub(super) type Expected<'a> = (&'a str, &'a str);

/// Returns the format of a value that is valid or invalid as a whole.
pub(super) fn scalar<T: Clone + Shared>(
    schema: Value,
    (what, remedy): Expected<'_>,
    parse: impl Fn(&Value) -> Option<T> + Shared,
) -> Format<T> {
    let (what, remedy) = (what.to_owned(), remedy.to_owned());
    Format::new(schema, move |value, at| {
        parse(value).or_else(|| at.fail("", format!("`{}` is not {what}", display(value)), &remedy))
    })
}

/// Returns the schema of a JSON type, or of a string that matches `pattern` or contains a variable.
pub(super) fn schema(json_type: &str, pattern: &str) -> Value {
    let types = if json_type == "string" { json!("string") } else { json!([json_type, "string"]) };
    json!({"type": types, "pattern": format!(r"\$|^\s*({pattern})\s*$")})
}

/// Returns the schema of a string or a list of strings.
pub(super) fn strings_schema() -> Value {
    json!({"type": ["string", "array"], "items": {"type": "string"}})
}

/// Patterns for [`schema`].
pub(super) const DURATION: &str = r"0|\+?([0-9.]+(ns|us|µs|ms|s|m|h|d|w))+";
pub(super) const SIZE: &str = r"[0-9.eE+-]+\s*[kmgtpKMGTP]?([iI]?[bB])?";
pub(super) const NUMBER: &str = "[0-9.eE+-]+";

pub(super) fn text(
    pattern: &str,
    expected: Expected<'_>,
    is_valid: fn(&str) -> bool,
) -> Format<String> {
    scalar(schema("string", pattern), expected, move |value| {
        value.as_str().filter(|text| is_valid(text)).map(str::to_owned)
    })
}

pub(super) fn boolean() -> Format<bool> {
    scalar(schema("boolean", "true|false"), ("a boolean", "use `true` or `false`"), as_bool)
}

pub(super) fn integer<T>(range: RangeInclusive<u64>, expected: Expected<'_>) -> Format<T>
where
    T: TryFrom<u64> + Clone + Shared,
{
    let (min, max) = (*range.start(), *range.end());
    let parse = move |value: &Value| as_u64(value).filter(|n| range.contains(n))?.try_into().ok();
    let format = scalar(schema("integer", r"\+?[0-9]+"), expected, parse);
    format.keyword("minimum", min).keyword("maximum", max)
}

pub(super) fn port() -> Format<u16> {
    integer(1..=65535, ("a port", "use a number from 1 to 65535"))
}

/// A duration in milliseconds. Zero needs no unit.
pub(super) fn duration(range: RangeInclusive<u64>, expected: &str) -> Format<u64> {
    let schema = schema(if range.contains(&0) { "integer" } else { "string" }, DURATION);
    let remedy = "use a number with a unit, such as `15s` or `5m`";
    let parse = move |value: &Value| {
        parse_duration(&display(value)).map(millis).filter(|time| range.contains(time))
    };
    scalar(schema, (expected, remedy), parse).keyword("minimum", 0).keyword("maximum", 0)
}

/// One of at least two words.
pub(super) fn choice<T: Clone + Shared>(
    expected: &str,
    choices: &'static [(&str, T)],
) -> Format<T> {
    let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
    let (last, others) = names.split_last().expect("there are words to choose from");
    let remedy = format!("use `{}` or `{last}`", others.join("`, `"));
    let schema = json!({"anyOf": [{"enum": names}, {"type": "string", "pattern": r"\$"}]});
    scalar(schema, (expected, &remedy), move |value| {
        choices.iter().find(|(name, _)| value == name).map(|(_, found)| found.clone())
    })
}

/// Parses a program with its arguments. Like in `healthcheck`, a string runs in a shell.
pub(super) fn as_command(value: &Value) -> Option<Vec<String>> {
    let Some(line) = value.as_str() else { return as_words(value) };
    (!line.trim().is_empty()).then(|| ["/bin/sh", "-c", line].map(str::to_owned).into())
}

/// Parses a list of at least one string.
pub(super) fn as_words(value: &Value) -> Option<Vec<String>> {
    let words = value.as_array().filter(|words| !words.is_empty())?;
    words.iter().map(|word| word.as_str().map(str::to_owned)).collect()
}

pub(super) fn as_bool(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| value.as_str()?.parse().ok())
}

pub(super) fn as_u64(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.trim().parse().ok())
}

/// Parses a finite number.
pub(super) fn as_f64(value: &Value) -> Option<f64> {
    let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
    number.filter(|number| number.is_finite())
}

/// Formats a value, without quotes if it is a string.
pub(super) fn display(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
