//! Paths in messages, which the other side must not be able to point outside the folder.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Component, Path, PathBuf};

use data_encoding::BASE64;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A relative path, which may not be UTF-8.
#[derive(Debug, Clone, Eq)]
pub(crate) struct RelativePath(pub(crate) PathBuf);

/// Compares bytes. As paths, `a` and `a/` would be equal, but as values of extended attributes they are not.
impl PartialEq for RelativePath {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_os_str() == other.0.as_os_str()
    }
}

impl std::hash::Hash for RelativePath {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.as_os_str().hash(state);
    }
}

impl Serialize for RelativePath {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(self.0.as_os_str().as_bytes()))
    }
}

impl<'de> Deserialize<'de> for RelativePath {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = BASE64.decode(text.as_bytes()).map_err(serde::de::Error::custom)?;
        Ok(Self(OsString::from_vec(bytes).into()))
    }
}

impl RelativePath {
    /// Returns the path below a folder.
    ///
    /// # Errors
    ///
    /// If it leads out of the folder.
    pub(crate) fn resolve_in(&self, folder: &Path) -> io::Result<PathBuf> {
        let is_inside = self.0.components().all(|part| matches!(part, Component::Normal(_)));
        if !is_inside {
            return Err(invalid("a path leads out of the folder"));
        }
        // `join` would append a slash to the folder itself.
        let is_folder = self.0.as_os_str().is_empty();
        Ok(if is_folder { folder.to_owned() } else { folder.join(&self.0) })
    }

    /// Returns the name of an entry of a folder.
    ///
    /// # Errors
    ///
    /// If it is a path.
    pub(crate) fn entry(&self) -> io::Result<&Path> {
        match self.0.file_name() == Some(self.0.as_os_str()) {
            true => Ok(&self.0),
            false => Err(invalid("a name is a path")),
        }
    }
}

/// Returns the error for a message that this version cannot process.
pub(crate) fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
