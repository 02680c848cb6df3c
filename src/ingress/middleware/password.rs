//! Checks passwords against the lines of an `htpasswd` file.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;

use data_encoding::BASE64;
use md5::{Digest, Md5};
use sha1::Sha1;

const APR1: &str = "$apr1$";
/// Number of rounds of the format, which nobody can choose.
const ROUNDS: usize = 1000;
/// Digits of the encoding, which differs from base64.
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Number of passwords that a worker remembers, so that it need not check each again with every request.
const CACHE_SIZE_MAX: usize = 1024;

/// Hashes of passwords that were right, with a random key.
#[derive(Debug, Default)]
pub(crate) struct PasswordCache {
    keys: [RandomState; 2],
    verified: RefCell<BTreeSet<[u64; 2]>>,
}

impl PasswordCache {
    /// Returns the hash of a line with a password.
    pub(crate) fn hash(&self, credentials: &(&String, &String)) -> [u64; 2] {
        self.keys.each_ref().map(|key| key.hash_one(credentials))
    }

    /// Returns true if the password was accepted before.
    pub(crate) fn contains(&self, hash: [u64; 2]) -> bool {
        self.verified.borrow().contains(&hash)
    }

    /// Remembers that the password was accepted.
    pub(crate) fn insert(&self, hash: [u64; 2]) {
        let mut known = self.verified.borrow_mut();
        if known.len() >= CACHE_SIZE_MAX {
            known.clear();
        }
        known.insert(hash);
    }
}

/// Returns true if a line such as `anna:$2y$05$…` has this user with this password. Takes up to a second of processor
/// time, depending on the line.
pub(crate) fn verify(line: &str, user: &str, password: &str) -> bool {
    let Some(hash) = line.trim().strip_prefix(user).and_then(|rest| rest.strip_prefix(':')) else {
        return false;
    };
    if let Some(hash) = hash.strip_prefix("{SHA}") {
        return BASE64.encode(&Sha1::digest(password)) == hash;
    }
    if let Some(rest) = hash.strip_prefix(APR1) {
        let salt = rest.split('$').next().unwrap_or_default();
        return apr1(password.as_bytes(), salt) == hash;
    }
    bcrypt::verify(password, hash).unwrap_or(false)
}

/// Returns the hash that Apache calls `apr1`: a variant of the MD5 format of `crypt`.
fn apr1(password: &[u8], salt: &str) -> String {
    let salt = salt.as_bytes();
    let mixed = Md5::new().chain_update(password).chain_update(salt).chain_update(password);
    let mixed = mixed.finalize();
    let mut first = Md5::new().chain_update(password).chain_update(APR1).chain_update(salt);
    for part in password.chunks(mixed.len()) {
        first.update(&mixed[..part.len()]);
    }
    let mut length = password.len();
    while length > 0 {
        first.update(if length & 1 == 1 { &[0] } else { &password[..1] });
        length >>= 1;
    }
    let mut last = first.finalize();
    for round in 0..ROUNDS {
        let (one, other) =
            if round % 2 == 1 { (password, &last[..]) } else { (&last[..], password) };
        let mut next = Md5::new().chain_update(one);
        if !round.is_multiple_of(3) {
            next.update(salt);
        }
        if !round.is_multiple_of(7) {
            next.update(password);
        }
        next.update(other);
        last = next.finalize();
    }
    let mut text = format!("{APR1}{}$", String::from_utf8_lossy(salt));
    let mut add = |bytes: [u8; 3], n: usize| {
        let mut number = u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]);
        for _ in 0..n {
            text.push(ALPHABET[(number & 63) as usize].into());
            number >>= 6;
        }
    };
    for [a, b, c] in [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5]] {
        add([last[a], last[b], last[c]], 4);
    }
    add([0, 0, last[11]], 2);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_htpasswd_formats_are_supported() {
        let right = "open sesame";
        for line in [
            "anna:$apr1$abcdefgh$T64oOxnD8c28.dQa.2Lty1",
            "anna:$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy",
            "anna:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=\n",
        ] {
            assert!(verify(line, "anna", right), "{line}");
            for (user, password) in [("anna", ""), ("anna", "Open sesame"), ("ann", right)] {
                assert!(!verify(line, user, password), "{line}: {user} {password}");
            }
        }
        let long = "a much longer password than sixteen bytes";
        assert!(verify("b:$apr1$x$eVg/QpGhpgNiDA46nGsav0", "b", long));
    }

    #[test]
    fn malformed_line_rejects_every_password() {
        for line in ["anna", "anna:", "anna:open sesame", "anna:$5$rounds=1$x$y", ":"] {
            for password in ["", "open sesame"] {
                assert!(!verify(line, "anna", password), "{line}");
                assert!(!verify(line, "", password), "{line}");
            }
        }
    }
}
