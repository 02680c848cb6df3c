//! Converts the tree of one file to the long form, and checks that every key is known and every
//! value has the right kind.
//!
//! Reports all errors of a file in one pass. `read` casts texts, because that needs the merged
//! project, and `validate` finds missing keys.
//!
//! With `--no-interpolate`, a value such as `${X}` stays text and matches no list of allowed words.
//! A short form is then expanded only if it can be parsed in spite of its variables.

use super::unique::{UniqueBy, dedupe};
use crate::budget::take_ports;
use crate::schema::{Expand, Merge, Object, Shape};
use crate::source::{Report, Span};
use crate::suggest::nearest;
use crate::syntax::tree::{KeyPath, Kind, Node, Tag, Value};
use crate::{hints, raw};

/// Converts a tree to its long form in place.
pub(crate) fn canonical(
    node: &mut Node,
    shape: &'static Shape,
    path: &mut KeyPath,
    report: &mut Report,
) {
    if take_ports(node, report) {
        walk(node, shape, path, &mut ErrorSink { reported: report, ignored: None, raw: false });
    }
}

/// Does the same for a tree that is not interpolated. With `any_value`, reports only errors that
/// leave nothing to show.
pub(crate) fn canonical_raw(node: &mut Node, any_value: bool, report: &mut Report) {
    if !take_ports(node, report) {
        return;
    }
    let ignored = any_value.then(Report::default);
    let to = &mut ErrorSink { reported: report, ignored, raw: true };
    walk(node, &crate::schema::PROJECT, &mut KeyPath::default(), to);
}

/// Where to send errors.
struct ErrorSink<'r> {
    reported: &'r mut Report,
    /// Receives errors in values if they are to be ignored.
    ignored: Option<Report>,
    raw: bool,
}

impl ErrorSink<'_> {
    /// Returns the report for errors in values.
    fn report(&mut self) -> &mut Report {
        self.ignored.as_mut().unwrap_or(self.reported)
    }
}

fn walk(node: &mut Node, shape: &'static Shape, path: &mut KeyPath, to: &mut ErrorSink<'_>) {
    if node.tag == Tag::Reset {
        // A value that is reset need not be valid.
        return;
    }
    match shape {
        Shape::Any => {}
        Shape::Nullable(inner) => {
            if !node.is_null() {
                walk(node, inner, path, to);
            }
        }
        Shape::Short(expand, inner) if to.raw => expand_short_raw(node, *expand, inner, path, to),
        Shape::Short(expand, inner) => expand_short(node, *expand, inner, path, to),
        Shape::Either(one, map) => {
            let inner = if node.as_map().is_some() { map } else { one };
            walk(node, inner, path, to);
        }
        Shape::List(inner) => canonical_list(node, inner, path, to),
        Shape::Map(inner) => canonical_map(node, inner, false, path, to),
        Shape::Named(inner) => canonical_map(node, inner, true, path, to),
        Shape::Object(object) => canonical_object(node, object, path, to),
        Shape::Command => match &node.value {
            Value::List(_) => canonical_list(node, &Shape::Text, path, to),
            Value::Scalar(scalar) if matches!(scalar.kind, Kind::Null | Kind::Text) => {}
            Value::Scalar(_) | Value::Map(_) => {
                wrong_kind(node, "text or a list of texts", path, to);
            }
        },
        Shape::Text => {
            if node.as_text().is_none() {
                wrong_kind(node, "text", path, to);
            }
        }
        Shape::TextOrNumber
            if node.as_scalar().is_some_and(|scalar| matches!(scalar.kind, Kind::Float(_))) =>
        {
            wrong_kind(node, "text or a whole number", path, to);
        }
        Shape::TextOrNumber => scalar(node, "text or a number", false, false, path, to),
        Shape::Scalar | Shape::Inheritable => {
            scalar(node, "text, a number or a boolean", true, true, path, to);
        }
        Shape::Bool => scalar(node, "`true` or `false`", true, false, path, to),
        Shape::Int { .. } => scalar(node, "a whole number", false, false, path, to),
        Shape::Number => scalar(node, "a number", false, false, path, to),
        Shape::Bytes { .. } => scalar(node, "a size such as `512m`", false, false, path, to),
        Shape::Duration => scalar(node, "a duration such as `1m30s`", false, false, path, to),
        Shape::Mode => scalar(node, "permission bits such as `0440`", false, false, path, to),
        Shape::Choice(choices) => choice(node, choices, path, to),
    }
}

fn expand_short(
    node: &mut Node,
    expand: Expand,
    inner: &'static Shape,
    path: &mut KeyPath,
    to: &mut ErrorSink<'_>,
) {
    let may_be_list =
        matches!(expand, Expand::PairsToMap | Expand::ListToKeys | Expand::ListToObjects);
    if may_be_list && node.as_scalar().is_some() && !node.is_null() {
        wrong_kind(node, "a list or a mapping", path, to);
        return;
    }
    let taken = std::mem::replace(node, Node::null(node.span));
    if let Some(long) = expand.apply(taken, path, to.report()) {
        *node = long;
        walk(node, inner, path, to);
    }
}

/// Expands a short form that can contain variables.
fn expand_short_raw(
    node: &mut Node,
    expand: Expand,
    inner: &'static Shape,
    path: &mut KeyPath,
    to: &mut ErrorSink<'_>,
) {
    if raw::is_expanded(expand, path) {
        if expand == Expand::Ports && node.as_list().is_none() {
            let message = format!("`{}` must be a list, not {}", path.as_str(), node.describe());
            drop(to.reported.error(node.span, message));
            return;
        }
        let long = match expand {
            // It may be valid once its variables are known.
            Expand::Ports | Expand::Device => {
                let mut discarded = Report::default();
                let long = expand.apply(node.clone(), path, &mut discarded);
                long.filter(|_| !discarded.has_errors())
            }
            // These are always parsed, because a merge compares their identity.
            Expand::Volume | Expand::External => expand.apply(node.clone(), path, to.reported),
            // Expands each entry: without interpolation, `ssh` has its own form.
            Expand::Ssh => Expand::PairsToMap.apply(node.clone(), path, to.report()),
            expand => expand.apply(node.clone(), path, to.report()),
        };
        if let Some(long) = long {
            *node = long;
            if expand != Expand::Ssh {
                walk(node, inner, path, to);
            }
        }
        return;
    }
    if expand == Expand::Hosts {
        // The address can be a variable.
        Expand::Distinct.apply(node.clone(), path, to.report());
    } else if raw::keeps_form(expand) {
        if expand.apply(node.clone(), path, to.report()).is_some() {
            walk(node, inner, path, to);
        }
    } else {
        expand_short(&mut node.clone(), expand, inner, path, to);
    }
    if let Value::List(items) = &mut node.value
        && expand == Expand::PairsToMap
        && raw::has_unique_pairs(path)
    {
        dedupe(items, UniqueBy::Key);
    }
}

fn choice(node: &Node, choices: &'static [&'static str], path: &KeyPath, to: &mut ErrorSink<'_>) {
    let Some(text) = node.as_text() else {
        wrong_kind(node, "text", path, to);
        return;
    };
    if choices.contains(&text) {
        return;
    }
    let names: Vec<String> = choices.iter().map(|choice| format!("`{choice}`")).collect();
    let message = format!("`{}` must be one of {}, not `{text}`", path.as_str(), names.join(", "));
    // Suggests `service_healthy` for `healthy`.
    let by_suffix = || choices.iter().copied().find(|choice| choice.ends_with(text));
    let near = nearest(text, choices.iter().copied());
    let near = near.or_else(|| by_suffix().filter(|_| text.len() > 2));
    let hint = match near {
        _ if text.is_empty() => {
            Some("check for an unset variable; `${NAME:-default}` sets a default".to_owned())
        }
        near => near.map(|near| format!("did you mean `{near}`?")),
    };
    let error = to.report().error(node.span, message);
    if let Some(hint) = hint {
        drop(error.hint(hint));
    }
}

fn canonical_list(
    node: &mut Node,
    inner: &'static Shape,
    path: &mut KeyPath,
    to: &mut ErrorSink<'_>,
) {
    let Value::List(items) = &mut node.value else {
        wrong_kind(node, "a list", path, to);
        return;
    };
    items.retain(|item| item.tag != Tag::Reset);
    for (index, item) in items.iter_mut().enumerate() {
        path.item(index, |path| walk(item, inner, path, to));
    }
}

fn canonical_map(
    node: &mut Node,
    inner: &'static Shape,
    named: bool,
    path: &mut KeyPath,
    to: &mut ErrorSink<'_>,
) {
    let Value::Map(map) = &mut node.value else {
        wrong_kind(node, "a mapping", path, to);
        return;
    };
    for (key, entry) in map {
        // In a list such as `networks: ["${X}"]`, the key comes from a value.
        if named && !is_name(key) && !(to.raw && key.contains('$')) {
            let message = format!("`{key}` is not a valid name in `{}`", path.as_str());
            let error = to.report().error(entry.key, message);
            drop(error.hint("use letters, digits, `.`, `_` and `-`"));
        }
        path.within(key, |path| walk(&mut entry.value, inner, path, to));
    }
}

/// `[a-zA-Z0-9._-]+`
fn is_name(key: &str) -> bool {
    let good = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    !key.is_empty() && key.bytes().all(good)
}

fn canonical_object(
    node: &mut Node,
    object: &'static Object,
    path: &mut KeyPath,
    to: &mut ErrorSink<'_>,
) {
    let Value::Map(map) = &mut node.value else {
        wrong_kind(node, "a mapping", path, to);
        return;
    };
    for (key, entry) in map {
        let Some(row) = object.key(key) else {
            if !object.is_extension(key) {
                unknown_key(key, entry.key, object, path, to);
            }
            continue;
        };
        path.within(key, |path| walk(&mut entry.value, &row.shape, path, to));
        if let (Merge::Unique(by), Value::List(items)) = (row.merge, &mut entry.value.value) {
            dedupe(items, by);
        }
    }
}

fn unknown_key(key: &str, at: Span, object: &Object, path: &KeyPath, to: &mut ErrorSink<'_>) {
    let message = match path.as_str() {
        "" => format!("unknown key `{key}` in a {}", object.name),
        path => format!("unknown key `{key}` in `{path}`"),
    };
    let hint = if to.report().is_full() {
        String::new()
    } else {
        hints::unknown_key(key, object, path.as_str())
    };
    drop(to.report().error(at, message).hint(hint));
}

/// Checks a leaf that must be text or a number, and optionally a boolean or null.
fn scalar(
    node: &Node,
    wanted: &'static str,
    boolean: bool,
    null: bool,
    path: &KeyPath,
    to: &mut ErrorSink<'_>,
) {
    let fits = node.as_scalar().is_some_and(|scalar| match scalar.kind {
        Kind::Null => null,
        Kind::Bool(_) => boolean,
        Kind::Int(_) | Kind::Float(_) | Kind::Date | Kind::Text => true,
    });
    if !fits {
        wrong_kind(node, wanted, path, to);
    }
}

fn wrong_kind(node: &Node, wanted: &str, path: &KeyPath, to: &mut ErrorSink<'_>) {
    let path = path.as_str();
    if path.is_empty() {
        let message = format!("a Compose file must be a mapping, not {}", node.describe());
        drop(to.reported.error(node.span, message).hint("start it with `services:`"));
        return;
    }
    if node.is_null() {
        let is_service = path.strip_prefix("services.").is_some_and(|name| !name.contains('.'));
        let wanted = if is_service { "`image:` or `build:`" } else { wanted };
        let error = to.report().error(node.span, format!("`{path}` has no value"));
        drop(error.hint(format!("add {wanted}, or remove the key")));
        return;
    }
    let error =
        to.report().error(node.span, format!("`{path}` must be {wanted}, not {}", node.describe()));
    if let Some(hint) = hints::wrong_kind(node, wanted) {
        drop(error.hint(hint));
    }
}
