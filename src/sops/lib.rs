//! Decrypts files that [SOPS](https://getsops.io) has encrypted with age, in memory.
//!
//! SOPS encrypts each value of an env, YAML, JSON or INI file, and any other file as a whole. A message authentication
//! code (MAC) covers all values. No error contains a key or a decrypted text.

mod cipher;
mod document;
mod files;
mod ini;
mod keys;
mod metadata;

use self::cipher::ENCRYPTED_PREFIX;
use self::document::Node;
pub use self::files::{decrypt_file, has_ciphertext};
pub use self::keys::{KEY_VARIABLE, Keys};
use self::metadata::Metadata;

/// Start of the names of SOPS's own entries in an env file.
const METADATA_PREFIX: &str = "sops_";

/// Why a file cannot be decrypted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SopsError {
    /// None of the keys fits.
    #[error("found no age key for {}", .0.join(" or "))]
    NoKey(Vec<String>),
    /// A source of keys is unusable.
    #[error("cannot read the age keys in {place}: {reason}")]
    InvalidKeys {
        /// A variable or a file.
        place: String,
        /// What is wrong with the source.
        reason: String,
    },
    /// The file needs another kind of key, such as an SSH key, or several keys.
    #[error("it is not encrypted for a single age key")]
    OtherKeys,
    /// The file is YAML, INI, or JSON with other fields.
    #[error("SOPS did not encrypt it as an env file")]
    OtherFormat,
    /// A line is neither an entry nor a comment.
    #[error("line {0} is not `NAME=VALUE`")]
    InvalidLine(usize),
    /// A value or the metadata does not authenticate.
    #[error("{0} is damaged, or was changed without SOPS")]
    Damaged(String),
}

impl SopsError {
    /// Returns true if the file may be intact, and only the key is missing.
    pub fn lacks_key(&self) -> bool {
        match self {
            Self::NoKey(_) | Self::InvalidKeys { .. } | Self::OtherKeys => true,
            Self::OtherFormat | Self::InvalidLine(_) | Self::Damaged(_) => false,
        }
    }

    /// Returns a hint for the user.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NoKey(_) | Self::InvalidKeys { .. } => {
                "set `SOPS_AGE_KEY` or `SOPS_AGE_KEY_FILE`; for an app from Git, store the key with \
                 `muster secret create --variable SOPS_AGE_KEY FILE`"
            }
            Self::OtherKeys => {
                "add an age recipient with `sops rotate -i --add-age`, in one key group"
            }
            Self::OtherFormat => "encrypt it with `--input-type dotenv --output-type dotenv`",
            Self::InvalidLine(_) | Self::Damaged(_) => {
                "restore the file, and only change it with `sops edit`"
            }
        }
    }
}

/// An env file that SOPS wrote.
#[derive(Debug)]
pub struct EncryptedFile {
    content: Content,
    metadata: Metadata,
}

#[derive(Debug)]
enum Content {
    /// The name and value in each line. `None` for comments, empty lines and metadata.
    Entries(Vec<Option<(String, String)>>),
    /// The whole text as one value.
    Whole(String),
}

impl EncryptedFile {
    /// Returns `None` for a file that is not encrypted.
    ///
    /// # Errors
    ///
    /// If SOPS wrote the file, but it is damaged or not an env file.
    pub fn parse(text: &str) -> Result<Option<Self>, SopsError> {
        let lines = || text.split(['\n', '\r']).map(str::trim_start);
        let is_field =
            |line: &str, name: &str| line.starts_with(name) && line.contains(ENCRYPTED_PREFIX);
        if !text.contains(ENCRYPTED_PREFIX) {
            Ok(None)
        } else if text.trim_start().starts_with('{') {
            Self::parse_whole(text).map(Some)
        } else if lines().any(|line| is_field(line, "mac:") || is_field(line, "mac ")) {
            Err(SopsError::OtherFormat)
        } else if lines().any(|line| !line.starts_with('#') && line.contains(ENCRYPTED_PREFIX)) {
            // Even without metadata, so that a truncated file does not pass its ciphertexts on as passwords.
            Self::parse_entries(text).map(Some)
        } else {
            Ok(None)
        }
    }

    fn parse_entries(text: &str) -> Result<Self, SopsError> {
        // SOPS writes LF, and keeps a CR as part of a value. If the metadata lines have a CR, Git has converted the
        // file.
        let is_converted =
            text.split('\n').any(|line| line.starts_with(METADATA_PREFIX) && line.ends_with('\r'));
        let (mut entries, mut metadata) = (Vec::new(), Vec::new());
        for (index, line) in text.split('\n').enumerate() {
            let line = line.strip_suffix('\r').filter(|_| is_converted).unwrap_or(line);
            if line.trim().is_empty() || line.starts_with('#') {
                entries.push(None);
                continue;
            }
            let (name, value) = line.split_once('=').ok_or(SopsError::InvalidLine(index + 1))?;
            // For example, a value that somebody has put in quotes.
            if value.contains(ENCRYPTED_PREFIX) && !is_encrypted(value) {
                return Err(SopsError::Damaged(format!("the value of `{name}`")));
            }
            let (field, value) = (name.strip_prefix(METADATA_PREFIX), value.replace("\\n", "\n"));
            entries.push(field.is_none().then(|| (name.to_owned(), value.clone())));
            metadata.extend(field.map(|field| (field.to_owned(), value)));
        }
        Ok(Self { content: Content::Entries(entries), metadata: Metadata::new(metadata)? })
    }

    fn parse_whole(text: &str) -> Result<Self, SopsError> {
        let mut document = Node::from_json(text)?;
        let metadata = document.take_metadata();
        let data = document.as_whole_file().ok_or(SopsError::OtherFormat)?.to_owned();
        Ok(Self { content: Content::Whole(data), metadata: Metadata::new(metadata)? })
    }

    /// Returns the names of the encrypted entries. `None` if the names are encrypted, too.
    pub fn encrypted_names(&self) -> Option<Vec<&str>> {
        let Content::Entries(entries) = &self.content else { return None };
        let encrypted = entries.iter().flatten().filter(|(_, value)| is_encrypted(value));
        Some(encrypted.map(|(name, _)| name.as_str()).collect())
    }

    /// Returns only the entries that are not encrypted, each in its original line.
    pub fn unencrypted(&self) -> String {
        let Content::Entries(entries) = &self.content else { return String::new() };
        let plain =
            entries.iter().map(|entry| entry.as_ref().filter(|(_, value)| !is_encrypted(value)));
        plain
            .map(|entry| entry.map_or("\n".to_owned(), |(name, value)| line(name, value)))
            .collect()
    }

    /// Returns what `sops decrypt` prints, with empty lines for comments.
    ///
    /// # Errors
    ///
    /// If no key fits, or the file was changed without SOPS.
    pub fn decrypt(&self, keys: &Keys) -> Result<String, SopsError> {
        let mut reader = self.metadata.reader(keys)?;
        let text = match &self.content {
            Content::Whole(data) => reader.text(&["data"], data)?,
            Content::Entries(entries) => {
                let lines = entries.iter().map(|entry| match entry {
                    Some((name, value)) => Ok(line(name, &reader.text(&[name], value)?)),
                    None => Ok("\n".to_owned()),
                });
                lines.collect::<Result<_, SopsError>>()?
            }
        };
        reader.verify().map(|()| text)
    }
}

fn is_encrypted(value: &str) -> bool {
    value.starts_with(ENCRYPTED_PREFIX)
}

fn line(name: &str, value: &str) -> String {
    format!("{name}={}\n", value.replace('\n', "\\n"))
}

#[cfg(test)]
mod tests;
