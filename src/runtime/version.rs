//! The version and commit of a program. The binary passes its commit in at start, because a commit that was compiled
//! into this library would rebuild it after every `git commit`.

use std::fmt;
use std::sync::OnceLock;

use serde::Serialize;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets the commit of this program; empty if it is unknown. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Identifies a build of muster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Version {
    /// Version number, such as `0.2.0`.
    pub version: String,
    /// Abbreviated Git commit, with `-dirty` if there were uncommitted changes. `None` for 0.1.0, and for programs that
    /// were built without Git.
    pub commit: Option<String>,
}

impl Version {
    /// Returns the version of this program.
    pub fn own() -> Self {
        let commit = COMMIT.get().filter(|commit| !commit.is_empty());
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Self { version, commit: commit.map(|commit| (*commit).to_owned()) }
    }

    /// Returns true if the two are known to be different builds. An unknown commit may be any commit.
    pub fn differs_from(&self, other: &Self) -> bool {
        let commits = self.commit.as_ref().zip(other.commit.as_ref());
        self.version != other.version || commits.is_some_and(|(ours, theirs)| ours != theirs)
    }
}

impl fmt::Display for Version {
    /// Formats as `0.2.0 (1a2b3c4d)`, or `0.1.0` without a commit.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.commit {
            Some(commit) => write!(f, "{} ({commit})", self.version),
            None => f.write_str(&self.version),
        }
    }
}
