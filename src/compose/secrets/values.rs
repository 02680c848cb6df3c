//! The decrypted values of a load.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use muster_sops::Keys;

/// The variables of encrypted env files, by the id in their reference. Without a key, there is a reason instead.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretValues(pub BTreeMap<String, Result<String, Locked>>);

impl fmt::Debug for SecretValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the values out of logs.
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Decrypts configs, secrets and mounted files.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Decrypter {
    pub(crate) keys: Keys,
    /// The content of files that need no key, because the cluster has it. By [path](crate::inputs::key).
    pub known: BTreeMap<String, Vec<u8>>,
}

impl fmt::Debug for Decrypter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.known.keys()).finish()
    }
}

impl Decrypter {
    /// Returns `None` for a file that is not encrypted.
    ///
    /// # Errors
    ///
    /// If no key fits, or the file is damaged.
    pub fn decrypt(&self, path: &Path, content: &[u8]) -> Result<Option<Vec<u8>>, Locked> {
        if let Some(plain) = self.known.get(&crate::inputs::key(path)) {
            return Ok(Some(plain.clone()));
        }
        let plain = muster_sops::decrypt_file(path, content, &self.keys);
        plain.map_err(|error| Locked { reason: error.to_string(), hint: error.hint() })
    }
}

/// Why a value is still encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Locked {
    /// The problem.
    pub reason: String,
    /// What to do.
    pub hint: &'static str,
}

/// The secret variables of a load in progress.
#[derive(Debug, Default)]
pub(crate) struct Secrets {
    /// `None` skips encrypted files.
    pub(crate) keys: Option<Keys>,
    /// The folder that the files in ids are relative to.
    pub(crate) directory: PathBuf,
    pub(crate) values: SecretValues,
}
