//! The syntax of names in a zone.

use hickory_proto::rr::Name;

/// Parses a name, with or without trailing dot, as absolute. Only allows letters, digits, `-` and `_`, so that names
/// never need escaping when they are printed.
pub(super) fn parse_name(text: &str) -> Result<Name, &'static str> {
    let labels = text.strip_suffix('.').unwrap_or(text);
    for label in labels.split('.') {
        if label.is_empty() {
            return Err("it contains an empty label");
        }
        if label.len() > 63 {
            return Err("it contains a label longer than 63 bytes");
        }
        if !label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err("only letters, digits, `-` and `_` are allowed");
        }
    }
    let labels = labels.to_ascii_lowercase();
    Name::from_labels(labels.split('.').map(str::as_bytes))
        .map_err(|_| "it is longer than 255 bytes")
}
