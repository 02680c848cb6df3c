//! What a load has read, and the files that replace the disk in a sealed load. Paths are absolute and clean.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::path::Path;

use crate::paths::clean_path;

/// The files and variables that a load has read.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Inputs {
    /// The content of each file.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The Compose file from standard input.
    pub stdin: Option<Vec<u8>>,
    /// For each file with variables for interpolation, those that are set after it.
    pub definitions: BTreeMap<String, BTreeMap<String, String>>,
    /// The `env_file` and `label_file` of enabled services.
    pub service_files: BTreeSet<String>,
    /// The variables that Compose files and `service_files` refer to.
    pub variables: BTreeSet<String>,
    /// The variables that `definitions` refer to.
    pub indirect_variables: BTreeSet<String>,
}

/// The only files that a sealed project can read.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SealedFiles {
    /// The content of each file.
    pub contents: BTreeMap<String, Vec<u8>>,
    /// The owner, group and mode of the files in `mounts`.
    pub access: BTreeMap<String, (u32, u32, u32)>,
    /// Files and folders whose whole content is here.
    pub mounts: BTreeSet<String>,
    /// Folders that exist, but whose content is not here.
    pub folders: BTreeSet<String>,
}

impl SealedFiles {
    /// Returns the content of a file.
    pub fn read(&self, path: &Path) -> Option<&[u8]> {
        self.contents.get(&key(path)).map(Vec::as_slice)
    }
}

// Both keep the contents out of logs.
impl fmt::Debug for Inputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.files.keys()).finish()
    }
}

impl fmt::Debug for SealedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.contents.keys()).finish()
    }
}

/// Returns the form in which [`Inputs`] and [`SealedFiles`] name a path.
pub fn key(path: &Path) -> String {
    clean_path(&path.to_string_lossy())
}

/// Returns true for an env file that SOPS has encrypted.
pub fn is_encrypted(text: &str) -> bool {
    !matches!(muster_sops::EncryptedFile::parse(text), Ok(None))
}

/// Returns the text of an env file. The reverse of [`crate::read_variables`].
pub fn write_variables<'v>(
    variables: impl IntoIterator<Item = (&'v String, &'v String)>,
) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/:,@+=".contains(c);
    variables.into_iter().fold(String::new(), |mut text, (name, value)| {
        let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
        let escaped = escaped.replace('\n', "\\n").replace('\r', "\\r");
        let quote = if value.chars().all(is_plain) { "" } else { "\"" };
        _ = writeln!(text, "{name}={quote}{escaped}{quote}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn written_variables_read_back_unchanged(value in r#"[an0 #$\{\}'"\\\n\r\tä]{0,12}"#) {
            let variables = BTreeMap::from([("A".to_owned(), value)]);
            let read = crate::read_variables(&write_variables(&variables), &|_| None);
            assert_eq!(read, Ok(variables));
        }
    }
}
