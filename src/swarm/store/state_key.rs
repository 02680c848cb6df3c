//! The file with the state key: where it is, and how it is read and created. It never lies in the state folder, so that
//! a copy of that folder does not contain the key.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::random::random_bytes;
use data_encoding::HEXLOWER_PERMISSIVE;

use super::encryption::{Encryption, StateKey, recovery_hint};
use crate::identity::{self, IdentityError};
use muster_os::write_private;
use muster_runtime::config::{DEFAULT_DATA_DIR, StateKeyChoice};
use muster_runtime::telemetry::chain;

/// Key file of the default state folder.
const DEFAULT_FILE: &str = "/etc/muster/state.key";
/// Name of the credential that systemd decrypts for the agent (`LoadCredentialEncrypted=`).
const CREDENTIAL_NAME: &str = "state-key";
/// Folder in which systemd provides credentials.
const CREDENTIALS_ENV: &str = "CREDENTIALS_DIRECTORY";

/// Why the state key cannot be used. Nothing on disk was changed.
#[derive(Debug, thiserror::Error)]
pub enum StateKeyError {
    /// The state is encrypted, and the key file does not exist.
    #[error("the state in `{folder}` is encrypted, but its key file `{file}` does not exist")]
    Missing {
        /// Key file.
        file: PathBuf,
        /// State folder.
        folder: PathBuf,
    },
    /// The file has invalid content.
    #[error("`{file}` does not contain a state key (64 hexadecimal digits)")]
    Invalid {
        /// Key file.
        file: PathBuf,
        /// State folder.
        folder: PathBuf,
    },
    /// The file cannot be read or created.
    #[error("cannot {doing} the state key `{file}`")]
    File {
        /// `read` or `create`.
        doing: &'static str,
        /// Key file.
        file: PathBuf,
        /// Cause.
        #[source]
        cause: io::Error,
    },
    /// It is unknown whether the state is encrypted.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl StateKeyError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Missing { folder, .. } | Self::Invalid { folder, .. } => {
                Some(recovery_hint(folder))
            }
            Self::File { .. } => Some("choose another file with `--state-key`".to_owned()),
            Self::Identity(error) => error.hint(),
        }
    }
}

/// Finds the key for the state in `folder`, or creates one if nothing is encrypted yet. Blocks on disk I/O.
///
/// # Errors
///
/// If the key is missing or cannot be read, or the chosen file cannot be created.
pub fn state_encryption(
    folder: &Path,
    choice: &StateKeyChoice,
) -> Result<Encryption, StateKeyError> {
    let credentials = std::env::var_os(CREDENTIALS_ENV).map(PathBuf::from);
    find(folder, choice, credentials.as_deref())
}

fn find(
    folder: &Path,
    choice: &StateKeyChoice,
    credentials: Option<&Path>,
) -> Result<Encryption, StateKeyError> {
    let used = identity::key_file(folder)?;
    let credential =
        credentials.map(|folder| folder.join(CREDENTIAL_NAME)).filter(|file| file.exists());
    let usual = || credential.or_else(|| used.clone()).unwrap_or_else(|| default_file(folder));
    let (file, is_on) = match choice {
        StateKeyChoice::Default => (usual(), true),
        StateKeyChoice::File(file) => (file.clone(), true),
        StateKeyChoice::None if used.is_none() => return Ok(Encryption::off(None)),
        StateKeyChoice::None => (usual(), false),
    };
    let key = match read(&file, folder)? {
        Some(key) => key,
        None if used.is_some() => {
            return Err(StateKeyError::Missing { file, folder: folder.to_owned() });
        }
        None => match create(&file) {
            Ok(key) => key,
            // A systemd service installed by an older version cannot write to `/etc`. The agent has to start anyway.
            Err(cause) if *choice == StateKeyChoice::Default => {
                tracing::warn!(
                    file = %file.display(),
                    error = chain(&cause),
                    "cannot create a key to encrypt the state, so it stays in plaintext; run \
                     `muster agent install` again, or choose another key file with `--state-key`"
                );
                return Ok(Encryption::off(None));
            }
            Err(cause) => return Err(StateKeyError::File { doing: "create", file, cause }),
        },
    };
    Ok(if is_on { Encryption::on(key) } else { Encryption::off(Some(key)) })
}

/// Returns the default key file of a state folder.
fn default_file(folder: &Path) -> PathBuf {
    if folder == Path::new(DEFAULT_DATA_DIR) {
        return PathBuf::from(DEFAULT_FILE);
    }
    // Without a trailing slash, which would put the file inside the folder.
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.components().collect());
    let mut name = folder.into_os_string();
    name.push(".key");
    PathBuf::from(name)
}

fn read(file: &Path, folder: &Path) -> Result<Option<StateKey>, StateKeyError> {
    let text = match std::fs::read(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => {
            return Err(StateKeyError::File { doing: "read", file: file.to_owned(), cause });
        }
    };
    let bytes = HEXLOWER_PERMISSIVE.decode(text.trim_ascii()).ok();
    let bytes: Option<[u8; 32]> = bytes.and_then(|bytes| bytes.try_into().ok());
    let invalid = || StateKeyError::Invalid { file: file.to_owned(), folder: folder.to_owned() };
    Ok(Some(StateKey::new(&bytes.ok_or_else(invalid)?, file.to_owned())))
}

/// Creates a random key and waits until it is on disk.
fn create(file: &Path) -> io::Result<StateKey> {
    let bytes = random_bytes::<32>();
    if let Some(folder) = file.parent()
        && !folder.as_os_str().is_empty()
        && !folder.exists()
    {
        muster_os::private_folder().recursive(true).create(folder)?;
        if let Some(above) = folder.parent() {
            File::open(above)?.sync_all()?;
        }
    }
    let text = format!("{}\n", HEXLOWER_PERMISSIVE.encode(&bytes));
    let mut temp_path = file.as_os_str().to_owned();
    temp_path.push(".new");
    write_private(Path::new(&temp_path), file, text.as_bytes())?;
    Ok(StateKey::new(&bytes, file.to_owned()))
}

#[cfg(test)]
mod tests;
