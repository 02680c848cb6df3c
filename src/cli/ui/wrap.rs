//! Breaks lines at spaces. A word, or a command in backticks, is never split, so that it can be copied. Pure.

use unicode_width::UnicodeWidthStr;

/// Words that introduce a message. Its other lines are aligned with the text after them.
const LABELS: [&str; 8] =
    ["error: ", "warning: ", "note: ", "hint: ", "= hint: ", "tip: ", "- ", "✗ "];
/// Indentation of the other lines of a message without a label.
const HANGING_INDENT: usize = 2;

/// Returns the number of columns that a text takes on a terminal. Colours take none.
pub(crate) fn width(text: &str) -> usize {
    anstream::adapter::strip_str(text).map(UnicodeWidthStr::width).sum()
}

/// Returns the width of the longest part of a text that cannot be split.
pub(crate) fn min_width(text: &str) -> usize {
    words(text).map(|word| width(word.trim_start())).max().unwrap_or_default()
}

/// Wraps the lines of a message that are longer than `columns`, with a hanging indent.
pub(crate) fn message(text: &str, columns: usize) -> String {
    let wrap = |line: &str| {
        let plain = anstream::adapter::strip_str(line).to_string();
        let text = plain.trim_start_matches(' ');
        let label = LABELS.into_iter().find(|label| text.starts_with(label));
        let indent = plain.len() - text.len() + label.map_or(HANGING_INDENT, width);
        lines(line, indent, columns).join("\n")
    };
    text.split('\n').map(wrap).collect::<Vec<_>>().join("\n")
}

/// Splits a line into lines of at most `columns`, and indents all but the first. A word that does not fit after the
/// indent starts further left, and one that does not fit at all has a line of its own.
pub(crate) fn lines(text: &str, indent: usize, columns: usize) -> Vec<String> {
    let (mut lines, mut line, mut used) = (Vec::new(), String::new(), 0);
    for word in words(text) {
        let bare = word.trim_start_matches(' ');
        if line.is_empty() && width(word) > columns {
            line = indented(bare, word.len() - bare.len(), columns);
            used = width(&line);
        } else if used + width(word) > columns && !bare.is_empty() {
            lines.push(std::mem::replace(&mut line, indented(bare, indent, columns)));
            used = width(&line);
        } else {
            line.push_str(word);
            used += width(word);
        }
    }
    lines.push(line);
    lines
}

fn indented(word: &str, indent: usize, columns: usize) -> String {
    " ".repeat(indent.min(columns.saturating_sub(width(word)))) + word
}

/// Splits a text into words, each with the spaces before it. Text in backticks belongs to one word.
fn words(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let mut end = text.len() - text.trim_start_matches(' ').len();
        loop {
            end = text[end..].find([' ', '`']).map_or(text.len(), |at| end + at);
            let Some(quoted) = text[end..].strip_prefix('`') else { break };
            end += 1 + quoted.find('`').map_or(0, |at| at + 1);
        }
        let word;
        (word, text) = text.split_at(end);
        (!word.is_empty()).then_some(word)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn messages_wrap_at_spaces_with_a_hanging_indent() {
        for (text, expected) in [
            ("fits  as it is: ", "fits  as it is: "),
            ("one two three four five six", "one two three four\n  five six"),
            ("error: one two three four", "error: one two three\n       four"),
            (
                "\u{1b}[31merror:\u{1b}[0m one two three 4",
                "\u{1b}[31merror:\u{1b}[0m one two three\n       4",
            ),
            ("  hint: run `muster up` now", "  hint: run\n        `muster up`\n        now"),
            ("  hint: run `muster host ls`", "  hint: run\n    `muster host ls`"),
            ("run `muster ps -p shop --all` now", "run\n`muster ps -p shop --all`\n  now"),
            ("a lone ` does not join the rest", "a lone ` does not\n  join the rest"),
            ("漢字漢字漢字 漢字漢字漢字", "漢字漢字漢字\n  漢字漢字漢字"),
            ("first\n\nthird", "first\n\nthird"),
        ] {
            assert_eq!(message(text, 20), expected);
        }
    }

    proptest! {
        // Saved cases would go to a folder in `src`, which Cargo takes for a crate.
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn wrapping_keeps_all_words_and_only_single_ones_overflow(
            text in "(error: |  hint: )?([a-z`é漢]{1,15} {1,2}){0,20}[a-z]",
            columns in 1..100_usize,
        ) {
            let wrapped = message(&text, columns);
            prop_assert!(wrapped.split_whitespace().eq(text.split_whitespace()), "{wrapped}");
            for line in wrapped.lines() {
                prop_assert!(width(line) <= columns || width(line) == min_width(line), "{wrapped}");
            }
        }
    }
}
