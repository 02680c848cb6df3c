//! Variables of the Compose file as values of the chart, if environment or image of a container use them. Keeps the
//! interpolated text if a template cannot reproduce it exactly.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::ChartSource;
use crate::names;
use crate::workloads::escape;
use muster_translate::secret_detection;

/// Variables in use.
pub(super) struct Variables<'a> {
    source: &'a ChartSource<'a>,
    /// Services as they are in the file, by the names of their containers.
    services: BTreeMap<String, &'a Value>,
    used: BTreeMap<String, String>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(source: &'a ChartSource<'a>) -> Self {
        let raw = source.raw.and_then(|raw| raw.get("services")?.as_object());
        let mut services = BTreeMap::new();
        for (key, service) in raw.into_iter().flatten() {
            services.entry(names::label(key)).or_insert(service);
        }
        Self { source, services, used: BTreeMap::new() }
    }

    /// Variables in use, with their values.
    pub(super) fn used(&self) -> Value {
        json!(self.used)
    }

    /// The value of a variable of a container, for `tpl`.
    pub(super) fn value(&mut self, container: &str, name: &str, value: &str) -> String {
        let raw = self.raw(container, |service| {
            let environment = service.get("environment")?;
            match environment {
                Value::Object(map) => map.get(name)?.as_str().map(str::to_owned),
                Value::Array(items) => items.iter().filter_map(Value::as_str).find_map(|item| {
                    let (key, value) = item.split_once('=')?;
                    (key == name).then(|| value.to_owned())
                }),
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
            }
        });
        let found = raw.and_then(|raw| self.template(&raw, value));
        found.unwrap_or_else(|| escaped(value))
    }

    /// The parts of an image, for `tpl`.
    pub(super) fn image(&mut self, container: &str, mut parts: Value) -> Value {
        let raw = self.raw(container, |service| service.get("image")?.as_str().map(str::to_owned));
        // People usually change the tag. A variable elsewhere may contain several parts.
        let tag = parts["tag"].as_str().unwrap_or_default().to_owned();
        let repository = parts["repository"].as_str().unwrap_or_default().to_owned();
        let raw_tag = raw.as_deref().and_then(|raw| raw.strip_prefix(&format!("{repository}:")));
        if let Some(text) = raw_tag.and_then(|raw| self.template(raw, &tag)) {
            parts["tag"] = json!(text);
        }
        parts
    }

    fn raw(&self, container: &str, get: impl Fn(&Value) -> Option<String>) -> Option<String> {
        get(self.services.get(container)?).filter(|text| text.contains('$'))
    }

    /// A template with `.Values.variables`. `None` unless it gives exactly `value`.
    fn template(&mut self, raw: &str, value: &str) -> Option<String> {
        let (mut text, mut filled) = (String::new(), String::new());
        let mut used = Vec::new();
        for piece in split_segments(raw)? {
            match piece {
                Segment::Text(piece) => {
                    text.push_str(&escaped(&escape::literal(piece)));
                    filled.push_str(piece);
                }
                Segment::Variable { name, default, default_if_empty } => {
                    let set = self.source.project.environment.get(name).map(String::as_str);
                    let set = set.filter(|value| !(default_if_empty && value.is_empty()));
                    let now = set.or(default).unwrap_or_default();
                    if secret_detection::is_variable(name, now) || now.contains('$') {
                        return None;
                    }
                    text.push_str(&format!("{{{{ .Values.variables.{name} }}}}"));
                    filled.push_str(now);
                    used.push((name.to_owned(), now.to_owned()));
                }
            }
        }
        // One variable with two defaults is two values.
        let fits =
            used.iter().all(|(name, now)| self.used.get(name).is_none_or(|other| other == now));
        if escape::literal(&filled) != value || used.is_empty() || !fits {
            return None;
        }
        self.used.extend(used);
        Some(text)
    }
}

/// Escapes a text for `tpl`.
fn escaped(text: &str) -> String {
    text.replace("{{", "{{ \"{{\" }}")
}

enum Segment<'a> {
    Text(&'a str),
    Variable { name: &'a str, default: Option<&'a str>, default_if_empty: bool },
}

/// Splits a text at its variables. `None` if it has others than those with plain defaults.
fn split_segments(raw: &str) -> Option<Vec<Segment<'_>>> {
    let mut found = Vec::new();
    let mut rest = raw;
    while let Some(at) = rest.find('$') {
        if at > 0 {
            found.push(Segment::Text(&rest[..at]));
        }
        let after = &rest[at + 1..];
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if let Some(inner) = after.strip_prefix('{') {
            let (inside, tail) = inner.split_once('}')?;
            let end = inside.find(|c| !is_name(c)).unwrap_or(inside.len());
            let (name, operator) = inside.split_at(end);
            let (default, default_if_empty) = match operator {
                "" => (None, false),
                text if text.starts_with(":-") => (Some(&text[2..]), true),
                text if text.starts_with('-') => (Some(&text[1..]), false),
                text if text.starts_with(":?") || text.starts_with('?') => (None, false),
                _ => return None,
            };
            if default.is_some_and(|default| default.contains('$')) || name.is_empty() {
                return None;
            }
            found.push(Segment::Variable { name, default, default_if_empty });
            rest = tail;
        } else if let Some(tail) = after.strip_prefix('$') {
            found.push(Segment::Text("$"));
            rest = tail;
        } else {
            let end = after.find(|c| !is_name(c)).unwrap_or(after.len());
            if end == 0 {
                return None;
            }
            found.push(Segment::Variable {
                name: &after[..end],
                default: None,
                default_if_empty: false,
            });
            rest = &after[end..];
        }
    }
    if !rest.is_empty() {
        found.push(Segment::Text(rest));
    }
    Some(found)
}
