//! Objects and texts as YAML.

use serde_json::Value;

use muster_compose::print;

/// An object, or a part of one, as a value.
pub(crate) fn value(part: &impl serde::Serialize) -> Value {
    serde_json::to_value(part).expect("an object holds only strings, numbers, lists and maps")
}

/// A value as YAML.
pub(crate) fn yaml(value: &Value) -> String {
    print::value_to_yaml(value).expect("YAML can represent any JSON value")
}

/// A text as YAML within a line.
pub(crate) fn text(text: &str) -> String {
    print::text_to_yaml(text).expect("YAML can represent any string")
}

/// Whether a character stands in YAML as it is.
pub(crate) fn is_printable(c: char) -> bool {
    matches!(c, '\n' | '\t')
        || (!c.is_control() && c != '\u{feff}' && c != '\u{2028}' && c != '\u{2029}')
}
