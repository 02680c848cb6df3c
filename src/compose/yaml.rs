//! Writes YAML that all readers parse alike: Docker Compose, kubectl, helm and YAML 1.1 parsers.
//! The only place that decides about quotes.

use serde::ser::{Serialize, Serializer};
use serde_json::Value as Json;
use serde_yaml::{DoubleQuoted, SerializerOptions};

/// Writes a value as a document.
pub(crate) fn document(value: &Json) -> Result<String, serde_yaml::ser::Error> {
    serde_yaml::to_string(&Lossless(value))
}

/// Writes a text as a scalar in one line.
pub(crate) fn scalar(text: &str) -> Result<String, serde_yaml::ser::Error> {
    let mut options = SerializerOptions::default();
    options.prefer_block_scalars = false;
    let text = serde_yaml::to_string_with_options(&text, options)?;
    Ok(text.trim_end_matches('\n').to_owned())
}

/// A value whose texts are quoted if a block scalar would change them.
struct Lossless<'a>(&'a Json);

impl Serialize for Lossless<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Json::String(text) if !is_block(text) => DoubleQuoted(text).serialize(serializer),
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => {
                self.0.serialize(serializer)
            }
            Json::Array(items) => serializer.collect_seq(items.iter().map(Lossless)),
            Json::Object(map) => {
                serializer.collect_map(map.iter().map(|(key, value)| (key, Lossless(value))))
            }
        }
    }
}

/// Returns true if a block scalar preserves the text. Leading white space would be taken for
/// indentation, and trailing white space is lost when a template indents the block.
fn is_block(text: &str) -> bool {
    let ends_well = |text: &str| !text.ends_with(char::is_whitespace);
    let begin = text.trim_start_matches('\n');
    !text.contains('\n')
        || (!begin.starts_with(char::is_whitespace)
            && ends_well(text.strip_suffix('\n').unwrap_or(text)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Every place that a text can have in a document.
    fn positions(text: &str) -> Json {
        json!({
            "value": text,
            "list": [text, [text, {"deep": text}], {"first": text, "second": [text]}],
            "keys": {text: {text: text}},
            "last": text,
        })
    }

    fn read(yaml: &str) -> Json {
        serde_yaml::from_str(yaml).unwrap_or_else(|error| panic!("{error}\n{yaml}"))
    }

    #[track_caller]
    fn check(text: &str) {
        let value = positions(text);
        assert_eq!(read(&document(&value).unwrap()), value);
        let scalar = scalar(text).unwrap();
        assert!(!scalar.contains('\n'), "{scalar}");
        assert_eq!(read(&format!("- {scalar}\n")), json!([text]), "{scalar}");
    }

    #[test]
    fn tricky_strings_round_trip() {
        for text in [
            "",
            " ",
            "\n",
            "\n\n",
            "\ta\nb",
            "  a\nb",
            "\n a\nb",
            "a\n\n\n",
            "a \n",
            "a\n \n",
            "a\n\tb\n",
            "on",
            "yes",
            "n",
            "~",
            "1e3",
            "0x1f",
            "1_0",
            "12:30",
            "2001-01-01",
            "<<",
            "=",
            "- a",
            "a: b",
            "a #b",
            "\u{85}a\nb",
            "\u{2028}",
            "\u{feff}a",
            "a\r\nb",
            "\u{7f}",
            "---",
            "...\na",
            "%a",
            "😀\n",
        ] {
            check(text);
        }
        check(&"long words ".repeat(20));
        check(&"k".repeat(2000));
    }

    #[test]
    fn multiline_strings_stay_readable() {
        assert_eq!(document(&json!({"a": "b\n  c\n"})).unwrap(), "a: |\n  b\n    c\n");
        assert_eq!(document(&json!({"a": "\tb\nc"})).unwrap(), "a: \"\\tb\\nc\"\n");
    }

    proptest! {
        #[test]
        fn arbitrary_strings_round_trip(
            text in "[ \t\n\r:#'\"\\\\|>{},&*!%@`~=<.0-9a-fxonesy_+?\\[\\]\u{85}\u{2028}é-]{0,12}",
            any in any::<String>(),
            long in "([a-c:#] {0,3}){60,90}",
        ) {
            check(&text);
            check(&any);
            check(&long);
        }
    }
}
