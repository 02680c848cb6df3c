//! Writes a decrypted document. Its values are those that `sops decrypt` prints, without the comments.

use super::Node;

/// Words that YAML 1.1 or 1.2 does not read as text.
const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

impl Node {
    pub(crate) fn to_json(&self) -> String {
        let join = |parts: Vec<String>| parts.join(", ");
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(flag) => flag.to_string(),
            Self::Number(number) => number.clone(),
            Self::Text(text) => quoted(text),
            Self::List(items) => format!("[{}]", join(items.iter().map(Self::to_json).collect())),
            Self::Map(entries) => {
                let entry =
                    |(key, value): &(String, Self)| format!("{}: {}", quoted(key), value.to_json());
                format!("{{{}}}", join(entries.iter().map(entry).collect()))
            }
        }
    }

    pub(crate) fn to_yaml(&self) -> String {
        format!("{}\n", self.block(0).trim_start())
    }

    /// Returns what follows a key or a dash.
    fn block(&self, depth: usize) -> String {
        let line = |start: String, value: &Self| {
            format!("\n{}{start}{}", "  ".repeat(depth), value.block(depth + 1))
        };
        match self {
            Self::List(items) if !items.is_empty() => {
                items.iter().map(|item| line("-".to_owned(), item)).collect()
            }
            Self::Map(entries) if !entries.is_empty() => {
                entries.iter().map(|(key, value)| line(scalar(key) + ":", value)).collect()
            }
            Self::Text(text) => format!(" {}", scalar(text)),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::List(_) | Self::Map(_) => {
                format!(" {}", self.to_json())
            }
        }
    }
}

/// Quotes all but simple words, since the app's parser may read `12:30` or `no` as something else.
fn scalar(text: &str) -> String {
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c))
        && !KEYWORDS.contains(&text.to_ascii_lowercase().as_str());
    if is_word { text.to_owned() } else { quoted(text) }
}

/// Returns a string that is valid in both JSON and YAML.
fn quoted(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if c.is_control() || "\u{2028}\u{2029}\u{feff}\u{fffe}\u{ffff}".contains(c) => {
            format!("\\u{:04x}", u32::from(c))
        }
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
