//! The identity on disk, encrypted with the state key if there is one.

use std::io;
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::{Admission, HostKey, Identity, IdentityError, read_key};
use crate::store::encryption::{Encryption, Purpose};
use muster_os::write_private;

/// The file in the data directory. A single file, so that a crash leaves either the old or the new identity.
pub(super) const FILE: &str = "identity.json";
/// Format of the first CA of a cluster.
const FORMAT_INITIAL: u32 = 1;
/// Format of later CAs: older versions would take the cluster for another one.
const FORMAT_ROTATED: u32 = 2;
/// Format of an encrypted file, which contains one of the others. A higher one is refused.
pub(super) const FORMAT_ENCRYPTED: u32 = 3;

/// The format alone, read before the rest.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// The identity in plaintext.
#[derive(Serialize, Deserialize)]
struct PlainIdentity {
    format: u32,
    key: String,
    #[serde(flatten)]
    admission: Admission,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_hosts: Vec<String>,
}

/// The encrypted identity.
#[derive(Serialize, Deserialize)]
struct EncryptedIdentity {
    format: u32,
    /// File with the key, so that later starts find it without an option.
    key_file: PathBuf,
    encrypted: String,
}

impl Identity {
    /// Reads the identity of this host. Returns `None` if it belongs to no cluster.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or decrypted.
    pub fn load(dir: &Path, encryption: &Encryption) -> Result<Option<Self>, IdentityError> {
        let Some((path, text, format)) = read(dir)? else { return Ok(None) };
        let broken = |cause: Box<dyn std::error::Error + Send + Sync>| IdentityError::Broken {
            path: path.clone(),
            cause,
        };
        let text = if format == FORMAT_ENCRYPTED {
            let EncryptedIdentity { format: _, key_file, encrypted } =
                serde_json::from_slice(&text).map_err(|e| broken(e.into()))?;
            let encrypted = BASE64.decode(encrypted.as_bytes()).map_err(|e| broken(e.into()))?;
            let key = encryption.key();
            let text = key.and_then(|key| key.decrypt(Purpose::Identity, &encrypted));
            let key_file = key.map_or(key_file, |key| key.file().to_owned());
            text.ok_or_else(|| IdentityError::Locked { path: path.clone(), key_file })?
        } else {
            text
        };
        let kept: PlainIdentity = serde_json::from_slice(&text).map_err(|e| broken(e.into()))?;
        let key = read_key(&kept.key).map_err(&broken)?;
        let identity = Self::from_admission(HostKey(key), &kept.admission).map_err(broken)?;
        Ok(Some(identity.with_former_hosts(kept.former_hosts)))
    }

    /// Writes the identity to `dir` with permissions for its owner only, and waits for the disk. This makes the host a
    /// member.
    ///
    /// # Errors
    ///
    /// `Exists` if there is one already; `File` if it cannot be written.
    pub fn save(&self, dir: &Path, encryption: &Encryption) -> Result<(), IdentityError> {
        let path = dir.join(FILE);
        if path.exists() {
            return Err(IdentityError::Exists { path });
        }
        self.replace(dir, encryption)
    }

    /// Replaces the identity on disk with one of the same host that has another certificate.
    ///
    /// # Errors
    ///
    /// `File` if it cannot be written; the old one is unchanged.
    pub fn replace(&self, dir: &Path, encryption: &Encryption) -> Result<(), IdentityError> {
        let path = dir.join(FILE);
        let is_first = self.inner.authority.number == 1;
        let kept = PlainIdentity {
            format: if is_first { FORMAT_INITIAL } else { FORMAT_ROTATED },
            key: BASE64.encode(self.inner.key.serialized_der()),
            admission: self.to_admission(),
            former_hosts: self.inner.former_hosts.clone(),
        };
        let mut text = json(&kept);
        if let Some(key) = encryption.writing_key() {
            text = json(&EncryptedIdentity {
                format: FORMAT_ENCRYPTED,
                key_file: PathBuf::from(key.file().to_string_lossy().into_owned()),
                encrypted: BASE64.encode(&key.encrypt(Purpose::Identity, &text)),
            });
        }
        std::fs::create_dir_all(dir)
            .and_then(|()| write_private(&path.with_extension("new"), &path, &text))
            .map_err(|cause| IdentityError::File { doing: "write", path, cause })
    }

    /// Encrypts or decrypts the identity file if it does not match `encryption`.
    ///
    /// # Errors
    ///
    /// `File` if it cannot be written; the old one is unchanged.
    pub fn convert(&self, dir: &Path, encryption: &Encryption) -> Result<(), IdentityError> {
        let wanted = encryption.writing_key().map(|key| key.file().to_owned());
        if key_file(dir)? == wanted { Ok(()) } else { self.replace(dir, encryption) }
    }

    /// Deletes the identity in `dir`, if there is one. The host is no longer a member afterwards.
    ///
    /// # Errors
    ///
    /// If the file cannot be deleted.
    pub fn forget(dir: &Path) -> io::Result<()> {
        match std::fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// Returns the file with the key that encrypts the identity in `dir`, or `None` if that is plaintext or missing.
///
/// # Errors
///
/// If the identity cannot be read.
pub(crate) fn key_file(dir: &Path) -> Result<Option<PathBuf>, IdentityError> {
    let Some((path, text, FORMAT_ENCRYPTED)) = read(dir)? else { return Ok(None) };
    let encrypted: Result<EncryptedIdentity, _> = serde_json::from_slice(&text);
    let encrypted =
        encrypted.map_err(|cause| IdentityError::Broken { path, cause: cause.into() })?;
    Ok(Some(encrypted.key_file))
}

/// Returns the path, content and format of the file.
fn read(dir: &Path) -> Result<Option<(PathBuf, Vec<u8>, u32)>, IdentityError> {
    let path = dir.join(FILE);
    let text = match std::fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(IdentityError::File { doing: "read", path, cause }),
    };
    match serde_json::from_slice(&text) {
        Ok(Format { format }) if format > FORMAT_ENCRYPTED => {
            Err(IdentityError::Newer { path, format })
        }
        Ok(Format { format }) => Ok(Some((path, text, format))),
        Err(cause) => Err(IdentityError::Broken { path, cause: cause.into() }),
    }
}

fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec_pretty(value).expect("the format contains only strings")
}
