//! Normalizes request paths, and lists the other ways in which backends read them. Knows no routes.
//!
//! Normalization only makes changes that every backend agrees with. Where backends disagree, as on `%2F`, `\` and `;`,
//! the path stays as it is, and [`interpretations`] returns each interpretation.

use std::borrow::Cow;

/// Maximum number of readings of a path. A URL that is encoded twice within a path has about 30.
const INTERPRETATIONS_MAX: usize = 128;
/// Maximum size of all readings together, in bytes. Each one is matched against the routes.
const INTERPRETATION_BYTES_MAX: usize = 256 << 10;
/// Characters that mean something else when they are encoded (RFC 3986, section 2.2).
const RESERVED: &[u8] = b":/?#[]@!$&'()*+,;=%";

/// What some backends do to a path. They combine these in any order.
const TRANSFORMS: [fn(&str) -> String; 10] = [
    |path| decode(path).into_owned(),
    // Windows, and parsers that follow the WHATWG URL standard.
    |path| path.replace('\\', "/"),
    // Servlet containers remove the parameters of each segment.
    |path| map_segments(path, |segment| before(segment, &[';'])),
    // Fastify treats a semicolon as the start of the query.
    |path| before(path, &[';']).to_owned(),
    // A second proxy passes on the decoded path, or C code ends it at a null byte.
    |path| before(path, &['?', '#', '\0']).to_owned(),
    strip_whitespace,
    // Windows ignores dots at the end of a file name, and so does Caddy 2.6.
    |path| path.trim_end_matches('.').to_owned(),
    merge_slashes,
    remove_dot_segments,
    // A URL parser takes the first segment of `//host/path` for a host name.
    |path| match path.strip_prefix("//") {
        Some(rest) => rest.find('/').map_or("/", |at| &rest[at..]).to_owned(),
        None => path.to_owned(),
    },
];

/// Returns true if a path is normalized and all backends read it the same way, apart from letter case.
pub(crate) fn is_plain(path: &str) -> bool {
    let mut previous = 0;
    let has_no_special = path.bytes().all(|byte| {
        let is_special = match byte {
            b'/' | b'.' => previous == b'/',
            b'%' | b'\\' | b';' => true,
            _ => !byte.is_ascii_graphic(),
        };
        previous = byte;
        !is_special
    });
    has_no_special && previous != b'.'
}

/// Returns true if the last segment is `.` or `..`. Proxies disagree on whether the result ends with a slash.
pub(crate) fn ends_with_dot_segment(path: &str) -> bool {
    path.rsplit('/').next().is_some_and(|last| matches!(&*decode(last), "." | ".."))
}

/// Decodes unreserved characters, writes other escapes in upper case, merges slashes, and removes `.` and `..`. Returns
/// `None` if the path does not start with a slash or has an invalid escape.
pub(crate) fn normalize(path: &str) -> Option<String> {
    let mut pieces = path.strip_prefix('/')?.split('%');
    let mut normal = format!("/{}", pieces.next()?);
    for piece in pieces {
        let byte = hex_byte(piece.as_bytes())?;
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            normal.push(char::from(byte));
        } else {
            normal.push('%');
            normal.push_str(&piece[..2].to_ascii_uppercase());
        }
        normal.push_str(&piece[2..]);
    }
    Some(remove_dot_segments(&merge_slashes(&normal)))
}

/// Returns the form of a path that routes are matched against: all but reserved characters are decoded.
pub(crate) fn for_routing(path: &str) -> Cow<'_, str> {
    decode_if(path, |byte| !RESERVED.contains(&byte))
}

/// Decodes all escapes once. Invalid ones stay.
pub(crate) fn decode(text: &str) -> Cow<'_, str> {
    decode_if(text, |_| true)
}

/// Returns every path that a backend may read in a normalized one, starting with the path itself. Returns `None` if
/// there are too many to check.
pub(crate) fn interpretations(path: &str) -> Option<Vec<String>> {
    let mut all = vec![path.to_owned()];
    let (mut n_expanded, mut size) = (0, path.len());
    while n_expanded < all.len() {
        for step in TRANSFORMS {
            let reading = step(&all[n_expanded]);
            if all.contains(&reading) {
                continue;
            }
            size += reading.len();
            if all.len() == INTERPRETATIONS_MAX || size > INTERPRETATION_BYTES_MAX {
                return None;
            }
            all.push(reading);
        }
        n_expanded += 1;
    }
    Some(all)
}

/// Returns true if `..` leads above the root of a path.
pub(crate) fn escapes_root(path: &str) -> bool {
    let depth = path.split('/').try_fold(0_usize, |depth, segment| match segment {
        "" | "." => Some(depth),
        ".." => depth.checked_sub(1),
        _ => Some(depth + 1),
    });
    depth.is_none()
}

/// Returns the byte that an escape at the start of `text` stands for.
pub(crate) fn leading_escape(text: &[u8]) -> Option<u8> {
    hex_byte(text.strip_prefix(b"%")?)
}

fn hex_byte(text: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*text.get(at)?).to_digit(16);
    u8::try_from(digit(0)? * 16 + digit(1)?).ok()
}

fn decode_if(text: &str, is_decoded: fn(u8) -> bool) -> Cow<'_, str> {
    if !text.contains('%') {
        return Cow::Borrowed(text);
    }
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::with_capacity(text.len()));
    while let Some(first) = rest.first() {
        let escaped = leading_escape(rest).filter(|byte| is_decoded(*byte));
        bytes.push(escaped.unwrap_or(*first));
        rest = &rest[if escaped.is_some() { 3 } else { 1 }..];
    }
    Cow::Owned(String::from_utf8_lossy(&bytes).into_owned())
}

fn before<'t>(text: &'t str, delimiters: &[char]) -> &'t str {
    text.find(delimiters).map_or(text, |at| &text[..at])
}

fn map_segments(path: &str, change: fn(&str) -> &str) -> String {
    path.split('/').map(change).collect::<Vec<_>>().join("/")
}

/// URL parsers drop tabs and line breaks, and several routers trim each segment. The replacement character stands for
/// the spaces of Latin-1.
fn strip_whitespace(path: &str) -> String {
    map_segments(&path.replace(['\t', '\r', '\n'], ""), |segment| {
        segment.trim_matches(|c: char| {
            c.is_whitespace() || c.is_control() || matches!(c, '\u{feff}' | '\u{fffd}')
        })
    })
}

fn merge_slashes(path: &str) -> String {
    let mut merged = String::with_capacity(path.len());
    for c in path.chars() {
        if c != '/' || !merged.ends_with('/') {
            merged.push(c);
        }
    }
    merged
}

/// As in Traefik, `/a/b/..` becomes `/a`, without a trailing slash.
fn remove_dot_segments(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = kept.pop(),
            segment => kept.push(segment),
        }
    }
    format!("/{}", kept.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_spellings_have_one_normal_form() {
        for (path, normal) in [
            ("/", "/"),
            ("//admin//", "/admin/"),
            ("/./admin/", "/admin/"),
            ("/x/../admin/", "/admin/"),
            ("/x//../admin", "/admin"),
            ("/../../admin", "/admin"),
            ("/a/b/..", "/a"),
            ("/%61dmin/", "/admin/"),
            ("/x/%2e%2E/admin", "/admin"),
            ("/.well-known/...", "/.well-known/..."),
            ("/@scope%2fname", "/@scope%2Fname"),
            ("/caf%c3%a9%20x", "/caf%C3%A9%20x"),
            ("/%25%32%65", "/%252e"),
            ("/a;b=c\\d", "/a;b=c\\d"),
        ] {
            assert_eq!(normalize(path).as_deref(), Some(normal), "{path}");
        }
    }

    #[test]
    fn malformed_paths_have_no_normal_form() {
        for path in ["", "*", "admin", "/%", "/%6", "/%zz", "/%u002e", "/%%32%65", "/%+1", "/%é"] {
            assert_eq!(normalize(path), None, "{path}");
        }
    }

    #[test]
    fn interpretations_cover_common_backends() {
        for path in [
            "/x%2F..%2Fadmin",
            "/x/..%2Fadmin",
            "/%2Fadmin",
            "/x\\..\\admin",
            "/x%5C..%5Cadmin",
            "/\\host/admin",
            "/admin;x=1",
            "/x/..;/admin",
            "/;/admin",
            "/%2561dmin",
            "/x/%252e%252e/admin",
            "/admin%00.png",
            "/admin%3Fx",
            "/admin%23x",
            "/admin.",
            "/admin%20",
            "/admin%A0",
            "/ad%09min",
        ] {
            assert!(interpretations(path).unwrap().contains(&"/admin".to_owned()), "{path}");
        }
    }

    #[test]
    fn interpretations_are_bounded() {
        let encoded_url = "/fetch/https%3A%2F%2Fexample.org%2Fa%2520b%3Fq%3D1%23top;v=2/x.png";
        assert!(interpretations(encoded_url).is_some());
        assert_eq!(interpretations(&format!("/%{}41", "25".repeat(200))), None);
    }

    #[test]
    fn routing_keeps_reserved_characters_encoded() {
        assert_eq!(for_routing("/caf%C3%A9%20%2F%40%25"), "/café %2F%40%25");
    }
}
