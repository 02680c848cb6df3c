//! The Compose Specification as tables, with the shape and merge rule of each key.
//!
//! Validation, short forms, merging and reading all use these tables, so they know the same keys.

mod container;
mod parts;
mod service;
mod shape;
mod top_level;
mod values;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::top_level::PROJECT;
pub(crate) use service::{PRE_START, SERVICE};
pub(crate) use shape::{Expand, Merge, Object, Shape};

/// Returns every key path. `*` stands for a name from the file. Items of a list have the path of
/// the list.
pub fn key_paths() -> BTreeSet<String> {
    key_choices().into_keys().collect()
}

/// Returns each of [`key_paths`] with its values, if it only allows a few.
pub fn key_choices() -> BTreeMap<String, &'static [&'static str]> {
    fn walk(
        shape: &'static Shape,
        path: &str,
        found: &mut BTreeMap<String, &'static [&'static str]>,
    ) {
        let below =
            |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
        match shape.inner() {
            Shape::List(inner) => walk(inner, path, found),
            Shape::Map(inner) | Shape::Named(inner) => walk(inner, &below("*"), found),
            Shape::Either(one, other) => {
                walk(one, path, found);
                walk(other, path, found);
            }
            Shape::Object(object) => {
                for row in object.parts.iter().copied().flatten() {
                    let choices: &[&str] = match row.shape.inner() {
                        Shape::Choice(choices) => choices,
                        Shape::Bool => &["true", "false"],
                        _ => &[],
                    };
                    found.insert(below(row.name), choices);
                    walk(&row.shape, &below(row.name), found);
                }
            }
            Shape::Any
            | Shape::Text
            | Shape::TextOrNumber
            | Shape::Scalar
            | Shape::Inheritable
            | Shape::Bool
            | Shape::Int { .. }
            | Shape::Number
            | Shape::Bytes { .. }
            | Shape::Duration
            | Shape::Mode
            | Shape::Choice(_)
            | Shape::Command
            | Shape::Nullable(_)
            | Shape::Short(..) => {}
        }
    }
    let mut found = BTreeMap::new();
    walk(&PROJECT, "", &mut found);
    found
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::source::Report;
    use crate::syntax::parse::parse;
    use crate::syntax::tree::{Node, Value};

    fn walk(shape: &'static Shape, depth: usize, visit: &mut dyn FnMut(&'static Object)) {
        assert!(depth < 20, "tables nest without end");
        match shape {
            Shape::List(inner)
            | Shape::Map(inner)
            | Shape::Named(inner)
            | Shape::Nullable(inner)
            | Shape::Short(_, inner) => walk(inner, depth + 1, visit),
            Shape::Either(one, other) => {
                walk(one, depth + 1, visit);
                walk(other, depth + 1, visit);
            }
            Shape::Object(object) => {
                visit(object);
                for row in object.parts.iter().copied().flatten() {
                    walk(&row.shape, depth + 1, visit);
                }
            }
            _ => {}
        }
    }

    #[test]
    fn tables_are_sorted_and_required_keys_exist() {
        walk(&PROJECT, 0, &mut |object| {
            for part in object.parts {
                assert!(part.is_sorted_by(|a, b| a.name < b.name), "{} is not sorted", object.name);
            }
            for name in object.required {
                assert!(object.key(name).is_some(), "{} has no {name}", object.name);
            }
        });
    }

    #[test]
    fn all_service_keys_are_known() {
        assert_eq!(SERVICE.names().count(), 93);
    }

    /// Steps and jobs are made of the keys of services: it is enough to use those there.
    fn shared(path: &str) -> String {
        let made_of = [("services.*.pre_start.", "per_replica"), ("jobs.*.", "triggers")];
        for (before, own) in made_of {
            if let Some(rest) = path.strip_prefix(before).filter(|rest| !is_at_or_below(rest, own))
            {
                return format!("services.*.{rest}");
            }
        }
        path.to_owned()
    }

    fn is_at_or_below(path: &str, key: &str) -> bool {
        path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    fn used(node: &Node, shape: &'static Shape, path: &str, paths: &mut BTreeSet<String>) {
        match (&node.value, shape.inner()) {
            (Value::Map(map), Shape::Object(object)) => {
                for (key, entry) in map {
                    let Some(row) = object.key(key) else { continue };
                    let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                    used(&entry.value, &row.shape, &path, paths);
                    paths.insert(path);
                }
            }
            (Value::Map(map), Shape::Map(inner) | Shape::Named(inner)) => {
                let path = format!("{path}.*");
                map.values().for_each(|entry| used(&entry.value, inner, &path, paths));
            }
            (_, Shape::Either(_, map)) => used(node, map, path, paths),
            (Value::List(items), Shape::List(inner)) => {
                items.iter().for_each(|item| used(item, inner, path, paths));
            }
            _ => {}
        }
    }

    fn cases(folder: &Path, texts: &mut Vec<String>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                cases(&path, texts);
            } else if path.extension().is_some_and(|extension| extension == "yaml") {
                // One of them is no text, on purpose.
                texts.push(String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned());
            }
        }
    }

    #[test]
    fn every_key_is_used_in_a_golden_case() {
        let paths: BTreeSet<String> = key_paths().iter().map(|path| shared(path)).collect();
        let (mut seen, mut texts) = (BTreeSet::new(), Vec::new());
        cases(
            &Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("tests/golden/cases"),
            &mut texts,
        );
        for text in texts {
            let mut report = Report::default();
            for document in parse(0, &text, &mut report) {
                used(&document, &PROJECT, "", &mut seen);
            }
        }
        let seen: BTreeSet<String> = seen.iter().map(|path| shared(path)).collect();
        let missing: Vec<&String> = paths.difference(&seen).collect();
        assert!(paths.len() >= 300, "{} key paths", paths.len());
        assert!(missing.is_empty(), "no case uses {missing:?}");
    }
}
