//! Tells which files are encrypted, and which services get them decrypted.

use std::fs;
use std::path::Path;

use muster_compose::project::Service;
use muster_compose::secrets::has_ciphertext;

/// The key with which a service gets its files as they are.
pub(crate) const KEY: &str = "x-sops";
/// Maximum size of a file that is searched on the disk.
const SEARCHED_BYTES_MAX: u64 = 64 << 10;

/// Interpolation makes a text of the value.
pub(super) fn decrypts(service: &Service) -> bool {
    service.other.get(KEY).is_none_or(|value| *value != false && *value != "false")
}

/// Returns true for a small file on this machine that has ciphertext.
pub(super) fn is_encrypted(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() <= SEARCHED_BYTES_MAX)
        && fs::read(path).is_ok_and(|content| has_ciphertext(&content))
}
