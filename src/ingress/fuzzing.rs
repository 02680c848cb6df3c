//! Fuzz targets for what clients send.

use crate::routing::path::{decode, escapes_root, interpretations, is_plain, normalize};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 1] = [("path", path_target)];

/// Normalizes a path. The result is stable, no longer than the input, and has no empty, `.` or `..` segments. A path
/// that counts as plain is already normal and has no other reading.
pub fn path_target(bytes: &[u8]) {
    let Ok(path) = std::str::from_utf8(bytes) else { return };
    let Some(normal) = normalize(path) else { return };
    assert_eq!(normalize(&normal).as_ref(), Some(&normal));
    assert!(normal.starts_with('/') && normal.len() <= path.len());
    assert!(!normal.contains("//") && !escapes_root(&normal));
    assert!(normal.split('/').all(|segment| !matches!(&*decode(segment), "." | "..")));
    let all = interpretations(&normal);
    assert!(all.iter().flatten().all(|reading| reading.starts_with('/')));
    // A request cannot have these characters in its path.
    if is_plain(path) && !path.contains(['?', '#']) {
        assert_eq!(all, Some(vec![path.to_owned()]));
    }
}
