//! Measures JSON without parsing or storing it. Two bytes of it can become a hundred in memory, so its length alone
//! says little.

use std::io::{self, BufRead, Write};

use serde::Serialize;

use super::{BYTES_MAX, COLLECTIONS_MAX, Limit, VALUES_MAX};

/// The size of a JSON text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Footprint {
    /// Its length.
    pub bytes: u64,
    /// Number of members of its objects and arrays.
    pub values: u64,
    /// Number of non-empty objects and arrays.
    pub collections: u64,
}

impl Footprint {
    /// Measures a text, which need not be valid.
    pub fn of_json(json: &[u8]) -> Self {
        let mut scanner = Scanner::default();
        scanner.scan(json);
        scanner.footprint
    }

    /// Measures the JSON of a value.
    ///
    /// # Panics
    ///
    /// If it cannot be serialized, which cannot happen for the types of the model.
    pub fn of(value: &impl Serialize) -> Self {
        let mut scanner = Scanner::default();
        serde_json::to_writer(&mut scanner, value).expect("it can be serialized");
        scanner.footprint
    }

    /// Checks it against the limits for an app.
    ///
    /// # Errors
    ///
    /// If it is too large.
    pub fn check(self) -> Result<(), Limit> {
        Limit::Bytes.check(self.bytes, BYTES_MAX)?;
        Limit::Values.check(self.values, VALUES_MAX)?;
        Limit::Values.check(self.collections, COLLECTIONS_MAX)
    }
}

#[derive(Default)]
struct Scanner {
    footprint: Footprint,
    is_in_string: bool,
    /// Whether the last token was an opening bracket.
    has_opened: bool,
}

impl Scanner {
    /// Continues with a part of the text, which must not end within an escape sequence.
    fn scan(&mut self, mut rest: &[u8]) {
        self.footprint.bytes += rest.len() as u64;
        while let [byte, after @ ..] = rest {
            // The exact size no longer matters.
            if self.footprint.values > VALUES_MAX {
                return;
            }
            if self.is_in_string {
                let start = rest;
                // Much faster than a loop, and most of a large text is the content of files.
                let n_skipped = rest.skip_until(b'"').expect("reading a slice cannot fail");
                if let [before @ .., b'"'] = &start[..n_skipped] {
                    let n_escapes = before.iter().rev().take_while(|one| **one == b'\\').count();
                    self.is_in_string = n_escapes % 2 == 1;
                }
                continue;
            }
            rest = after;
            if byte.is_ascii_whitespace() {
                continue;
            }
            if self.has_opened && !matches!(byte, b'}' | b']') {
                self.footprint.collections += 1;
                self.footprint.values += 1;
            }
            self.footprint.values += u64::from(*byte == b',');
            (self.has_opened, self.is_in_string) = (matches!(byte, b'{' | b'['), *byte == b'"');
        }
    }
}

impl Write for Scanner {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        self.scan(part);
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_value_have_the_same_footprint() {
        for (json, values, collections) in [
            ("0", 0, 0),
            ("[]", 0, 0),
            ("[0,[],{}]", 3, 1),
            (r#"{"a":[1,2],"b":{"c":"[,{"}}"#, 5, 3),
            (r#"["\",[0,","\\",[0]]"#, 4, 2),
        ] {
            let expected = Footprint { bytes: json.len() as u64, values, collections };
            assert_eq!(Footprint::of_json(json.as_bytes()), expected, "{json}");
            let value: serde_json::Value = serde_json::from_str(json).unwrap();
            assert_eq!(Footprint::of(&value), expected, "{json}");
        }
    }
}
