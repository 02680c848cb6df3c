//! Two answers to one judgement.

use serde_json::{Map, Value};

use crate::invocations::{Invocation, OutputFormat};
use crate::known_differences;
use crate::runner::RunResult;

/// How the two answers stand to each other.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Both accept, with equal values.
    Equal,
    /// Both accept; the first path where they differ, and what each has there.
    Different(String),
    /// Only muster accepts; what the reference says.
    WronglyAccepted(String),
    /// Only the reference accepts, or muster gave no answer; what muster says.
    WronglyRejected(String),
    /// Both reject.
    BothRejected,
    /// They differ, and are meant to; why.
    Intentional(&'static str),
    /// The reference has several answers to this; one of them agrees.
    Nondeterministic,
    /// The reference gave no answer: it was stopped at a limit.
    NoAnswer(String),
}

/// Judges one pair.
pub(crate) fn compare(invocation: &Invocation, ours: &RunResult, theirs: &RunResult) -> Outcome {
    match (ours, theirs) {
        (_, RunResult::Aborted(why)) => Outcome::NoAnswer(why.clone()),
        (RunResult::Aborted(why), _) => Outcome::WronglyRejected(format!("gave no answer: {why}")),
        (RunResult::Rejected(_), RunResult::Rejected(_)) => Outcome::BothRejected,
        (RunResult::Accepted(_), RunResult::Rejected(why)) => {
            Outcome::WronglyAccepted(last_line(why))
        }
        (RunResult::Rejected(why), RunResult::Accepted(_)) => {
            Outcome::WronglyRejected(why.lines().next().unwrap_or_default().to_owned())
        }
        (RunResult::Accepted(mine), RunResult::Accepted(theirs)) => {
            let [mine, theirs] = [mine, theirs].map(|text| value(invocation.format, text));
            let mut search = DiffWalker { invocation, path: String::new(), intentional: None };
            match (search.difference(&mine, &theirs), search.intentional) {
                (None, None) => Outcome::Equal,
                (None, Some(reason)) => Outcome::Intentional(reason),
                (Some(message), _) => Outcome::Different(message),
            }
        }
    }
}

/// The reference warns before it refuses.
fn last_line(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.last().unwrap_or_default().to_owned()
}

fn value(reading: OutputFormat, text: &str) -> Value {
    let unreadable = |why: String| Value::from(format!("cannot be read: {why}: {text}"));
    match reading {
        OutputFormat::Json => {
            serde_json::from_str(text).unwrap_or_else(|e| unreadable(e.to_string()))
        }
        OutputFormat::Yaml if text.trim().is_empty() => Value::Object(Map::new()),
        OutputFormat::Yaml => {
            serde_yaml::from_str(text).unwrap_or_else(|e| unreadable(e.to_string()))
        }
        OutputFormat::Lines => sorted(text.lines().map(str::to_owned)),
        OutputFormat::Words => {
            sorted(text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")))
        }
    }
}

fn sorted(lines: impl Iterator<Item = String>) -> Value {
    let mut lines: Vec<String> = lines.collect();
    lines.sort();
    Value::from(lines)
}

/// A walk through two values.
struct DiffWalker<'f> {
    invocation: &'f Invocation,
    path: String,
    /// Why some differences were passed over.
    intentional: Option<&'static str>,
}

impl DiffWalker<'_> {
    /// Where two values first differ and are not meant to; the order of keys does not count.
    fn difference(&mut self, ours: &Value, theirs: &Value) -> Option<String> {
        match (ours, theirs) {
            (Value::Object(a), Value::Object(b)) => {
                let mut keys = a.keys().chain(b.keys().filter(|key| !a.contains_key(*key)));
                keys.find_map(|key| self.descend(&format!(".{key}"), a.get(key), b.get(key)))
            }
            (Value::Array(a), Value::Array(b)) => (0..a.len().max(b.len()))
                .find_map(|at| self.descend(&format!("[{at}]"), a.get(at), b.get(at))),
            // 1 and 1.0 are one number.
            (Value::Number(a), Value::Number(b)) if a.as_f64() == b.as_f64() => None,
            (a, b) if a == b => None,
            (a, b) => self.found(Some(a), Some(b)),
        }
    }

    /// The same one step further down.
    fn descend(
        &mut self,
        step: &str,
        ours: Option<&Value>,
        theirs: Option<&Value>,
    ) -> Option<String> {
        let length = self.path.len();
        self.path.push_str(step);
        let found = match (ours, theirs) {
            (Some(mine), Some(theirs)) => self.difference(mine, theirs),
            (mine, theirs) => self.found(mine, theirs),
        };
        self.path.truncate(length);
        found
    }

    fn found(&mut self, ours: Option<&Value>, theirs: Option<&Value>) -> Option<String> {
        match known_differences::reason(self.invocation, &self.path) {
            Some(reason) => {
                self.intentional = Some(reason);
                None
            }
            None => Some(render(&self.path, ours, theirs)),
        }
    }
}

fn render(path: &str, mine: Option<&Value>, theirs: Option<&Value>) -> String {
    let [mine, theirs] = [mine, theirs].map(|value| {
        let text = value.map_or_else(|| "nothing".to_owned(), Value::to_string);
        text.chars().take(200).collect::<String>()
    });
    let path = if path.is_empty() { "." } else { path };
    format!("{path}: muster has {mine}, the reference {theirs}")
}
