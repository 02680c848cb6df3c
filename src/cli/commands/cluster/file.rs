//! Reads and writes backup files: JSON, encrypted with a passphrase in the format of the `age` program. Writes are
//! atomic.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use age::secrecy::SecretString;
use age::{DecryptError, EncryptError, scrypt};

use crate::Context;
use crate::errors::CliError;
use muster_api::BACKUP_MAX;
use muster_model::{Backup, BackupError};
use muster_os::write_private;
use muster_runtime::telemetry::chain;

/// Work factor of scrypt, a power of two: an attempt to decrypt takes about a second and 256 MiB.
const WORK_FACTOR: u8 = 18;
/// Maximum work factor when decrypting: 1 GiB, so that a file cannot exhaust the memory.
const WORK_FACTOR_MAX: u8 = 20;
/// First bytes of every `age` file.
const MAGIC: &[u8] = b"age-encryption.org/";

/// Destination of a backup.
#[derive(Debug)]
pub(super) enum Target {
    /// Standard output.
    Stdout,
    /// A file.
    File {
        /// Its path.
        path: PathBuf,
        /// Whether to replace an existing file.
        force: bool,
    },
}

impl Target {
    /// # Errors
    ///
    /// When the destination is unusable or would be overwritten.
    pub(super) fn new(path: PathBuf, force: bool, context: &Context) -> Result<Self, CliError> {
        if path.as_os_str() != "-" {
            let target = Self::File { path, force };
            target.check()?;
            return Ok(target);
        }
        if context.json {
            let message = "`--json` and `-` both use standard output";
            return Err(CliError::user(message).hint("remove one of them"));
        }
        if io::stdout().is_terminal() {
            let message = "cannot write a backup to a terminal";
            return Err(CliError::user(message).hint("redirect it with `>FILE` or `| ssh HOST …`"));
        }
        Ok(Self::Stdout)
    }

    fn check(&self) -> Result<(), CliError> {
        let Self::File { path, force } = self else { return Ok(()) };
        let shown = path.display();
        match path.symlink_metadata() {
            Ok(found) if found.is_dir() => {
                Err(CliError::user(format!("`{shown}` is a folder")).hint("choose a file in it"))
            }
            Ok(_) if !force => Err(CliError::user(format!("`{shown}` already exists"))
                .hint("choose another name, or replace it with `--force`")),
            Ok(_) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(CliError::user(format!("cannot access `{shown}`: {error}"))),
        }
    }

    /// Writes the backup and syncs it to disk.
    ///
    /// # Errors
    ///
    /// When writing fails. An existing file is unchanged then.
    pub(super) fn write(&self, bytes: &[u8]) -> Result<(), CliError> {
        let Self::File { path, .. } = self else {
            let mut output = io::stdout().lock();
            return Ok(output.write_all(bytes).and_then(|()| output.flush())?);
        };
        // The file may have been created while the user typed the passphrase.
        self.check()?;
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(format!(".new-{}", std::process::id()));
        write_private(&path.with_file_name(name), path, bytes).map_err(|error| {
            CliError::user(format!("cannot write `{}`: {error}", path.display()))
                .hint("check that the folder exists and has free space")
        })
    }
}

/// Encrypts a backup.
///
/// # Errors
///
/// When the system gives no random numbers.
pub(super) fn seal(backup: &Backup, passphrase: SecretString) -> Result<Vec<u8>, CliError> {
    let text = serde_json::to_vec(backup).expect("a backup holds only strings, numbers and maps");
    let mut recipient = scrypt::Recipient::new(passphrase);
    recipient.set_work_factor(WORK_FACTOR);
    let failed =
        |error: EncryptError| CliError::cluster(format!("cannot encrypt the backup: {error}"));
    age::encrypt(&recipient, &text).map_err(failed)
}

/// Reads a file, or standard input for `-`.
///
/// # Errors
///
/// When it cannot be read or is not an encrypted file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let shown = path.display();
    let mut bytes = Vec::new();
    let limit = BACKUP_MAX as u64 + 1;
    let read = match path.as_os_str() == "-" {
        true => io::stdin().lock().take(limit).read_to_end(&mut bytes),
        false => File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
    };
    read.map_err(|error| CliError::user(format!("cannot read `{shown}`: {error}")))?;
    if bytes.len() > BACKUP_MAX {
        return Err(CliError::user(format!("`{shown}` is too large to be a backup")));
    }
    if !bytes.starts_with(MAGIC) {
        return Err(CliError::user(format!("`{shown}` is not a muster backup"))
            .hint("create one with `muster cluster backup FILE`"));
    }
    Ok(bytes)
}

/// Decrypts a backup and verifies its integrity.
///
/// # Errors
///
/// When the passphrase is wrong, the file is damaged, or a newer muster made it.
pub(super) fn open(
    path: &Path,
    sealed: &[u8],
    passphrase: SecretString,
) -> Result<Backup, CliError> {
    let shown = path.display();
    let mut identity = scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(WORK_FACTOR_MAX);
    let text = age::decrypt(&identity, sealed).map_err(|error| match error {
        DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => {
            CliError::user(format!("wrong passphrase for `{shown}`"))
        }
        DecryptError::NoMatchingKeys => {
            CliError::user(format!("`{shown}` is encrypted with a key, not with a passphrase"))
                .hint("create a backup with `muster cluster backup FILE`")
        }
        DecryptError::ExcessiveWork { .. } => {
            CliError::user(format!("`{shown}` needs too much memory to decrypt: {error}"))
                .hint("create a backup with `muster cluster backup FILE`")
        }
        // Other errors mean invalid data. The enum is non-exhaustive.
        _ => CliError::user(format!("`{shown}` is damaged or incomplete"))
            .hint("use another copy, or an older backup"),
    })?;
    Backup::read(&text).map_err(|error| {
        let failure = CliError::user(format!("`{shown}` cannot be used: {}", chain(&error)));
        match error {
            BackupError::Other(_) => {
                failure.hint("create a backup with `muster cluster backup FILE`")
            }
            BackupError::Newer { muster, .. } | BackupError::Unreadable { muster, .. } => {
                failure.hint(format!("use muster {muster} or a newer one"))
            }
        }
    })
}
