//! The decrypted values of a load.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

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

/// Why a value is still encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Locked {
    /// The problem, with the name of the file.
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
