//! Service names that are no names on Kubernetes, as `my_db`: where a value calls such a service,
//! the name it has there is put in. Pure.

use std::collections::BTreeSet;

use crate::draft::Draft;
use crate::unit::Unit;

/// Words in the name of a variable whose value may be nothing but a host.
const HOST_KEYWORDS: [&str; 8] =
    ["HOST", "SERVER", "ADDR", "NODE", "BROKER", "ENDPOINT", "URL", "URI"];

/// The value of a variable with the names that hold on Kubernetes.
pub(crate) fn in_value(draft: &mut Draft<'_>, unit: &Unit, variable: &str, text: &str) -> String {
    let is_host = HOST_KEYWORDS.iter().any(|word| variable.to_ascii_uppercase().contains(word));
    rewrite(draft, unit, "environment", text, is_host)
}

/// A word of a command with the names that hold on Kubernetes.
pub(crate) fn in_arg(draft: &mut Draft<'_>, unit: &Unit, key: &str, text: &str) -> String {
    rewrite(draft, unit, key, text, false)
}

fn rewrite(draft: &mut Draft<'_>, unit: &Unit, key: &str, text: &str, is_host: bool) -> String {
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
        let is_host = is_behind || port.starts_with(|c: char| c.is_ascii_digit());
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
