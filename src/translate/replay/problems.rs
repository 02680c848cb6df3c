//! Errors, warnings and notes about the files in the editor.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Note, Verdict};
use muster_compose::{Diagnostic, Location, Severity};

/// Stands in for the project folder of a pasted file. It is nested, so that `../media` is not the hosts' `/media`.
pub(super) const PLACEHOLDER_DIR: &str = "/project-folder/_/_/_/_/_";
pub(super) const PLACEHOLDER_ROOT: &str = "/project-folder";

/// A message about a Compose file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileProblem {
    /// How serious it is.
    pub severity: ProblemSeverity,
    /// The message.
    pub message: String,
    /// What the user can do.
    pub hint: Option<String>,
    /// The file, relative to the working directory of the source if it is below that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Line in that file, from 1.
    pub line: Option<u32>,
    /// Column in characters, from 1.
    pub column: Option<u32>,
}

/// How serious a [`FileProblem`] is.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// The file cannot be deployed.
    Error,
    /// A part of the file has no effect, or is probably a mistake.
    Warning,
    /// A key works with a difference, or needs something from the user.
    Note,
}

pub(super) fn from_note(note: &Note, location: Option<&Location>) -> FileProblem {
    let Note { path, verdict, reason, remedy } = note;
    let (severity, message) = match verdict {
        Verdict::Refused => (ProblemSeverity::Error, format!("`{path}` cannot be run: {reason}")),
        Verdict::Ignored => (ProblemSeverity::Warning, format!("`{path}` is ignored: {reason}")),
        Verdict::Approximated | Verdict::Done => {
            (ProblemSeverity::Note, format!("`{path}`: {reason}"))
        }
    };
    problem(severity, message, remedy.clone(), location)
}

pub(super) fn from_diagnostic(diagnostic: &Diagnostic) -> FileProblem {
    let severity = match diagnostic.severity {
        Severity::Error => ProblemSeverity::Error,
        Severity::Warning => ProblemSeverity::Warning,
    };
    // A file that cannot be read has no location of its own.
    let named = diagnostic.related.first().map(|related| &related.location);
    let location = diagnostic.location.as_ref().or(named);
    problem(severity, diagnostic.message.clone(), diagnostic.hint.clone(), location)
}

fn problem(
    severity: ProblemSeverity,
    message: String,
    hint: Option<String>,
    location: Option<&Location>,
) -> FileProblem {
    let message = message.replace(&format!("`{PLACEHOLDER_DIR}/"), "`./");
    let (line, column) = location.map(|at| (at.line, at.column)).unzip();
    let file = location.map(|at| at.file.to_string());
    FileProblem { severity, message, hint, file, line, column }
}
