//! Decrypts INI files.

use crate::metadata::Metadata;
use crate::{Keys, SopsError};

/// The line that starts the metadata.
pub(crate) const METADATA_HEADER: &str = "[sops]";
/// The section of the entries before the first header.
const DEFAULT_SECTION: &str = "DEFAULT";
const QUOTES: [&str; 3] = ["\"\"\"", "`", "\""];

enum Line<'t> {
    Header(&'t str),
    /// The name as it is written, and the value.
    Entry(&'t str, String),
}

/// Returns what `sops decrypt` prints, without the comments.
pub(crate) fn decrypt(text: &str, keys: &Keys) -> Result<String, SopsError> {
    let lines = parse(text)?;
    let start = lines.iter().position(|line| matches!(line, Line::Header("sops")));
    let (content, metadata) = lines.split_at(start.unwrap_or(lines.len()));
    let metadata = metadata.iter().skip(1).map(|line| match line {
        Line::Entry(name, value) => Ok(((*name).to_owned(), value.replace("\\n", "\n"))),
        Line::Header(name) => Err(SopsError::Damaged(format!("the section `{name}`"))),
    });
    let metadata = Metadata::new(metadata.collect::<Result<_, _>>()?)?;
    let mut reader = metadata.reader(keys)?;
    let (mut section, mut plain) = (DEFAULT_SECTION, String::new());
    for line in content {
        plain += &match line {
            Line::Header(name) => {
                section = name;
                format!("{}[{name}]\n", if plain.is_empty() { "" } else { "\n" })
            }
            Line::Entry(name, value) => {
                format!("{name} = {}\n", quote(&reader.text(&[section, unquote(name)], value)?))
            }
        };
    }
    reader.verify().map(|()| plain)
}

fn parse(text: &str) -> Result<Vec<Line<'_>>, SopsError> {
    let (mut lines, mut all) = ((1..).zip(text.lines()), Vec::new());
    while let Some((number, whole)) = lines.next() {
        let line = whole.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            all.push(Line::Header(name));
            continue;
        }
        let parts = whole.split_once(" =").or_else(|| whole.split_once('='));
        let (name, value) = parts.ok_or(SopsError::InvalidLine(number))?;
        let mut value = value.trim_start().to_owned();
        while value.strip_prefix(QUOTES[0]).is_some_and(|rest| !rest.contains(QUOTES[0])) {
            value.extend(["\n", lines.next().ok_or(SopsError::InvalidLine(number))?.1]);
        }
        all.push(Line::Entry(name.trim(), unquote(value.trim_end()).to_owned()));
    }
    Ok(all)
}

fn unquote(text: &str) -> &str {
    QUOTES.iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text)
}

fn quote(value: &str) -> String {
    let needed = [value.contains(['\n', '`']), value.contains(['#', ';']), value.trim() != value];
    let quote =
        QUOTES.iter().zip(needed).find_map(|(quote, is_needed)| is_needed.then_some(*quote));
    format!("{0}{value}{0}", quote.unwrap_or_default())
}
