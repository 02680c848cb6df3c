//! Stores the contexts of the user in `$XDG_CONFIG_HOME/muster/contexts/NAME.json`. The files
//! contain keys, so only the user can read them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::errors::CliError;
use muster_api::did_you_mean;
use muster_model::HostId;
use muster_os::write_private;
use muster_swarm::Credentials;

/// Version of the file format. Newer versions are rejected.
const FORMAT_VERSION: u32 = 1;

/// A stored context.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredContext {
    format: u32,
    /// Key and certificates of the operator.
    #[serde(flatten)]
    pub(crate) credentials: Credentials,
    /// Members of the cluster, in the order to try them.
    pub(crate) members: Vec<(HostId, SocketAddr)>,
    /// Unix time of the last update of the members.
    #[serde(default)]
    pub(crate) asked: u64,
}

impl StoredContext {
    /// Creates a new context.
    pub(crate) fn new(
        credentials: Credentials,
        members: Vec<(HostId, SocketAddr)>,
        asked: u64,
    ) -> Self {
        Self { format: FORMAT_VERSION, credentials, members, asked }
    }
}

/// Version of the format, which is read first.
#[derive(Deserialize)]
struct FormatHeader {
    format: u32,
}

/// The contexts of a user.
#[derive(Debug, Clone)]
pub(crate) struct ContextStore {
    folder: PathBuf,
}

impl ContextStore {
    /// Returns the contexts of the current user, or `None` without a home directory.
    pub(crate) fn for_user() -> Option<Self> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let configuration = variable("XDG_CONFIG_HOME").map(PathBuf::from);
        // The XDG specification ignores relative paths.
        let configuration = configuration.filter(|path| path.is_absolute());
        let home = || muster_os::home().map(|home| home.join(".config"));
        let folder = configuration.or_else(home)?.join("muster");
        Some(Self { folder })
    }

    /// Returns the sorted names of all contexts.
    ///
    /// # Errors
    ///
    /// If the folder cannot be read.
    pub(crate) fn names(&self) -> Result<Vec<String>, CliError> {
        let folder = self.files();
        let entries = match fs::read_dir(&folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(io_error("read", &folder, &error)),
        };
        let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        let files = paths.filter(|path| path.extension().is_some_and(|end| end == "json"));
        let names = files.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort();
        Ok(names)
    }

    /// Reads a context.
    ///
    /// # Errors
    ///
    /// If it does not exist or cannot be read.
    pub(crate) fn read(&self, name: &str) -> Result<StoredContext, CliError> {
        let path = self.file(name)?;
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let known = self.names().unwrap_or_default();
                let otherwise = "list them with `muster context ls`, or add one with `muster \
                                 context add NAME TOKEN`";
                return Err(CliError::user(format!("no context `{name}`")).hint(did_you_mean(
                    name,
                    known.iter().map(String::as_str),
                    otherwise,
                )));
            }
            Err(error) => return Err(io_error("read", &path, &error)),
        };
        let broken = |error: serde_json::Error| {
            CliError::user(format!("`{}` is not a valid context: {error}", path.display()))
                .hint("remove the file, and ask for a new invitation from `muster access invite`")
        };
        let FormatHeader { format } = serde_json::from_slice(&text).map_err(broken)?;
        if format > FORMAT_VERSION {
            let message = format!("`{}` was written by a newer muster", path.display());
            return Err(CliError::user(message).hint("use that version"));
        }
        serde_json::from_slice(&text).map_err(broken)
    }

    /// Returns true if the context exists.
    pub(crate) fn contains(&self, name: &str) -> Result<bool, CliError> {
        Ok(self.file(name)?.exists())
    }

    /// Stores a context and replaces one with the same name.
    ///
    /// # Errors
    ///
    /// If the name is invalid or writing fails. The old context is unchanged then.
    pub(crate) fn write(&self, name: &str, kept: &StoredContext) -> Result<(), CliError> {
        let path = self.file(name)?;
        let text = serde_json::to_vec_pretty(kept).expect("strings and numbers");
        write(&path, &text).map_err(|error| io_error("write", &path, &error))
    }

    /// Removes a context, and stops using it.
    ///
    /// # Errors
    ///
    /// If it does not exist or cannot be removed.
    pub(crate) fn remove(&self, name: &str) -> Result<(), CliError> {
        let path = self.file(name)?;
        self.read(name)
            .map(drop)
            .or_else(|error| if path.exists() { Ok(()) } else { Err(error) })?;
        fs::remove_file(&path).map_err(|error| io_error("remove", &path, &error))?;
        if self.current()?.as_deref() == Some(name) { self.set_current(None) } else { Ok(()) }
    }

    /// Returns the current context.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    pub(crate) fn current(&self) -> Result<Option<String>, CliError> {
        let path = self.folder.join("context");
        match fs::read_to_string(&path) {
            Ok(name) => Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            // A home directory without access has no contexts for this user.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
            Err(error) => Err(io_error("read", &path, &error)),
        }
    }

    /// Sets the current context, or removes the choice.
    ///
    /// # Errors
    ///
    /// If the context does not exist, or writing fails.
    pub(crate) fn set_current(&self, name: Option<&str>) -> Result<(), CliError> {
        if let Some(name) = name {
            self.read(name)?;
        }
        let path = self.folder.join("context");
        let text = name.map(|name| format!("{name}\n")).unwrap_or_default();
        write(&path, text.as_bytes()).map_err(|error| io_error("write", &path, &error))
    }

    fn files(&self) -> PathBuf {
        self.folder.join("contexts")
    }

    fn file(&self, name: &str) -> Result<PathBuf, CliError> {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || name.starts_with('.') || name.len() > 63 || !name.chars().all(good) {
            return Err(CliError::user(format!("invalid name `{name}` for a context"))
                .hint("use at most 63 letters, digits, `-`, `_` and `.`"));
        }
        Ok(self.files().join(format!("{name}.json")))
    }
}

fn io_error(action: &str, path: &Path, error: &io::Error) -> CliError {
    CliError::user(format!("cannot {action} `{}`: {error}", path.display()))
        .hint("check the permissions of the folder in `XDG_CONFIG_HOME` or `~/.config`")
}

/// Writes a private file in a private folder.
fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    let folder = path.parent().expect("it is in a folder");
    muster_os::private_folder().recursive(true).create(folder)?;
    // Another command can write at the same time.
    let temp_path = path.with_extension(format!("new-{}", std::process::id()));
    write_private(&temp_path, path, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_path_traversal_are_rejected() {
        let contexts = ContextStore { folder: "/nowhere".into() };
        for bad in ["", ".", "..", "../x", "a/b", ".hidden", "a b", &"x".repeat(64)] {
            assert!(contexts.read(bad).unwrap_err().to_string().contains("invalid name"), "{bad}");
        }
        let missing = contexts.read("lab").unwrap_err();
        assert_eq!(missing.to_string(), "no context `lab`");
        assert_eq!(contexts.names().unwrap(), Vec::<String>::new());
    }
}
