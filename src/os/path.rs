//! Paths as text, with `/` between names on every system. Does not access the disk.
//!
//! On Windows, local paths look like `C:/shop` or `\\server/share/shop`. Windows accepts both, and neither can be
//! mistaken for a path of a host or container.

/// Start of the [`portable`] form of a path on a network share.
const SHARES: &str = "/UNC:/";

/// Replaces the separators of this system by `/`.
pub fn with_slashes(path: &str) -> String {
    if cfg!(windows) { from_windows(path) } else { path.to_owned() }
}

/// Removes `.`, `..`, and duplicate and trailing slashes. Does not resolve links.
pub fn clean(path: &str) -> String {
    with_slashes(&path_clean::clean(with_slashes(path)).to_string_lossy())
}

/// Returns true for an absolute path of a host or of this machine.
pub fn is_absolute(path: &str) -> bool {
    path.starts_with('/') || std::path::Path::new(path).is_absolute()
}

/// Returns a path of this machine in a form that Linux can work with: `C:\shop` becomes `/C:/shop`.
pub fn portable(path: &str) -> String {
    if cfg!(windows) { rooted(path) } else { path.to_owned() }
}

/// Like [`with_slashes`], for a path that a file in `folder` names. If the folder is the [`portable`] form of one on
/// Windows, the path gets that form too, so that a host reads the file as its author's machine did.
pub fn named_in(folder: &str, path: &str) -> String {
    let is_from_windows = matches!(folder.as_bytes(), [b'/', _, b':'] | [b'/', _, b':', b'/', ..])
        || folder.starts_with(SHARES);
    if is_from_windows { rooted(path) } else { with_slashes(path) }
}

/// Returns true if Windows takes a name for a device, a drive, a stream or another name.
pub fn is_special_on_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    name.contains([':', '\\'])
        || name.ends_with(['.', ' '])
        || ["AUX", "CON", "CONIN$", "CONOUT$", "NUL", "PRN"].contains(&stem.as_str())
        || port.is_some_and(|number| number.parse().is_ok_and(char::is_numeric))
}

fn rooted(path: &str) -> String {
    let path = from_windows(path);
    match path.strip_prefix(r"\\") {
        Some(share) => format!("{SHARES}{share}"),
        None if path.get(1..3) == Some(":/") => format!("/{path}"),
        None => path,
    }
}

fn from_windows(path: &str) -> String {
    // Canonical paths start with `\\?\`, after which Windows accepts no slashes.
    let (start, rest) = if let Some(share) = path.strip_prefix(r"\\?\UNC\") {
        (r"\\", share)
    } else if let Some(drive) = path.strip_prefix(r"\\?\") {
        ("", drive)
    } else if let Some(share) = path.strip_prefix(r"\\") {
        (r"\\", share)
    } else if path.starts_with('/') {
        // Windows would take `//var/run` for a share.
        ("/", path.trim_start_matches(['/', '\\']))
    } else {
        ("", path)
    };
    format!("{start}{}", rest.replace('\\', "/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_paths_get_slashes_and_stay_distinct_from_host_paths() {
        for (path, expected) in [
            (r"C:\shop\data", "C:/shop/data"),
            (r"\\?\C:\shop/data", "C:/shop/data"),
            (r"\\nas\share\shop", r"\\nas/share/shop"),
            (r"\\?\UNC\nas\share\shop", r"\\nas/share/shop"),
            (r".\data", "./data"),
            (r"\etc\nginx", "/etc/nginx"),
            ("//var/run/docker.sock", "/var/run/docker.sock"),
        ] {
            assert_eq!(from_windows(path), expected);
            assert_eq!(from_windows(expected), expected);
        }
    }

    #[test]
    fn hosts_read_the_paths_of_a_windows_project_as_windows_does() {
        for (folder, path, expected) in [
            ("/C:/shop", r".\data\db", "./data/db"),
            ("/C:", r"D:\photos", "/D:/photos"),
            ("/C:/shop", "/C:/shop/.env", "/C:/shop/.env"),
            ("/C:/shop", "/etc/localtime", "/etc/localtime"),
            ("/UNC:/nas/shop", r"\\nas\photos\a", "/UNC:/nas/photos/a"),
        ] {
            assert_eq!(named_in(folder, path), expected);
        }
    }

    #[test]
    fn devices_drives_and_streams_are_special() {
        for name in ["nul", "Con .txt", "COM1", "lpt².a.b", "C:", "a:b", ".. ", "a.", r"a\b"] {
            assert!(is_special_on_windows(name), "{name}");
        }
        for name in [".env", "compose.yaml", "com", "com10", "conf"] {
            assert!(!is_special_on_windows(name), "{name}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn backslashes_and_drives_are_plain_names_on_unix() {
        assert_eq!(clean(r"/a/./b\..\c/"), r"/a/b\..\c");
        assert_eq!(named_in("/srv/shop", r"a\b"), r"a\b");
        assert!(!is_absolute("C:/shop"));
    }
}
