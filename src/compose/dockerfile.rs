//! Splits a Dockerfile into its instructions. Does not interpret them.

/// The instructions of a Dockerfile: each keyword in upper case, and its arguments. Skips the content of
/// here-documents.
pub fn dockerfile_instructions(text: &str) -> Vec<(String, String)> {
    let (mut instructions, mut pending) = (Vec::new(), String::new());
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_end);
    while let Some(line) = lines.next() {
        if line.is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        pending.push_str(line.strip_suffix('\\').unwrap_or(line));
        if line.ends_with('\\') {
            continue;
        }
        let whole = std::mem::take(&mut pending);
        let Some((keyword, rest)) = whole.trim().split_once(char::is_whitespace) else { continue };
        let markers = rest.split_whitespace().filter_map(|word| word.strip_prefix("<<"));
        for marker in markers.map(|marker| marker.trim_matches(['-', '"', '\''])) {
            if let Some(end) =
                lines.clone().position(|line| !marker.is_empty() && line.trim() == marker)
            {
                lines.nth(end);
            }
        }
        instructions.push((keyword.to_ascii_uppercase(), rest.trim().to_owned()));
    }
    instructions
}
