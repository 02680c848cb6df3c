//! Reads an env file that SOPS has encrypted. Its variables get references, and no message quotes the decrypted text.

use std::collections::BTreeMap;
use std::path::Path;

use muster_sops::{EncryptedFile, SopsError};

use super::{Locked, REFERENCE_PREFIX, reference};
use crate::diagnostic::Diagnostic;
use crate::paths::relative;
use crate::source::Report;
use crate::syntax::dotenv::{DotenvError, UnsetVariable};
use muster_os::path::with_slashes;

type Variables = BTreeMap<String, String>;

/// Parses a text into variables, and collects those that it lacks.
pub(crate) type Parser<'a> =
    &'a dyn Fn(&str, &mut Variables, &mut Vec<UnsetVariable>) -> Result<(), DotenvError>;

/// Adds the encrypted variables of a file, and returns its other lines. Returns `None` if it is not encrypted.
pub(crate) fn read_if_encrypted(
    (path, shown): (&Path, &str),
    text: &str,
    variables: &mut Variables,
    parse: Parser<'_>,
    report: &mut Report,
) -> Option<String> {
    let failed = |error: &SopsError| format!("cannot decrypt `{shown}`: {error}");
    let refuse = |error: SopsError, report: &mut Report| {
        report.push(Diagnostic::error(failed(&error)).with_hint(error.hint()));
        Some(String::new())
    };
    let file = match EncryptedFile::parse(text) {
        Ok(file) => file?,
        Err(error) => return refuse(error, report),
    };
    let plain = file.unencrypted();
    let Some(keys) = &report.secrets.keys else { return Some(plain) };
    let names =
        file.encrypted_names().map(|names| Vec::from_iter(names.into_iter().map(variable_name)));
    let values: Vec<_> = match (file.decrypt(keys), names) {
        (Ok(text), names) => {
            let mut values = parse_decrypted(shown, &text, variables, parse, report);
            values.retain(|name, _| {
                names.as_ref().is_none_or(|names| names.contains(&name.as_str()))
            });
            values.into_iter().map(|(name, value)| (name, Ok(value))).collect()
        }
        // Commands such as `ps` and `config` need no values.
        (Err(error), Some(names)) if error.lacks_key() => {
            let locked = Locked { reason: failed(&error), hint: error.hint() };
            names.into_iter().map(|name| (name.to_owned(), Err(locked.clone()))).collect()
        }
        (Err(error), _) => return refuse(error, report),
    };
    let file = escape(&with_slashes(&relative(&report.secrets.directory, path).to_string_lossy()));
    for (name, value) in values {
        if value.as_ref().is_ok_and(String::is_empty) {
            // `${NAME:-default}` has to see that.
            variables.insert(name, String::new());
            continue;
        }
        // Services can read one file with different results, since its values can use their variables.
        let known = &mut report.secrets.values.0;
        let mut ids = (0..).map(|n| format!("{file}{}/{}", "+".repeat(n), escape(&name)));
        let id = ids.find(|id| known.get(id).is_none_or(|old| *old == value));
        let id = id.expect("there are more ids than values");
        variables.insert(name, reference(&id));
        known.insert(id, value);
    }
    Some(plain)
}

/// Returns the variables that a decrypted text sets.
fn parse_decrypted(
    shown: &str,
    text: &str,
    before: &Variables,
    parse: Parser<'_>,
    report: &mut Report,
) -> Variables {
    let (mut values, mut unset) = (before.clone(), Vec::new());
    if let Err(error) = parse(text.trim_start_matches('\u{feff}'), &mut values, &mut unset) {
        let message = format!("line {} of `{shown}` is invalid after decryption", error.line());
        let hint = "run `sops edit`, and check its name, its quotes and each `$`";
        report.push(Diagnostic::error(message).with_hint(hint));
    }
    // The name of the variable would be part of a password.
    unset.dedup_by_key(|one| one.line);
    for UnsetVariable { line, name: _ } in unset {
        let message =
            format!("the value in line {line} of `{shown}` uses a variable that is not set");
        let hint = "for a literal `$`, write `$$` or use single quotes";
        report.push(Diagnostic::warning(message).with_hint(hint));
    }
    values.retain(|name, value| before.get(name) != Some(value));
    for (name, value) in &mut values {
        for (id, known) in &report.secrets.values.0 {
            if let Some(known) = known.as_ref().ok().filter(|_| value.contains(REFERENCE_PREFIX)) {
                *value = value.replace(&reference(id), known);
            }
        }
        if value.contains(REFERENCE_PREFIX) {
            let message =
                format!("`{name}` in `{shown}` uses a secret variable that has no value here");
            let hint = "combine stored and encrypted variables in the Compose file instead";
            report.push(Diagnostic::error(message).with_hint(hint));
        }
    }
    values
}

/// SOPS takes everything before `=` for the name.
fn variable_name(entry: &str) -> &str {
    entry.split_whitespace().next_back().unwrap_or_default()
}

/// Leaves only characters that no parser of commands treats specially.
fn escape(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
    text.chars()
        .map(|c| if is_safe(c) { c.to_string() } else { format!("%{:x}", u32::from(c)) })
        .collect()
}
