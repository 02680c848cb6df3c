//! Names that no Service can have, such as `my_db`. Replaces them where they are clearly hosts, and reports every other
//! use. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::references::{is_host_variable, names_of};
use crate::draft::Draft;
use crate::names;
use crate::unit::{Unit, Units};

/// The replacement of each such name. Aliases with dots are left alone, as they may be public names.
pub(crate) fn replacements(units: &Units) -> BTreeMap<String, String> {
    let mut renamed = BTreeMap::new();
    for unit in units.iter() {
        for name in names_of(units, unit) {
            let lower = name.to_ascii_lowercase();
            let is_invalid =
                !name.contains('.') && !names::is_label(&lower) && !units.has_name(&name);
            if lower != unit.name && (name == unit.key || is_invalid) {
                renamed.insert(name, unit.name.clone());
            }
        }
    }
    renamed
}

/// Reports mounted files that contain such a name.
pub(crate) fn report_files(draft: &mut Draft<'_>, units: &Units) {
    let uses: Vec<_> = draft.references.values().flat_map(|found| found.files.clone()).collect();
    for (key, path, old) in uses {
        if let (Some(unit), Some(new)) = (units.get(&key), draft.renamed.get(&old).cloned()) {
            report_use(draft, unit, ("volumes", &draft.display_path(&path)), (&old, &new));
        }
    }
}

fn report_use(
    draft: &mut Draft<'_>,
    unit: &Unit,
    (key, place): (&str, &str),
    (old, new): (&str, &str),
) {
    let reason = format!("`{place}` contains `{old}`, which does not resolve on Kubernetes");
    draft.approximated(
        unit,
        key,
        reason,
        &format!("if it is a host name there, change it to `{new}`"),
    );
}

/// The value of a variable with the names that hold on Kubernetes.
pub(crate) fn in_value(draft: &mut Draft<'_>, unit: &Unit, variable: &str, text: &str) -> String {
    rewrite(draft, unit, ("environment", variable), text, is_host_variable(variable))
}

/// A word of a command with the names that hold on Kubernetes.
pub(crate) fn in_arg(draft: &mut Draft<'_>, unit: &Unit, key: &str, text: &str) -> String {
    rewrite(draft, unit, (key, key), text, false)
}

fn rewrite(
    draft: &mut Draft<'_>,
    unit: &Unit,
    (key, place): (&str, &str),
    text: &str,
    is_host: bool,
) -> String {
    let mut text = text.to_owned();
    // Put back below: a note needs the draft while the names are looked at.
    let renamed = std::mem::take(&mut draft.renamed);
    let words: BTreeSet<String> = match renamed.is_empty() {
        true => BTreeSet::new(),
        false => text.split(|c| !is_name_char(c)).map(str::to_owned).collect(),
    };
    for old in &words {
        let Some(new) = renamed.get(old) else { continue };
        let found =
            if is_host && text == *old { new.clone() } else { replace_host(&text, old, new) };
        if found != text {
            let reason =
                format!("`{old}` is called `{new}` on Kubernetes, so the value was changed");
            draft.approximated(unit, key, reason, "rename the service, with a-z, 0-9 and `-` only");
            text = found;
        }
        if text.split(|c| !is_name_char(c)).any(|word| word == old) {
            report_use(draft, unit, (key, place), (old, new));
        }
    }
    draft.renamed = renamed;
    text
}

/// Whether a character can be part of a name.
fn is_name_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

/// Puts `new` in place of `old` where it stands as a host: behind `//` or `@`, or before a port.
fn replace_host(text: &str, old: &str, new: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(old) {
        let (before, after) = (&rest[..at], &rest[at + old.len()..]);
        let whole = !before.ends_with(is_name_char) && !after.starts_with(is_name_char);
        let is_behind = before.ends_with("//") || before.ends_with('@');
        let port = after.strip_prefix(':').unwrap_or_default();
        // In `//my_db:password@my_db`, the first is a user.
        let is_user =
            after.split(['/', ' ', ',']).next().is_some_and(|authority| authority.contains('@'));
        let is_host = !is_user && (is_behind || port.starts_with(|c: char| c.is_ascii_digit()));
        out.push_str(before);
        out.push_str(if whole && is_host { new } else { old });
        rest = after;
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_replaced_only_in_host_position() {
        let cases = [
            ("postgres://u:p@my_db:5432/my_db", "postgres://u:p@my-db:5432/my_db"),
            ("http://my_db/", "http://my-db/"),
            ("my_db:5432", "my-db:5432"),
            ("my_db", "my_db"),
            ("not_my_db:5432", "not_my_db:5432"),
            ("my_db_2:5432", "my_db_2:5432"),
        ];
        for (text, expected) in cases {
            assert_eq!(replace_host(text, "my_db", "my-db"), expected);
        }
    }
}
