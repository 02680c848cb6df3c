//! Parser for the short form of mounts: `[source:]target[:options]`.
//!
//! The first characters of a source decide whether it is a path or a volume, so the result does not
//! depend on the machine.

use std::path::Path;

use crate::paths::{Base, clean_path};

/// One mount in long form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LongMount {
    /// Volume key or path; empty for an anonymous volume.
    pub(crate) source: String,
    /// Path in the container, normalised.
    pub(crate) target: String,
    /// Option `ro`.
    pub(crate) read_only: bool,
    /// Whether the source is a path.
    pub(crate) bind: bool,
    /// Propagation of a bind mount.
    pub(crate) propagation: Option<String>,
    /// SELinux label: `z` or `Z`.
    pub(crate) selinux: Option<String>,
    /// Option `nocopy` of a volume.
    pub(crate) nocopy: bool,
}

/// The main parts of a mount in short form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortMount {
    /// Volume or path; `None` for an anonymous volume.
    pub source: Option<String>,
    /// Whether the source is a path.
    pub is_path: bool,
    /// Absolute path in the container.
    pub target: String,
    /// Whether it is read-only.
    pub read_only: bool,
}

/// Parses a mount such as `data:/data:ro`. Resolves relative paths, and `~` with `home`.
///
/// # Errors
///
/// If it is invalid.
pub fn short_mount(text: &str, directory: &Path, home: Option<&str>) -> Result<ShortMount, String> {
    let LongMount { source, target, read_only, bind: is_path, .. } = parse(text)?;
    if !target.starts_with('/') {
        return Err(format!("`{target}` is not an absolute path in the container"));
    }
    let base = Base { directory, home };
    let source = Some(source).filter(|source| !source.is_empty());
    let source = source.map(|source| if is_path { base.join(&source) } else { source });
    Ok(ShortMount { source, is_path, target, read_only })
}

/// Parses a short form. Returns the reason if it is invalid.
pub(crate) fn parse(text: &str) -> Result<LongMount, String> {
    let mut mount = LongMount::default();
    if text.is_empty() {
        return Err("it is empty".to_owned());
    }
    if text.len() <= 2 {
        text.clone_into(&mut mount.target);
        return Ok(mount);
    }
    let sections = sections(text);
    if sections.iter().any(|section| section.is_empty()) {
        return Err("a part between colons is empty".to_owned());
    }
    let (source, target, options) = match sections[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err("too many colons".to_owned()),
    };
    source.clone_into(&mut mount.source);
    mount.bind = is_path(source);
    for option in options.split(',') {
        match option {
            "ro" => mount.read_only = true,
            "rw" => mount.read_only = false,
            "nocopy" => mount.nocopy = true,
            "rprivate" | "private" | "rshared" | "shared" | "rslave" | "slave" => {
                mount.propagation = Some(option.to_owned());
            }
            "z" | "Z" => mount.selinux = Some(option.to_owned()),
            // Docker Compose ignores unknown options, and existing files rely on it.
            _ => {}
        }
    }
    mount.target = clean_path(target);
    Ok(mount)
}

/// Splits at colons, but not after a Windows drive letter or in a `${NAME:-default}` that is not
/// interpolated.
fn sections(text: &str) -> Vec<&str> {
    let mut sections = Vec::new();
    let mut start = 0;
    let mut open = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'{' if text[..at].ends_with('$') => open += 1,
            b'}' => open = open.saturating_sub(1),
            b':' if open == 0 => {
                let section = &text[start..at];
                let mut chars = section.chars();
                let drive = chars.next().is_some_and(char::is_alphabetic) && chars.next().is_none();
                if !drive {
                    sections.push(section);
                    start = at + 1;
                }
            }
            _ => {}
        }
    }
    sections.push(&text[start..]);
    sections
}

fn is_path(source: &str) -> bool {
    let mut chars = source.chars();
    match chars.next() {
        None => false,
        Some('.' | '/' | '~') => true,
        Some(first) => {
            source.starts_with("\\\\") || (first.is_alphabetic() && chars.next() == Some(':'))
        }
    }
}

/// Returns the default path of a secret in a container.
pub(crate) fn secret_target(source: &str) -> String {
    format!("/run/secrets/{source}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &str) {
        let m = parse(text).unwrap();
        let kind = if m.bind { "bind" } else { "volume" };
        let mut shown = format!("{kind} {} -> {}", m.source, m.target);
        for (on, word) in [(m.read_only, " ro"), (m.nocopy, " nocopy")] {
            shown.push_str(if on { word } else { "" });
        }
        for word in [m.propagation, m.selinux].into_iter().flatten() {
            shown.push_str(&format!(" {word}"));
        }
        assert_eq!(shown, expected, "{text}");
    }

    #[test]
    fn all_short_forms_are_parsed() {
        check("/data", "volume  -> /data");
        check("data:/data", "volume data -> /data");
        check("data:/data:ro", "volume data -> /data ro");
        check("data:/data:nocopy", "volume data -> /data nocopy");
        check("./a:/b/", "bind ./a -> /b");
        check("/a:/b:rslave,Z,ro", "bind /a -> /b ro rslave Z");
        check("~/a:/b:rw,cached", "bind ~/a -> /b");
        check("${A:-./b}/c:/x:ro", "volume ${A:-./b}/c -> /x ro");
        check("./${A:-${B:-c}}:${D:-/x}", "bind ./${A:-${B:-c}} -> ${D:-/x}");
        check("C:\\x:/b", "bind C:\\x -> /b");
        check("\\\\.\\pipe\\x:/b", "bind \\\\.\\pipe\\x -> /b");
        // One letter before a colon is taken for a Windows drive, as the reference does.
        check("v:/a", "volume  -> v:/a");
    }

    #[test]
    fn invalid_mounts_report_the_reason() {
        for (text, message) in [
            ("", "empty"),
            ("aa::b", "between colons"),
            (":/b", "between colons"),
            ("aa:bb:cc:dd", "too many"),
        ] {
            assert!(parse(text).unwrap_err().contains(message), "{text}");
        }
    }
}
