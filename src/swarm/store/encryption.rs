//! Encryption of the files in which an agent keeps its state: XChaCha20-Poly1305 under the state key. Touches no file;
//! [`state_key`](super::state_key) finds the key.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

use crate::random::random_bytes;

/// Length of a nonce in bytes. Long enough for random ones: a repetition would reveal plaintext.
const NONCE_LEN: usize = 24;

/// Returns a hint for users whose state cannot be decrypted.
pub(crate) fn recovery_hint(folder: &Path) -> String {
    format!(
        "restore the key file, or pass its path with `--state-key`; if the key is lost, move `{}` \
         away and start the agent, then join again or run `muster cluster restore`",
        folder.display()
    )
}

/// What a ciphertext belongs to. It cannot be decrypted as anything else.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// An entry of the store.
    Entry,
    /// The keys of this host.
    Identity,
}

impl Purpose {
    fn context(self) -> &'static [u8] {
        match self {
            Self::Entry => b"muster store entry",
            Self::Identity => b"muster identity",
        }
    }
}

/// The state key. Cheap to clone.
#[derive(Clone)]
pub struct StateKey {
    inner: Arc<Inner>,
}

struct Inner {
    cipher: XChaCha20Poly1305,
    file: PathBuf,
}

impl fmt::Debug for StateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the key out of logs.
        f.debug_struct("StateKey").field("file", &self.inner.file).finish_non_exhaustive()
    }
}

impl StateKey {
    /// Returns the key with these bytes. `file` is where it is stored.
    pub fn new(bytes: &[u8; 32], file: PathBuf) -> Self {
        let cipher = XChaCha20Poly1305::new(bytes.into());
        Self { inner: Arc::new(Inner { cipher, file }) }
    }

    /// Returns the file that holds the key.
    pub fn file(&self) -> &Path {
        &self.inner.file
    }

    /// Returns a random nonce, the ciphertext and its tag.
    pub(crate) fn encrypt(&self, purpose: Purpose, text: &[u8]) -> Vec<u8> {
        let nonce = random_bytes::<NONCE_LEN>();
        let payload = Payload { msg: text, aad: purpose.context() };
        let encrypted = self.inner.cipher.encrypt(&XNonce::from(nonce), payload);
        let encrypted = encrypted.expect("the limit of the cipher is 256 GiB");
        [&nonce[..], &encrypted].concat()
    }

    /// Returns the plaintext, or `None` if another key encrypted it or a byte has changed.
    pub(crate) fn decrypt(&self, purpose: Purpose, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (nonce, encrypted) = encrypted.split_first_chunk::<NONCE_LEN>()?;
        let payload = Payload { msg: encrypted, aad: purpose.context() };
        self.inner.cipher.decrypt(&XNonce::from(*nonce), payload).ok()
    }
}

/// Whether state is written encrypted, and the key that decrypts what is there.
#[derive(Debug, Clone, Default)]
pub struct Encryption {
    key: Option<StateKey>,
    is_on: bool,
}

impl Encryption {
    /// Encrypts everything that is written with `key`.
    pub fn on(key: StateKey) -> Self {
        Self { key: Some(key), is_on: true }
    }

    /// Writes plaintext. `key` decrypts what was written before.
    pub fn off(key: Option<StateKey>) -> Self {
        Self { key, is_on: false }
    }

    /// Returns true if files are written encrypted.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Returns the key that decrypts.
    pub(crate) fn key(&self) -> Option<&StateKey> {
        self.key.as_ref()
    }

    /// Returns the key that encrypts, or `None` if plaintext is to be written.
    pub(crate) fn writing_key(&self) -> Option<&StateKey> {
        self.key.as_ref().filter(|_| self.is_on)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> StateKey {
        StateKey::new(&[byte; 32], PathBuf::from("/etc/muster/state.key"))
    }

    #[test]
    fn decryption_fails_on_wrong_key_wrong_purpose_or_tampering() {
        let encrypted = key(1).encrypt(Purpose::Entry, b"a secret");
        assert_eq!(key(1).decrypt(Purpose::Entry, &encrypted).unwrap(), b"a secret");
        assert_eq!(key(2).decrypt(Purpose::Entry, &encrypted), None);
        assert_eq!(key(1).decrypt(Purpose::Identity, &encrypted), None);
        for at in 0..encrypted.len() {
            let mut changed = encrypted.clone();
            changed[at] ^= 1;
            assert_eq!(key(1).decrypt(Purpose::Entry, &changed), None, "byte {at}");
            assert_eq!(key(1).decrypt(Purpose::Entry, &encrypted[..at]), None, "{at} bytes");
        }
    }

    #[test]
    fn equal_plaintexts_have_different_ciphertexts() {
        let [one, other] = [(); 2].map(|()| key(1).encrypt(Purpose::Entry, b"a secret"));
        assert_ne!(one, other);
        assert!(!one.windows(8).any(|bytes| bytes == b"a secret"));
    }
}
