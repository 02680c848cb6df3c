//! The error of all file operations.

/// Why a file operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FileError {
    /// Who can fix it.
    pub kind: FileErrorKind,
    /// The problem.
    pub message: String,
    /// What to do.
    pub hint: Option<String>,
}

/// Category of a [`FileError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileErrorKind {
    /// The user can fix it.
    User,
    /// This machine, or the sender of an archive, has a problem.
    System,
    /// The receiver of an archive has stopped reading, and knows why.
    Closed,
}

impl FileError {
    pub(crate) fn new(kind: FileErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hint: None }
    }

    pub(crate) fn user(message: impl Into<String>) -> Self {
        Self::new(FileErrorKind::User, message)
    }

    pub(crate) fn system(message: impl Into<String>) -> Self {
        Self::new(FileErrorKind::System, message)
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }
}
