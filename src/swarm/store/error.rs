//! Errors of the store, with hints for users.

use std::io;
use std::path::{Path, PathBuf};

use super::encryption::recovery_hint;
use super::journal::OpenError;

/// An error of the store. Nothing on disk was changed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process is using the store.
    #[error("the store `{path}` is in use")]
    InUse {
        /// Which folder.
        path: PathBuf,
    },
    /// The file is corrupt.
    #[error("the store `{path}` is damaged")]
    Damaged {
        /// Which folder.
        path: PathBuf,
        /// What is wrong.
        #[source]
        cause: OpenError,
    },
    /// The store was encrypted with another key.
    #[error("the state key in `{key_file}` does not decrypt the store `{path}`")]
    Locked {
        /// Which folder.
        path: PathBuf,
        /// File with the key that was tried.
        key_file: PathBuf,
    },
    /// A newer version of muster wrote it.
    #[error("the store `{path}` was written by a newer muster")]
    Newer {
        /// Which folder.
        path: PathBuf,
        /// Its format.
        #[source]
        cause: OpenError,
    },
    /// An entry cannot be parsed, although the file is intact.
    #[error("the store `{path}` has an entry in `{table}` that this version of muster cannot read")]
    Unreadable {
        /// Which folder.
        path: PathBuf,
        /// Which table.
        table: &'static str,
        /// Why.
        #[source]
        cause: serde_json::Error,
    },
    /// An I/O error.
    #[error("cannot read or write the store `{path}`")]
    Disk {
        /// Which folder.
        path: PathBuf,
        /// Why.
        #[source]
        cause: io::Error,
    },
}

impl StoreError {
    /// Returns a hint for users.
    pub fn hint(&self) -> String {
        match self {
            Self::InUse { .. } => {
                "another agent is using the same data directory: stop it, or choose another one \
                 with `--data-dir`"
                    .to_owned()
            }
            Self::Damaged { path, .. } => format!(
                "restore `{}` from a backup, or move the whole data directory away and join this \
                 host again; the other hosts have the state of the cluster",
                path.display()
            ),
            Self::Locked { path, .. } => recovery_hint(path.parent().unwrap_or(path)),
            Self::Newer { .. } | Self::Unreadable { .. } => {
                "use the muster version that wrote it, or a newer one".to_owned()
            }
            Self::Disk { .. } => {
                "check that the disk is not full and that the data directory is writable".to_owned()
            }
        }
    }
}

/// Why a stored entry cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// An entry does not have the expected format.
    #[error("an entry in `{table}` has an unexpected format")]
    Shape {
        /// Which table.
        table: &'static str,
        /// Why.
        #[source]
        cause: serde_json::Error,
    },
    /// An I/O error.
    #[error("I/O error")]
    Io(#[from] io::Error),
}

impl ReadError {
    pub(super) fn at(self, path: &Path) -> StoreError {
        let path = path.to_owned();
        match self {
            Self::Shape { table, cause } => StoreError::Unreadable { path, table, cause },
            Self::Io(cause) => StoreError::Disk { path, cause },
        }
    }
}
