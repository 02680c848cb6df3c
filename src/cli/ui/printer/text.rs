//! Text for terminals. Escapes control characters in text from outside, such as names, reasons and
//! file names. Only muster's own colours are passed on. Pure.

use std::fmt::Write;

/// Marks a colour until the text is printed: this character, the colour's code, and [`COLOUR_END`].
/// Unicode reserves both for internal use. Text from outside that contains them can only change
/// colours.
const COLOUR_START: char = '\u{fdd0}';
const COLOUR_END: char = '\u{fdd1}';

/// Start of an ANSI colour sequence. The code and `m` follow.
const ANSI_PREFIX: &str = "\u{1b}[";

/// A colour or weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paint {
    /// For headings.
    Bold,
    /// For less important text.
    Dim,
    /// For failures and removals.
    Red,
    /// For success and additions.
    Green,
    /// For warnings.
    Yellow,
    /// For names.
    Cyan,
    /// For names.
    Blue,
    /// For names.
    Magenta,
}

impl Paint {
    /// Colours a text for the printer, which removes the colour if the terminal does not support
    /// it.
    pub fn on(self, text: impl std::fmt::Display) -> String {
        let code = match self {
            Self::Bold => 1,
            Self::Dim => 2,
            Self::Red => 31,
            Self::Green => 32,
            Self::Yellow => 33,
            Self::Blue => 34,
            Self::Magenta => 35,
            Self::Cyan => 36,
        };
        format!("{COLOUR_START}{code}{COLOUR_END}{text}{COLOUR_START}0{COLOUR_END}")
    }
}

/// Escapes a text from outside, which becomes one line without colours.
pub fn line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    text.chars().for_each(|letter| push_escaped(letter, &mut line));
    line
}

/// Removes the colours from the output of a program and escapes the rest.
pub fn uncoloured(text: &str) -> String {
    line(&replace_colours(text, |_| String::new()))
}

/// Keeps the colours that a library has added. Text from outside must be escaped with [`line()`]
/// before.
pub fn coloured(text: &str) -> String {
    replace_colours(text, |code| format!("{COLOUR_START}{code}{COLOUR_END}"))
}

/// Formats a message, which stays on one line. Only hints, which start with a colour, have their
/// own lines.
pub(super) fn message(text: &str) -> String {
    let mut lines = text.split('\n');
    let mut message = lines.next().unwrap_or_default().to_owned();
    for line in lines {
        message.push_str(if line.trim_start().starts_with(COLOUR_START) { "\n" } else { "\\n" });
        message.push_str(line);
    }
    block(&message)
}

/// Formats a text of several lines.
pub fn block(text: &str) -> String {
    let mut block = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(letter) = rest.chars().next() {
        if let Some((code, after)) = colour(rest) {
            write!(block, "{ANSI_PREFIX}{code}m").expect("writing to a string cannot fail");
            rest = after;
            continue;
        }
        match letter {
            '\n' => block.push('\n'),
            _ => push_escaped(letter, &mut block),
        }
        rest = &rest[letter.len_utf8()..];
    }
    block
}

/// Escapes a file, except for its tabs and line breaks.
pub(crate) fn file(text: &str) -> String {
    let mut file = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\n' | '\t' => file.push(letter),
            '\r' if letters.peek() == Some(&'\n') => file.push(letter),
            _ => push_escaped(letter, &mut file),
        }
    }
    file
}

/// Like [`file()`], but keeps the colours of a program until the end of the text.
pub(super) fn output(text: &str) -> String {
    let mut parts = text.split(ANSI_PREFIX);
    let (mut output, mut is_coloured) = (file(parts.next().unwrap_or_default()), false);
    for part in parts {
        let (code, rest) = code(part);
        match rest.split_at_checked(1) {
            Some(("m", rest)) if !conceals(code) => {
                is_coloured = !code.bytes().all(|byte| byte == b'0');
                output.extend([ANSI_PREFIX, code, "m", &file(rest)]);
            }
            // Erases the rest of the line, which is empty.
            Some(("K", rest)) if matches!(code, "" | "0") => output.push_str(&file(rest)),
            _ => output.push_str(&file(&format!("{ANSI_PREFIX}{part}"))),
        }
    }
    if is_coloured {
        output.insert_str(output.trim_end_matches(['\r', '\n']).len(), "\u{1b}[0m");
    }
    output
}

/// Returns true if a colour code has the attribute that makes text invisible.
fn conceals(code: &str) -> bool {
    let mut numbers = code.split(';').map(|number| number.trim_start_matches('0'));
    while let Some(number) = numbers.next() {
        match number {
            "8" => return true,
            // An index or three components follow.
            "38" | "48" => match numbers.next() {
                Some("5") => _ = numbers.next(),
                Some("2") => _ = numbers.nth(2),
                Some(_) | None => return true,
            },
            _ => {}
        }
    }
    false
}

/// Escapes control characters in JSON, where they only occur in strings. The value does not change.
pub(super) fn json(text: &str) -> String {
    let mut json = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter != '\n' && is_hidden(letter) {
            write!(json, "\\u{:04x}", u32::from(letter)).expect("writing to a string cannot fail");
        } else {
            json.push(letter);
        }
    }
    json
}

fn push_escaped(letter: char, text: &mut String) {
    match letter {
        '\n' => text.push_str("\\n"),
        '\r' => text.push_str("\\r"),
        '\t' => text.push_str("\\t"),
        _ if letter.is_control() => {
            write!(text, "\\x{:02x}", u32::from(letter)).expect("writing to a string cannot fail");
        }
        _ if is_hidden(letter) => text.extend(letter.escape_unicode()),
        _ => text.push(letter),
    }
}

/// Returns true if a terminal does not simply display the character, but moves the cursor or
/// reverses text, for example.
fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | COLOUR_START | COLOUR_END)
        || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the colour code at the start of a text, and the rest.
fn colour(text: &str) -> Option<(&str, &str)> {
    let (code, rest) = code(text.strip_prefix(COLOUR_START)?);
    Some((code, rest.strip_prefix(COLOUR_END)?))
}

fn code(text: &str) -> (&str, &str) {
    let is_code = |byte: &u8| byte.is_ascii_digit() || *byte == b';';
    text.split_at(text.bytes().take_while(is_code).count())
}

fn replace_colours(text: &str, with: impl Fn(&str) -> String) -> String {
    let mut parts = text.split(ANSI_PREFIX);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (code, rest) = code(part);
        match rest.strip_prefix('m') {
            Some(rest) => replaced.extend([with(code).as_str(), rest]),
            None => replaced.extend([ANSI_PREFIX, part]),
        }
    }
    replaced
}
