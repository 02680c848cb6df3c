//! Finds what was copied with a file from a web page or a chat: Markdown fences, and characters
//! that only look like spaces. Called only after a parse error.

use crate::source::{Report, Span};

const FENCE_MARKERS: [&str; 2] = ["```", "~~~"];
/// Maximum number of characters of a fence to show.
const EXCERPT_CHARS_MAX: usize = 20;

/// The fence that opens a block, and the one that closes it, if any.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Fence<'t> {
    open: Line<'t>,
    close: Option<Line<'t>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Line<'t> {
    /// Starts at 1.
    number: u32,
    indent: u32,
    text: &'t str,
}

/// Returns the first character of a text if it only looks like a space.
pub(crate) fn leading_lookalike_space(text: &str) -> Option<char> {
    text.chars().next().filter(|first| is_lookalike_space(*first))
}

/// Returns true for a character that looks like a space or is invisible, but is no space in YAML.
pub(crate) fn is_lookalike_space(character: char) -> bool {
    let is_plain = character.is_ascii() || character == '\u{85}';
    let is_break = matches!(character, '\u{2028}' | '\u{2029}');
    matches!(character, '\u{200b}' | '\u{feff}')
        || character.is_whitespace() && !is_plain && !is_break
}

/// Reports a character that only looks like a space.
pub(crate) fn reject_lookalike_space(at: Span, character: char, report: &mut Report) {
    let code = u32::from(character);
    let message = format!("the character U+{code:04X} looks like a space, but is not one");
    let hint = "replace it with a space, here and on other lines; pasted text often contains it";
    drop(report.error(Span { length: 1, ..at }, message).hint(hint));
}

/// Reports a copied fence or space if it explains a parse error in `line`. Returns true if it does.
pub(crate) fn explains_error(text: &str, file: u32, line: usize, report: &mut Report) -> bool {
    if let Some(fence) = fence(text) {
        fence.refuse(file, report);
        return true;
    }
    let Some((line, column, space)) = odd_space(text, line) else { return false };
    reject_lookalike_space(Span { file, line, column, length: 1 }, space, report);
    true
}

/// Returns the last such character up to a line, if it is part of an indentation or follows a key
/// or the dash of an item: line and column, from 1.
fn odd_space(text: &str, line_max: usize) -> Option<(u32, u32, char)> {
    let lines = text.lines().take(line_max).zip(1..);
    let found = lines.filter_map(|(line, number)| {
        let characters: Vec<char> = line.chars().collect();
        let n_indent =
            characters.iter().take_while(|c| c.is_whitespace() || is_lookalike_space(**c)).count();
        let separates = |at: &usize| {
            let follows = match at.checked_sub(1).and_then(|before| characters.get(before)) {
                Some('-') => *at == n_indent + 1,
                Some(':') => characters[..*at].iter().filter(|c| **c == ':').count() == 1,
                _ => false,
            };
            *at < n_indent || follows
        };
        let at = (0..characters.len())
            .filter(|at| is_lookalike_space(characters[*at]))
            .find(separates)?;
        Some((number, u32::try_from(at + 1).ok()?, characters[at]))
    });
    found.last()
}

/// Returns the first fence of a text. An indented one counts only on the first line, because
/// further down it can be part of a value.
pub(crate) fn fence(text: &str) -> Option<Fence<'_>> {
    let lines = text.lines().zip(1..).map(|(line, number)| {
        let text = line.trim_start();
        Line { number, indent: count(line) - count(text), text: text.trim_end() }
    });
    let mut lines = lines.filter(|line| !line.text.is_empty());
    let mark = |line: &Line<'_>| FENCE_MARKERS.into_iter().find(|mark| line.text.starts_with(mark));
    let first = lines.next()?;
    let is_open = |line: &Line<'_>| line.indent == 0 && mark(line).is_some();
    let open = if mark(&first).is_some() { first } else { lines.find(is_open)? };
    let close = lines.find(|line| line.indent <= open.indent && mark(line) == mark(&open));
    Some(Fence { open, close })
}

fn count(text: &str) -> u32 {
    u32::try_from(text.chars().count()).unwrap_or(u32::MAX)
}

impl Fence<'_> {
    /// Reports that the fence is not part of the file.
    pub(crate) fn refuse(&self, file: u32, report: &mut Report) {
        let Self { open, close } = self;
        let shown = |line: &Line<'_>| {
            let text: String = line.text.chars().take(EXCERPT_CHARS_MAX).collect();
            format!("{} ({text})", line.number)
        };
        let hint = match close {
            Some(close) => {
                let (open, close) = (shown(open), shown(close));
                format!("keep only what is between the fences in lines {open} and {close}")
            }
            None => format!("remove the fence on line {}", shown(open)),
        };
        let length = count(open.text);
        let at = Span { file, line: open.number, column: open.indent + 1, length };
        drop(report.error(at, "a Markdown fence is not part of this file's format").hint(hint));
    }
}
