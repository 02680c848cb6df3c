//! Codes of links and tokens of sessions. Servers keep only their hashes.

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use sha2::{Digest, Sha256};

/// Returns 256 random bits as text for a URL.
pub fn create() -> String {
    BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>())
}

/// Returns the hash of a secret. The time that it takes to compare two hashes reveals nothing about the secret.
pub fn hash(secret: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(secret.as_bytes()))
}
