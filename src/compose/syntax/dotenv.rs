//! Parser for `.env` and `env_file`. Follows compose-go, which differs from shells. Opens no files.

use std::collections::BTreeMap;

use super::interpolate::{self, InterpolationError};
use crate::secrets::first_or;

/// Maximum size of all values of a file, in bytes.
const VALUES_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Why a file of variables is invalid. Lines start at 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DotenvError {
    /// An invalid character in a name.
    #[error("unexpected character `{character}` in variable name `{name}`")]
    Name {
        line: u32,
        /// First invalid character.
        character: char,
        /// The line as written.
        name: String,
    },
    /// A space inside a name.
    #[error("key cannot contain a space")]
    Space { line: u32 },
    /// A quoted value without a closing quote.
    #[error("unterminated quoted value {value}")]
    Unterminated {
        line: u32,
        /// The line as written.
        value: String,
    },
    /// Values that refer to each other grow without limit.
    #[error("the values of this file are larger than 16 MiB")]
    TooLarge { line: u32 },
    /// A value that cannot be interpolated.
    #[error("{cause}")]
    Interpolation { line: u32, cause: InterpolationError },
}

impl DotenvError {
    /// Returns the line, from 1.
    pub(crate) fn line(&self) -> u32 {
        match self {
            Self::Name { line, .. }
            | Self::Space { line }
            | Self::Unterminated { line, .. }
            | Self::TooLarge { line }
            | Self::Interpolation { line, .. } => *line,
        }
    }
}

/// A variable that a value uses but that is not set. It was replaced by an empty string.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnsetVariable {
    /// Line of the value, from 1.
    pub(crate) line: u32,
    pub(crate) name: String,
}

/// Parses a file into `variables`. Values can use variables from `lookup`, which take precedence,
/// and from earlier lines. Unset ones are added to `unset`. A name without a value is taken from
/// `lookup`, if it is there.
///
/// # Errors
/// Returns the first syntax error. `variables` then contains the lines before it.
pub(crate) fn read(
    text: &str,
    variables: &mut BTreeMap<String, String>,
    lookup: &dyn Fn(&str) -> Option<String>,
    unset: &mut Vec<UnsetVariable>,
) -> Result<(), DotenvError> {
    let mut n_bytes = 0;
    let mut reader = Reader { rest: text, line: 1 };
    while reader.skip_to_statement() {
        let (name, inherited) = reader.name()?;
        if name.contains(' ') {
            return Err(DotenvError::Space { line: reader.line });
        }
        if inherited {
            if let Some(value) = lookup(&name) {
                variables.insert(name, value);
            }
            continue;
        }
        let value = reader.value(variables, lookup, unset)?;
        n_bytes += value.len();
        if n_bytes > VALUES_BYTES_MAX {
            return Err(DotenvError::TooLarge { line: reader.line });
        }
        variables.insert(name, value);
    }
    Ok(())
}

/// Parses a file with `format: raw`: `KEY=VALUE` lines without quotes and interpolation.
pub(crate) fn read_raw(
    text: &str,
    variables: &mut BTreeMap<String, String>,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Result<(), DotenvError> {
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, lookup(line)),
        };
        if name.contains(char::is_whitespace) {
            let line = u32::try_from(index + 1).unwrap_or(u32::MAX);
            return Err(DotenvError::Space { line });
        }
        if let Some(value) = value {
            variables.insert(name.to_owned(), value);
        }
    }
    Ok(())
}

#[derive(Debug)]
struct Reader<'t> {
    rest: &'t str,
    line: u32,
}

impl Reader<'_> {
    /// Skips empty lines and comments. Returns false at the end.
    fn skip_to_statement(&mut self) -> bool {
        loop {
            let trimmed = self.rest.trim_start();
            self.advance(self.rest.len() - trimmed.len());
            if !self.rest.starts_with('#') {
                return !self.rest.is_empty();
            }
            self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
    }

    /// Moves forward and counts lines.
    fn advance(&mut self, n_bytes: usize) {
        let (skipped, rest) = self.rest.split_at(n_bytes);
        let n_lines = skipped.bytes().filter(|byte| *byte == b'\n').count();
        self.line = self.line.saturating_add(u32::try_from(n_lines).unwrap_or(u32::MAX));
        self.rest = rest;
    }

    /// Reads a name. Returns true with it if it has no value.
    fn name(&mut self) -> Result<(String, bool), DotenvError> {
        if let Some(rest) = self.rest.strip_prefix("export")
            && rest.starts_with(char::is_whitespace)
        {
            let n_spaces = rest.len() - rest.trim_start_matches(is_space).len();
            self.advance("export".len() + n_spaces);
        }
        for (at, character) in self.rest.char_indices() {
            match character {
                '=' | ':' | '\n' => {
                    let name = self.rest[..at].trim_end().to_owned();
                    debug_assert!(!self.rest[..at].contains('\n'));
                    self.advance(at + 1);
                    self.skip_spaces();
                    return Ok((name, character == '\n'));
                }
                '_' | '.' | '-' | '[' | ']' => {}
                _ if is_space(character) || character.is_alphabetic() || character.is_numeric() => {
                }
                _ => {
                    let name = self.rest.lines().next().unwrap_or_default().to_owned();
                    return Err(DotenvError::Name { line: self.line, character, name });
                }
            }
        }
        // The file ends with a name, without a value and a line break.
        let name = self.rest.trim_end().to_owned();
        self.advance(self.rest.len());
        Ok((name, true))
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches(is_space);
    }

    fn value(
        &mut self,
        variables: &BTreeMap<String, String>,
        lookup: &dyn Fn(&str) -> Option<String>,
        unset: &mut Vec<UnsetVariable>,
    ) -> Result<String, DotenvError> {
        let line = self.line;
        let mut expand = |text: &str| {
            let both = |name: &str| first_or(name, lookup(name), variables.get(name).cloned());
            let mut add = |name: &str| unset.push(UnsetVariable { line, name: name.to_owned() });
            interpolate::substitute(text, &both, &mut add)
                .map_err(|cause| DotenvError::Interpolation { line, cause })
        };
        match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                let raw = self.quoted(quote)?;
                if quote == '"' { expand(&unescape(&raw)) } else { Ok(raw) }
            }
            _ => {
                let end = self.rest.find('\n').unwrap_or(self.rest.len());
                let text = &self.rest[..end];
                let text = text.split_once(" #").map_or(text, |(before, _)| before).trim_end();
                let value = expand(text)?;
                self.advance(end);
                Ok(value)
            }
        }
    }

    /// Reads up to the closing quote, which can be on a later line. A backslash escapes the quote.
    fn quoted(&mut self, quote: char) -> Result<String, DotenvError> {
        let mut out = String::new();
        let mut escaped = false;
        for (at, character) in self.rest.char_indices().skip(1) {
            if character == quote && !escaped {
                self.advance(at + quote.len_utf8());
                return Ok(out);
            }
            if character == '\\' && !escaped {
                escaped = true;
                continue;
            }
            if escaped && character != quote {
                out.push('\\');
            }
            escaped = false;
            out.push(character);
        }
        let value = self.rest.lines().next().unwrap_or_default().to_owned();
        Err(DotenvError::Unterminated { line: self.line, value })
    }
}

/// Returns true for white space other than a line break.
fn is_space(character: char) -> bool {
    matches!(character, '\t' | '\u{b}' | '\u{c}' | '\r' | ' ' | '\u{85}' | '\u{a0}')
}

/// Resolves the escapes of a double-quoted value. `\$` becomes `$$`, which interpolation turns into
/// `$`.
fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        let Some(first) = after.chars().next() else {
            out.push('\\');
            rest = after;
            break;
        };
        let plain = match first {
            'a' => Some('\u{7}'),
            'b' => Some('\u{8}'),
            'f' => Some('\u{c}'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\u{b}'),
            '"' => Some('"'),
            '\\' => Some('\\'),
            _ => None,
        };
        let octal =
            after.get(1..4).filter(|digits| digits.bytes().all(|b| (b'0'..=b'7').contains(&b)));
        rest = &after[first.len_utf8()..];
        match (plain, first, octal) {
            (Some(character), _, _) => out.push(character),
            (None, '$', _) => out.push_str("$$"),
            (None, '0', Some(digits)) => {
                let code = u32::from_str_radix(digits, 8).unwrap_or_default();
                out.push(char::from_u32(code).unwrap_or('\u{fffd}'));
                rest = &rest[3..];
            }
            (None, other, _) => {
                out.push('\\');
                out.push(other);
            }
        }
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str) -> Result<BTreeMap<String, String>, DotenvError> {
        let mut variables = BTreeMap::new();
        let lookup = |name: &str| (name == "OUTER").then(|| "outside".to_owned());
        read(text, &mut variables, &lookup, &mut Vec::new()).map(|()| variables)
    }

    #[track_caller]
    fn check(text: &str, expected: &[(&str, &str)]) {
        let expected: BTreeMap<String, String> =
            expected.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        assert_eq!(run(text), Ok(expected), "{text}");
    }

    #[test]
    fn plain_lines_are_parsed() {
        check(
            "A=1\nB = two words \n\n# no\n  C=3\n",
            &[("A", "1"), ("B", "two words"), ("C", "3")],
        );
        check("A=1 # comment\nB=1#kept\nC=#kept\n", &[("A", "1"), ("B", "1#kept"), ("C", "#kept")]);
        check(
            "export A=1\nexport\tB=2\nexported=3\n",
            &[("A", "1"), ("B", "2"), ("exported", "3")],
        );
        check("A: yaml\nA.b-c[0]=x\n1A=y\n", &[("A", "yaml"), ("A.b-c[0]", "x"), ("1A", "y")]);
        check("A=1\r\nB=2\r\n", &[("A", "1"), ("B", "2")]);
        check("A=\nB=x", &[("A", ""), ("B", "x")]);
    }

    #[test]
    fn bare_names_inherit() {
        check("OUTER\nNOT_THERE\nA=1\n", &[("OUTER", "outside"), ("A", "1")]);
        check("A=1\nOUTER", &[("A", "1"), ("OUTER", "outside")]);
    }

    #[test]
    fn quotes_and_escapes_are_parsed() {
        check(r#"A="x # y" # z"#, &[("A", "x # y")]);
        check("A='x $B \\n'\n", &[("A", "x $B \\n")]);
        check("A='it\\'s'\n", &[("A", "it's")]);
        check("A=\"a\\nb\\t\\\"c\\\" \\\\ \\q\"\n", &[("A", "a\nb\t\"c\" \\ \\q")]);
        check("A=\"one\ntwo\"\nB='x\ny'\n", &[("A", "one\ntwo"), ("B", "x\ny")]);
        check("A=\"\\$OUTER \\0101\"\n", &[("A", "$OUTER A")]);
    }

    #[test]
    fn variables_expand_and_the_environment_wins() {
        check("A=1\nB=$A-${A}\nC=\"${A}2\"\n", &[("A", "1"), ("B", "1-1"), ("C", "12")]);
        check("OUTER=in\nB=$OUTER\n", &[("OUTER", "in"), ("B", "outside")]);
        check("B=${NO:-def}\nC=${NO}\nD=$$x\n", &[("B", "def"), ("C", ""), ("D", "$x")]);
    }

    #[test]
    fn unset_variables_are_reported_with_their_line() {
        let text = "A=pass$word\nB=\"\n${X}\"\nC='$no' \nD=$$no\nE=${no:-x}\nF=$A$OUTER\n";
        let mut unset = Vec::new();
        let lookup = |name: &str| (name == "OUTER").then(String::new);
        read(text, &mut BTreeMap::new(), &lookup, &mut unset).unwrap();
        let expected = [(1, "word"), (2, "X")];
        assert_eq!(
            unset,
            expected.map(|(line, name)| UnsetVariable { line, name: name.to_owned() })
        );
    }

    #[test]
    fn errors_report_their_line() {
        for (text, line, message) in [
            ("A=1\nB C=2\n", 2, "key cannot contain a space"),
            ("A=1\n\nB!=2\n", 3, "unexpected character `!` in variable name `B!=2`"),
            ("A=\"x\ny\n", 1, "unterminated quoted value \"x"),
            ("A=${X\n", 1, "invalid interpolation format"),
            ("A=${X:?gone}\n", 1, "required variable X is missing a value: gone"),
        ] {
            let error = run(text).unwrap_err();
            assert_eq!(error.line(), line, "{text}");
            assert!(error.to_string().contains(message), "{error}");
        }
    }

    #[test]
    fn raw_format_reads_lines_verbatim() {
        let mut variables = BTreeMap::new();
        read_raw("A=\"x\" # y\n# no\nB=$A\nOUTER\n", &mut variables, &|_| None).unwrap();
        assert_eq!(variables["A"], "\"x\" # y");
        assert_eq!(variables["B"], "$A");
        assert_eq!(variables.len(), 2);
    }
}
