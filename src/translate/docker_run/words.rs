//! Splits a pasted shell command into words in Compose's syntax: variables stay, and a literal `$` is doubled.

use super::error::RunError;

pub(super) fn split(command: &str) -> Result<Vec<String>, RunError> {
    // Web pages add spaces after a backslash, and LinuxServer's have comments in backticks.
    let lines = command.trim_start_matches('\u{feff}').trim().lines().map(str::trim_end);
    let command = lines.collect::<Vec<_>>().join("\n").replace('\u{a0}', " ");
    let mut rest = command.strip_prefix("$ ").unwrap_or(&command);
    let (mut text, mut quote) = (String::new(), None);
    while let Some(next) = rest.chars().next() {
        let mut taken = next.len_utf8();
        let folder =
            ["$(pwd)", "`pwd`", "${PWD}", "$PWD"].into_iter().find(|it| rest.starts_with(it));
        match (next, quote, folder) {
            ('\'' | '"', ..) if quote.is_none_or(|quote| quote == next) => {
                quote = quote.xor(Some(next));
                text.push(next);
            }
            ('$', Some('\''), _) => text.push_str("$$"),
            (_, Some('\''), _) => text.push(next),
            (_, _, Some(folder)) => {
                text.push('.');
                taken = folder.len();
            }
            ('\\', ..) => {
                taken += rest[1..].chars().next().map_or(0, char::len_utf8);
                text.push_str(if rest.starts_with("\\$") { "$$" } else { &rest[..taken] });
            }
            ('`', None, _) if rest.starts_with("`#") => {
                taken = rest[1..].find('`').ok_or(RunError::Quote)? + 2;
            }
            ('#', None, _) if text.is_empty() || text.ends_with(char::is_whitespace) => {
                taken = rest.find('\n').unwrap_or(rest.len());
            }
            ('\n', None, _) if !text.trim().is_empty() => return Err(RunError::SecondLine),
            ('$', ..) if rest.starts_with("$(") => return Err(RunError::Shell("$(".to_owned())),
            ('`', ..) | ('|' | ';' | '&' | '<' | '>', None, _) => {
                return Err(RunError::Shell(next.to_string()));
            }
            _ => text.push(next),
        }
        rest = &rest[taken..];
    }
    shell_words::split(&text).map_err(|_| RunError::Quote)
}
