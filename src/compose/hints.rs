//! Hints for errors in Compose files. Pure.

use super::schema::{Object, PROJECT, SERVICE, Shape};
use crate::suggest::nearest;
use crate::syntax::paste_artifacts::is_lookalike_space;
use crate::syntax::tree::{Kind, Node, Value};

/// Maximum depth to search for the right place of a key.
const DEPTH_MAX: usize = 3;

/// Returns the hint for an unknown key.
pub(super) fn unknown_key(key: &str, object: &Object, path: &str) -> String {
    if let Some(section) = path.strip_prefix("services.").filter(|name| is_section(name)) {
        return format!("remove the indentation of `{section}:`, which makes it a service");
    }
    if let Some(near) = nearest(key, object.names()) {
        return format!("did you mean `{near}`?");
    }
    if path.is_empty() && SERVICE.key(key).is_some() {
        return "move this key to a service under `services:`".to_owned();
    }
    if path.is_empty() {
        return "define services under `services:`; custom keys start with `x-`".to_owned();
    }
    if let Some(below) = find_nested(key, object) {
        return format!("move this key to {below}");
    }
    let is_in_service = path.strip_prefix("services.").is_some_and(|rest| rest.contains('.'));
    if is_in_service && SERVICE.key(key).is_some() {
        return "move this key to the service itself, with less indentation".to_owned();
    }
    if object.extensible {
        return "custom keys start with `x-`".to_owned();
    }
    let names: Vec<String> = object.names().map(|name| format!("`{name}`")).collect();
    format!("valid keys are {}", names.join(", "))
}

fn is_section(name: &str) -> bool {
    match &PROJECT {
        Shape::Object(file) => {
            file.key(name).is_some_and(|row| name != "name" && row.name != "version")
        }
        _ => false,
    }
}

/// Returns the path of the nested object that has the key, or two paths. With more candidates there
/// is no good guess.
fn find_nested(key: &str, object: &Object) -> Option<String> {
    let mut level: Vec<(String, &Object)> = vec![(String::new(), object)];
    for _ in 0..DEPTH_MAX {
        let mut next = Vec::new();
        for (path, object) in &level {
            for row in object.parts.iter().copied().flatten() {
                if let Shape::Object(inner) = row.shape.inner() {
                    let dot = if path.is_empty() { "" } else { "." };
                    next.push((format!("{path}{dot}{}", row.name), *inner));
                }
            }
        }
        let having = next.iter().filter(|(_, object)| object.key(key).is_some());
        let having: Vec<&str> = having.map(|(path, _)| path.as_str()).collect();
        match having[..] {
            [] => level = next,
            [one] => return Some(format!("`{one}`")),
            [one, other] => return Some(format!("`{one}` or `{other}`")),
            _ => return None,
        }
    }
    None
}

/// Returns the hint for a value of the wrong kind. `wanted` is the expected kind in the words of
/// the message.
pub(super) fn wrong_kind(node: &Node, wanted: &str) -> Option<String> {
    let wants = |kind: &str| wanted.starts_with(kind);
    match &node.value {
        Value::Scalar(scalar)
            if scalar.text.split(':').skip(1).any(|rest| rest.starts_with(is_lookalike_space)) =>
        {
            Some("replace the character after `:`, which only looks like a space".to_owned())
        }
        Value::Scalar(scalar) if wants("a list") => match scalar.text.strip_prefix('-') {
            Some(rest) if scalar.kind == Kind::Text && !rest.starts_with(' ') => {
                Some("put a space after the `-` of each item".to_owned())
            }
            _ => Some(format!("write a list: `[{}]`", quoted(&scalar.text))),
        },
        Value::Scalar(scalar) if wants("a mapping") => {
            let (key, value) = scalar.text.split_once(':')?;
            let is_key = !key.is_empty() && !key.contains(char::is_whitespace);
            is_key.then(|| format!("put a space after the colon: `{key}: {}`", value.trim()))
        }
        Value::Scalar(scalar) if wants("text") => {
            Some(format!("put it in quotes: `\"{}\"`", scalar.text))
        }
        Value::Map(_) if wants("a list") => Some("start each item with `- `".to_owned()),
        Value::List(_) if wants("a mapping") => {
            Some("write `key: value` lines without `-`".to_owned())
        }
        Value::Scalar(_) | Value::List(_) | Value::Map(_) => None,
    }
}

/// Formats a text as an item of a flow sequence.
fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/');
    let is_plain = text.starts_with(char::is_alphanumeric) && text.chars().all(plain);
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

/// Suggests how to write a value where `KEY=value` is expected.
pub(super) fn pair(node: &Node) -> Option<String> {
    match &node.value {
        Value::Map(map) => {
            let (key, entry) = map.first().filter(|_| map.len() == 1)?;
            let value = entry.value.as_scalar()?;
            Some(format!("write `- {key}={}`, or remove the `-` from all items", value.text))
        }
        Value::Scalar(scalar) => Some(format!("put it in quotes: `\"{}\"`", scalar.text)),
        Value::List(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misplaced_key_hint_names_the_right_path() {
        let hint = |key, path| unknown_key(key, &SERVICE, path);
        assert_eq!(hint("replicas", "services.web"), "move this key to `deploy`");
        assert_eq!(hint("retries", "services.web"), "move this key to `healthcheck`");
        let limits = hint("data", "services.volumes");
        assert_eq!(limits, "remove the indentation of `volumes:`, which makes it a service");
        let two = "move this key to `deploy.resources.limits` or `deploy.resources.reservations`";
        assert_eq!(hint("memory", "services.web"), two);
        assert_eq!(hint("mode", "services.web"), "move this key to `deploy`");
        assert_eq!(hint("nothing", "services.web"), "custom keys start with `x-`");
        let Shape::Object(check) = SERVICE.key("healthcheck").unwrap().shape.inner() else {
            panic!("a health check is an object")
        };
        let less = "move this key to the service itself, with less indentation";
        assert_eq!(unknown_key("ports", check, "services.web.healthcheck"), less);
    }
}
