//! Keeps text from containers, images and Compose files from being read as markup in chats. Pure.
//!
//! A webhook does not say which service is behind it, so each field has to be safe for all that read it.

/// Invisible; splits a mention or a link.
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// Returns the message of an alert for Discord. What may be markup becomes inline code.
pub(super) fn markdown(message: &str) -> String {
    // Our own words and the names come first, then a reason that others may have written.
    let (summary, reason) = message.split_once(": ").unzip();
    let summary = summary.unwrap_or(message);
    let summary = if is_prose_with_names(summary) { summary.to_owned() } else { code(summary) };
    match reason {
        None => summary,
        Some(reason) if is_prose(reason) => format!("{summary}: {reason}"),
        Some(reason) => format!("{summary}: {}", code(reason)),
    }
}

/// Returns the same for Slack and Mattermost. They replace `<!channel>` and `<URL|label>` even in inline code.
pub(super) fn slack(message: &str) -> String {
    markdown(message).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns text for a header. Mail programs and ntfy would decode `=?UTF-8?B?…?=` to anything, including line breaks.
pub(super) fn header(text: &str) -> String {
    text.replace("=?", "= ?")
}

/// Returns true if no chat reads any part of a text as markup, a mention, an emoji or a link.
fn is_prose(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_alphanumeric() || ",;'()%-".contains(letter);
    text.split(' ').all(|word| word.trim_end_matches(['.', ':']).chars().all(is_plain))
}

/// Like [`is_prose`], but allows names in backticks.
fn is_prose_with_names(text: &str) -> bool {
    let is_name = |name: &str| {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-/*".contains(letter);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    let parts: Vec<&str> = text.split('`').collect();
    parts.len() % 2 == 1
        && parts.iter().step_by(2).all(|part| is_prose(part))
        && parts.iter().skip(1).step_by(2).all(|part| is_name(part))
}

/// Returns inline code that the text cannot end. Mentions and addresses are split too, as some chats find them in code.
fn code(text: &str) -> String {
    let mut code = String::from('`');
    let mut letters = text.trim().chars().peekable();
    while let Some(letter) = letters.next() {
        code.push(if letter == '`' { '\'' } else { letter });
        match (letter, letters.peek()) {
            ('@', _) | (':', Some('/')) => code.push(ZERO_WIDTH_SPACE),
            ('.', Some(next)) if next.is_alphabetic() => code.push(ZERO_WIDTH_SPACE),
            (_, _) => {}
        }
    }
    code + "`"
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a reason. `^` stands for a zero-width space.
    #[track_caller]
    fn check(reason: &str, expected: &str) {
        let text = slack(&format!("job `shop/a_b` failed: {reason}"));
        let expected = format!("job `shop/a_b` failed: {expected}");
        assert_eq!(text.replace(ZERO_WIDTH_SPACE, "^"), expected);
    }

    #[test]
    fn ordinary_reasons_are_unchanged() {
        check("exit code 1", "exit code 1");
        check("killed (out of memory): try again.", "killed (out of memory): try again.");
    }

    #[test]
    fn mentions_are_escaped() {
        check("<!channel> <@U1> <#C1>", "`&lt;!channel&gt; &lt;@^U1&gt; &lt;#C1&gt;`");
        check("@everyone @here @all", "`@^everyone @^here @^all`");
        check("&lt;!here&gt;", "`&amp;lt;!here&amp;gt;`");
    }

    #[test]
    fn links_and_formatting_are_escaped() {
        check("<https://a.example|sign in>", "`&lt;https:^//a.^example|sign in&gt;`");
        check("![x](//a.example/x)", "`![x](//a.^example/x)`");
        check("see a.example", "`see a.^example`");
        for markup in ["*a*", "_a_", "~~a~~", "||a||", ":fire:", "#general", "a\\"] {
            check(markup, &format!("`{markup}`"));
        }
    }

    #[test]
    fn backticks_cannot_end_the_quote() {
        check("` *a* ```", "`' *a* '''`");
        assert_eq!(markdown("volume `a` *b* `` failed: x"), "`volume 'a' *b* '' failed`: x");
        assert_eq!(markdown("host `a: *b*` is down"), "`host 'a`: `*b*' is down`");
    }
}
