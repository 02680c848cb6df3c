//! The files and options that a revision was made from.
//!
//! They are stored beside the revision: older versions refuse to change a revision with unknown fields, and a new
//! comment is no reason for a new revision.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Revision, StoredKind, limits, sha256_hex};

/// Everything that is needed to load a project again on another machine. Paths are absolute. A source without files
/// records that the files of a deployment are unknown.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AppSource {
    /// The project folder.
    pub directory: String,
    /// The working directory of the command.
    pub working_directory: String,
    /// The value of `~`.
    pub home: Option<String>,
    /// Whether the project folder is on a machine outside the cluster.
    pub remote: bool,
    /// The values of `--file`.
    pub compose_files: Vec<String>,
    /// The value of `--project-directory`.
    pub project_directory: Option<String>,
    /// The values of `--env-file`.
    pub env_files: Vec<String>,
    /// The values of `--profile`.
    pub profiles: Vec<String>,
    /// Whether services without a restart policy may exit, as in Docker Compose.
    pub may_complete: bool,
    /// The variables of the shell that the project uses.
    pub variables: BTreeMap<String, String>,
    /// The files by path.
    pub files: BTreeMap<String, SourceFile>,
    /// Mounted paths whose files are part of the revision.
    pub mounts: BTreeSet<String>,
    /// Mounted folders that became volumes.
    pub folders: BTreeSet<String>,
    /// Services whose image was built.
    pub built: BTreeSet<String>,
    /// Whether the source was edited in the dashboard. It may then differ from every project folder.
    pub edited: bool,
    /// The project member who stored the source; `None` for an operator. Set by the agent.
    pub member: Option<String>,
}

impl fmt::Debug for AppSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("AppSource").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// A file of an [`AppSource`].
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceFile {
    /// What the project uses the file for.
    pub kind: SourceKind,
    /// The content in base64.
    pub content: String,
    /// The hash of the content, which replaces it in storage if the revision has a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
    /// The text that project members get, if the file also sets variables that the app does not use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    /// The member who wrote a file with `shared` text, and so gets the whole file; empty for an operator. Set by the
    /// agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// For an encrypted file, the hash of its content in the revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decrypted: Option<String>,
    /// The owner, group and mode of a mounted file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<(u32, u32, u32)>,
}

impl SourceFile {
    /// Returns the text that a member gets instead of the content.
    pub fn shared_with(&self, member: &str) -> Option<&str> {
        self.shared.as_deref().filter(|_| self.author.as_deref() != Some(member))
    }
}

/// What a project uses a file for.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum SourceKind {
    /// A Compose file.
    Compose,
    /// Variables for interpolation, such as `.env`.
    Variables,
    /// An `env_file`, a config, a secret or a mounted file.
    #[default]
    Other,
}

impl AppSource {
    /// Returns the JSON that is stored.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a source contains only strings, numbers and maps")
    }

    /// Returns true if the source is small enough to be stored.
    pub fn fits(&self) -> bool {
        self.to_json().len() <= StoredKind::Source.kib_max() * 1024
    }

    /// Replaces the contents that a revision has too by their hashes.
    pub fn deduplicate(&mut self, revision: &Revision) {
        let own = revision.files().filter(|file| file.external.is_none());
        let copies: BTreeSet<&String> = own.map(|file| &file.content).collect();
        for file in self.files.values_mut().filter(|file| !file.content.is_empty()) {
            if copies.contains(&file.content) {
                file.hash = Some(sha256_hex(std::mem::take(&mut file.content).as_bytes()));
            }
        }
    }

    /// Returns the contents of the encrypted files in base64, as the revision has them.
    pub fn decrypted_files<'r>(&self, revision: &'r Revision) -> BTreeMap<String, &'r String> {
        let hashes =
            self.files.iter().filter_map(|(path, file)| Some((path, file.decrypted.as_ref()?)));
        let hashes = Vec::from_iter(hashes);
        let own = revision.files().filter(|file| !hashes.is_empty() && file.external.is_none());
        let contents = BTreeSet::from_iter(own.map(|file| &file.content)).into_iter();
        let contents = BTreeMap::from_iter(contents.map(|it| (sha256_hex(it.as_bytes()), it)));
        hashes
            .into_iter()
            .filter_map(|(path, hash)| Some((path.clone(), *contents.get(hash)?)))
            .collect()
    }

    /// Reverses [`Self::deduplicate`]. Returns `None` if the revision lacks a content, or the result is too large.
    pub fn with_contents(mut self, revision: &Revision) -> Option<Self> {
        let copies: BTreeSet<&String> = revision.files().map(|file| &file.content).collect();
        let copies: BTreeMap<String, &String> =
            copies.into_iter().map(|content| (sha256_hex(content.as_bytes()), content)).collect();
        let mut bytes_left = limits::BYTES_MAX;
        for file in self.files.values_mut() {
            if let Some(hash) = file.hash.take() {
                file.content.clone_from(copies.get(&hash)?);
                bytes_left = bytes_left.checked_sub(file.content.len() as u64)?;
            }
        }
        Some(self)
    }
}
