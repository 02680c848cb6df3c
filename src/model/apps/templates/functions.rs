//! Functions for templates. They replace the library functions whose result can be many times as long as the input,
//! because nested calls of those would use up all memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use gotmpl::{FuncMap, TemplateError, Value};

use super::TEXT_MAX;

type Result = std::result::Result<Value, TemplateError>;
type Function = fn(&[Value]) -> Result;

/// Maximum width to which `printf` pads a value.
const WIDTH_MAX: usize = 100;
/// Functions that make no sense in the settings of containers.
const UNSUPPORTED: [&str; 3] = ["html", "js", "urlquery"];

/// Returns the functions to add to a template. All texts that they make can total `room` bytes.
pub(super) fn functions(room: usize) -> FuncMap {
    let mut all = FuncMap::new();
    all.insert("index".to_owned(), Arc::new(index));
    let used = Arc::new(AtomicUsize::new(0));
    // `join` is the only function that Docker Swarm adds.
    let printers: [(&str, Function); 4] =
        [("join", join), ("print", print), ("println", println), ("printf", printf)];
    for (name, function) in printers {
        let used = Arc::clone(&used);
        let counted = move |values: &[Value]| {
            let result = function(values)?;
            let size = if let Value::String(text) = &result { text.len() } else { 0 };
            match used.fetch_add(size, Ordering::Relaxed) + size > room {
                true => Err(error("the result is too long".to_owned())),
                false => Ok(result),
            }
        };
        all.insert(name.to_owned(), Arc::new(counted));
    }
    for name in UNSUPPORTED {
        all.insert(name.to_owned(), Arc::new(move |_| Err(error(format!("no function `{name}`")))));
    }
    all
}

fn error(message: String) -> TemplateError {
    TemplateError::Exec(message)
}

/// Appends to a result, unless it becomes too long.
fn push(text: &mut String, more: &str) -> std::result::Result<(), TemplateError> {
    if text.len() + more.len() > TEXT_MAX {
        return Err(error("the result is too long".to_owned()));
    }
    text.push_str(more);
    Ok(())
}

/// A missing label is empty, as in Go.
fn index(values: &[Value]) -> Result {
    let (collection, keys) =
        values.split_first().ok_or_else(|| error("`index` of nothing".to_owned()))?;
    let found = keys.iter().try_fold(collection.clone(), |found, key| found.index(key))?;
    Ok(if found == Value::Nil { Value::from("") } else { found })
}

fn join(values: &[Value]) -> Result {
    // The separator comes first.
    let (separator, items) =
        values.split_first().ok_or_else(|| error("`join` of nothing".to_owned()))?;
    joined(items, &separator.to_string()).map(Value::from)
}

fn joined(items: &[Value], separator: &str) -> std::result::Result<String, TemplateError> {
    let mut text = String::new();
    for (n, word) in items.iter().enumerate() {
        push(&mut text, if n == 0 { "" } else { separator })?;
        push(&mut text, &word.to_string())?;
    }
    Ok(text)
}

/// Separates only values that are no texts.
fn print(values: &[Value]) -> Result {
    let mut printed = String::new();
    let mut was_text = true;
    for value in values {
        let is_text = matches!(value, Value::String(_));
        push(&mut printed, if is_text || was_text { "" } else { " " })?;
        push(&mut printed, &value.to_string())?;
        was_text = is_text;
    }
    Ok(Value::from(printed))
}

fn println(values: &[Value]) -> Result {
    joined(values, " ").map(|line| Value::from(line + "\n"))
}

/// Supports `%s`, `%v` and `%d` for all values, with a width.
fn printf(values: &[Value]) -> Result {
    let mut values = values.iter().map(ToString::to_string);
    let format = values.next().ok_or_else(|| error("`printf` without a format".to_owned()))?;
    let mut printed = String::new();
    let mut rest = format.as_str();
    while let Some((before, after)) = rest.split_once('%') {
        push(&mut printed, before)?;
        let verb = after.find(|c: char| !c.is_ascii_digit() && c != '-');
        let unknown =
            || error("`printf` only supports `%s`, `%v` and `%d`, with a width".to_owned());
        let (flags, after) = after.split_at(verb.ok_or_else(unknown)?);
        match after.as_bytes().first() {
            Some(b'%') if flags.is_empty() => push(&mut printed, "%")?,
            Some(b's' | b'v' | b'd') => {
                let value = values.next().ok_or_else(|| error("too few values".to_owned()))?;
                push(&mut printed, &padded(&value, flags).ok_or_else(unknown)?)?;
            }
            _ => return Err(unknown()),
        }
        rest = &after[1..];
    }
    push(&mut printed, rest)?;
    Ok(Value::from(printed))
}

/// Pads a value: `3` to the right, `-3` to the left, `03` with zeros. Returns `None` for other flags.
fn padded(value: &str, flags: &str) -> Option<String> {
    let (is_left, width) = match flags.strip_prefix('-') {
        Some(width) => (true, width),
        None => (false, flags),
    };
    let n: usize = if width.is_empty() { 0 } else { width.parse().ok()? };
    if n > WIDTH_MAX {
        return None;
    }
    Some(match (is_left, width.starts_with('0')) {
        (true, _) => format!("{value:<n$}"),
        (false, true) => format!("{value:0>n$}"),
        (false, false) => format!("{value:>n$}"),
    })
}
