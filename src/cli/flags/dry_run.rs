//! `--dry-run`, and its output for changes that have no plan of replicas.

use std::fmt::Display;

use serde::Serialize;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::printer;
use muster_api::one_of;

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct DryRun {
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

impl DryRun {
    pub(crate) fn is_set(self) -> bool {
        self.dry_run
    }
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct Preview<'a> {
    would: &'a [String],
}

/// Ends a dry run with its changes, each of which completes "would …".
pub(crate) fn finish(changes: &[String], context: &Context) -> CliResult {
    if context.json {
        return context.finish_with_json(&Preview { would: changes });
    }
    if changes.is_empty() {
        context.printer.say("nothing would change");
    }
    for change in changes {
        context.printer.data(&printer::line(&format!("would {change}")))?;
    }
    Ok(Outcome::Done)
}

/// Ends the dry run of a command that removes `name`, which must be one of `known`.
pub(crate) fn remove(
    kind: &str,
    name: &str,
    known: impl IntoIterator<Item = impl Display>,
    context: &Context,
) -> CliResult {
    require(kind, name, known)?;
    finish(&[format!("remove {kind} `{name}`")], context)
}

/// Ends the dry run of a command that adds `name`, or replaces it if it is one of `known`.
pub(crate) fn store(
    kind: &str,
    name: &str,
    known: impl IntoIterator<Item = impl Display>,
    context: &Context,
) -> CliResult {
    let exists = known.into_iter().any(|one| one.to_string() == name);
    finish(&[format!("{} {kind} `{name}`", if exists { "replace" } else { "add" })], context)
}

/// Fails as the real command would, unless `name` is one of `known`.
pub(crate) fn require(
    kind: &str,
    name: &str,
    known: impl IntoIterator<Item = impl Display>,
) -> Result<(), CliError> {
    let known: Vec<String> = known.into_iter().map(|one| one.to_string()).collect();
    if known.iter().any(|one| one == name) {
        return Ok(());
    }
    let hint = (!known.is_empty()).then(|| one_of(name, known.iter().map(String::as_str)));
    Err(CliError::user(format!("there is no {kind} `{name}`")).hint_if(hint))
}
